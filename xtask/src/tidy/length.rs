//! Limits the length of each guide and of the whole documentation.

use super::{Problem, Text};
use crate::markdown;

/// Words as `wc -w` counts them. A count must stay below its limit.
const GUIDE_WORDS: usize = 1_000;
const TOTAL_WORDS: usize = 90_000;

pub(super) fn check(texts: &[Text]) -> Vec<Problem> {
    let mut problems = Vec::new();
    let mut total = 0;
    for page in texts.iter().filter(|text| markdown::is_documentation(&text.path)) {
        let words = page.text.split_whitespace().count();
        total += words;
        if page.path.starts_with("docs/guides") && words >= GUIDE_WORDS {
            let rule = format!("the guide has {words} words; shorten or split it to stay below {GUIDE_WORDS}");
            problems.push(Problem::new(&page.path, 0, rule));
        }
    }
    if total >= TOTAL_WORDS {
        let rule = format!("the documentation has {total} words; remove what is repeated to stay below {TOTAL_WORDS}");
        problems.push(Problem::new("docs", 0, rule));
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::{Text, check};

    #[test]
    fn a_long_guide_and_a_long_total_are_reported() {
        let page = |path: &str, words| Text { path: path.into(), text: "word ".repeat(words) };
        let files =
            |texts: &[Text]| check(texts).iter().map(|found| found.file.display().to_string()).collect::<Vec<_>>();
        assert!(files(&[page("docs/guides/a.md", 999), page("docs/b.md", 89_000), page("e2e/c.md", 1)]).is_empty());
        assert_eq!(files(&[page("docs/guides/a.md", 1_000), page("README.md", 89_000)]), ["docs/guides/a.md", "docs"]);
    }
}
