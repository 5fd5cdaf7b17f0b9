//! Searches with a compiled regex, and counts every step against the budget of the request.
//!
//! The engines of `regex-automata` cannot be interrupted, and keep a cache per regex and thread. This is a backtracking
//! search of the library's NFA that tries each branch once per position, so it takes linear time. Its memory is
//! proportional to its steps, and is freed when it returns.

use std::sync::atomic::{AtomicIsize, Ordering};

use regex_automata::nfa::thompson::{NFA, State, Transition};
use regex_automata::util::look::Look;
use regex_automata::util::primitives::{SmallIndex, StateID};

use crate::limits::MATCH_STEPS_MAX;

/// The steps for starting a search, which allocates.
const START_STEPS: usize = 32;
/// The steps for an assertion.
const LOOK_STEPS: usize = 2;
/// A loop over one class is checked for an earlier visit at least this often, in bytes.
const RUN_BYTES_MAX: usize = 64;
const RUN_BYTES_PER_STEP: usize = 4;

/// The steps that one request has left for all of its regex searches and template variables. A step allocates at most 8
/// bytes.
///
/// The steps of a search depend only on the regex and the text, so every proxy reaches the same result.
// Atomic only so that a future can hold a reference. One request is never matched on two threads at once.
#[derive(Debug)]
pub struct MatchBudget(AtomicIsize);

/// The error for a request whose [`MatchBudget`] is spent. The request gets 400.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the request exceeds the budget for regexes and variables")]
pub struct OverBudget;

impl Default for MatchBudget {
    fn default() -> MatchBudget {
        MatchBudget(AtomicIsize::new(MATCH_STEPS_MAX.cast_signed()))
    }
}

impl MatchBudget {
    /// Fails if a search has run out of steps. Every later search fails too.
    pub fn check(&self) -> Result<(), OverBudget> {
        if self.0.load(Ordering::Relaxed) < 0 { Err(OverBudget) } else { Ok(()) }
    }

    /// Takes steps for work outside a search.
    pub fn take(&self, steps: usize) -> Result<(), OverBudget> {
        self.0.store(self.0.load(Ordering::Relaxed).saturating_sub_unsigned(steps), Ordering::Relaxed);
        self.check()
    }

    /// Returns the steps that have been taken.
    pub fn used(&self) -> usize {
        MATCH_STEPS_MAX.saturating_sub_signed(self.0.load(Ordering::Relaxed))
    }
}

/// How a search treats the case of ASCII letters. `[^a]` never matches `a`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Case {
    /// As the regex says.
    Sensitive,
    /// Case is ignored, but a range such as `[A-Z]` matches only upper case.
    IgnoredExceptRanges,
    /// Case is ignored.
    Ignored,
}

/// The steps that a running search has left.
struct Steps(isize);

impl Steps {
    fn take(&mut self, steps: usize) -> Result<(), OverBudget> {
        self.0 = self.0.saturating_sub_unsigned(steps);
        if self.0 < 0 { Err(OverBudget) } else { Ok(()) }
    }
}

/// An NFA, and tables that tell which alternatives of its branches can start with a byte.
#[derive(Debug)]
pub(super) struct Automaton {
    nfa: NFA,
    /// By state. The entries of states without alternatives are unused.
    branches: Box<[Branch]>,
    branch_count: usize,
    /// For each branch and byte class, one bit per alternative, padded to whole bytes.
    tables: Box<[u8]>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Branch {
    number: u32,
    /// The offset in `tables`.
    table: u32,
    /// The bit of the alternative that consumes one byte and returns to this branch, as in `[^/]+`, or 0.
    repeat: u8,
}

/// What remains to be done if the current alternative fails.
enum Frame {
    Try(StateID, usize),
    Restore(SmallIndex, Option<u32>),
}

impl Automaton {
    /// Returns the size of the tables that [`Automaton::new`] builds, in bytes.
    fn table_bytes(nfa: &NFA) -> usize {
        let widths = nfa.states().iter().map(|state| alternatives(state, &mut Default::default()).len().div_ceil(8));
        widths.sum::<usize>() * nfa.byte_classes().alphabet_len()
    }

