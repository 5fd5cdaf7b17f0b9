//! Defines the size limits and timeouts of the protocol.

/// The lowest and highest protocol version that this build supports.
pub const PROTOCOL: (u32, u32) = (2, 3);
/// The first protocol version with traffic views.
pub const VIEWS_PROTOCOL: u32 = 3;

/// Returns [`PROTOCOL`], unless a test simulates version skew.
pub fn protocol() -> (u32, u32) {
    #[cfg(all(feature = "skew", debug_assertions))]
    if let Some(protocol) = crate::skew::protocol(PROTOCOL) {
        return protocol;
    }
    PROTOCOL
}

/// Maximum accepted chunk size in bytes.
pub const CHUNK: usize = 256 * 1024;
/// Size of sent chunks in bytes. Kept small so that member updates can pass between chunks.
pub const SENT_CHUNK: usize = 8 * 1024;
/// Maximum size of a message to an agent in bytes, which bounds the size of a member set.
pub const MESSAGE: usize = 8 * 1024 * 1024;
/// Maximum payload of a message in bytes, leaving room for names and framing.
pub const CONTENT: usize = MESSAGE - 64 * 1024;
/// Maximum size of a message from an agent in bytes. A tenant can act as the agents of its Gateways, and a decoded
/// message can take 36 times this size.
pub const AGENT_MESSAGE: usize = 256 * 1024;
/// Maximum size of a list in such a message, leaving room for the other fields.
pub const AGENT_LIST: usize = AGENT_MESSAGE - 32 * 1024;
/// The approximate bytes that an entry of a map takes beside its text.
pub const ENTRY_OVERHEAD: usize = 128;
/// Default heartbeat interval.
pub const HEARTBEAT_MS: u64 = 5_000;
/// Range of heartbeat intervals that a controller can use. Agents also accept longer ones.
pub const HEARTBEAT_RANGE_MS: (u64, u64) = (100, 5_000);
/// Heartbeat interval while an agent is asked for samples of its traffic.
pub const SAMPLE_MS: u64 = 500;
/// Maximum size of the body of a query for traffic views, in bytes.
pub const VIEW_QUERY: usize = 64 * 1024;
/// Maximum size of the body of a report, in bytes.
pub const VIEW_REPORT: usize = 128 * 1024;
/// The delay before an agent repeats a query that asks for it.
pub const VIEW_REPEAT_MS: u64 = 500;
/// Maximum number of reports that an agent may owe, so that it cannot save them up for a burst.
pub const AWAITED_REPORTS: u8 = 4;
/// Number of missed heartbeats after which a stream is closed.
pub const MISSES: u64 = 3;
/// How long an agent stays with a follower that has no API server. Only that replica may be cut off, while another leads.
pub const OUTAGE_SEARCH_MS: u64 = 10_000;
/// Base timeout of a push. It restarts whenever the connection accepts a chunk.
pub const PUSH_MS: u64 = 10_000;
/// Additional timeout per MiB.
pub const PUSH_MS_PER_MIB: u64 = 1_000;
/// Timeout of a push, from its last chunk, while the agent reports that it is applying it.
pub const APPLY_MS: u64 = 120_000;
/// Minimum average rate. A slower push times out even if it makes progress.
pub const PUSH_BYTES_PER_S: u64 = 16 * 1024;
/// Maximum bytes in flight on a stream, enforced by flow control.
pub const IN_FLIGHT: u64 = 512 * 1024;
/// Maximum number of times that the timeout doubles after consecutive timeouts.
pub const TIMEOUT_DOUBLINGS: u32 = 6;
/// How long a configuration waits for the member sets that it references, unless it is an agent's first.
pub const MEMBER_WAIT_MS: u64 = 1_000;
/// Timeout of a connection attempt. It is long because a retry would only add to the load of a busy controller.
pub const CONNECT_MS: u64 = 20_000;
/// Timeout for Hello on a new stream.
pub const HELLO_MS: u64 = 10_000;
/// Maximum delay before the controller's first message, so that the agent does not fail over.
pub const FIRST_RESPONSE_MS: u64 = 500;
/// How long a Hello waits for the controller to raise its epoch, in milliseconds.
pub const EPOCH_MS: u64 = 5_000;
/// Maximum plausible lead of an agent's epoch over the controller's.
pub const EPOCH_JUMP: u64 = 1 << 20;
/// No batch of member updates is sent while this many bytes of them are unacknowledged.
pub const MEMBER_WINDOW: usize = IN_FLIGHT as usize;
/// Maximum number of responses to a full window. An update takes more than 16 bytes, and may need its own response.
pub const MEMBER_RESPONSES: usize = MEMBER_WINDOW / 16;
/// A batch of member updates ends once it has this many bytes. Less than the room that [`CONTENT`] leaves.
pub const MEMBER_BATCH: usize = 32 * 1024;
/// Maximum bytes of a batch in one message. At [`PUSH_BYTES_PER_S`], they arrive within the default heartbeat timeout.
pub const MEMBER_PART: usize = 40 * 1024;
/// Maximum number of leaves in a Hello or a NACK.
pub const QUARANTINED: usize = 64;
/// Maximum number of served roots in a Hello. Further ones are ignored.
pub const SERVED_ROOTS: usize = 32;
/// Maximum number of entries in a not-live list.
pub const NOT_LIVE: usize = 1_000;
/// Maximum length of an error message in bytes. Longer ones are truncated.
pub const TEXT: usize = 1_024;
/// Maximum length of a kind or resource name in bytes.
pub const NAME: usize = 4_096;
/// Maximum length of the address in a redirect, in bytes. A longer one is truncated.
pub const LEADER_ADDRESS: usize = 256;
/// Maximum length of a set name in bytes.
pub const SET_NAME: usize = 1_024;
/// Maximum length of a member (`address:port`) in bytes.
pub const MEMBER: usize = 512;
/// Maximum number of members per set.
pub const MEMBERS: usize = 100_000;
/// Maximum number of secrets per resource.
pub const SECRETS: usize = 256;
/// Maximum number of secrets per BlobRequest.
pub const BLOBS: usize = 4_096;
/// Maximum number of sets per MemberSets message.
pub const MEMBER_SETS: usize = 1_024;
/// Maximum size of a transfer that an agent buffers, in bytes. Four times the default budget of a fleet, which
/// served objects may exceed by half, and which counts a Secret at no less than half its size.
pub const STAGING: u64 = 2 << 30;

