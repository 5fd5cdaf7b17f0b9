//! From the backend that a route names to a pool, or to the reason why there is none.

use config::PoolName;

use super::Work;
use crate::address;
use crate::backend::Shape;
use crate::objects::NamespacedName;
use crate::outcome::{BackendRef, Finding, reasons};
use crate::parse::Route;

impl Work<'_> {
    pub(super) fn backend(&mut self, route: &Route) -> Result<PoolName, Finding> {
        let Some((name, wanted)) = &route.service else {
            let message = "a backend that is no Service is not supported; its paths answer 503";
            return Err(Finding::warning(
                reasons::RESOURCE_BACKEND,
                format!("{}.resource", route.backend_field()),
                message,
            ));
        };
        let field = || format!("{}.service.name", route.backend_field());
        let Some(shape) = self.view.backend(name) else {
            let message = format!("Service {name} does not exist; its paths answer 503");
            return Err(Finding::warning(reasons::SERVICE_NOT_FOUND, field(), message));
        };
        let port_field = || format!("{}.service.port", route.backend_field());
        let Some(found) = shape.find(wanted) else {
            let ports: Vec<String> = shape.ports.iter().map(describe).collect();
            let message =
                format!("Service {name} has no TCP port {wanted} (it has: {}); its paths answer 503", ports.join(", "));
            return Err(Finding::warning(reasons::PORT_NOT_FOUND, port_field(), message));
        };
        if found.by_target {
            let message = format!(
                "Service {name} has no port {wanted}; port {} is used, because its target port is {wanted}",
                found.port
            );
            self.say(Finding::note(reasons::PORT_BY_TARGET, port_field(), message));
        }
        self.backends.insert(BackendRef {
            namespace: name.namespace.to_string(),
            service: name.name.to_string(),
            port: found.port,
        });
        if let Some(external) = &shape.external
            && let Some(why) = address::refused_name(external)
        {
            let message =
                format!("Service {name} points to {external:?}, which is refused: {why}; its paths answer 503");
            return Err(Finding::warning(reasons::EXTERNAL_NAME_REFUSED, field(), message));
        }
        self.endpoints(name, shape, found.port, port_field);
        let (namespace, service) = (name.namespace.to_string(), name.name.to_string());
        Ok(PoolName { namespace, service, port: found.port, variant: String::new() })
    }

    fn endpoints(&mut self, name: &NamespacedName, shape: &Shape, port: u16, field: impl Fn() -> String) {
        if let Some(left_out) = shape.left_out.get(&port) {
            let listed: Vec<String> =
                left_out.iter().take(3).map(|(address, why)| format!("{address} ({why})")).collect();
            let more = if left_out.len() > 3 { format!(" and {} more", left_out.len() - 3) } else { String::new() };
            let message = format!("endpoints of Service {name} are left out: {}{more}", listed.join(", "));
            self.say(Finding::warning(reasons::ENDPOINT_REFUSED, field(), message));
        }
        if shape.mismatched.contains(&port) {
            let message = format!(
                "no EndpointSlice of Service {name} has a TCP port with the name of its port {port}; it has no endpoints"
            );
            self.say(Finding::warning(reasons::ENDPOINT_PORT_MISMATCH, field(), message));
        }
    }
}

fn describe(port: &crate::objects::ServicePort) -> String {
    let protocol = if port.is_tcp() { "" } else { " (not TCP)" };
    if port.name.is_empty() {
        format!("{}{protocol}", port.port)
    } else {
        format!("{} {}{protocol}", port.name, port.port)
    }
}