    pub(super) fn new(nfa: NFA) -> Automaton {
        let first = first_bytes(&nfa);
        // The last class is the end of the text, which has no byte.
        let classes = Vec::from_iter(nfa.byte_classes().representatives(..).map(|unit| unit.as_u8()));
        let mut branches = vec![Branch::default(); nfa.states().len()];
        let mut tables = Vec::with_capacity(Automaton::table_bytes(&nfa));
        let mut count = 0;
        for (id, state) in nfa.states().iter().enumerate() {
            let mut pair = Default::default();
            let alternatives = alternatives(state, &mut pair);
            if alternatives.is_empty() {
                continue;
            }
            let repeat = match alternatives {
                [one, _] if returns_to(nfa.state(*one), id) => 1,
                [_, other] if returns_to(nfa.state(*other), id) => 2,
                _ => 0,
            };
            // The size limit of a regex is far below 2^32.
            branches[id] = Branch { number: count, table: tables.len() as u32, repeat };
            count += 1;
            for byte in &classes {
                let can_start = |next: &StateID| byte.is_none_or(|byte| first[next.as_usize()].contains(byte));
                let bits =
                    |eight: &[StateID]| eight.iter().rfold(0, |bits, next| (bits << 1) | u8::from(can_start(next)));
                tables.extend(alternatives.chunks(8).map(bits));
            }
        }
        Automaton { nfa, branches: branches.into(), branch_count: count as usize, tables: tables.into() }
    }

    /// Returns the number of offsets that describe the capture groups.
    pub(super) fn slots(&self) -> usize {
        self.nfa.group_info().slot_len()
    }

    /// Returns whether the regex matches, and fills `slots` with the offsets of the leftmost-first match.
    ///
    /// The transitions of [`next_in_other_case`] are not recorded as visited, so only the budget limits a search that
    /// ignores case.
    pub(super) fn search(
        &self,
        case: Case,
        text: &[u8],
        slots: &mut [Option<u32>],
        budget: &MatchBudget,
    ) -> Result<bool, OverBudget> {
        let mut steps = Steps(budget.0.load(Ordering::Relaxed));
        let result = match case {
            Case::Sensitive => self.backtrack::<false>(case, text, slots, &mut steps),
            _ => self.backtrack::<true>(case, text, slots, &mut steps),
        };
        budget.0.store(steps.0, Ordering::Relaxed);
        result
    }

    fn backtrack<const ANY_CASE: bool>(
        &self,
        case: Case,
        text: &[u8],
        slots: &mut [Option<u32>],
        steps: &mut Steps,
    ) -> Result<bool, OverBudget> {
        steps.take(START_STEPS + slots.len() + self.branch_count / 2)?;
        let mut visited = Visited { rows: vec![0; self.branch_count], bits: Vec::new(), words: text.len() / 64 + 1 };
        let mut stack = Vec::new();
        let mut current = Some((self.nfa.start_unanchored(), 0));
        loop {
            let Some((id, at)) = current else {
                match stack.pop() {
                    Some(Frame::Try(id, at)) => current = Some((id, at)),
                    Some(Frame::Restore(slot, offset)) => slots[slot.as_usize()] = offset,
                    None => return Ok(false),
                }
                continue;
            };
            steps.take(1)?;
            if ANY_CASE
                && let Some(next) = text.get(at).and_then(|byte| next_in_other_case(self.nfa.state(id), *byte, case))
            {
                steps.take(2)?;
                stack.push(Frame::Try(next, at + 1));
            }
            current = match self.nfa.state(id) {
                State::ByteRange { trans } => trans.matches(text, at).then_some((trans.next, at + 1)),
                State::Sparse(sparse) => {
                    let scans = if ANY_CASE { 3 } else { 1 };
                    steps.take(scans * (sparse.transitions.len() / 4))?;
                    sparse.matches(text, at).map(|next| (next, at + 1))
                }
                State::Dense(dense) => dense.matches(text, at).map(|next| (next, at + 1)),
                State::Look { look, next } => {
                    steps.take(LOOK_STEPS)?;
                    self.nfa.look_matcher().matches(*look, text, at).then_some((*next, at))
                }
                State::Capture { next, slot, .. } => {
                    if let Some(offset) = slots.get_mut(slot.as_usize()) {
                        steps.take(1)?;
                        stack.push(Frame::Restore(*slot, *offset));
                        *offset = u32::try_from(at).ok();
                    }
                    Some((*next, at))
                }
                State::Union { .. } | State::BinaryUnion { .. } => {
                    let is_new = visited.insert(self.branches[id.as_usize()].number, at, steps)?;
                    if is_new { self.branch::<ANY_CASE>(id, text, at, &mut stack, steps)? } else { None }
                }
                State::Fail => None,
                State::Match { .. } => return Ok(true),
            };
        }
    }

