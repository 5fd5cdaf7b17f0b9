//! `scalwsctl crds` prints the ProxyFleet CRD.

use super::{DONE, FAILED};
use crate::output::{answer, say};

const HEAD: &str = "# Written from the types of the controller (`scalwsctl crds`): change those, not this.";

/// Runs the command and returns its exit code.
pub fn run() -> u8 {
    match serde_saphyr::to_string(&translate::objects::fleet_definition()) {
        Ok(text) => {
            answer(&format!("{HEAD}\n{}", text.trim_end()));
            DONE
        }
        Err(error) => {
            say(&format!("failed to serialize the CRD: {error}"));
            FAILED
        }
    }
}
