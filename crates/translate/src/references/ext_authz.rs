//! ExternalAuth filters and RoutePolicies share these rules for external authorization (GEP-1494).

use config::{Piece, Template, text};

/// Returns the target of the subrequest: `prefix`, followed by the path and query of the request.
pub(crate) fn target(prefix: &str) -> Result<Template, String> {
    let mut target = Template::default();
    // A trailing slash is kept. Services such as Authelia remove exactly the prefix and append the rest to the host
    // name, so without the path's own slash the client would choose the host.
    let prefix = prefix.trim_start_matches('/');
    if !prefix.is_empty() {
        let prefix = format!("/{prefix}");
        text::sent_path(&prefix)?;
        target.push(Piece::Text(prefix));
    }
    target.push(Piece::Target);
    Ok(target)
}

/// Returns the lowercase name of a header to copy from the service's response. More names are forbidden than in a header
/// modifier (Gateway API 1.7.1).
pub(crate) fn copied_header(name: &str) -> Result<String, String> {
    let name = name.to_ascii_lowercase();
    if ["authority", "proxy-authenticate", "proxy-authorization"].contains(&name.as_str()) {
        return Err(format!("the header {name:?} must not be copied; remove it"));
    }
    text::changeable_header(&name)?;
    Ok(name)
}

#[cfg(test)]
mod tests {
    use super::copied_header;

    #[test]
    fn no_control_header_can_be_copied_from_an_authorization_response() {
        let names = "Content-Length Transfer-Encoding TE Connection Keep-Alive Upgrade Proxy-Connection Trailer \
                     HTTP2-Settings Expect Host Authority :authority Proxy-Authenticate Proxy-Authorization";
        for name in names.split(' ') {
            assert!(copied_header(name).is_err(), "{name}");
        }
        assert_eq!(copied_header("Authorization").unwrap(), "authorization");
    }
}
