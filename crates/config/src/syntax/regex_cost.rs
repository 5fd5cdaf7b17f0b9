//! Estimates the cost of each stage of compiling a regex from the result of the stage before.
//!
//! Costs are in bytes. Work that leaves nothing behind counts as the memory that takes as long to build, so one limit
//! bounds both time and memory.

use std::convert::Infallible;

use regex_syntax::ast::{
    self, Ast, ClassSetBinaryOp, ClassSetItem, Flag, Flags, RepetitionKind, RepetitionRange, Visitor,
};
use regex_syntax::hir::{Class, Hir, HirKind};

/// The parts of an automaton that do not depend on the regex.
pub(super) const AUTOMATON: usize = 1536;
/// Parsing one byte of text.
pub(super) const TEXT_BYTE: usize = 12;
/// Translating one node of the syntax tree, and copying it once for each enclosing node.
const NODE: usize = 20;
const NODE_PER_LEVEL: usize = 2;
/// Merging one item into a class.
const CLASS_ITEM: usize = 64;
/// With `(?u)`, a class can have thousands of ranges, which are sorted again for each literal or item.
const UNICODE_FACTOR: usize = 32;
/// Loading a table such as `\pL`.
const UNICODE_TABLE: usize = 32 << 10;
/// Case folding a Unicode class, which visits each of up to 1.1 million code points.
const UNICODE_FOLD: usize = 768 << 10;
/// One state of the NFA, and one more range of a class.
const STATE: usize = 40;
const RANGE: usize = 8;
/// A Unicode class, and one of its ranges, which becomes several sequences of UTF-8.
const UNICODE_CLASS: usize = 768;
const UNICODE_RANGE: usize = 96;

/// Returns the cost of translating a syntax tree, which includes case folding and class operations.
pub(super) fn of_translation(ast: &Ast) -> usize {
    let Ok(translation) = ast::visit(ast, Translation::default());
    translation.cost
}

/// A flag counts from where it is first set to the end of the regex, which errs toward a higher cost.
#[derive(Default)]
struct Translation {
    cost: usize,
    depth: usize,
    unicode: bool,
    any_case: bool,
}

impl Translation {
    fn set(&mut self, flags: &Flags) {
        self.any_case |= flags.flag_state(Flag::CaseInsensitive) == Some(true);
        if !self.unicode && flags.flag_state(Flag::Unicode) == Some(true) {
            self.unicode = true;
            self.cost += UNICODE_TABLE;
        }
    }

    fn add(&mut self, cost: usize) {
        self.cost += if self.unicode { cost * UNICODE_FACTOR } else { cost };
    }

    fn add_classes(&mut self, tables: usize, folds: usize) {
        self.add(CLASS_ITEM);
        if self.unicode {
            self.cost += tables * UNICODE_TABLE + if self.any_case { folds * UNICODE_FOLD } else { 0 };
        }
    }
}

impl Visitor for Translation {
    type Output = Translation;
    type Err = Infallible;

    fn finish(self) -> Result<Translation, Infallible> {
        Ok(self)
    }

    fn visit_pre(&mut self, ast: &Ast) -> Result<(), Infallible> {
        self.add(NODE + NODE_PER_LEVEL * self.depth);
        self.depth += 1;
        match ast {
            Ast::Flags(set) => self.set(&set.flags),
            Ast::Group(group) => group.flags().into_iter().for_each(|flags| self.set(flags)),
            Ast::ClassPerl(_) => self.add_classes(1, 0),
            Ast::ClassUnicode(_) => self.add_classes(1, 1),
            Ast::ClassBracketed(_) => self.add_classes(0, 1),
            _ => {}
        }
        Ok(())
    }

    fn visit_post(&mut self, _: &Ast) -> Result<(), Infallible> {
        self.depth -= 1;
        Ok(())
    }

    fn visit_class_set_item_pre(&mut self, item: &ClassSetItem) -> Result<(), Infallible> {
        match item {
            ClassSetItem::Perl(_) | ClassSetItem::Ascii(_) => self.add_classes(1, 0),
            ClassSetItem::Unicode(_) => self.add_classes(1, 1),
            ClassSetItem::Bracketed(_) => self.add_classes(0, 1),
            _ => self.add(NODE),
        }
        Ok(())
    }

    fn visit_class_set_binary_op_pre(&mut self, _: &ClassSetBinaryOp) -> Result<(), Infallible> {
        self.add_classes(0, 2);
        Ok(())
    }
}

/// Returns the cost of building the NFA, in which counted repetitions are expanded. The parser limits the depth.
pub(super) fn of_nfa(hir: &Hir) -> usize {
    let sum = |parts: &[Hir]| parts.iter().map(of_nfa).fold(0, usize::saturating_add);
    match hir.kind() {
        HirKind::Empty | HirKind::Look(_) => STATE,
        HirKind::Literal(literal) => STATE * literal.0.len(),
        HirKind::Class(Class::Bytes(class)) => STATE + RANGE * class.ranges().len(),
        HirKind::Class(Class::Unicode(class)) if class.is_ascii() => STATE + RANGE * class.ranges().len(),
        HirKind::Class(Class::Unicode(class)) => UNICODE_CLASS + UNICODE_RANGE * class.ranges().len(),
        HirKind::Capture(group) => {
            of_nfa(&group.sub).saturating_add(3 * STATE + group.name.as_deref().map_or(0, str::len))
        }
        HirKind::Concat(parts) => sum(parts),
        HirKind::Alternation(parts) => sum(parts).saturating_add(STATE * parts.len()),
        HirKind::Repetition(repetition) => {
            let copies = repetition.max.unwrap_or(repetition.min).max(1) as usize;
            let branches = repetition.max.map_or(2, |max| max.saturating_sub(repetition.min)) as usize;
            of_nfa(&repetition.sub).saturating_mul(copies).saturating_add(branches.saturating_mul(STATE))
        }
    }
}

/// Returns an upper bound of the cost of all stages after parsing `length` bytes, or `None` with Unicode classes.
pub(super) fn after_parsing(ast: &Ast, length: usize) -> Option<usize> {
    let Ok(translation) = ast::visit(ast, Translation::default());
    // Each branch has a table with an entry for each class of bytes.
    let branch = STATE + (16 + 2 * length).min(257);
    (!translation.unicode).then(|| of_states(ast, branch).saturating_add(translation.cost))
}

/// Like [`of_nfa`], without the simplifications of the translation.
fn of_states(ast: &Ast, branch: usize) -> usize {
    let sum = |parts: &[Ast]| parts.iter().map(|part| of_states(part, branch)).fold(0, usize::saturating_add);
    match ast {
        Ast::Group(group) => of_states(&group.ast, branch).saturating_add(3 * STATE),
        Ast::Concat(concat) => sum(&concat.asts),
        Ast::Alternation(alternation) => sum(&alternation.asts).saturating_add(branch * alternation.asts.len()),
        Ast::Repetition(repetition) => {
            let (copies, branches) = match repetition.op.kind {
                RepetitionKind::Range(RepetitionRange::Exactly(count)) => (count, 0),
                RepetitionKind::Range(RepetitionRange::AtLeast(min)) => (min, 2),
                RepetitionKind::Range(RepetitionRange::Bounded(min, max)) => (max, max.saturating_sub(min)),
                _ => (1, 2),
            };
            let states = of_states(&repetition.ast, branch).saturating_mul(copies.max(1) as usize);
            states.saturating_add(branch.saturating_mul(branches as usize))
        }
        _ => STATE + 3 * RANGE * (ast.span().end.offset - ast.span().start.offset),
    }
}
