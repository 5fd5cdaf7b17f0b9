//! Injects faults into requests.

use crate::api::request::Verb;
use crate::api::status::Failure;

/// The effect of a fault on a matching request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Rejects the request with this status and an optional `Retry-After` in seconds.
    Reject(u16, Option<u32>),
    /// Delays the request by this many milliseconds.
    Delay(u64),
    /// Blocks the request until the fault is removed.
    Hang,
    /// Returns an empty list with the current resourceVersion.
    EmptyList,
    /// Executes the request, then closes the connection without responding.
    DropResponse,
}

/// An effect and the requests that it applies to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// Only this verb; None for all.
    pub verb: Option<Verb>,
    /// Only this resource, such as `ingresses.networking.k8s.io`; None for all.
    pub resource: Option<String>,
    /// Only requests in this namespace; None for all.
    pub namespace: Option<String>,
    /// The number of requests to affect, or `None` for no limit. A hang does not decrement it.
    pub times: Option<u32>,
    /// The effect.
    pub effect: Effect,
}

impl Fault {
    /// Creates a fault for all requests.
    pub fn of_all(effect: Effect) -> Fault {
        Fault { verb: None, resource: None, namespace: None, times: None, effect }
    }

    /// Creates a fault for one resource.
    pub fn of(resource: &str, effect: Effect) -> Fault {
        Fault { resource: Some(resource.to_owned()), ..Fault::of_all(effect) }
    }

    /// Restricts the fault to one verb.
    pub fn verb(self, verb: Verb) -> Fault {
        Fault { verb: Some(verb), ..self }
    }

    /// Restricts the fault to one namespace.
    pub fn namespace(self, namespace: &str) -> Fault {
        Fault { namespace: Some(namespace.to_owned()), ..self }
    }

    /// Restricts the fault to the next matching request.
    pub fn once(self) -> Fault {
        Fault { times: Some(1), ..self }
    }
}

/// A handle for removing a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FaultId(u64);

/// The active faults.
#[derive(Debug, Default)]
pub struct Faults {
    faults: Vec<(FaultId, Fault)>,
    next: u64,
    paused: bool,
}

/// The faults that a request has triggered, and their effects.
#[derive(Clone, Debug, Default)]
pub(crate) struct Triggered {
    triggered: Vec<FaultId>,
    pub(crate) rejection: Option<Failure>,
    pub(crate) empty: bool,
    pub(crate) dropped: bool,
}

/// Whether a request may be executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultDecision {
    /// Execute it now.
    Proceed,
    /// Check again after this many milliseconds.
    After(u64),
    /// Check again after the next change to the server.
    Blocked,
}

impl Faults {
    /// Adds a fault. Older faults apply first.
    pub fn add(&mut self, fault: Fault) -> FaultId {
        self.next += 1;
        self.faults.push((FaultId(self.next), fault));
        FaultId(self.next)
    }

    /// Removes a fault and returns whether it was active.
    pub fn remove(&mut self, id: FaultId) -> bool {
        let before = self.faults.len();
        self.faults.retain(|(one, _)| *one != id);
        self.faults.len() < before
    }

    /// Removes all faults and resumes.
    pub fn clear(&mut self) {
        self.faults.clear();
        self.paused = false;
    }

    /// Suspends all responses and watches until [`Faults::resume`], keeping connections open.
    pub fn pause(&mut self) {
        self.paused = true;
    }

    /// Resumes pending requests and watches.
    pub fn resume(&mut self) {
        self.paused = false;
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.paused
    }

    pub(crate) fn admit(
        &mut self,
        verb: Verb,
        resource: &str,
        namespace: &str,
        triggered: &mut Triggered,
    ) -> FaultDecision {
        if self.paused {
            return FaultDecision::Blocked;
        }
        let mut decision = FaultDecision::Proceed;
        for (id, fault) in &mut self.faults {
            let matches = fault.verb.is_none_or(|one| one == verb)
                && fault.resource.as_ref().is_none_or(|one| one == resource)
                && fault.namespace.as_ref().is_none_or(|one| one == namespace)
                && (fault.effect != Effect::EmptyList || verb == Verb::List);
            if !matches || fault.times == Some(0) || triggered.triggered.contains(id) {
                continue;
            }
            if fault.effect != Effect::Hang {
                triggered.triggered.push(*id);
                fault.times = fault.times.map(|times| times - 1);
            }
            match fault.effect {
                Effect::Reject(code, retry_after) => {
                    triggered.rejection = Some(Failure::injected(code, retry_after, resource))
                }
                Effect::EmptyList => triggered.empty = true,
                Effect::DropResponse => triggered.dropped = true,
                Effect::Delay(milliseconds) => decision = FaultDecision::After(milliseconds),
                Effect::Hang => decision = FaultDecision::Blocked,
            }
            if decision != FaultDecision::Proceed || triggered.rejection.is_some() {
                break;
            }
        }
        self.faults.retain(|(_, fault)| fault.times != Some(0));
        decision
    }
}

#[cfg(test)]
mod tests {
    use super::{Effect, Fault, FaultDecision, Faults, Triggered};
    use crate::api::request::Verb;

    #[test]
    fn a_fault_respects_its_filter_and_count() {
        let mut faults = Faults::default();
        faults.add(Fault::of("secrets", Effect::Reject(403, None)).verb(Verb::List).once());
        let mut code = |verb, resource| {
            let mut triggered = Triggered::default();
            faults.admit(verb, resource, "", &mut triggered);
            triggered.rejection.map(|failure| failure.code)
        };
        assert_eq!(code(Verb::Get, "secrets"), None);
        assert_eq!(code(Verb::List, "pods"), None);
        assert_eq!(code(Verb::List, "secrets"), Some(403));
        assert_eq!(code(Verb::List, "secrets"), None, "it was for once");
    }

    #[test]
    fn a_delay_applies_once_per_request() {
        let mut faults = Faults::default();
        faults.add(Fault::of_all(Effect::Delay(5)));
        let hang = faults.add(Fault::of_all(Effect::Hang));
        let mut triggered = Triggered::default();
        assert_eq!(faults.admit(Verb::Get, "pods", "", &mut triggered), FaultDecision::After(5));
        assert_eq!(faults.admit(Verb::Get, "pods", "", &mut triggered), FaultDecision::Blocked);
        assert_eq!(faults.admit(Verb::Get, "pods", "", &mut triggered), FaultDecision::Blocked);
        faults.remove(hang);
        assert_eq!(faults.admit(Verb::Get, "pods", "", &mut triggered), FaultDecision::Proceed);
    }
}
