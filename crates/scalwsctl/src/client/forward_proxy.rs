//! Chooses the proxy between `scalwsctl` and an API server by the rules of kubectl, which differ from those of curl.

use std::net::IpAddr;

use http::Uri;
use ipnet::IpNet;

/// Returns the proxy that `HTTPS_PROXY` or `HTTP_PROXY` names for a server, unless `NO_PROXY` exempts the server.
pub(super) fn from_variables(server: &Uri, variable: impl Fn(&str) -> Option<String>) -> Result<Option<Uri>, String> {
    let read = |name: &str| {
        let values = [variable(name), variable(&name.to_lowercase())];
        values.into_iter().flatten().find(|value| !value.is_empty())
    };
    let (name, default_port) =
        if server.scheme_str() == Some("http") { ("HTTP_PROXY", 80) } else { ("HTTPS_PROXY", 443) };
    let Some(proxy) = read(name) else { return Ok(None) };

    let host = server.host().unwrap_or_default().trim_matches(['[', ']']).to_lowercase();
    if host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback()) {
        return Ok(None);
    }

    let port = server.port_u16().unwrap_or(default_port);
    let exemptions = read("NO_PROXY").unwrap_or_default().to_lowercase();
    if exemptions.split(',').any(|entry| exempts(entry.trim(), &host, port)) {
        return Ok(None);
    }
    parse(name, &proxy).map(Some)
}

/// Parses the URL of a proxy, whose scheme defaults to `http`. The error omits the URL, which may contain a password.
pub(super) fn parse(setting: &str, url: &str) -> Result<Uri, String> {
    let url = if url.contains("://") { url.to_owned() } else { format!("http://{url}") };

    // These characters end the authority, so a part of the credentials would be taken for the host, and printed.
    let credentials = url.split_once("://").and_then(|(_, rest)| rest.rsplit_once('@'));
    if credentials.is_some_and(|(credentials, _)| credentials.contains(['/', '?', '#'])) {
        return Err(format!("the credentials in {setting} contain /, ? or #; write %2F, %3F or %23 instead"));
    }

    let parsed: Option<Uri> = url.parse().ok();
    parsed.filter(|url| matches!(url.scheme_str(), Some("http" | "https" | "socks5" | "socks5h"))).ok_or_else(|| {
        format!("{setting} must be a URL such as http://HOST:PORT, https://HOST:PORT or socks5://HOST:PORT")
    })
}

/// Returns whether an entry of `NO_PROXY` covers a server. A malformed entry covers nothing.
fn exempts(entry: &str, host: &str, port: u16) -> bool {
    if entry == "*" {
        return true;
    }

    let without_port = entry.strip_suffix(&format!(":{port}")).unwrap_or(entry);
    if let Ok(address) = host.parse::<IpAddr>() {
        let is_in_range = entry.parse().is_ok_and(|range: IpNet| range.contains(&address));
        let is_address = |text: &str| text.trim_matches(['[', ']']).parse() == Ok(address);
        return is_in_range || is_address(entry) || is_address(without_port);
    }

    // With a leading dot, a domain covers only the names below it.
    if let Some(domain) = without_port.strip_prefix("*.").or_else(|| without_port.strip_prefix('.')) {
        return host.ends_with(&format!(".{domain}"));
    }
    host == without_port || host.ends_with(&format!(".{without_port}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_part_of_a_password_becomes_the_host_of_the_proxy() {
        for password in ["a@hunter2/b", "a@hunter2?b", "a@hunter2#b"] {
            let error = parse("HTTPS_PROXY", &format!("http://ann:{password}@proxy.test:3128")).unwrap_err();
            assert!(error.contains("%2F") && !error.contains("hunter2"), "{error}");
        }

        let encoded = parse("HTTPS_PROXY", "ann:a%40hunter2%2Fb@proxy.test:3128/").unwrap();
        assert_eq!(encoded.host(), Some("proxy.test"));
    }
}
