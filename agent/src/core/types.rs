//! Defines the inputs and effects of the core.

use std::collections::BTreeSet;
use std::sync::Arc;

use proxy_api::admin::{ConfigResponse, NotLive, PutMemberSets, ReloadResponse};
use proxy_api::{Digest, Key, Lines, RestoredConfig, RestoredMembers};
use push::agent_session::{MembersChange, Timings, Transfer};
use push::{Prefix, Secret, Version};

/// The contents of the volume at startup.
#[derive(Debug, Default)]
pub struct VolumeImage {
    /// The content of `config.jsonl`.
    pub config: RestoredConfig,
    /// The content of `members.jsonl`.
    pub members: RestoredMembers,
    /// The secret files whose content matches the digest in their name.
    pub keys: BTreeSet<Digest>,
}

/// A change of one member set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberChange {
    /// The sequence number on the stream.
    pub seq: u64,
    /// The name of the set.
    pub set: Arc<str>,
    /// The update.
    pub change: MembersChange,
    /// The digest prefix of the resulting set. Ignored for a drop.
    pub digest: Prefix,
}

/// An error from a call to `scalwsd`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CallError {
    /// The connection closed. The call may or may not have taken effect.
    Gone,
    /// The call was rejected and changed nothing.
    Refused(String),
    /// `scalwsd` could not read the commit from the journal and changed nothing.
    Journal(String),
    /// The member set in `scalwsd` has this digest instead of the expected base.
    Conflict(Digest),
}

/// A journal of the volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum File {
    /// `config.jsonl`, with the key files.
    Config,
    /// `members.jsonl`.
    Members,
}

/// An event for the core.
#[derive(Debug)]
pub enum Input {
    /// A transfer is complete.
    Transfer(Box<Transfer>),
    /// The current root has a new version.
    Adopt {
        /// The new version.
        version: Version,
        /// The root.
        root: Digest,
    },
    /// A leader with this epoch was seen.
    Epoch(u64),
    /// A member set changes.
    Members(MemberChange),
    /// The stream to the controller closed.
    StreamEnded,
    /// `scalwsd` is connected and reports this state.
    Up(ConfigResponse),
    /// The connection to `scalwsd` closed.
    Down,
    /// Time to read back what `scalwsd` runs.
    Poll,
    /// Time to compare the member sets with those of `scalwsd`.
    Compare,
    /// The result of [`Effect::Reload`].
    Reloaded {
        /// The response.
        result: Result<ReloadResponse, CallError>,
        /// `journal_us` and `reload_us` are filled in.
        timings: Timings,
    },
    /// The result of [`Effect::ReadBack`].
    ReadBack {
        /// The response.
        result: Result<ConfigResponse, CallError>,
        /// The duration of the call.
        took_us: u64,
    },
    /// The result of [`Effect::Check`].
    Checked {
        /// The resources that crash `scalwsd`. Empty if none was found or the check could not run.
        dead: Vec<Key>,
    },
    /// The result of a member update: the new digest of the set, or `None` after a deletion.
    MembersUpdated(Result<Option<Digest>, CallError>),
    /// The result of [`Effect::PutMemberSets`]: the digest of each set.
    MemberSetsPut(Result<Vec<Digest>, CallError>),
    /// The result of [`Effect::ListUpstreams`] if `scalwsd` has the agent's member root.
    UpstreamsMatch,
    /// The result of [`Effect::ListUpstreams`].
    Upstreams(Vec<(Arc<str>, Digest)>),
    /// The result of [`Effect::GetMembers`], or `None` if the set could not be read.
    MembersRead(Option<Vec<Arc<str>>>),
    /// A journal no longer contains what was written to it.
    Damaged(File),
    /// Only these key files are still valid.
    Keys(BTreeSet<Digest>),
    /// The result of [`Effect::Replace`] or [`Effect::Compact`].
    Replaced {
        /// The journal.
        file: File,
        /// The new length, or `None` if the old journal was kept.
        len: Option<u64>,
    },
    /// A write failed. All later effects of that step for the same file, including calls, were skipped.
    VolumeFailed {
        /// The journal.
        file: File,
        /// The error message.
        message: String,
    },
}