    /// Returns the first alternative that can start at `at`, and pushes the others.
    #[inline]
    fn branch<const ANY_CASE: bool>(
        &self,
        id: StateID,
        text: &[u8],
        at: usize,
        stack: &mut Vec<Frame>,
        steps: &mut Steps,
    ) -> Result<Option<(StateID, usize)>, OverBudget> {
        let Branch { table, repeat, .. } = self.branches[id.as_usize()];
        let table = &self.tables[table as usize..];
        let classes = self.nfa.byte_classes();
        let class = |byte: &u8| usize::from(classes.get(*byte));
        if repeat != 0 {
            // Runs end at fixed offsets, so that two that overlap soon reach the same position.
            let rest = &text[at..text.len().min((at + 1).next_multiple_of(RUN_BYTES_MAX))];
            let ends_run =
                |byte: &u8| table[class(byte)] != repeat || ANY_CASE && table[class(&other_case(*byte))] & !repeat != 0;
            let run = rest.iter().position(ends_run).unwrap_or(rest.len());
            if run > 0 {
                steps.take(1 + run / RUN_BYTES_PER_STEP)?;
                return Ok(Some((id, at + run)));
            }
        }
        let mut pair = Default::default();
        let alternatives = alternatives(self.nfa.state(id), &mut pair);
        let width = alternatives.len().div_ceil(8);
        let row = &table[text.get(at).map_or(classes.alphabet_len() - 1, class) * width..][..width];
        steps.take(1 + width / 4)?;
        let mut first = None;
        for (index, mut bits) in row.iter().copied().enumerate().rev() {
            if ANY_CASE && let Some(byte) = text.get(at) {
                bits |= table[class(&other_case(*byte)) * width + index];
            }
            while let Some(bit) = bits.checked_ilog2() {
                bits ^= 1 << bit;
                if let Some(later) = first {
                    steps.take(2)?;
                    stack.push(Frame::Try(later, at));
                }
                first = Some(alternatives[index * 8 + bit as usize]);
            }
        }
        Ok(first.map(|first| (first, at)))
    }
}

/// The positions at which each branch has been tried. A branch gets its row of bits when it is first reached.
struct Visited {
    /// The end of each branch's row in `bits`, or 0.
    rows: Vec<u32>,
    bits: Vec<u64>,
    /// The length of a row.
    words: usize,
}

impl Visited {
    /// Returns whether the position is new.
    #[inline]
    fn insert(&mut self, branch: u32, at: usize, steps: &mut Steps) -> Result<bool, OverBudget> {
        let end = &mut self.rows[branch as usize];
        if *end == 0 {
            steps.take(self.words)?;
            self.bits.resize(self.bits.len() + self.words, 0);
            // Each word has cost a step.
            *end = self.bits.len() as u32;
        }
        let word = &mut self.bits[*end as usize - self.words + at / 64];
        let is_new = *word & (1 << (at % 64)) == 0;
        *word |= 1 << (at % 64);
        Ok(is_new)
    }
}

/// Returns the alternatives of a branch in order of preference, or none for another state.
fn alternatives<'s>(state: &'s State, pair: &'s mut [StateID; 2]) -> &'s [StateID] {
    match state {
        State::Union { alternates } => alternates,
        State::BinaryUnion { alt1, alt2 } => {
            *pair = [*alt1, *alt2];
            pair
        }
        _ => &[],
    }
}

fn other_case(byte: u8) -> u8 {
    if byte.is_ascii_uppercase() { byte.to_ascii_lowercase() } else { byte.to_ascii_uppercase() }
}

/// Returns the state that only the other case of `byte` leads to.
fn next_in_other_case(state: &State, byte: u8, case: Case) -> Option<StateID> {
    let transitions: &[Transition] = match state {
        State::ByteRange { trans } => std::slice::from_ref(trans),
        State::Sparse(sparse) => &sparse.transitions,
        _ => return None,
    };
    let find = |byte| transitions.iter().find(|one| one.matches_byte(byte));
    let other = find(other_case(byte))?;
    // `[^a]` is written to exclude `a`, although it matches `A`.
    let is_negated = transitions.last().is_some_and(|last| !last.end.is_ascii());
    if byte.is_ascii_lowercase() && other.start != other.end && (is_negated || case == Case::IgnoredExceptRanges) {
        return None;
    }
    find(byte).is_none_or(|own| own.next != other.next).then_some(other.next)
}

/// Returns whether `state` consumes a byte and then always continues with the state `id`.
fn returns_to(state: &State, id: usize) -> bool {
    match state {
        State::ByteRange { trans } => trans.next.as_usize() == id,
        State::Sparse(sparse) => sparse.transitions.iter().all(|one| one.next.as_usize() == id),
        _ => false,
    }
}

#[derive(Clone, Copy)]
struct ByteSet([u128; 2]);

impl ByteSet {
    const EMPTY: ByteSet = ByteSet([0; 2]);
    const ALL: ByteSet = ByteSet([u128::MAX; 2]);

