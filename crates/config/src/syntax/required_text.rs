//! Finds the literal text that every match of a regex contains.
//!
//! The extractor of `regex-syntax` finds only prefixes and suffixes, and lists every spelling of a case-insensitive one.

use regex_syntax::hir::{Class, ClassBytes, Hir, HirKind};

/// Stands for any text between two literals. A literal NUL reads as a gap too, which only requires less.
pub(super) const GAP: u8 = 0;

/// Returns the literals in ASCII lower case, separated by [`GAP`].
pub(super) fn of(hir: &Hir) -> Box<[u8]> {
    let mut text = Vec::new();
    append(hir, &mut text);
    text.into()
}

/// The parser limits the depth.
fn append(hir: &Hir, text: &mut Vec<u8>) {
    match hir.kind() {
        HirKind::Empty | HirKind::Look(_) => {}
        HirKind::Literal(literal) => text.extend(literal.0.iter().map(u8::to_ascii_lowercase)),
        HirKind::Class(Class::Bytes(class)) => text.push(only_letter(class).unwrap_or(GAP)),
        HirKind::Capture(_) | HirKind::Concat(_) => hir.kind().subs().iter().for_each(|sub| append(sub, text)),
        HirKind::Class(Class::Unicode(_)) | HirKind::Repetition(_) | HirKind::Alternation(_) => text.push(GAP),
    }
}

/// Returns the letter of a class such as `[Aa]`, which is what `(?i)` makes of a literal.
fn only_letter(class: &ClassBytes) -> Option<u8> {
    let [upper, lower] = class.ranges() else { return None };
    let is_one_letter = upper.len() == 1 && lower.len() == 1 && upper.start().eq_ignore_ascii_case(&lower.start());
    is_one_letter.then_some(lower.start())
}

#[cfg(test)]
mod tests {
    use crate::Pattern;

    #[test]
    fn only_text_that_every_match_contains_is_required() {
        for (regex, required) in [
            ("(?i)/API/v[0-9]+/svc-7(/|$)(.*)", "/api/v_/svc-7__"),
            (r"^/(A(b))\b[Cc]$", "/abc"),
            ("/ab?c(de)*f", "/a_c_f"),
            ("/a[bc][B-Cb][Ab].d", "/a____d"),
            ("/one|two", "_"),
            ("/(?!admin)users", "/users"),
        ] {
            let pattern = Pattern::of_path(regex).unwrap();
            assert_eq!(str::from_utf8(pattern.required_text()).unwrap().replace('\0', "_"), required, "{regex}");
        }
    }
}
