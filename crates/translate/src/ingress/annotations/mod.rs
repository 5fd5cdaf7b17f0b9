//! The annotations of ingress-nginx: from their texts to typed values, or to the reason why an Ingress is not served.
//!
//! [`TABLE`] decides what happens to each name, `grammar` and `variables` read each class of value, and `given` holds the one rule
//! for a value that cannot be read. `access`, `routing` and `upstream` put the values together. Nothing here looks at another object.

mod access;
mod grammar;
mod markdown;
mod reader;
mod routing;
mod table;
mod upstream;
mod variables;

pub(crate) use access::{Access, Basic, ClientCertificates, External};
pub use grammar::Class;
pub use markdown::reference_markdown;
pub(crate) use routing::Routing;
pub use table::{Entry, Group, OnBad, TABLE, Treatment, entries, entry};
pub(crate) use upstream::Upstream;
pub(crate) use variables::{Names, Rewrite, header_template};

use crate::model::Finding;
use crate::objects::{IngressSettings, Texts};
use reader::Given;

/// What the annotations of an Ingress come to, with the defaults of its fleet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Annotations {
    pub(crate) routing: Routing,
    pub(crate) access: Access,
    pub(crate) upstream: Upstream,
    /// Why the Ingress must not be served. What could be read is there all the same: it says what the Ingress claims.
    pub(crate) refusals: Vec<Refusal>,
    /// Everything else worth saying.
    pub(crate) findings: Vec<Finding>,
}

/// One reason why an Ingress is not served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    /// The annotation, with its prefix; empty where the reason is a setting of the fleet.
    pub(crate) annotation: String,
    /// What is wrong, and the way out.
    pub(crate) why: String,
}

/// Reads the annotations of an Ingress of this namespace.
pub(crate) fn read(texts: &Texts, namespace: &str, settings: &IngressSettings) -> Annotations {
    let mut given = Given::new(texts, namespace, settings);
    let access = Access::read(&mut given);
    let routing = Routing::read(&mut given, &access);
    let upstream = Upstream::read(&mut given, &access);
    let (refusals, findings) = given.finish();
    Annotations { routing, access, upstream, refusals, findings }
}

/// Whether [`read`] would find anything.
pub(crate) fn any(texts: &Texts, settings: &IngressSettings) -> bool {
    texts.iter().any(|(name, _)| name.starts_with(&settings.annotations_prefix) || reader::is_of_a_relative(name))
}
