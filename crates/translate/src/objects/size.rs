//! The size of an object estimates the memory that it takes as decoded, before any translation.

use std::io;

use super::{GatewayObjectSpec, Ingress, Object, SecretFile};

/// What a string or a small struct in a list takes beside its text.
const ENTRY_BYTES: usize = 48;

/// Returns the length of a value as compact JSON.
pub(crate) fn json_len(value: &impl serde::Serialize) -> usize {
    struct Length(usize);
    impl io::Write for Length {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0 += bytes.len();
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }
    let mut length = Length(0);
    serde_json::to_writer(&mut length, value).map_or(0, |()| length.0)
}

impl Object {
    /// Returns the bytes of the parts whose size a tenant chooses. For dropped data, see [`Object::data_bytes`].
    pub fn size(&self) -> usize {
        let metadata = self.metadata();
        let texts = metadata.labels.iter().chain(metadata.annotations.iter());
        let texts: usize = texts.map(|(name, value)| ENTRY_BYTES + name.len() + value.len()).sum();
        let spec = match self {
            Object::Ingress(ingress) => of_ingress(ingress),
            Object::Service(service) => {
                let addresses = service.spec.external_ips.len() + service.status.load_balancer.ingress.len();
                ENTRY_BYTES * (3 * service.spec.ports.len() + addresses)
            }
            Object::EndpointSlice(slice) => {
                let entries: usize = slice.endpoints.iter().map(|endpoint| 2 + endpoint.addresses.len()).sum();
                ENTRY_BYTES * (entries + slice.ports.len())
            }
            Object::Gateway(object) => {
                // No budget covers a policy that no route uses.
                let joins = matches!(
                    &object.spec,
                    GatewayObjectSpec::BackendTlsPolicy(spec) if spec.validation.ca_certificate_refs.len() > 1
                );
                2 * length_of_spec(&object.spec)
                    + if joins { SecretFile::JOINED_BYTES_MAX } else { 0 }
                    + object.unknown.iter().map(|path| ENTRY_BYTES + path.len()).sum::<usize>()
            }
            _ => self.data_bytes(),
        };
        texts + spec
    }
}

fn of_ingress(Ingress { spec, .. }: &Ingress) -> usize {
    let mut bytes = 0;
    for entry in &spec.tls {
        bytes += ENTRY_BYTES + entry.secret_name.as_ref().map_or(0, String::len);
        bytes += entry.hosts.iter().map(|host| ENTRY_BYTES + host.len()).sum::<usize>();
    }
    for rule in &spec.rules {
        bytes += ENTRY_BYTES + rule.host.as_ref().map_or(0, |host| host.len());
        let paths = rule.http.iter().flat_map(|http| &http.paths);
        bytes += paths.map(|path| 3 * ENTRY_BYTES + path.path.as_ref().map_or(0, |text| text.len())).sum::<usize>();
    }
    bytes
}

fn length_of_spec(spec: &GatewayObjectSpec) -> usize {
    match spec {
        GatewayObjectSpec::GatewayClass(spec) => json_len(spec),
        GatewayObjectSpec::Gateway(spec) => json_len(spec),
        GatewayObjectSpec::ListenerSet(spec) => json_len(spec),
        GatewayObjectSpec::HttpRoute(spec) => json_len(spec),
        GatewayObjectSpec::GrpcRoute(spec) => json_len(spec),
        GatewayObjectSpec::TlsRoute(spec) => json_len(spec),
        GatewayObjectSpec::TcpRoute(spec) | GatewayObjectSpec::UdpRoute(spec) => json_len(spec),
        GatewayObjectSpec::ReferenceGrant(spec) => json_len(spec),
        GatewayObjectSpec::BackendTlsPolicy(spec) => json_len(spec),
        GatewayObjectSpec::RoutePolicy(policy) => policy.bytes,
    }
}
