//! `scalwsctl crds` prints the ProxyFleet CRD.

use crate::exit_code::{FAILED, SUCCESS};
use crate::output::{print_error, print_out};

const HEAD: &str = "# Written from the types of the controller (`scalwsctl crds`): change those, not this.";

/// Runs the command and returns its exit code.
pub(super) fn run() -> u8 {
    match serde_saphyr::to_string(&translate::objects::fleet_definition()) {
        Ok(text) => {
            print_out(&format!("{HEAD}\n{}", text.trim_end()));
            SUCCESS
        }
        Err(error) => {
            print_error(&format!("failed to serialize the CRD: {error}"));
            FAILED
        }
    }
}
