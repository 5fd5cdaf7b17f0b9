//! Fuzz targets take arbitrary bytes and panic if an invariant is violated.
//!
//! `cargo xtask fuzz` drives them with libFuzzer; `cargo test -p fuzz` runs them over the inputs in `seeds/`.

mod config_load;
mod controller_ports;
mod http1;
mod http3;
mod journal_damage;
mod journal_replay;
mod manifest;
mod push_pair;
mod push_server;
mod router_paths;
mod session_token;
mod webhook;
mod wire;

/// A fuzz target.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// The name on the command line and of the directory in `seeds/`.
    pub name: &'static str,
    /// Runs one input.
    pub run: fn(&[u8]),
}

/// All targets. `cargo xtask fuzz` discovers them by their directories in `seeds/`.
pub const TARGETS: &[Target] = &[
    Target { name: "config-load", run: config_load::run },
    Target { name: "http1", run: http1::run },
    Target { name: "http3", run: http3::run },
    Target { name: "journal-replay", run: journal_replay::run },
    Target { name: "journal-damage", run: journal_damage::run },
    Target { name: "manifest", run: manifest::run },
    Target { name: "push-pair", run: push_pair::run },
    Target { name: "push-server", run: push_server::run },
    Target { name: "router-paths", run: router_paths::run },
    Target { name: "session-token", run: session_token::run },
    Target { name: "controller-ports", run: controller_ports::run },
    Target { name: "webhook", run: webhook::run },
    Target { name: "wire", run: wire::run },
];

/// Returns the target with this name.
pub fn target(name: &str) -> Option<Target> {
    TARGETS.iter().copied().find(|target| target.name == name)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn every_target_passes_its_seeds() {
        let seeds = Path::new(env!("CARGO_MANIFEST_DIR")).join("seeds");
        for target in TARGETS {
            let dir = seeds.join(target.name);
            let mut inputs = 0;
            for entry in std::fs::read_dir(&dir).unwrap_or_else(|e| panic!("{}: {e}", dir.display())) {
                (target.run)(&std::fs::read(entry.unwrap().path()).unwrap());
                inputs += 1;
            }
            assert!(inputs > 0, "{} is empty", dir.display());
        }
    }

    #[test]
    fn every_seed_directory_has_a_target() {
        let seeds = Path::new(env!("CARGO_MANIFEST_DIR")).join("seeds");
        for entry in std::fs::read_dir(seeds).unwrap() {
            let name = entry.unwrap().file_name().into_string().unwrap();
            assert!(target(&name).is_some(), "{name} is not a target");
        }
    }
}