/// The sizes and counts beyond which the protocol takes more steps, or a slower path. None may prevent convergence,
/// which the simulation checks with tiny values. Each must be at least 1 and at most its default.
#[derive(Clone, Copy, Debug)]
pub struct Sizes {
    /// See [`SENT_CHUNK`].
    pub sent_chunk: usize,
    /// See [`MEMBER_WINDOW`].
    pub member_window: usize,
    /// See [`MEMBER_BATCH`].
    pub member_batch: usize,
    /// See [`MEMBER_PART`].
    pub member_part: usize,
    /// See [`BLOBS`].
    pub blobs: usize,
    /// See [`MEMBER_SETS`].
    pub member_sets: usize,
    /// The configurations from which a delta can start.
    pub history_steps: usize,
    /// The changed keys across all of those.
    pub history_keys: usize,
    /// The deleted member sets that the load gate's snapshots keep. Beyond that, the snapshots are dropped.
    pub snapshot_sets: usize,
    /// The previous states of a member set from which a delta can start.
    pub set_states: usize,
    /// The deleted member sets that are remembered. An agent that has missed more lists its sets.
    pub tombstones: usize,
    /// The recent member roots that are recognized. The default covers 40 s of 100 publications per second.
    pub member_roots: usize,
    /// The same for the digests of member buckets, 80 s.
    pub bucket_digests: usize,
    /// The member versions that a stream tracks until it has caught up. Beyond that, it sends full sets.
    pub sent_versions: usize,
    /// The unknown sets that one resync drops from an agent. The next heartbeat reveals any others.
    pub stray_sets: usize,
}

impl Default for Sizes {
    fn default() -> Sizes {
        Sizes {
            sent_chunk: SENT_CHUNK,
            member_window: MEMBER_WINDOW,
            member_batch: MEMBER_BATCH,
            member_part: MEMBER_PART,
            blobs: BLOBS,
            member_sets: MEMBER_SETS,
            history_steps: 4_096,
            history_keys: 262_144,
            snapshot_sets: 65_536,
            set_states: 4,
            tombstones: 65_536,
            member_roots: 4_096,
            bucket_digests: 8_192,
            sent_versions: 65_536,
            stray_sets: 16_384,
        }
    }
}

/// Returns the timeout for a push of this size, which is also the lifetime of its full sync permit.
pub fn push_deadline_ms(bytes: u64) -> u64 {
    PUSH_MS.saturating_add((bytes >> 20).saturating_mul(PUSH_MS_PER_MIB))
}
