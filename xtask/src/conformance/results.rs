//! Reads the suite's output and report.

/// Parses a line of `go test -v=test2json` that ends a test, into its outcome (`PASS`, `FAIL` or `SKIP`), name and
/// duration. Subtests are ignored.
pub(super) fn outcome(line: &str) -> Option<(&str, &str, &str)> {
    let (outcome, rest) = line.strip_prefix("\u{16}--- ")?.split_once(": TestConformance/")?;
    let (name, duration) = rest.split_once(' ')?;
    (!name.contains('/')).then_some((outcome, name, duration))
}

/// Formats the counts and the unsupported features of each profile in a ConformanceReport.
pub(super) fn summary(report: &str) -> String {
    let mut summary = String::new();
    let mut profile = String::new();
    let mut list = "";
    // Keys are sorted, so a profile's name follows its results.
    for line in report.lines().skip_while(|line| *line != "profiles:") {
        let entry = line.trim_start_matches([' ', '-']);
        match entry.split_once(':').map(|(key, value)| (key, value.trim())) {
            Some((key @ ("core" | "extended"), _)) => profile += &format!("\n  {key:<8}"),
            Some((key @ ("Failed" | "Passed" | "Skipped"), count)) => {
                profile += &format!(" {count:>3} {}", key.to_lowercase());
            }
            Some(("name", name)) => summary += &format!("{name}{}\n", std::mem::take(&mut profile)),
            Some((key, _)) => list = key,
            None if list == "unsupportedFeatures" => profile += &format!("\n  not claimed, so not tested: {entry}"),
            None => {}
        }
    }
    summary
}

#[cfg(test)]
mod tests {
    use super::{outcome, summary};

    #[test]
    fn only_the_end_of_a_top_level_test_is_an_outcome() {
        assert_eq!(outcome("\u{16}--- FAIL: TestConformance/A (1.20s)"), Some(("FAIL", "A", "(1.20s)")));
        for line in ["\u{16}--- PASS: TestConformance/A/b (0s)", "\u{16}--- PASS: TestConformance (9s)", "--- x"] {
            assert_eq!(outcome(line), None, "{line}");
        }
    }

    #[test]
    fn the_summary_has_the_counts_and_unsupported_features_of_each_profile() {
        let report = "mode: default\nprofiles:\n- core:\n    skippedTests:\n    - A\n    statistics:\n      Failed: 0\n      \
                      Passed: 9\n      Skipped: 1\n  extended:\n    unsupportedFeatures:\n    - B\n  name: HTTP\n  \
                      summary: Core tests\n    succeeded.\n- core:\n    statistics:\n      Failed: 2\n  name: GRPC\n";
        let expected = "HTTP\n  core       0 failed   9 passed   1 skipped\n  extended\n  not claimed, so not tested: B\n\
                        GRPC\n  core       2 failed\n";
        assert_eq!(summary(report), expected);
    }
}
