//! Chooses the directory for the ACME keys of `up`, and builds the controller's ACME flags.

use std::ffi::{OsStr, OsString};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};

use crate::cli::AcmeArguments;

/// The ACME settings of one run.
#[derive(Clone, Debug)]
pub struct Acme {
    /// The directory with account keys and certificates, which outlasts the run.
    pub store: PathBuf,
    /// The controller's flags.
    pub flags: Vec<OsString>,
}

impl Acme {
    /// Creates the store, or returns `None` if ACME is off. `manifests` and `state` must be canonical.
    ///
    /// # Errors
    /// Fails if the store cannot be created, is in the state directory or would be read as manifests.
    pub fn prepare(arguments: &AcmeArguments, manifests: &Path, state: &Path) -> Result<Option<Acme>> {
        let Some(directory) = &arguments.acme_directory else { return Ok(None) };
        let default = || default_store(std::env::var_os("XDG_DATA_HOME"), std::env::home_dir(), manifests);
        let store = arguments.acme_store.clone().or_else(default);
        let store = store.context("neither XDG_DATA_HOME nor HOME is an absolute path; pass --acme-store")?;
        let created = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&store);
        let store = (created.and_then(|()| store.canonicalize())).with_context(|| {
            format!("failed to create the ACME store {}; pass another --acme-store", store.display())
        })?;
        for (is_inside, what) in
            [(store.starts_with(state), "state"), (manifests::is_scanned(manifests, &store), "manifest")]
        {
            let store = store.display();
            ensure!(
                !is_inside,
                "the ACME store {store} would put keys in the {what} directory; pass another --acme-store"
            );
        }

        let mut flags = vec!["--acme-accept-terms".into(), flag("directory", directory), flag("store", &store)];
        flags.extend(arguments.acme_contact.iter().map(|it| flag("contact", it)));
        flags.extend(arguments.acme_ca_bundle.iter().map(|it| flag("ca-bundle", it)));
        flags.extend(arguments.acme_eab_key_id.iter().map(|it| flag("eab-key-id", it)));
        flags.extend(arguments.acme_eab_key_file.iter().map(|it| flag("eab-key-file", it)));
        flags.extend(arguments.acme_domains.iter().map(|it| flag("domains", it)));
        flags.extend(arguments.acme_orders_per_hour.map(|it| flag("orders-per-hour", it.to_string())));
        Ok(Some(Acme { store, flags }))
    }
}

/// Joins with `=`, because a key ID may start with a hyphen.
fn flag(name: &str, value: impl AsRef<OsStr>) -> OsString {
    let mut flag = OsString::from(format!("--acme-{name}="));
    flag.push(value);
    flag
}

/// Returns the store of a manifest directory. The XDG Base Directory Specification says to ignore a relative path.
fn default_store(data_home: Option<OsString>, home: Option<PathBuf>, manifests: &Path) -> Option<PathBuf> {
    let bases = data_home.map(PathBuf::from).into_iter().chain(home.map(|home| home.join(".local/share")));
    let name = manifests.file_name().unwrap_or_default().display();
    let hash = blake3::hash(manifests.as_os_str().as_encoded_bytes()).to_hex();
    bases.filter(|base| base.is_absolute()).map(|base| base.join(format!("scalws/acme/{name}-{hash:.12}"))).next()
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::cli::{Arguments, Command};

    const ON: &str = "--acme-directory=https://ca.test --acme-accept-terms";

    fn parse(flags: &str) -> Result<AcmeArguments, clap::Error> {
        let line = format!("scalwsctl up dir {flags}");
        let Command::Up(up) = Arguments::try_parse_from(line.split_whitespace())?.command else { panic!("not up") };
        Ok(up.acme)
    }

    #[test]
    fn every_flag_requires_the_directory_and_the_terms() {
        assert!(Acme::prepare(&parse("").unwrap(), Path::new("/m"), Path::new("/s")).unwrap().is_none());
        for (flags, missing) in [
            ("--acme-directory=https://ca.test", "--acme-accept-terms"),
            ("--acme-accept-terms --acme-contact=a@ca.test", "--acme-directory"),
            (&format!("{ON} --acme-eab-key-id=k"), "--acme-eab-key-file"),
        ] {
            let error = parse(flags).unwrap_err().to_string();
            assert!(error.contains(&format!("not provided:\n  {missing}")), "{error}");
        }
    }

    #[test]
    fn every_flag_reaches_the_controller() {
        let root = tempfile::tempdir().unwrap();
        let given = format!(
            "{ON} --acme-store={} --acme-contact=a@b.test --acme-contact=c@d.test --acme-ca-bundle=ca.pem \
             --acme-eab-key-id=-k --acme-eab-key-file=key --acme-domains=a=a.test,b.test --acme-orders-per-hour=7",
            root.path().canonicalize().unwrap().display()
        );
        let mut acme = Acme::prepare(&parse(&given).unwrap(), Path::new("/m"), Path::new("/s")).unwrap().unwrap();
        acme.flags.swap(0, 1);
        assert_eq!(acme.flags.join(OsStr::new(" ")), *given);
    }

    #[test]
    fn keys_stay_out_of_the_state_and_manifest_directories() {
        let root = tempfile::tempdir().unwrap();
        let root = root.path().canonicalize().unwrap();
        std::fs::create_dir(root.join("state")).unwrap();
        std::os::unix::fs::symlink("state", root.join("link")).unwrap();
        let is_allowed = |store: &str| {
            let arguments = parse(&format!("{ON} --acme-store={}", root.join(store).display())).unwrap();
            Acme::prepare(&arguments, &root.join("site"), &root.join("state")).is_ok()
        };
        assert_eq!(["state", "state/.keys", "link/keys", "site", "site/keys"].map(is_allowed), [false; 5]);
        assert_eq!(["keys", "site/.local/keys"].map(is_allowed), [true; 2]);
    }

    #[test]
    fn each_manifest_directory_has_its_own_default_store() {
        let store =
            |data: &str, manifests| default_store(Some(data.into()), Some("/home".into()), Path::new(manifests));
        let name = format!("shop-{}", &blake3::hash(b"/a/shop").to_hex()[..12]);
        assert_eq!(store("/data", "/a/shop"), Some(format!("/data/scalws/acme/{name}").into()));
        assert_eq!(store("relative", "/a/shop"), Some(format!("/home/.local/share/scalws/acme/{name}").into()));
        assert_ne!(store("/data", "/a/shop"), store("/data", "/b/shop"));
        assert_eq!(default_store(None, None, Path::new("/a/shop")), None);
    }
}
