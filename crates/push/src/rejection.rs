//! Lists every reason for which a push is rejected, and where that is decided.
//!
//! An agent rejects a push with a NACK (`Refused` or `MembersRefused`) that carries one of these codes, and keeps
//! serving its previous state. The code appears in the agent's log and in the controller's status. The controller
//! retries a transient rejection with backoff and does not resend the same root otherwise (`fleet/refusals.rs`).
//!
//! A single invalid resource does not reject a push: the ACK lists it as not live.

// While the transfer is received: `agent_session/staging.rs` and `agent_session/config_lane.rs`.

/// The transfer exceeds the staging limit, or a member set does not fit into one message (`server_session/mod.rs`).
pub const TOO_LARGE: &str = "too_large";
/// The transfer cannot be decoded.
pub const MALFORMED: &str = "malformed";
/// A resource body is not a single line of JSON. The agent checks this again before it writes the journal.
pub const INVALID_BODY: &str = "invalid_body";
/// A full resync does not produce the announced root.
pub const ROOT_MISMATCH: &str = "root_mismatch";
/// A requested secret did not arrive. Transient.
pub const SECRET_MISSING: &str = "secret_missing";

// While a member set is received: `agent_session/mod.rs`, which calls `agent_session/member_lane.rs`.

/// The members are unsorted, exceed a limit or do not match their digest.
pub const INVALID_MEMBERS: &str = "invalid_members";

// Before the transfer is journaled: `agent/src/core/config_lane/apply.rs`, which calls `agent/src/core/validate.rs`.

/// The version is from an older epoch or conflicts with the applied version. Transient.
pub const FENCED: &str = "fenced";
/// The transfer does not apply to the agent's current root, or references missing secrets. Transient.
pub const BASE_LOST: &str = "base_lost";

// While `scalwsd` loads it: `agent/src/core/config_lane/apply.rs` and `agent/src/core/member_lane.rs`.

/// `scalwsd` returned an error.
pub const PROXY_ERROR: &str = "proxy_error";
/// `scalwsd` reports a different digest than the one that was pushed.
pub const READ_BACK: &str = "read_back";

// After a crash or a failed write: `agent/src/core/config_lane/recovery.rs`. `apply.rs` and `member_lane.rs` also
// report crashes.

/// `scalwsd` crashed on the listed leaves. They are quarantined unless they are live on another proxy.
pub const CRASHED: &str = "crashed";
/// `scalwsd` crashed repeatedly during the reload, and no resource was identified as the cause. Transient.
pub const CRASH_LOOP: &str = "crash_loop";
/// A write to the volume failed. Transient.
pub const VOLUME: &str = "volume";
