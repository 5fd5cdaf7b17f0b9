//! Reads and watches a directory of Kubernetes manifests, for the controller and `scalwsctl`.
//!
//! - `watch`: [`Directory`] turns `inotify` events into object changes.
//! - `scan`: walks the directory and reads files, subject to `rules`. [`read`] does so once.
//! - `documents`, `yaml`, `node`: parse the bytes of one file into objects. `packed` stores an undecoded one.
//! - `index`: tracks which file owns each object, and keeps the last valid version.
//!
//! The behavior is specified in `docs/reference/manifest-folder.md`.

mod documents;
mod index;
mod inotify;
mod node;
mod packed;
mod path;
mod rules;
mod scan;
mod watch;
mod yaml;

pub use documents::{Document, Outcome, PANIC_MESSAGE, RawDocument, decode, documents, raw_documents, text, values};
pub use index::{Content, DUPLICATE, FileFinding, INVALID, Index, UNREADABLE};
pub use packed::Packed;
pub use path::{FilePath, display_path};
pub use rules::{Unreadable, is_scanned};
pub use scan::{FileBytes, count_files, read, read_files, read_values};
pub use watch::{Directory, Listing, Update};

/// The maximum file size in bytes. An API server allows 1.5 MiB per object, and a file may contain several.
pub const MAX_FILE_BYTES: usize = 8 * 1024 * 1024;
/// The maximum number of objects per file, which bounds the cost of many tiny documents.
pub const MAX_FILE_OBJECTS: usize = 50_000;

/// A failure to parse a file or document. Never quotes the file, which may contain keys.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ManifestError {
    /// Longer than [`MAX_FILE_BYTES`].
    #[error("the file has {bytes} bytes, but the limit is {MAX_FILE_BYTES}; split it into several files")]
    TooLong {
        /// Its length in bytes.
        bytes: u64,
    },
    /// More objects than [`MAX_FILE_OBJECTS`].
    #[error(
        "the file has {objects} documents or objects, but the limit is {MAX_FILE_OBJECTS}; split it into several files"
    )]
    TooManyObjects {
        /// The number of objects.
        objects: usize,
    },
    /// More nodes or text than the limits allow, once aliases are expanded.
    #[error("the document has too many values, counting each use of an alias; use fewer aliases, or split the file")]
    TooLargeExpanded,
    /// Not YAML or JSON.
    #[error("not valid YAML{}: {cause}", location(*line, *column))]
    Syntax {
        /// The 1-based line, or 0 if unknown.
        line: u64,
        /// The 1-based column.
        column: u64,
        /// The parser's message.
        cause: String,
    },
}

fn location(line: u64, column: u64) -> String {
    if line == 0 { String::new() } else { format!(" at line {line}, column {column}") }
}
