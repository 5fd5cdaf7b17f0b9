//! The moments of a change and the stages between them. Moments are microseconds of the controller's clock. Pure.

use push::agent_session::Timings;
use push::server_session::measure::Position;

/// One of the two ways that changes take to agents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lane {
    /// Generations of the configuration.
    Configuration,
    /// Member sets.
    Members,
}

impl Lane {
    /// Both.
    pub const ALL: [Lane; 2] = [Lane::Configuration, Lane::Members];

    /// The word in labels.
    pub fn as_str(self) -> &'static str {
        match self {
            Lane::Configuration => "configuration",
            Lane::Members => "members",
        }
    }

    pub(super) fn of(position: Position) -> Lane {
        match position {
            Position::Configuration(_) => Lane::Configuration,
            Position::Members(_) => Lane::Members,
        }
    }
}

/// What lies between two moments of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Written at the API server → seen, at least.
    Watch,
    /// Seen → translated, with the wait for the step before.
    Translate,
    /// Translated → queued for every agent.
    Publish,
    /// Queued → sent to one agent.
    Queue,
    /// Sent → acknowledged, less the next two: the way there and back.
    Transfer,
    /// The agent's journal and the proxy's reload. Of member sets all from sent to acknowledged.
    Apply,
    /// The agent asks the proxy what it runs.
    ReadBack,
}

impl Stage {
    /// All, in their order.
    pub const ALL: [Stage; 7] =
        [Stage::Watch, Stage::Translate, Stage::Publish, Stage::Queue, Stage::Transfer, Stage::Apply, Stage::ReadBack];

    /// The word in labels.
    pub fn as_str(self) -> &'static str {
        match self {
            Stage::Watch => "watch",
            Stage::Translate => "translate",
            Stage::Publish => "publish",
            Stage::Queue => "queue",
            Stage::Transfer => "transfer",
            Stage::Apply => "apply",
            Stage::ReadBack => "read_back",
        }
    }

    /// Whether a lane has it: acknowledgements of member sets carry no times.
    pub fn is_of(self, lane: Lane) -> bool {
        lane == Lane::Configuration || !matches!(self, Stage::Transfer | Stage::ReadBack)
    }
}

/// Where changes come from that are published as one step: the moments of the oldest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Origin {
    /// How long at least it had been written when it was seen, where the object tells.
    pub watch_us: Option<u64>,
    /// When it was seen.
    pub seen_us: u64,
    /// When it was translated.
    pub translated_us: u64,
    /// The id of its trace, if it has one.
    pub trace: Option<u128>,
}

impl Origin {
    /// The stages that all agents share.
    pub(super) fn stages(&self, queued_us: u64) -> impl Iterator<Item = (Stage, u64)> {
        self.watch_us.map(|us| (Stage::Watch, us)).into_iter().chain([
            (Stage::Translate, self.translated_us.saturating_sub(self.seen_us)),
            (Stage::Publish, queued_us.saturating_sub(self.translated_us)),
        ])
    }
}

/// A push from when it was sent to its answer.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct RoundTrip {
    pub(super) sent_us: u64,
    pub(super) answered_us: u64,
    /// How much of it the agent had the push; at least the sum of its steps.
    pub(super) agent_us: u64,
    pub(super) steps: Timings,
}

impl RoundTrip {
    /// What the agent says is believed only as far as it fits into what the controller measured.
    pub(super) fn new(sent_us: u64, answered_us: u64, took_us: u64, said: Timings) -> RoundTrip {
        let whole = answered_us.saturating_sub(sent_us);
        let journal_us = said.journal_us.min(whole);
        let reload_us = said.reload_us.min(whole - journal_us);
        let read_back_us = said.read_back_us.min(whole - journal_us - reload_us);
        let agent_us = took_us.clamp(journal_us + reload_us + read_back_us, whole);
        RoundTrip {
            sent_us,
            answered_us: sent_us + whole,
            agent_us,
            steps: Timings { journal_us, reload_us, read_back_us },
        }
    }

    /// The stages that each agent has of its own.
    pub(super) fn stages(&self, lane: Lane, queued_us: u64) -> [(Stage, u64); 4] {
        let rest = self.answered_us - self.sent_us - self.steps.read_back_us;
        let apply = match lane {
            Lane::Configuration => self.steps.journal_us + self.steps.reload_us,
            Lane::Members => rest,
        };
        [
            (Stage::Queue, self.sent_us.saturating_sub(queued_us)),
            (Stage::Transfer, rest - apply),
            (Stage::Apply, apply),
            (Stage::ReadBack, self.steps.read_back_us),
        ]
    }
}