/// An action for the caller to perform.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Write a secret file atomically, with mode 0600.
    WriteKey {
        /// The file name.
        digest: Digest,
        /// The content.
        bytes: Secret,
    },
    /// Unlink secret files.
    UnlinkKeys(Vec<Digest>),
    /// Append whole lines.
    Append {
        /// The journal.
        file: File,
        /// The lines.
        lines: Lines,
    },
    /// Truncate a journal.
    Truncate {
        /// The journal.
        file: File,
        /// The new length.
        len: u64,
    },
    /// Replace a journal atomically, then report [`Input::Replaced`].
    Replace {
        /// The journal.
        file: File,
        /// The content.
        content: Lines,
    },
    /// Replace the configuration journal in the background, then report [`Input::Replaced`]. The core does not write to
    /// the journal until then.
    Compact(Lines),
    /// Call `POST /v1/reload`, then report [`Input::Reloaded`].
    Reload {
        /// The journal ID.
        journal: Arc<str>,
        /// The commit ID.
        commit: u64,
    },
    /// Call `GET /v1/config`, then report [`Input::ReadBack`].
    ReadBack,
    /// Run `scalwsd check` on a commit, then report [`Input::Checked`].
    Check {
        /// The journal ID.
        journal: Arc<str>,
        /// The commit ID.
        commit: u64,
    },
    /// Call `GET /v1/upstreams`, then report [`Input::Upstreams`] or [`Input::UpstreamsMatch`].
    ListUpstreams,
    /// Call `GET /v1/upstreams/{set}`, then report [`Input::MembersRead`].
    GetMembers {
        /// The name of the set.
        set: Arc<str>,
    },
    /// Call `PUT /v1/upstreams/{set}`, then report [`Input::MembersUpdated`].
    PutMembers {
        /// The name of the set.
        set: Arc<str>,
        /// All members.
        members: Arc<[Arc<str>]>,
    },
    /// Call `PUT /v1/upstreams`, then report [`Input::MemberSetsPut`].
    PutMemberSets(PutMemberSets),
    /// Call `PATCH /v1/upstreams/{set}`, then report [`Input::MembersUpdated`].
    PatchMembers {
        /// The name of the set.
        set: Arc<str>,
        /// The expected current digest.
        base: Digest,
        /// Members to add.
        add: Vec<Arc<str>>,
        /// Members to remove.
        remove: Vec<Arc<str>>,
    },
    /// Call `DELETE /v1/upstreams/{set}`, then report [`Input::MembersUpdated`].
    DeleteMembers {
        /// The name of the set.
        set: Arc<str>,
    },
    /// Report a result to the controller.
    Report(Report),
    /// Exit the process, because only a restart can repair the volume.
    Fatal(String),
}

impl Effect {
    /// Returns the journal that the effect depends on. A failed write cancels later effects for that journal.
    pub fn file(&self) -> Option<File> {
        match self {
            Effect::Append { file, .. } | Effect::Truncate { file, .. } | Effect::Replace { file, .. } => Some(*file),
            Effect::WriteKey { .. }
            | Effect::UnlinkKeys(_)
            | Effect::Compact(_)
            | Effect::Reload { .. }
            | Effect::ReadBack
            | Effect::Check { .. } => Some(File::Config),
            Effect::ListUpstreams
            | Effect::GetMembers { .. }
            | Effect::PutMembers { .. }
            | Effect::PutMemberSets(_)
            | Effect::PatchMembers { .. }
            | Effect::DeleteMembers { .. } => Some(File::Members),
            Effect::Report(report) => Some(report.file()),
            Effect::Fatal(_) => None,
        }
    }
}

/// A result for the controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Report {
    /// `scalwsd` runs the configuration, as confirmed by a read-back.
    Applied {
        /// The version of the push.
        version: Version,
        /// The root of that version.
        root: Digest,
        /// The duration of each step.
        timings: Timings,
        /// Every resource that is not live.
        not_live: Vec<NotLive>,
    },
    /// The push was rejected. The previous configuration stays active.
    Refused {
        /// The version of the push.
        version: Version,
        /// The root of that version.
        root: Digest,
        /// A [`push::rejection`] code.
        code: &'static str,
        /// A human-readable explanation.
        message: String,
        /// The leaves that caused the failure, if known.
        leaves: Vec<Digest>,
        /// Whether a retry of the same root may succeed.
        transient: bool,
    },
    /// The list of resources that are not live changed without a reload.
    NotLiveChanged(Vec<NotLive>),
    /// The local state changed for a reason other than a push on this stream.
    LocalStateChanged,
    /// All member updates up to this one are complete. It succeeded unless one of the next two reports preceded.
    MembersApplied {
        /// The sequence number.
        seq: u64,
        /// The member root.
        root: Digest,
    },
    /// A delta does not match the local set, so the full set is needed.
    MembersBaseUnknown {
        /// The name of the set.
        set: Arc<str>,
    },
    /// A member update was rejected. The old members stay active.
    MembersRefused {
        /// The sequence number.
        seq: u64,
        /// The name of the set.
        set: Arc<str>,
        /// A [`push::rejection`] code.
        code: &'static str,
        /// A human-readable explanation.
        message: String,
    },
}

impl Report {
    fn file(&self) -> File {
        match self {
            Report::MembersApplied { .. } | Report::MembersBaseUnknown { .. } | Report::MembersRefused { .. } => {
                File::Members
            }
            _ => File::Config,
        }
    }
}

/// The state of `scalwsd`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScalwsdState {
    /// Not connected.
    Down,
    /// Connected, but not running an accepted configuration yet.
    Starting,
    /// Running the accepted configuration.
    Ready,
}

impl ScalwsdState {
    /// Returns the value for Hello.
    pub fn as_str(self) -> &'static str {
        match self {
            ScalwsdState::Down => "down",
            ScalwsdState::Starting => "starting",
            ScalwsdState::Ready => "ready",
        }
    }
}

/// The state to report in Hello.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Facts {
    /// The highest epoch seen.
    pub highest_epoch: u64,
    /// The last accepted version and root, or `None` on an empty volume.
    pub applied: Option<(Version, Digest)>,
    /// The current root, which differs from the accepted root if a key file is missing.
    pub root: Digest,
    /// The member root.
    pub member_root: Digest,
    /// Leaves that crashed `scalwsd`.
    pub quarantined: Vec<Digest>,
    /// The state of `scalwsd`.
    pub scalwsd: ScalwsdState,
}
