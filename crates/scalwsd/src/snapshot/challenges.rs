//! Holds the responses to ACME HTTP-01 challenges (RFC 8555 section 8.3).

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use config::{ACME_CHALLENGE_PATH, ChallengeName};

/// The key authorizations of the open challenges. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Challenges(Arc<BTreeMap<ChallengeName, Bytes>>);

impl Challenges {
    /// Adds or removes a response.
    pub(crate) fn set(&mut self, name: ChallengeName, key_authorization: Option<String>) {
        match key_authorization {
            Some(text) => Arc::make_mut(&mut self.0).insert(name, text.into()),
            None => Arc::make_mut(&mut self.0).remove(&name),
        };
    }

    /// Returns the response body for a request. Other tokens are routed, so that other ACME clients keep working.
    pub(crate) fn find(&self, host: &str, path: &str) -> Option<Bytes> {
        let token = path.strip_prefix(ACME_CHALLENGE_PATH)?.strip_prefix('/')?;
        let first = ChallengeName { domain: host.parse().ok()?, token: token.to_owned(), owner: String::new() };
        let (name, body) = self.0.range(&first..).next()?;
        (name.domain == first.domain && name.token == first.token).then(|| body.clone())
    }
}
