//! Finds the documentation pages and the links in them.

use std::path::{Component, Path, PathBuf};

/// A relative link.
pub(crate) struct Link<'a> {
    /// The line, from 1.
    pub(crate) line: usize,
    /// The target as it is written, with its anchor.
    pub(crate) target: &'a str,
    /// The linked file, relative to the root. `None` if it is outside the repository.
    pub(crate) file: Option<PathBuf>,
}

/// Returns whether a file is Markdown.
pub(crate) fn is_page(file: &Path) -> bool {
    file.extension().is_some_and(|extension| extension == "md")
}

/// Returns whether a file, relative to the root, is a page at the top level or in `docs`.
pub(crate) fn is_documentation(file: &Path) -> bool {
    is_page(file) && (file.starts_with("docs") || file.components().count() == 1)
}

/// Returns the links of `page` to other files, outside of code.
pub(crate) fn links<'a>(page: &Path, text: &'a str) -> Vec<Link<'a>> {
    let folder = page.parent().unwrap_or(Path::new(""));
    let mut links = Vec::new();
    let mut in_code = false;
    for (text, line) in text.lines().zip(1..) {
        if text.trim_start().starts_with("```") {
            in_code = !in_code;
        }
        if in_code {
            continue;
        }
        for target in targets(text) {
            let path = target.split(['#', '?']).next().unwrap_or_default();
            if !path.is_empty() && !path.contains("://") && !path.starts_with("mailto:") {
                links.push(Link { line, target, file: normal(&folder.join(path)) });
            }
        }
    }
    links
}

/// The targets of inline links, `[text](target)`, outside of code spans.
fn targets(line: &str) -> Vec<&str> {
    let mut out = Vec::new();
    // Every second piece between backticks is code.
    for text in line.split('`').step_by(2) {
        for (start, _) in text.match_indices("](") {
            let rest = &text[start + 2..];
            if let Some(end) = rest.find([')', ' ']) {
                out.push(&rest[..end]);
            }
        }
    }
    // A link whose text is code is cut by the backticks: its target begins the next piece.
    for piece in line.split('`').skip(2).step_by(2) {
        if let Some(rest) = piece.strip_prefix("](")
            && let Some(end) = rest.find([')', ' '])
            && !out.contains(&&rest[..end])
        {
            out.push(&rest[..end]);
        }
    }
    out
}

/// The path without `.` and `..`; none if it leaves the repository.
fn normal(path: &Path) -> Option<PathBuf> {
    let mut out = PathBuf::new();
    for part in path.components() {
        match part {
            Component::CurDir => {}
            Component::ParentDir => {
                if !out.pop() {
                    return None;
                }
            }
            Component::Normal(name) => out.push(name),
            Component::RootDir | Component::Prefix(_) => return None,
        }
    }
    Some(out)
}
