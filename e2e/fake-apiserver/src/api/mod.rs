//! Parses requests to the Kubernetes API and defines its responses.

pub(crate) mod accept;
pub(crate) mod query;
pub(crate) mod request;
pub(crate) mod selector;
pub(crate) mod status;
pub(crate) mod target;