    fn range(start: u8, end: u8) -> ByteSet {
        ByteSet([0, 128].map(|base| {
            let from = |byte: u32| u128::MAX.checked_shl(byte.saturating_sub(base)).unwrap_or(0);
            from(start.into()) & !from(u32::from(end) + 1)
        }))
    }

    fn union(self, other: ByteSet) -> ByteSet {
        ByteSet([self.0[0] | other.0[0], self.0[1] | other.0[1]])
    }

    fn contains(&self, byte: u8) -> bool {
        (self.0[usize::from(byte / 128)] >> (byte % 128)) & 1 == 1
    }
}

/// Returns, for each state, a superset of the bytes that can follow if a match passes through it.
fn first_bytes(nfa: &NFA) -> Vec<ByteSet> {
    let mut first = Vec::from_iter(nfa.states().iter().map(|state| match state {
        State::ByteRange { trans } => ByteSet::range(trans.start, trans.end),
        State::Sparse(sparse) => {
            sparse.transitions.iter().map(|one| ByteSet::range(one.start, one.end)).fold(ByteSet::EMPTY, ByteSet::union)
        }
        _ => ByteSet::ALL,
    }));
    // Every pass leaves supersets. Most transitions lead to a later state, so a few passes are almost exact.
    for _ in 0..3 {
        for (id, state) in nfa.states().iter().enumerate().rev() {
            first[id] = match state {
                State::Look { look: Look::End, .. } => ByteSet::EMPTY,
                State::Look { next, .. } | State::Capture { next, .. } => first[next.as_usize()],
                State::BinaryUnion { alt1, alt2 } => first[alt1.as_usize()].union(first[alt2.as_usize()]),
                State::Union { alternates } => {
                    alternates.iter().map(|next| first[next.as_usize()]).fold(ByteSet::EMPTY, ByteSet::union)
                }
                _ => continue,
            };
        }
    }
    first
}
