//! The arguments of `scalwsctl explain`.

use std::net::IpAddr;
use std::path::PathBuf;

use clap::Args;
use http::{HeaderName, HeaderValue, Method, Uri};

use super::{Format, TargetArguments, fleet};

/// `scalwsctl explain`.
#[derive(Debug, Args)]
pub struct ExplainArguments {
    /// What is asked for, such as `https://shop.example.com/cart?id=1`; http without a scheme.
    #[arg(value_parser = url)]
    pub url: Uri,
    /// A header of the request; can be repeated.
    #[arg(short = 'H', long, value_name = "NAME: VALUE", value_parser = header)]
    pub header: Vec<(HeaderName, HeaderValue)>,
    /// Its method.
    #[arg(short = 'X', long, default_value = "GET")]
    pub method: Method,
    /// Who connects, or is named by the PROXY protocol. The default stands for a stranger.
    #[arg(long, value_name = "ADDRESS", default_value = "203.0.113.1")]
    pub client_ip: IpAddr,
    /// The fleet that gets it [default: the only one, or the only one with the host].
    #[arg(long, value_name = "NS/NAME", value_parser = fleet)]
    pub fleet: Option<(String, String)>,
    /// Ask nobody: read this folder of manifests, as `lint` does.
    #[arg(long, group = "local")]
    pub dir: Option<PathBuf>,
    /// With --dir: loopback endpoints get traffic, as with `up --echo`.
    #[arg(long, requires = "dir")]
    pub echo: bool,
    /// With --dir: other namespaces may add paths to a host, as with that flag of `up`.
    #[arg(long, requires = "dir")]
    pub cross_namespace_paths: bool,
    /// `wide` lists every endpoint, route, warning and proxy.
    #[arg(short, long, value_enum, default_value_t)]
    pub output: Format,
    /// Who is asked.
    #[command(flatten)]
    pub at: TargetArguments,
}

fn url(text: &str) -> Result<Uri, String> {
    let has_scheme = text.split_once("://").is_some_and(|(scheme, _)| !scheme.contains(['/', '?']));
    let url = Uri::try_from(if has_scheme { text.to_owned() } else { format!("http://{text}") });
    let url = url.map_err(|error| format!("{error}; a URL is like https://shop.example.com/cart"))?;
    if !matches!(url.scheme_str(), Some("http" | "https")) {
        return Err("the scheme is http or https".to_owned());
    }
    router::authority(url.authority().map_or("", |authority| authority.as_str())).map_err(|error| error.to_string())?;
    Ok(url)
}

fn header(text: &str) -> Result<(HeaderName, HeaderValue), &'static str> {
    let read = text.split_once(':').and_then(|(name, value)| Some((name.parse().ok()?, value.trim().parse().ok()?)));
    match read {
        None => Err("a header is like 'Cookie: canary=always'"),
        Some((name, _)) if name == http::header::HOST => Err("write the host into the URL; no name is resolved"),
        Some(header) => Ok(header),
    }
}
