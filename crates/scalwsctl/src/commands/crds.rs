//! `scalwsctl crds` prints the CRDs of ProxyFleet, ProxyFleetTemplate and RoutePolicy.

use translate::objects::{fleet_definition, fleet_template_definition, route_policy_definition};

use crate::exit_code::{FAILED, SUCCESS};
use crate::output::{print_error, print_out};

const HEAD: &str = "# Written from the types of the controller (`scalwsctl crds`): change those, not this.";

/// Runs the command and returns its exit code.
pub(super) fn run() -> u8 {
    let definitions = [fleet_definition(), fleet_template_definition(), route_policy_definition()];
    match definitions.iter().map(serde_saphyr::to_string).collect::<Result<Vec<_>, _>>() {
        Ok(texts) => {
            print_out(&format!("{HEAD}\n{}", texts.join("---\n").trim_end()));
            SUCCESS
        }
        Err(error) => {
            print_error(&format!("failed to serialize the CRD: {error}"));
            FAILED
        }
    }
}
