//! Remembers the last body of each listener, so that a listener of a newer controller does not close its port.

use std::collections::HashMap;

use config::{Body, CODE_UNSUPPORTED, EnvelopeError, ListenerBody, ListenerProtocol, Loaded, ResourceId, State};

use crate::resource::Fault;

/// A resource to build, and the fault to report even if that succeeds.
pub(super) struct Decoded {
    pub(super) loaded: Loaded,
    pub(super) fault: Option<Fault>,
}

/// The body that each listener was last built from.
#[derive(Debug, Default)]
pub(super) struct LastListeners(HashMap<ResourceId, ListenerBody>);

impl LastListeners {
    /// Decodes a resource. A listener that this version cannot read gets its last body, unless its protocol has
    /// changed: the routes of a TLS port must not be served without TLS.
    pub(super) fn decode(&self, id: &ResourceId, bytes: &[u8]) -> Result<Decoded, EnvelopeError> {
        let mut loaded = config::load(id.clone(), bytes)?;
        let mut fault = None;
        if let State::NotLive { code: CODE_UNSUPPORTED, message } = &loaded.state
            && let Some(last) = self.0.get(id)
            && protocol_of(bytes) == Some(last.protocol)
        {
            fault = Some(Fault::unsupported(format!("{message}; keeping the previous settings of the listener")));
            loaded.state = State::Live(Body::Listener(last.clone()));
        }
        Ok(Decoded { loaded, fault })
    }

    /// Notes a resource that is about to be built.
    pub(super) fn remember(&mut self, loaded: &Loaded) {
        if let State::Live(Body::Listener(body)) = &loaded.state {
            self.0.insert(loaded.id.clone(), body.clone());
        } else {
            self.forget(&loaded.id);
        }
    }

    /// Notes that a resource is removed.
    pub(super) fn forget(&mut self, id: &ResourceId) {
        self.0.remove(id);
    }
}

/// Reads the protocol of a listener whose other fields may be unknown.
fn protocol_of(envelope: &[u8]) -> Option<ListenerProtocol> {
    let mut envelope: serde_json::Value = serde_json::from_slice(envelope).ok()?;
    serde_json::from_value(envelope.pointer_mut("/body/protocol")?.take()).ok()
}
