//! Rejects machine-specific paths, markers of unfinished work and nonstandard terms.

use std::path::Path;

use super::{Problem, Text, is_foreign};
use crate::repository;

/// Markers of unfinished work, split so that this file does not match.
const UNFINISHED: [[&str; 2]; 6] =
    [["TO", "DO"], ["FIX", "ME"], ["XX", "X"], ["HA", "CK"], ["todo", "!("], ["unimplemented", "!("]];

/// Nonstandard terms, in lower case, and their replacements. See `docs/glossary.md`.
const BANNED: [(&str, &str); 17] = [
    ("anew", "again"),
    ("condemned", "quarantined"),
    ("dice", "RNG"),
    ("enrol", "enroll"),
    ("enrolment", "enrollment"),
    ("goes on", "continues"),
    ("guest", "non-owner Ingress"),
    ("in force", "active"),
    ("mend", "fix"),
    ("mended", "fixed"),
    ("redeem", "authenticate"),
    ("referent", "referenced object"),
    ("roster", "expected pods"),
    ("shrink guard", "mass-deletion guard"),
    ("stranger", "unauthenticated client"),
    ("verdict", "ACK, NACK or result"),
    ("withheld", "disabled"),
];
/// Test inputs, which keep their wording.
const KEEP_WORDING: [&str; 4] = ["crates/translate/tests/pairs", "e2e/cases", "e2e/fuzz/seeds", file!()];

pub(super) fn check(file: &Text) -> Vec<Problem> {
    if is_foreign(&file.path) {
        return Vec::new();
    }
    let home = std::env::home_dir();
    let folders = [repository::root().parent(), home.as_deref()];
    find(file, &folders.into_iter().flatten().filter(|folder| is_machine_specific(folder)).collect::<Vec<_>>())
}

/// Returns whether a path is specific to one machine, unlike `/` or `/src`.
fn is_machine_specific(folder: &Path) -> bool {
    let usual = ["/", "/src", "/tmp", "/usr/src", "/home", "/build", "/app"];
    folder.is_absolute() && !usual.iter().any(|path| folder == Path::new(path))
}

fn find(file: &Text, folders: &[&Path]) -> Vec<Problem> {
    let mut problems = Vec::new();
    let lowercase = file.text.to_lowercase().replace('_', " ");
    if !KEEP_WORDING.iter().any(|path| file.path.starts_with(path)) {
        for (term, replacement) in BANNED.iter().filter(|(term, _)| lowercase.contains(term)) {
            let uses_term = |line: &&str| has_word(line, term) || has_word(line, &format!("{term}s"));
            for (_, number) in lowercase.lines().zip(1..).filter(|(line, _)| uses_term(line)) {
                problems.push(Problem::new(&file.path, number, format!("replace {term:?} with {replacement:?}")));
            }
        }
    }
    for (index, line) in file.text.lines().enumerate() {
        let mut problem = |rule: String| problems.push(Problem::new(&file.path, index + 1, rule));
        for parts in &UNFINISHED {
            let mark = parts.concat();
            if has_word(line, &mark) {
                problem(format!("{mark:?} marks unfinished work; finish it or fail with a clear message"));
            }
        }
        for folder in folders {
            if line.contains(&format!("{}/", folder.display())) {
                problem("the path of a machine does not belong here".to_owned());
            }
        }
    }
    problems
}

/// Returns whether `line` contains `word` as a whole word.
fn has_word(line: &str, word: &str) -> bool {
    let joins = |c: char| c.is_alphanumeric() || c == '_';
    line.match_indices(word).any(|(start, found)| {
        let before = &line[..start];
        let after = &line[start + found.len()..];
        !before.chars().next_back().is_some_and(joins)
            && (word.ends_with('(') || !after.chars().next().is_some_and(joins))
    })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::super::Text;
    use super::{find, is_machine_specific};

    fn lines(text: &str) -> Vec<usize> {
        let file = Text { path: "a.md".into(), text: text.to_owned() };
        find(&file, &[Path::new("/place/of/someone")]).into_iter().map(|problem| problem.line).collect()
    }

    #[test]
    fn marks_of_unfinished_work_are_found_as_words_only() {
        assert_eq!(lines(&format!("a\n// {}: later\n", ["TO", "DO"].concat())), [2]);
        assert_eq!(lines(&format!("{})\n", ["todo", "!("].concat())), [1]);
        assert_eq!(lines("MASTODON TODOS\n"), [] as [usize; 0]);
    }

    #[test]
    fn banned_terms_are_found_in_prose_and_identifiers() {
        assert_eq!(lines("Verdicts\nrecommend, enroll\nfn begin_anew()\n"), [3, 1]);
    }

    #[test]
    fn paths_of_the_machine_are_found() {
        assert_eq!(lines("cd /place/of/someone/scalws\n"), [1]);
        assert!(!is_machine_specific(Path::new("/")));
        assert!(is_machine_specific(Path::new("/home/someone")));
    }
}
