//! Formats the words of the commands that a report suggests.

use std::path::Path;

use manifests::display_path;

/// Quotes a word for a POSIX shell. The user runs these commands, and the words come from untrusted manifests.
pub(crate) fn quoted(word: &str) -> String {
    if !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "-_./:".contains(c)) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

/// Formats a directory so that no tool takes it for a flag, or for a chart in a Helm repository.
pub(super) fn directory_argument(directory: &Path) -> String {
    display_path(&Path::new(".").join(directory))
}
