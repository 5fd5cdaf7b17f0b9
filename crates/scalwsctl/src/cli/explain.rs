//! Defines the arguments of `scalwsctl explain`.

use std::net::IpAddr;
use std::path::PathBuf;

use clap::Args;
use http::{HeaderName, HeaderValue, Method, Uri};

use super::{Format, TargetArguments, fleet};

/// Arguments of `scalwsctl explain`.
#[derive(Debug, Args)]
pub struct ExplainArguments {
    /// Request URL, such as `https://shop.example.com/cart?id=1`. The scheme defaults to http. For a stream
    /// route, use `tls://NAME:PORT`, `tcp://NAME:PORT` or `udp://NAME:PORT`.
    #[arg(value_parser = url)]
    pub url: Uri,
    /// Request header; can be repeated.
    #[arg(short = 'H', long, value_name = "NAME: VALUE", value_parser = header)]
    pub header: Vec<(HeaderName, HeaderValue)>,
    /// Request method.
    #[arg(short = 'X', long, default_value = "GET")]
    pub method: Method,
    /// Peer address, or the PROXY protocol source address. The default represents an external client.
    #[arg(long, value_name = "ADDRESS", default_value = "203.0.113.1")]
    pub client_ip: IpAddr,
    /// Fleet that receives the request [default: the only fleet, or the only one that serves the host].
    #[arg(long, value_name = "NS/NAME", value_parser = fleet)]
    pub fleet: Option<String>,
    /// Read this manifest directory instead of querying a controller.
    #[arg(long, group = "local")]
    pub dir: Option<PathBuf>,
    /// With --dir: allow loopback endpoints, as `up --echo` does.
    #[arg(long, requires = "dir")]
    pub echo: bool,
    /// With --dir: allow other namespaces to add paths to a host.
    #[arg(long, requires = "dir")]
    pub cross_namespace_paths: bool,
    /// With --dir: assume that the controller orders certificates with ACME and has none yet.
    #[arg(long, requires = "dir")]
    pub acme: bool,
    /// Your namespace, if you are no administrator [default: the namespace of the context].
    #[arg(short, long, value_name = "NS", value_parser = super::reference::name)]
    pub namespace: Option<String>,
    /// Output format; `wide` lists every endpoint, route, warning and proxy.
    #[arg(short, long, value_enum, default_value_t)]
    pub output: Format,
    /// The controller to query.
    #[command(flatten)]
    pub target: TargetArguments,
}

fn url(text: &str) -> Result<Uri, String> {
    let has_scheme = text.split_once("://").is_some_and(|(scheme, _)| !scheme.contains(['/', '?']));
    let url = Uri::try_from(if has_scheme { text.to_owned() } else { format!("http://{text}") });
    let url = url.map_err(|error| format!("{error}; expected a URL such as https://shop.example.com/cart"))?;
    match (url.scheme_str(), url.port()) {
        (Some("http" | "https" | "tls"), _) | (Some("tcp" | "udp"), Some(_)) => {}
        (Some("tcp" | "udp"), None) => return Err("a tcp or udp URL needs a port".to_owned()),
        _ => return Err("the scheme must be http, https, tls, tcp or udp".to_owned()),
    }
    router::authority(url.authority().map_or("", |authority| authority.as_str())).map_err(|error| error.to_string())?;
    Ok(url)
}

fn header(text: &str) -> Result<(HeaderName, HeaderValue), &'static str> {
    let read = text.split_once(':').and_then(|(name, value)| Some((name.parse().ok()?, value.trim().parse().ok()?)));
    match read {
        None => Err("expected a header such as 'Cookie: canary=always'"),
        Some((name, _)) if name == http::header::HOST => Err("put the host in the URL instead; it is not resolved"),
        Some(header) => Ok(header),
    }
}
