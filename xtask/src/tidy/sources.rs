//! Checks Rust files for a header, size, module name, compressed control flow, and sleeping or ignored tests.

use super::{Problem, Text};

/// Lines that a file may have before its tests.
const MAX_LINES: usize = 500;
/// Module names that are too generic.
const NAMELESS: [&str; 8] = ["util", "utils", "common", "helper", "helpers", "manager", "misc", "stuff"];
/// Allows a sleep on the same or the next line. A reason must follow.
const SLEEP_REASON: &str = "// sleep:";

pub(super) fn check(file: &Text) -> Vec<Problem> {
    let mut problems = Vec::new();
    let mut problem = |line: usize, rule: String| problems.push(Problem::new(&file.path, line, rule));
    let first = file.text.lines().next().unwrap_or_default();
    if first.strip_prefix("//! ").is_none_or(|rest| rest.trim().is_empty()) {
        problem(1, "the first line must be `//!` and say what the file is".to_owned());
    }
    let stem = file.path.file_stem().and_then(|s| s.to_str()).unwrap_or_default();
    let folder = file.path.parent().and_then(|p| p.file_name()).and_then(|s| s.to_str()).unwrap_or_default();
    for name in [stem, folder] {
        if NAMELESS.contains(&name) {
            problem(0, format!("{name:?} is too generic; name the module for what it contains"));
        }
    }
    let tests_from = tests_from(file);
    if tests_from > MAX_LINES {
        problem(0, format!("{tests_from} lines without tests, at most {MAX_LINES}; one thing per file"));
    }
    let mut excused = false;
    for (index, line) in file.text.lines().enumerate() {
        let number = index + 1;
        if is_comment(line) {
            excused |= line.contains(SLEEP_REASON);
            continue;
        }
        if line.trim_start().starts_with(&["#[", "ignore"].concat()) {
            problem(number, "tests must not be ignored; fix or delete it".to_owned());
        }
        if index < tests_from
            && let Some(rule) = compressed(line.trim_start())
        {
            problem(number, rule.to_owned());
        }
        let sleeps = ["thread::", "time::"].iter().any(|path| line.contains(&format!("{path}sleep(")));
        if sleeps && index >= tests_from && !excused && !line.contains(SLEEP_REASON) {
            let fix = format!("wait for a stated condition with a limit, or give a reason with `{SLEEP_REASON} …`");
            problem(number, format!("tests must not sleep; {fix}"));
        }
        excused = false;
    }
    problems
}

/// Returns how to write a line of production code plainly. Clippy has no lints for these.
fn compressed(line: &str) -> Option<&'static str> {
    if line.contains(&[".filter(", "|_|"].concat()) {
        return Some("this filter ignores its value; use `if`");
    }
    let (names, _) = line.strip_prefix("let (")?.split_once(") = (")?;
    let binds_only_names = names.contains(',') && !names.contains(['(', '[', '{']);
    (binds_only_names && line.ends_with(");")).then_some("bind each value in its own `let`")
}

/// The number of lines before the tests of a file; 0 for a file that is a test as a whole.
fn tests_from(file: &Text) -> usize {
    let whole = file.path.components().any(|part| {
        let part = part.as_os_str();
        part == "tests" || part == "benches" || part == "tests.rs" || part == "e2e"
    });
    if whole {
        return 0;
    }
    let lines = file.text.lines();
    lines.take_while(|line| !line.starts_with("#[cfg(test)]")).count()
}

fn is_comment(line: &str) -> bool {
    line.trim_start().starts_with("//")
}

#[cfg(test)]
mod tests {
    use super::super::Text;
    use super::check;

    fn rules(path: &str, text: &str) -> Vec<(usize, String)> {
        let file = Text { path: path.into(), text: text.to_owned() };
        check(&file).into_iter().map(|problem| (problem.line, problem.rule)).collect()
    }

    #[test]
    fn a_file_with_a_header_passes() {
        assert_eq!(rules("crates/config/src/name.rs", "//! Names.\n\nfn f() {}\n"), []);
    }

    #[test]
    fn compressed_control_flow_is_rejected_in_production_code() {
        for (line, is_plain) in [
            ("let a = b.filter(|_| c);", false),
            ("let (a, mut b) = (c, d());", false),
            ("let a = b.filter(|it| it.c);", true),
            ("let (a, b) = pair();", true),
            ("let (Some(a), Some(b)) = (c, d) else { return };", true),
        ] {
            let text = format!("//! Names.\n{line}\n");
            assert_eq!(rules("crates/config/src/name.rs", &text).is_empty(), is_plain, "{line}");
            assert_eq!(rules("crates/config/tests/name.rs", &text), [], "{line}");
        }
    }

    #[test]
    fn a_module_header_is_required() {
        assert_eq!(rules("crates/config/src/name.rs", "//!\nfn f() {}\n").len(), 1);
        assert_eq!(rules("crates/config/src/name.rs", "fn f() {}\n").len(), 1);
    }

    #[test]
    fn a_file_is_short_but_its_tests_do_not_count() {
        let long = format!("//! Long.\n{}", "fn f() {}\n".repeat(500));
        assert_eq!(rules("a/src/b.rs", &long).len(), 1);
        let tested = format!("//! Long.\n#[cfg(test)]\nmod tests {{\n{}}}\n", "fn f() {}\n".repeat(500));
        assert_eq!(rules("a/src/b.rs", &tested), []);
        assert_eq!(rules("a/tests/b.rs", &long), []);
    }

    #[test]
    fn generic_module_names_are_rejected() {
        assert_eq!(rules("a/src/utils.rs", "//! Things.\n").len(), 1);
        assert_eq!(rules("a/src/common/mod.rs", "//! Things.\n").len(), 1);
    }

    #[test]
    fn a_test_neither_sleeps_nor_is_ignored() {
        let sleep = ["thread::", "sleep(second)"].concat();
        assert_eq!(rules("a/src/b.rs", &format!("//! B.\nfn wait() {{ {sleep}; }}\n")), []);
        assert_eq!(rules("a/tests/b.rs", &format!("//! B.\nfn wait() {{ {sleep}; }}\n"))[0].0, 2);
        assert_eq!(rules("a/src/b.rs", &format!("//! B.\n#[cfg(test)]\nmod t {{\n{sleep};\n}}\n"))[0].0, 4);
        let ignored = ["#[", "ignore]"].concat();
        assert_eq!(rules("a/src/b.rs", &format!("//! B.\n{ignored}\n"))[0].0, 2);
    }

    #[test]
    fn a_sleep_with_a_reason_is_allowed() {
        let sleep = ["thread::", "sleep(second)"].concat();
        assert_eq!(rules("a/tests/b.rs", &format!("//! B.\n// sleep: the kernel has no event.\n{sleep};\n")), []);
        assert_eq!(rules("a/tests/b.rs", &format!("//! B.\n// sleep: once.\n{sleep};\n{sleep};\n")).len(), 1);
    }
}
