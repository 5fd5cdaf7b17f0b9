//! Reads secret files by content digest, from the volume or from memory.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io::Read;
use std::path::PathBuf;

use config::SecretDigest;
use proxy_api::Digest;
use zeroize::Zeroizing;

/// The maximum size of a secret file in bytes.
const SECRET_MAX: u64 = 1 << 20;

/// A source of secret files.
pub enum Keys {
    /// Files in the volume's `keys/`, read only while loading.
    Directory(PathBuf),
    /// Files referenced by a standalone configuration.
    Memory(BTreeMap<SecretDigest, Zeroizing<Vec<u8>>>),
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Keys::Directory(path) => f.debug_tuple("Directory").field(path).finish(),
            Keys::Memory(keys) => f.debug_tuple("Memory").field(&keys.len()).finish(),
        }
    }
}

impl Keys {
    /// Reads a secret and verifies its digest.
    ///
    /// # Errors
    /// Fails if the file is unreadable, too large or modified. The message never includes its content.
    pub fn read(&self, digest: &SecretDigest) -> Result<Zeroizing<Vec<u8>>, String> {
        // Prevents path traversal.
        if !digest.is_well_formed() {
            return Err("the file name is not a digest".to_owned());
        }
        let bytes = match self {
            Keys::Directory(dir) => {
                let mut file = File::open(dir.join(&*digest.0)).map_err(|e| e.to_string())?;
                let size = file.metadata().map_err(|e| e.to_string())?.len();
                if size > SECRET_MAX {
                    return Err(format!("the file has {size} bytes; the limit is {SECRET_MAX}"));
                }
                // Allocate once: reallocating would leave copies of the secret in memory.
                let mut bytes = Zeroizing::new(Vec::with_capacity(usize::try_from(size).unwrap_or(0) + 1));
                (&mut file).take(SECRET_MAX).read_to_end(&mut bytes).map_err(|e| e.to_string())?;
                bytes
            }
            Keys::Memory(keys) => keys.get(digest).cloned().ok_or_else(|| "not found".to_owned())?,
        };
        if Digest::of(&bytes).to_string() != *digest.0 {
            return Err("the content does not match the digest".to_owned());
        }
        Ok(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest(bytes: &[u8]) -> SecretDigest {
        SecretDigest(Digest::of(bytes).to_string().into())
    }

    #[test]
    fn only_a_file_whose_bytes_have_the_digest_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let keys = Keys::Directory(dir.path().to_owned());
        let good = digest(b"secret");
        assert!(keys.read(&good).is_err());
        std::fs::write(dir.path().join(&*good.0), b"secret").unwrap();
        assert_eq!(&**keys.read(&good).unwrap(), b"secret");
        std::fs::write(dir.path().join(&*good.0), b"secret, but changed").unwrap();
        let error = keys.read(&good).unwrap_err();
        assert!(!error.contains("secret"), "{error}");
    }

    #[test]
    fn an_invalid_digest_is_never_used_as_a_path() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("outside"), b"x").unwrap();
        std::fs::create_dir(dir.path().join("keys")).unwrap();
        let keys = Keys::Directory(dir.path().join("keys"));
        for name in ["../outside", "", "/etc/passwd", &"A".repeat(64)] {
            let error = keys.read(&SecretDigest(name.into())).unwrap_err();
            assert_eq!(error, "the file name is not a digest");
        }
    }
}
