//! Stores a CA as two files in a directory, for the controller and `scalwsctl`.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use zeroize::Zeroizing;

use crate::ca::{Ca, CaError};

/// The CA bundle file, in PEM format. The first certificate signs.
pub const CERTIFICATE: &str = "ca.crt";
/// The key file, in PKCS#8 PEM format.
pub const KEY: &str = "ca.key";
/// Maximum file size in bytes.
const MAX_LEN: u64 = 256 * 1024;

/// An error from reading or creating a CA directory.
#[derive(Debug, thiserror::Error)]
pub enum CaDirError {
    /// A file cannot be read or written.
    #[error("{}: {cause}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        cause: io::Error,
    },
    /// The key file is accessible to other users.
    #[error("{} has mode {mode:04o} and is accessible to other users; run: chmod 600 {}", path.display(), path.display())]
    Permissions {
        /// The key file.
        path: PathBuf,
        /// Its permissions.
        mode: u32,
    },
    /// A file exceeds the size limit.
    #[error("{} exceeds {MAX_LEN} bytes", path.display())]
    TooLong {
        /// The file.
        path: PathBuf,
    },
    /// A file already exists.
    #[error("{} already exists; choose another directory or remove the existing CA", path.display())]
    Exists {
        /// The file.
        path: PathBuf,
    },
    /// The certificate or key is invalid.
    #[error("{}: {cause}", path.display())]
    Ca {
        /// The directory.
        path: PathBuf,
        /// The underlying error.
        cause: CaError,
    },
}

/// Loads a CA. Fails if a file is missing or invalid, or if other users can access the key.
pub fn read(directory: &Path) -> Result<Ca, CaDirError> {
    let certificates = read_file(&directory.join(CERTIFICATE), false)?;
    let key = read_file(&directory.join(KEY), true)?;
    Ca::from_pem(&certificates, &key).map_err(|cause| CaDirError::Ca { path: directory.to_owned(), cause })
}

/// Generates a CA and writes its files, creating the directory with mode 0700 if needed.
///
/// # Errors
/// Fails if a file exists or cannot be written. No partial CA is left behind.
pub fn create(directory: &Path, name: &str, now: SystemTime, lifetime: Duration) -> Result<(), CaDirError> {
    let io = |path: &Path, cause: io::Error| match cause.kind() {
        io::ErrorKind::AlreadyExists => CaDirError::Exists { path: path.to_owned() },
        _ => CaDirError::Io { path: path.to_owned(), cause },
    };
    DirBuilder::new().recursive(true).mode(0o700).create(directory).map_err(|cause| io(directory, cause))?;
    let generated =
        Ca::generate(name, now, lifetime).map_err(|cause| CaDirError::Ca { path: directory.to_owned(), cause })?;
    let certificate = directory.join(CERTIFICATE);
    let key = directory.join(KEY);
    write_new(&certificate, generated.certificate_pem.as_bytes()).map_err(|cause| io(&certificate, cause))?;
    write_new(&key, generated.key_pem.as_bytes()).map_err(|cause| {
        // Remove the certificate that was just written.
        let _ = std::fs::remove_file(&certificate);
        io(&key, cause)
    })
}

/// Creates a new file with mode 0600, and removes it if the write fails.
fn write_new(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(content).and_then(|()| file.sync_all()).inspect_err(|_| {
        let _ = std::fs::remove_file(path);
    })
}

fn read_file(path: &Path, secret: bool) -> Result<Zeroizing<String>, CaDirError> {
    let io = |cause| CaDirError::Io { path: path.to_owned(), cause };
    let file = File::open(path).map_err(io)?;
    let metadata = file.metadata().map_err(io)?;
    let mode = metadata.mode() & 0o7777;
    if secret && is_too_permissive(mode, metadata.uid() == rustix::process::geteuid().as_raw()) {
        return Err(CaDirError::Permissions { path: path.to_owned(), mode });
    }
    if metadata.len() > MAX_LEN {
        return Err(CaDirError::TooLong { path: path.to_owned() });
    }
    // Allocate up front so that no reallocation leaves an unzeroized copy.
    let mut text = Zeroizing::new(String::with_capacity(MAX_LEN as usize + 1));
    file.take(MAX_LEN + 1).read_to_string(&mut text).map_err(io)?;
    if text.len() as u64 > MAX_LEN { Err(CaDirError::TooLong { path: path.to_owned() }) } else { Ok(text) }
}

/// Returns whether a key file's mode is too permissive. A file owned by another user may be group-readable, because
/// that is how the kubelet mounts a Secret with `fsGroup`.
fn is_too_permissive(mode: u32, ours: bool) -> bool {
    mode & if ours { 0o077 } else { 0o037 } != 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_permissions_allow_only_the_owner_or_an_fs_group() {
        for (mode, ours, open) in [
            (0o600, true, false),
            (0o400, true, false),
            (0o440, true, true),
            (0o644, true, true),
            (0o604, true, true),
            (0o440, false, false),
            (0o640, false, false),
            (0o660, false, true),
            (0o644, false, true),
        ] {
            assert_eq!(is_too_permissive(mode, ours), open, "{mode:o}, ours: {ours}");
        }
    }
}
