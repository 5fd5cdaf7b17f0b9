//! Reads and watches a directory of Kubernetes manifests, for the controller and `scalwsctl`.
//!
//! - `watch`: [`Directory`] turns `inotify` events into object changes.
//! - `scan`: walks the directory and reads files, subject to `rules`. [`read`] does so once.
//! - `documents`, `yaml`: parse the bytes of one file into objects.
//! - `index`: tracks which file owns each object, and keeps the last valid version.
//!
//! The behavior is specified in `docs/reference/manifest-folder.md`.

mod documents;
mod index;
mod inotify;
mod path;
mod rules;
mod scan;
mod watch;
mod yaml;

pub use documents::{Document, Outcome, PANIC_MESSAGE, documents, values};
pub use index::{Content, FileFinding, Index, UNREADABLE};
pub use path::{FilePath, display_path};
pub use rules::Unreadable;
pub use scan::{count_files, read, read_values};
pub use watch::{Directory, Listing, Update};

/// The longest file that is read, in bytes. An API server takes 1.5 MiB per object; a file may hold several.
pub const MAX_FILE_BYTES: usize = 8 * 1024 * 1024;
/// The most objects that are read of one file. What fits into a file is mostly fewer; it bounds what a file of empty
/// husks costs.
pub const MAX_FILE_OBJECTS: usize = 50_000;

/// Why a file, or a document of it, could not be read. Nothing of the text of the file is in it: it may hold keys.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ManifestError {
    /// Longer than [`MAX_FILE_BYTES`].
    #[error(
        "the file has {bytes} bytes, and at most {MAX_FILE_BYTES} are read; split it into several files, one object each"
    )]
    TooLong {
        /// Its length in bytes.
        bytes: u64,
    },
    /// More objects than [`MAX_FILE_OBJECTS`].
    #[error(
        "the file has {objects} documents or objects, and at most {MAX_FILE_OBJECTS} are read; split it into several files"
    )]
    TooManyObjects {
        /// How many there are.
        objects: usize,
    },
    /// Not UTF-8.
    #[error("the file is not UTF-8 text (byte {offset}); save it as UTF-8")]
    NotUtf8 {
        /// Where the first wrong byte stands, counted from 0.
        offset: usize,
    },
    /// Not YAML or JSON.
    #[error("not valid YAML{}: {cause}", location(*line, *column))]
    Syntax {
        /// The line, counted from 1; 0 if it is not known.
        line: u64,
        /// The column, counted from 1.
        column: u64,
        /// What the parser said.
        cause: String,
    },
}

fn location(line: u64, column: u64) -> String {
    if line == 0 { String::new() } else { format!(" at line {line}, column {column}") }
}
