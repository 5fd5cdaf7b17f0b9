//! Decodes the name of a resource according to its kind.

use crate::{
    CertificateName, ChallengeName, FragmentName, HostName, Kind, ListenerName, NameError, PolicyName, PoolName,
    ResourceId, limits::NAME_BYTES_MAX,
};

/// The typed name of a resource, by kind.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum TypedName {
    /// A listener.
    Listener(ListenerName),
    /// A host.
    Host(HostName),
    /// A fragment.
    Fragment(FragmentName),
    /// A pool.
    Pool(PoolName),
    /// A certificate.
    Certificate(CertificateName),
    /// A policy.
    Policy(PolicyName),
    /// The response to an ACME challenge.
    Challenge(ChallengeName),
}

impl TypedName {
    /// Decodes the name of a resource.
    ///
    /// # Errors
    /// Fails if the name is not canonical for its kind or exceeds [`NAME_BYTES_MAX`].
    pub fn of(id: &ResourceId) -> Result<TypedName, NameError> {
        let name = &id.name;
        if name.as_str().len() > NAME_BYTES_MAX {
            return Err(NameError(format!("the name of a {} is longer than {NAME_BYTES_MAX} bytes", id.kind)));
        }
        Ok(match id.kind {
            Kind::Listener => TypedName::Listener(ListenerName::from_name(name)?),
            Kind::Host => TypedName::Host(HostName::from_name(name)?),
            Kind::Fragment => TypedName::Fragment(FragmentName::from_name(name)?),
            Kind::Pool => TypedName::Pool(PoolName::from_name(name)?),
            Kind::Certificate => TypedName::Certificate(CertificateName::from_name(name)?),
            Kind::Policy => TypedName::Policy(PolicyName::from_name(name)?),
            Kind::Challenge => TypedName::Challenge(ChallengeName::from_name(name)?),
        })
    }

    /// Returns the resource kind.
    pub fn kind(&self) -> Kind {
        match self {
            TypedName::Listener(_) => Kind::Listener,
            TypedName::Host(_) => Kind::Host,
            TypedName::Fragment(_) => Kind::Fragment,
            TypedName::Pool(_) => Kind::Pool,
            TypedName::Certificate(_) => Kind::Certificate,
            TypedName::Policy(_) => Kind::Policy,
            TypedName::Challenge(_) => Kind::Challenge,
        }
    }
}
