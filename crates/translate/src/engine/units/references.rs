//! These units read the Services and Secrets that other objects refer to.

use crate::engine::Engine;
use crate::objects::{NamespacedName, Object, Secret};
use crate::references::certificate::{self, CertificateState};
use crate::references::files::Files;
use crate::stages::{Key, Unit, View};

impl Engine {
    pub(super) fn backend(&mut self, unit: &Unit, key: &NamespacedName) {
        if !self.readers.contains_key(&Key::Backend(key.clone())) {
            if self.stages.backends.remove(key).is_some() {
                self.refcounts.service_changed(key);
            }
            return;
        }
        let new = View::new(&self.cluster, &self.stages, unit).read_backend(key);
        let old = self.stages.backends.insert(key.clone(), new.clone());
        if old.as_ref() != Some(&new) {
            self.refcounts.service_changed(key);
        }
        // Endpoint changes must not rerun Ingresses.
        if old.is_none_or(|old| old.info != new.info) {
            self.invalidate(&Key::Backend(key.clone()));
        }
    }

    pub(super) fn files(&mut self, unit: &Unit, key: &NamespacedName) {
        let product = Key::Files(key.clone());
        let secret = View::new(&self.cluster, &self.stages, unit).secret(key);
        let new = if self.readers.contains_key(&product) { secret.map(Files::read) } else { None };
        if self.stages.files.get(key) != new.as_ref() {
            self.stages.files.set(key, new);
            self.invalidate(&product);
        }
    }

    pub(super) fn challenge(&mut self, unit: &Unit, key: &NamespacedName) {
        self.declare_while(unit, self.cluster.secret(key).is_some());
        let new = View::new(&self.cluster, &self.stages, unit).challenge(key);
        let place = new.as_ref().map(|(fleet, resource)| (fleet.clone(), resource.id.clone()));
        if let Some((fleet, id)) = self.stages.challenges.set(key, place) {
            self.ledger.resource(&fleet, &id, None);
        }
        if let Some((fleet, resource)) = new {
            self.ledger.put(&fleet, resource);
        }
    }

    /// Keeps a certificate that is being served if an update makes its Secret invalid. Any other change ends that.
    pub(super) fn keep_certificate(&mut self, old: &Secret, new: Option<&Object>) {
        let key = &old.metadata.key;
        if let Some(Object::Secret(new)) = new
            && let Some(CertificateState::Usable(_)) = self.stages.certificates.get(key)
        {
            self.cluster.keep_certificate(old, new);
        } else {
            self.cluster.kept_certificates.remove(key);
        }
    }

    pub(super) fn certificate(&mut self, unit: &Unit, key: &NamespacedName) {
        if !self.readers.contains_key(&Key::Certificate(key.clone())) {
            self.cluster.kept_certificates.remove(key);
            if self.stages.certificates.remove(key).is_some() {
                self.refcounts.secret_changed(key);
            }
            return;
        }
        let view = View::new(&self.cluster, &self.stages, unit);
        let new = certificate::read(self.cluster.kept_certificates.get(key).or(view.secret(key)));
        let old = self.stages.certificates.insert(key.clone(), new.clone());
        if old.as_ref() != Some(&new) {
            self.refcounts.secret_changed(key);
            self.invalidate(&Key::Certificate(key.clone()));
            self.invalidate(&Key::Coverage(key.clone()));
        }
    }
}
