//! Checks that relative links in Markdown pages point to existing files. `cargo xtask site` checks the anchors.

use std::path::Path;

use super::{Problem, Text};
use crate::markdown;

/// Checks one page. `exists` receives paths relative to the root.
pub(super) fn check(page: &Text, exists: &dyn Fn(&Path) -> bool) -> Vec<Problem> {
    let mut links = markdown::links(&page.path, &page.text);
    links.retain(|link| !link.file.as_deref().is_some_and(exists));
    let problem =
        |link: markdown::Link| Problem::new(&page.path, link.line, format!("the link to {:?} is broken", link.target));
    links.into_iter().map(problem).collect()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::super::Text;
    use super::check;

    fn broken(text: &str) -> usize {
        let page = Text { path: "docs/guides/a.md".into(), text: text.to_owned() };
        check(&page, &|path| path == Path::new("docs/b.md") || path == Path::new("docs")).len()
    }

    #[test]
    fn valid_and_external_links_pass() {
        assert_eq!(broken("see [b](../b.md#part), [the folder](..) and [the site](https://example.com/x)\n"), 0);
        assert_eq!(broken("[`code` in it](../b.md), and [here](#part)\n"), 0);
    }

    #[test]
    fn links_that_lead_nowhere_or_out_of_the_repository_are_found() {
        assert_eq!(broken("[c](../c.md)\n"), 1);
        assert_eq!(broken("[`c`](../c.md)\n"), 1);
        assert_eq!(broken("[d](../../../d.md) [e](/etc/passwd)\n"), 2);
    }

    #[test]
    fn code_is_not_read_for_links() {
        assert_eq!(broken("`a[0](x)`\n```\n[c](../c.md)\n```\n"), 0);
    }
}
