//! Describes why a reload failed as a whole.

/// The reasons why a whole configuration was rejected. The previous one stays active.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", .0.join("; "))]
pub struct ReloadError(pub Vec<String>, pub Cause);

/// What a [`ReloadError`] is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The request or the configuration is invalid.
    Invalid,
    /// The commit cannot be read from the journal, which the agent can rewrite.
    Journal,
}

impl ReloadError {
    pub(super) fn invalid(errors: Vec<String>) -> ReloadError {
        ReloadError(errors, Cause::Invalid)
    }
}

impl From<String> for ReloadError {
    fn from(error: String) -> ReloadError {
        ReloadError::invalid(vec![error])
    }
}
