//! Estimates the cost of each stage of compiling a regex from the result of the stage before.
//!
//! Costs are in bytes. Work that leaves nothing behind counts as the memory that takes as long to build, so one limit
//! bounds both time and memory.

use regex_syntax::ast::{self, Ast, ClassSetBinaryOp, ClassSetItem, Flag, Visitor};
use regex_syntax::hir::{Class, Hir, HirKind, Look};

/// The parts of an automaton that do not depend on the regex.
pub(super) const AUTOMATON: usize = 1536;
/// Parsing one byte of text.
pub(super) const TEXT_BYTE: usize = 12;
/// Translating one node of the syntax tree, and copying it once for each enclosing node.
const NODE: usize = 20;
const NODE_PER_LEVEL: usize = 2;
/// Merging one item into a class.
const CLASS_ITEM: usize = 64;
/// One state of the NFA, and one more range of a class.
const STATE: usize = 40;
const RANGE: usize = 8;
/// One range of a class of characters, such as the one that replaces `ä|ö`. It becomes several sequences of UTF-8.
const CHARACTER_RANGE: usize = 768;

/// Returns the cost of translating a syntax tree, which includes case folding and class operations.
///
/// Fails for `(?u)`, which nginx does not have either. Folding the case of one Unicode class takes milliseconds.
pub(super) fn of_translation(ast: &Ast) -> Result<usize, &'static str> {
    ast::visit(ast, Translation { cost: 0, depth: 0 })
}

struct Translation {
    cost: usize,
    depth: usize,
}

impl Visitor for Translation {
    type Output = usize;
    type Err = &'static str;

    fn finish(self) -> Result<usize, Self::Err> {
        Ok(self.cost)
    }

    fn visit_pre(&mut self, ast: &Ast) -> Result<(), Self::Err> {
        let flags = match ast {
            Ast::Flags(set) => Some(&set.flags),
            Ast::Group(group) => group.flags(),
            _ => None,
        };
        if flags.is_some_and(|flags| flags.flag_state(Flag::Unicode) == Some(true)) {
            return Err("has the flag `u`, but regexes match bytes; remove the flag");
        }

        self.cost += NODE + NODE_PER_LEVEL * self.depth;
        self.depth += 1;
        if matches!(ast, Ast::ClassPerl(_) | Ast::ClassBracketed(_)) {
            self.cost += CLASS_ITEM;
        }
        Ok(())
    }

    fn visit_post(&mut self, _: &Ast) -> Result<(), Self::Err> {
        self.depth -= 1;
        Ok(())
    }

    fn visit_class_set_item_pre(&mut self, item: &ClassSetItem) -> Result<(), Self::Err> {
        let is_class = matches!(item, ClassSetItem::Perl(_) | ClassSetItem::Ascii(_) | ClassSetItem::Bracketed(_));
        self.cost += if is_class { CLASS_ITEM } else { NODE };
        Ok(())
    }

    fn visit_class_set_binary_op_pre(&mut self, _: &ClassSetBinaryOp) -> Result<(), Self::Err> {
        self.cost += CLASS_ITEM;
        Ok(())
    }
}

/// Returns the cost of building one automaton for all of `alternatives`.
pub(super) fn of_automaton(alternatives: &[Hir]) -> usize {
    let mut boundaries = [false; 257];
    for hir in alternatives {
        mark_byte_classes(hir, &mut boundaries);
    }
    // Each branch has a table with an entry for each class of bytes, and one for the end of the text.
    let branch = STATE + 2 + boundaries.iter().filter(|is_boundary| **is_boundary).count();
    alternatives.iter().map(|hir| of_states(hir, branch)).fold(0, usize::saturating_add)
}

/// Marks each byte that the regex may treat differently from the one before. The parser limits the depth.
fn mark_byte_classes(hir: &Hir, boundaries: &mut [bool; 257]) {
    let mut mark = |first: u8, last: u8| {
        boundaries[usize::from(first)] = true;
        boundaries[usize::from(last) + 1] = true;
    };
    match hir.kind() {
        HirKind::Literal(literal) => literal.0.iter().for_each(|byte| mark(*byte, *byte)),
        HirKind::Class(Class::Bytes(class)) => class.iter().for_each(|range| mark(range.start(), range.end())),
        HirKind::Class(Class::Unicode(class)) => match class.to_byte_class() {
            Some(ascii) => ascii.iter().for_each(|range| mark(range.start(), range.end())),
            None => boundaries.fill(true),
        },
        HirKind::Look(Look::Start | Look::End) => {}
        HirKind::Look(_) => b"\n\r09AZ_az".iter().for_each(|byte| mark(*byte, *byte)),
        other => other.subs().iter().for_each(|sub| mark_byte_classes(sub, boundaries)),
    }
}

/// Returns the cost of the states of the NFA, in which counted repetitions are expanded.
fn of_states(hir: &Hir, branch: usize) -> usize {
    let of_subs = hir.kind().subs().iter().map(|sub| of_states(sub, branch)).fold(0, usize::saturating_add);
    match hir.kind() {
        HirKind::Empty | HirKind::Look(_) => STATE,
        HirKind::Literal(literal) => STATE * literal.0.len(),
        HirKind::Class(Class::Bytes(class)) => STATE + RANGE * class.ranges().len(),
        HirKind::Class(Class::Unicode(class)) if class.is_ascii() => STATE + RANGE * class.ranges().len(),
        HirKind::Class(Class::Unicode(class)) => CHARACTER_RANGE * class.ranges().len(),
        HirKind::Capture(group) => of_subs.saturating_add(3 * STATE + group.name.as_deref().map_or(0, str::len)),
        HirKind::Concat(_) => of_subs,
        HirKind::Alternation(parts) => of_subs.saturating_add(STATE + branch * (parts.len() - 1)),
        HirKind::Repetition(repetition) => {
            let copies = repetition.max.unwrap_or(repetition.min).max(1) as usize;
            let branches = repetition.max.map_or(2, |max| max.saturating_sub(repetition.min)) as usize;
            of_subs.saturating_mul(copies).saturating_add(branches.saturating_mul(branch))
        }
    }
}
