//! Defines the flags for `--source cluster`.

use std::num::NonZeroU16;

use clap::ArgAction;

use super::kinds::{Family, KINDS, Kind};
use super::selector::Selector;
use super::source::WatchSettings;

/// The watch scope and write rate.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "With --source cluster")]
pub struct ClusterArgs {
    /// Watch only this namespace; repeatable [default: all]. Cluster-scoped kinds are always watched.
    #[arg(long, value_name = "NAME", value_parser = parse_namespace)]
    pub namespace: Vec<String>,
    /// Watch only Secrets that match this label selector, such as `type=tls` [default: all].
    #[arg(long, value_name = "SELECTOR")]
    pub secret_selector: Option<Selector>,
    /// Watch only ConfigMaps that match this label selector [default: all].
    #[arg(long, value_name = "SELECTOR")]
    pub config_map_selector: Option<Selector>,
    /// Watch only ProxyFleets that match this label selector, so that installations do not write the status of each
    /// other's fleets [default: all].
    #[arg(long, value_name = "SELECTOR")]
    pub fleet_selector: Option<Selector>,
    /// Watch Ingresses and IngressClasses.
    #[arg(long, value_name = "BOOL", action = ArgAction::Set, default_value_t = true)]
    pub ingress: bool,
    /// Watch Gateway API objects.
    #[arg(long, value_name = "BOOL", action = ArgAction::Set, default_value_t = true)]
    pub gateway_api: bool,
    /// Maximum writes per second of Events. The status of Ingresses and routes starts at this rate and rises
    /// to at most 20 times as much, until the API server throttles it.
    #[arg(long, value_name = "N", default_value = "50")]
    pub status_rate: NonZeroU16,
}

/// Validates an RFC 1123 DNS label.
pub(crate) fn parse_namespace(text: &str) -> Result<String, String> {
    let inner = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-';
    let edges = !text.starts_with('-') && !text.ends_with('-');
    if (1..=63).contains(&text.len()) && edges && text.bytes().all(inner) {
        return Ok(text.to_owned());
    }
    Err("expected a namespace name: at most 63 characters from a-z, 0-9 and -".to_owned())
}

impl ClusterArgs {
    /// Returns the watch settings.
    pub fn settings(&self) -> WatchSettings {
        let mut namespaces = self.namespace.clone();
        namespaces.sort();
        namespaces.dedup();
        let reads = |kind: &&Kind| match kind.family {
            Family::Core | Family::Fleet => true,
            Family::Ingress => self.ingress,
            Family::Gateway => self.gateway_api,
        };
        WatchSettings {
            kinds: KINDS.iter().filter(reads).collect(),
            namespaces,
            secrets: self.secret_selector.as_ref().and_then(Selector::text),
            config_maps: self.config_map_selector.as_ref().and_then(Selector::text),
            fleets: self.fleet_selector.as_ref().and_then(Selector::text),
            ..WatchSettings::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        cluster: ClusterArgs,
    }

    fn parse(arguments: &[&str]) -> Result<WatchSettings, String> {
        let line = Line::try_parse_from(["x"].iter().chain(arguments));
        line.map(|line| line.cluster.settings()).map_err(|error| error.to_string())
    }

    #[test]
    fn inputs_are_switched_off_and_namespaces_count_once() {
        let all = parse(&[]).unwrap();
        assert_eq!((all.kinds.len(), all.namespaces.len()), (KINDS.len(), 0));
        let some = parse(&[
            "--ingress=false",
            "--gateway-api=false",
            "--namespace",
            "b",
            "--namespace",
            "a",
            "--namespace",
            "b",
        ]);
        let some = some.unwrap();
        let names: Vec<_> = some.kinds.iter().map(|kind| kind.name).collect();
        assert_eq!(
            names,
            [
                "Service",
                "EndpointSlice",
                "Secret",
                "ConfigMap",
                "Namespace",
                "ProxyFleet",
                "RoutePolicy",
                "ReferenceGrant"
            ]
        );
        assert_eq!(some.namespaces, ["a", "b"]);
    }

    #[test]
    fn a_selector_that_does_not_parse_names_its_argument() {
        let settings = parse(&["--secret-selector", "a in (b)"]).unwrap();
        assert_eq!(settings.secrets.as_deref(), Some("a in (b)"));
        for flag in ["--secret-selector", "--config-map-selector", "--fleet-selector"] {
            let error = parse(&[flag, "a in b"]).unwrap_err();
            assert!(error.contains(flag) && error.contains("a in b"), "{error}");
        }
    }
}
