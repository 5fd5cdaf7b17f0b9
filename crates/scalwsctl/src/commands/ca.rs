//! `scalwsctl ca init` creates the CA that controller replicas share.

use std::time::SystemTime;

use pki::ca_dir::{self, CERTIFICATE, KEY};

use crate::cli::CaInitArguments;
use crate::exit_code::{FAILED, SUCCESS};
use crate::output::{print_error, print_out, sanitize};

/// Runs the command and returns its exit code.
pub(super) fn run(arguments: &CaInitArguments) -> u8 {
    let directory = &arguments.directory;
    match ca_dir::create(directory, "ScalWS CA", SystemTime::now(), arguments.valid) {
        Ok(()) => {
            let shown = |file| sanitize(&directory.join(file).display().to_string());
            print_out(&format!("created {} and {}", shown(CERTIFICATE), shown(KEY)));
            SUCCESS
        }
        Err(error) => {
            print_error(&sanitize(&error.to_string()));
            FAILED
        }
    }
}
