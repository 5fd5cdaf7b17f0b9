//! `scalwsctl ca init` creates the CA that controller replicas share.

use std::time::SystemTime;

use pki::ca_dir::{self, CERTIFICATE, KEY};

use super::{DONE, FAILED};
use crate::cli::CaInitArguments;
use crate::output::{answer, clean, say};

/// Runs the command and returns its exit code.
pub fn run(arguments: &CaInitArguments) -> u8 {
    let folder = &arguments.folder;
    match ca_dir::create(folder, "ScalWS CA", SystemTime::now(), arguments.valid) {
        Ok(()) => {
            let shown = |file| clean(&folder.join(file).display().to_string());
            answer(&format!("created {} and {}", shown(CERTIFICATE), shown(KEY)));
            DONE
        }
        Err(error) => {
            say(&clean(&error.to_string()));
            FAILED
        }
    }
}
