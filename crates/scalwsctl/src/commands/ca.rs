//! `scalwsctl ca init`: makes the authority that several controllers share.

use std::time::SystemTime;

use pki::ca_dir::{self, CERTIFICATE, KEY};

use super::{DONE, FAILED};
use crate::cli::CaInitArguments;
use crate::output::{answer, clean, say};

/// Runs the command and gives its exit code.
pub fn run(arguments: &CaInitArguments) -> u8 {
    let folder = &arguments.folder;
    match ca_dir::create(folder, "ScalWS authority", SystemTime::now(), arguments.valid) {
        Ok(()) => {
            let shown = |file| clean(&folder.join(file).display().to_string());
            answer(&format!("made {} and {}", shown(CERTIFICATE), shown(KEY)));
            DONE
        }
        Err(error) => {
            say(&clean(&error.to_string()));
            FAILED
        }
    }
}
