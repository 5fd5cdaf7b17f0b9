//! A fleet is named after its ProxyFleet or, if it belongs to one Gateway, after that Gateway.

use std::fmt;
use std::ops::Deref;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::objects::{NameParts, NamespacedName};

/// The number of hexadecimal digits that stand for a Gateway's UID in the names of its fleet and objects.
const UID_DIGITS: usize = 10;

/// The namespace and name of a fleet's ProxyFleet, or of a Gateway's own fleet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct FleetName(NamespacedName);

impl FleetName {
    /// Creates a fleet name.
    pub fn new(namespace: impl AsRef<str>, name: impl AsRef<str>) -> FleetName {
        FleetName(NamespacedName::new(namespace, name))
    }

    /// Returns the name of a Gateway's own fleet, `gateway_NAME_HASH` in its namespace.
    ///
    /// No Kubernetes object can have `_` in its name, so it differs from every ProxyFleet. The hash covers the UID, so
    /// a Gateway that is created again has another fleet, which the certificates of the old pods do not name.
    pub fn of_gateway(gateway: &NamespacedName, uid: &str) -> FleetName {
        let hash = blake3::hash(format!("{gateway}/{uid}").as_bytes()).to_hex();
        FleetName::new(&gateway.namespace, format!("gateway_{}_{}", gateway.name, &hash[..UID_DIGITS]))
    }

    fn gateway_and_hash(&self) -> Option<(&str, &str)> {
        self.name.strip_prefix("gateway_")?.rsplit_once('_')
    }

    pub(crate) fn is_of_gateway(&self) -> bool {
        self.gateway_and_hash().is_some()
    }

    /// Returns the Gateway if this is its own fleet.
    pub fn gateway(&self) -> Option<NamespacedName> {
        self.gateway_and_hash().map(|(name, _)| NamespacedName::new(&self.namespace, name))
    }

    /// Returns the name of the objects that are created for a Gateway's own fleet: `gw-NAME-HASH`, a DNS label of at
    /// most 53 characters. For any other fleet it is the fleet's name.
    pub fn workload_name(&self) -> String {
        let Some((name, hash)) = self.gateway_and_hash() else { return self.name.to_string() };
        let name: String = name.chars().take(39).map(|c| if c == '.' { '-' } else { c }).collect();
        format!("gw-{name}-{hash}")
    }

    /// Returns whether `name` has the form of the [`FleetName::workload_name`] of a Gateway.
    pub fn is_gateway_workload(name: &str) -> bool {
        let hash = name.strip_prefix("gw-").and_then(|rest| rest.rsplit_once('-')).map(|(_, hash)| hash);
        hash.is_some_and(|hash| hash.len() == UID_DIGITS && hash.bytes().all(|digit| digit.is_ascii_hexdigit()))
    }

    pub(crate) fn of(key: &NamespacedName) -> FleetName {
        FleetName(key.clone())
    }

    pub(crate) fn key(&self) -> &NamespacedName {
        &self.0
    }
}

/// The fleets that share a budget: one ProxyFleet, or the own fleets of all Gateways in one namespace. Otherwise each
/// Gateway would multiply what a namespace can cost the controller.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct BudgetScope(FleetName);

/// The fleets in a [`BudgetScope`].
pub(crate) enum ScopeFleets<'a> {
    ProxyFleet(&'a FleetName),
    /// The own fleets of the Gateways in this namespace.
    GatewaysIn(&'a str),
}

/// Formats a ProxyFleet as `NAMESPACE/NAME`, and the own fleets of a namespace's Gateways as `NAMESPACE/*`.
impl fmt::Display for BudgetScope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.fleets() {
            ScopeFleets::ProxyFleet(fleet) => write!(f, "{fleet}"),
            ScopeFleets::GatewaysIn(namespace) => write!(f, "{namespace}/*"),
        }
    }
}

impl BudgetScope {
    pub(crate) fn of(fleet: &FleetName) -> BudgetScope {
        BudgetScope(if fleet.is_of_gateway() { FleetName::new(&fleet.namespace, "") } else { fleet.clone() })
    }

    pub(crate) fn fleets(&self) -> ScopeFleets<'_> {
        if self.0.name.is_empty() {
            ScopeFleets::GatewaysIn(&self.0.namespace)
        } else {
            ScopeFleets::ProxyFleet(&self.0)
        }
    }
}

impl Deref for FleetName {
    type Target = NameParts;

    fn deref(&self) -> &NameParts {
        &self.0
    }
}

impl fmt::Display for FleetName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

impl Serialize for FleetName {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for FleetName {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<FleetName, D::Error> {
        let text = String::deserialize(deserializer)?;
        let (namespace, name) = text.split_once('/').ok_or_else(|| de::Error::custom("expected namespace/name"))?;
        Ok(FleetName::new(namespace, name))
    }
}
