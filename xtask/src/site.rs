//! `cargo xtask site`: builds the documentation with mdBook, and checks every link and anchor in the result.
//!
//! The pages are written to be read in the repository, so they link to source files too. They are staged with those
//! links pointing to the repository, and with a table of contents that is derived from `docs/README.md`.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use crate::command::{self, program_at_root};
use crate::{markdown, repository, tools};

const CONTENTS: &str = "docs/README.md";

const BOOK: &str = r#"
[book]
title = "ScalWS Controller"
language = "en"

[build]
create-missing = false
# One of them renames README.md without updating the links to it.
use-default-preprocessors = false

[output.html]
no-section-label = true
smart-punctuation = false
fold.enable = true
print.enable = false
additional-css = ["site.css"]
"#;
/// The reference pages have wide tables.
const STYLE: &str = ":root { --content-max-width: 980px; }";

pub(crate) fn run() -> Result<()> {
    let mdbook = tools::MDBOOK.find()?;
    let lychee = tools::LYCHEE.find()?;
    let site = repository::target().join("site");
    if site.exists() {
        fs::remove_dir_all(&site)?;
    }
    let files: BTreeSet<_> = repository::files()?.into_iter().filter(|file| is_staged(file)).collect();
    let summary = summary()?;
    let sources = sources_url();
    for file in &files {
        let staged = site.join("src").join(file);
        fs::create_dir_all(staged.with_file_name(""))?;
        if !markdown::is_page(file) {
            fs::copy(repository::root().join(file), staged)?;
            continue;
        }
        let is_listed = summary.contains(&format!("({})", file.display()));
        ensure!(is_listed, "{} is not in the table of contents; list it in {CONTENTS}", file.display());
        fs::write(staged, link_to_sources(file, &read(file)?, &files, &sources))?;
    }
    fs::write(site.join("src/SUMMARY.md"), summary)?;
    fs::write(site.join("book.toml"), BOOK)?;
    fs::write(site.join("site.css"), STYLE)?;
    let mut build = program_at_root(mdbook, ["build"]);
    build.arg(&site);
    command::succeed(build)?;

    let book = site.join("book");
    let mut check = program_at_root(lychee, ["--offline", "--include-fragments", "--no-progress", "--root-dir"]);
    check.arg(&book).arg(&book);
    command::succeed(check)?;
    eprintln!("site: open {}", book.join("index.html").display());
    Ok(())
}

/// Returns whether a file belongs to the site: the documentation and its images.
fn is_staged(file: &Path) -> bool {
    let is_image = file.extension().is_some_and(|extension| extension == "svg" || extension == "png");
    markdown::is_documentation(file) || (file.starts_with("docs") && is_image)
}

fn read(file: &Path) -> Result<String> {
    fs::read_to_string(repository::root().join(file)).with_context(|| format!("failed to read {}", file.display()))
}

/// Returns the URL of the repository's files: this commit in GitHub Actions, and otherwise this clone.
fn sources_url() -> String {
    match ["GITHUB_SERVER_URL", "GITHUB_REPOSITORY", "GITHUB_SHA"].map(std::env::var) {
        [Ok(server), Ok(name), Ok(commit)] => format!("{server}/{name}/blob/{commit}"),
        _ => format!("file://{}", repository::root().display()),
    }
}

/// Points the links to files that are not `staged` to the URL `sources`.
fn link_to_sources(page: &Path, text: &str, staged: &BTreeSet<PathBuf>, sources: &str) -> String {
    let mut linked = text.to_owned();
    for link in markdown::links(page, text) {
        if let Some(file) = link.file
            && !staged.contains(&file)
        {
            let anchor = link.target.find('#').map_or("", |at| &link.target[at..]);
            linked =
                linked.replace(&format!("]({})", link.target), &format!("]({sources}/{}{anchor})", file.display()));
        }
    }
    linked
}

/// Returns mdBook's table of contents. Each section of [`CONTENTS`] is a part, and each page that it links to first is
/// a chapter. The pages that the README of a subdirectory links to in that directory are nested below it.
fn summary() -> Result<String> {
    let mut summary = format!("[Introduction](README.md)\n[Contents]({CONTENTS})\n");
    for section in read(Path::new(CONTENTS))?.split("\n## ").skip(1) {
        summary += &format!("\n# {}\n\n", section.lines().next().unwrap_or_default());
        for page in pages(Path::new(CONTENTS), section) {
            add_chapter(&mut summary, "", &page)?;
            if page.ends_with("README.md") {
                let mut children = pages(&page, &read(&page)?);
                children.retain(|child| child.parent() == page.parent());
                children.iter().try_for_each(|child| add_chapter(&mut summary, "  ", child))?;
            }
        }
    }
    Ok(summary)
}

fn pages(page: &Path, text: &str) -> Vec<PathBuf> {
    let files = markdown::links(page, text).into_iter().filter_map(|link| link.file);
    files.filter(|file| markdown::is_documentation(file)).collect()
}

fn add_chapter(summary: &mut String, indent: &str, page: &Path) -> Result<()> {
    let target = format!("({})", page.display());
    if !summary.contains(&target) {
        let text = read(page)?;
        let title = text.lines().next().and_then(|line| line.strip_prefix("# "));
        let title = title.with_context(|| format!("{} must begin with its title", page.display()))?;
        *summary += &format!("{indent}- [{title}]{target}\n");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::link_to_sources;

    #[test]
    fn only_links_that_leave_the_site_point_to_the_repository() {
        let text = "[a](b.md#c) [d](../../charts/values.yaml#L3) [e](https://example.com/f)";
        let linked = link_to_sources("docs/guides/a.md".as_ref(), text, &["docs/guides/b.md".into()].into(), "URL");
        assert_eq!(linked, "[a](b.md#c) [d](URL/charts/values.yaml#L3) [e](https://example.com/f)");
    }
}
