//! Lists the reasons for which a push is rejected.

/// `scalwsd` crashed while loading the push.
pub const CRASHED: &str = "crashed";
