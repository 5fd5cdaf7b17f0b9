//! A RoutePolicy refers to Secrets, ConfigMaps and targets in its own namespace, and to the servers of its URLs.

use std::collections::BTreeMap;

use super::compile::ReferencedFiles;
use crate::gateway::problem::Problem;
use crate::ingress::annotations::policy_values;
use crate::ingress::resolve::MISSING;
use crate::model::{Finding, SecretFile, reasons};
use crate::objects::{NamespacedName, PolicyUsersFormat, RoutePolicySpec};
use crate::references::pool::Server;
use crate::references::{ReferenceView, files};

/// Returns the Secrets that a policy in `namespace` refers to.
pub(crate) fn secrets(namespace: &str, spec: &RoutePolicySpec) -> impl Iterator<Item = NamespacedName> {
    let keys = spec.jwt.iter().map(|jwt| &jwt.jwks.secret_name).filter(|name| !name.is_empty());
    let names = spec.basic_auth.iter().map(|basic| &basic.secret_name).chain(keys);
    names.map(move |name| NamespacedName::new(namespace, name))
}

/// Returns the ConfigMap that a policy in `namespace` refers to.
pub(crate) fn config_map(namespace: &str, spec: &RoutePolicySpec) -> Option<NamespacedName> {
    let name = spec.jwt.as_ref().map(|jwt| &jwt.jwks.config_map_name).filter(|name| !name.is_empty())?;
    Some(NamespacedName::new(namespace, name))
}

/// Returns the servers in the valid URLs of a policy.
pub(crate) fn servers(spec: &RoutePolicySpec) -> impl Iterator<Item = Server> {
    let urls = spec.external_auth.iter().map(|auth| &auth.url).chain(spec.jwt.iter().map(|jwt| &jwt.jwks.url));
    urls.filter_map(|url| Some(policy_values::server_url(url).ok()?.0))
}

/// Reads the files of the policies of one namespace.
pub(super) struct FileReader<'a> {
    view: &'a dyn ReferenceView,
    namespace: &'a str,
    /// The key sets of ConfigMaps, so that each is parsed once.
    key_sets: BTreeMap<NamespacedName, Result<SecretFile, String>>,
}

impl<'a> FileReader<'a> {
    pub(super) fn new(view: &'a dyn ReferenceView, namespace: &'a str) -> FileReader<'a> {
        FileReader { view, namespace, key_sets: BTreeMap::new() }
    }

    /// Returns the usable files, and the first reference that is not usable.
    pub(super) fn read(
        &mut self,
        spec: &RoutePolicySpec,
        findings: &mut Vec<Finding>,
    ) -> (ReferencedFiles, Option<Problem>) {
        let users = self.users(spec, findings).transpose();
        let keys = self.keys(spec).transpose();
        let problem = users.as_ref().err().or(keys.as_ref().err()).cloned();
        (ReferencedFiles { users: users.ok().flatten(), keys: keys.ok().flatten() }, problem)
    }

    fn secret(&self, name: &str) -> Result<(NamespacedName, &'a files::Files), String> {
        let key = NamespacedName::new(self.namespace, name);
        let files = self.view.files(&key).ok_or_else(|| format!("Secret {key} {MISSING}"))?;
        Ok((key, files))
    }

    fn users(&self, spec: &RoutePolicySpec, findings: &mut Vec<Finding>) -> Option<Result<SecretFile, Problem>> {
        let basic = spec.basic_auth.as_ref()?;
        let field = "spec.basicAuth.secretName";
        let file = self.secret(&basic.secret_name).and_then(|(key, found)| {
            let users = if basic.format == PolicyUsersFormat::Map { &found.user_map } else { &found.htpasswd };
            let users = users.as_ref().map_err(|why| {
                format!("Secret {key} is invalid: {}", why.replace("use the auth-map type", "set format to Map"))
            })?;
            if users.excluded > 0 {
                let count = users.excluded;
                let hashes = files::HASHES;
                let message = format!("{count} of the users in Secret {key} cannot log in because each needs {hashes}");
                findings.push(Finding::warning(reasons::REFERENCE_INVALID, field, message));
            }
            Ok(users.file.clone())
        });
        Some(file.map_err(|why| Problem::new("RefNotFound", field, why)))
    }

    fn keys(&mut self, spec: &RoutePolicySpec) -> Option<Result<SecretFile, Problem>> {
        let no_key = || Err(format!("the key {} is missing", files::JWKS));
        let (field, file) = if let Some(key) = config_map(self.namespace, spec) {
            let view = self.view;
            let file = self.key_sets.entry(key).or_insert_with_key(|key| {
                let map = view.config_map(key).ok_or_else(|| format!("ConfigMap {key} {MISSING}"))?;
                let file = map.parse(files::JWKS, files::key_set).unwrap_or_else(no_key);
                file.map_err(|why| format!("ConfigMap {key} is invalid: {why}"))
            });
            ("spec.jwt.jwks.configMapName", file.clone())
        } else {
            let name = Some(&spec.jwt.as_ref()?.jwks.secret_name).filter(|name| !name.is_empty())?;
            let file = self.secret(name).and_then(|(key, found)| {
                found.key_set.clone().unwrap_or_else(no_key).map_err(|why| format!("Secret {key} is invalid: {why}"))
            });
            ("spec.jwt.jwks.secretName", file)
        };
        Some(file.map_err(|why| Problem::new("RefNotFound", field, why)))
    }
}
