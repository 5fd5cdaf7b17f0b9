//! Describes the edits of a Service's ports that change only its endpoints, and so no configuration.

use config::{FragmentName, Kind};
use status::Effect;
use translate::BackendRef;
use translate::objects::{IntOrString, Service, ServicePort};

use crate::report::Report;
use crate::report::history::Entry;

/// The maximum number of objects that are listed for one port.
const USERS_MAX: usize = 100;

/// An edit of one port.
#[derive(Debug)]
pub(super) struct PortEdit {
    backend: BackendRef,
    message: String,
}

/// Returns the edits of the ports that both versions have. Any other port changes the routes that use it.
pub(super) fn port_edits(old: &Service, new: &Service) -> Vec<PortEdit> {
    let mut edits = Vec::new();
    for after in new.spec.ports.iter() {
        let Some(transport) = after.transport() else { continue };
        let is_same = |before: &&ServicePort| before.port == after.port && before.transport() == Some(transport);
        let Some(before) = old.spec.ports.iter().find(is_same) else { continue };

        let backend = BackendRef { service: new.metadata.key.clone(), port: after.port, transport };
        let fields = [
            ("targetPort", target_port(before), target_port(after)),
            ("name", format!("{:?}", before.name), format!("{:?}", after.name)),
        ];
        for (field, from, to) in fields {
            if from != to {
                let message = format!("{backend}: {field} is {to} instead of {from}");
                edits.push(PortEdit { backend: backend.clone(), message });
            }
        }
    }
    edits
}

fn target_port(port: &ServicePort) -> String {
    match &port.target_port {
        Some(IntOrString::Int(number)) => number.to_string(),
        Some(IntOrString::String(name)) => format!("{name:?}"),
        None => port.port.to_string(),
    }
}

impl PortEdit {
    /// Adds an effect for each object that uses the port.
    pub(super) fn add_effects(&self, report: &Report, entry: &mut Entry) {
        let objects = report.objects();
        for user in objects.users_of_backend(&self.backend).take(USERS_MAX) {
            let Some(draft) = objects.drafts().get(user) else { continue };
            let Some(fleet) = draft.fleets.first() else { continue };
            entry.fleets.extend(draft.fleets.iter().cloned());
            entry.add(&Effect {
                fleet: fleet.to_string(),
                object: user.to_string(),
                message: self.message.clone(),
                ..Effect::default()
            });

            let fragments = draft.resources.iter().filter(|(_, id)| id.kind == Kind::Fragment);
            for name in fragments.filter_map(|(_, id)| FragmentName::from_name(&id.name).ok()) {
                entry.concerns(&status::display_name(&name.domain), "");
            }
        }
    }
}
