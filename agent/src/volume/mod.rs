//! Reads the volume at startup, performs the core's file effects and notices changes by other processes.

pub(crate) mod swap;
mod tamper;

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use proxy_api::{
    CONFIG_FILE, Compacted, Compaction, Digest, Head, JournalFile, KEYS_DIR, Lines, MEMBERS_FILE, RestoredConfig,
    RestoredMembers, open_or_empty,
};
use zeroize::Zeroizing;

use crate::core::{Effect, File, VolumeImage};
use tamper::TamperCheck;

/// Magic numbers of memory-backed file systems, from `statfs(2)`.
const TMPFS_MAGIC: u64 = 0x0102_1994;
const RAMFS_MAGIC: u64 = 0x8584_58f6;

/// A volume for which this agent is the only writer.
#[derive(Debug)]
pub struct Volume {
    keys: PathBuf,
    config: JournalFile,
    members: JournalFile,
    keys_check: TamperCheck,
    config_check: TamperCheck,
    members_check: TamperCheck,
}

impl Volume {
    /// Opens a volume and reads its contents. Removes invalid files from `keys/`.
    pub fn open(directory: &Path) -> io::Result<(Volume, VolumeImage)> {
        let keys = directory.join(KEYS_DIR);
        let config = directory.join(CONFIG_FILE);
        let members = directory.join(MEMBERS_FILE);
        let image = VolumeImage {
            config: RestoredConfig::read(&*open_or_empty(&config)?)?,
            members: RestoredMembers::read(&*open_or_empty(&members)?)?,
            keys: read_keys(&keys)?,
        };
        let volume = Volume {
            config: JournalFile::open(&config)?,
            members: JournalFile::open(&members)?,
            config_check: TamperCheck::new(config),
            members_check: TamperCheck::new(members),
            keys_check: TamperCheck::new(keys.clone()),
            keys,
        };
        Ok((volume, image))
    }

    /// Performs a file effect, or returns `None` for any other effect.
    pub fn perform(&mut self, effect: &Effect) -> Option<io::Result<()>> {
        self.check_for(effect)?.is_tampered();
        let result = match effect {
            Effect::WriteKey { digest, bytes } => self.write_key(digest, bytes.bytes()),
            Effect::UnlinkKeys(digests) => self.unlink_keys(digests),
            Effect::Append { file, lines } => self.file(*file).append_lines(lines),
            Effect::Truncate { file, len } => self.file(*file).truncate(*len),
            Effect::Replace { file, content } => self.file(*file).replace(content),
            _ => return None,
        };
        let check = self.check_for(effect)?;
        match (effect, &result) {
            (Effect::Replace { .. }, Ok(())) => check.reset(),
            _ => check.record_write(),
        }
        Some(result)
    }

    fn check_for(&mut self, effect: &Effect) -> Option<&mut TamperCheck> {
        match effect {
            Effect::WriteKey { .. } | Effect::UnlinkKeys(_) => Some(&mut self.keys_check),
            Effect::Append { file, .. } | Effect::Truncate { file, .. } | Effect::Replace { file, .. } => {
                Some(self.check(*file))
            }
            _ => None,
        }
    }

    fn check(&mut self, file: File) -> &mut TamperCheck {
        match file {
            File::Config => &mut self.config_check,
            File::Members => &mut self.members_check,
        }
    }

    /// Returns whether a journal was changed by another process or marked as damaged since it was last replaced.
    pub fn is_damaged(&mut self, file: File) -> bool {
        self.check(file).is_tampered()
    }

    /// Marks a journal as damaged because it could not be read.
    pub fn set_damaged(&mut self, file: File) {
        self.check(file).set_tampered();
    }

    /// Returns whether another process has added or removed key files since [`Volume::verify_keys`].
    pub fn keys_changed(&mut self) -> bool {
        self.keys_check.is_tampered()
    }

    /// Returns the digests of the valid key files and removes the others. Fails if one cannot be read.
    pub fn verify_keys(&mut self) -> io::Result<BTreeSet<Digest>> {
        let valid = read_keys(&self.keys)?;
        self.keys_check.reset();
        Ok(valid)
    }

    /// Returns the blocking work for [`Effect::Compact`].
    pub fn compaction(&self, content: Lines) -> Compaction {
        self.config.compaction(content)
    }

    /// Switches to the compacted journal and returns the old file, which is slow to close. On error, the old journal
    /// stays.
    pub fn adopt(&mut self, compacted: Compacted) -> io::Result<fs::File> {
        let old = self.config.adopt(compacted)?;
        self.config_check.reset();
        Ok(old)
    }

    fn file(&mut self, file: File) -> &mut JournalFile {
        match file {
            File::Config => &mut self.config,
            File::Members => &mut self.members,
        }
    }

    fn write_key(&self, digest: &Digest, bytes: &[u8]) -> io::Result<()> {
        if Digest::of(bytes) != *digest {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "secret does not match its digest"));
        }
        // The file name is a hex digest, never untrusted text.
        let path = self.keys.join(digest.to_string());
        let temporary = self.keys.join(format!("{digest}.new"));
        let written = OpenOptions::new()
            .create(true)
            .truncate(true)
            .write(true)
            .mode(0o600)
            .open(&temporary)
            .and_then(|mut file| file.write_all(bytes))
            .and_then(|()| fs::rename(&temporary, &path));
        if written.is_err() {
            // Best effort. The next start removes any leftover.
            let _ignored = fs::remove_file(&temporary);
        }
        written
    }

    fn unlink_keys(&self, digests: &[Digest]) -> io::Result<()> {
        for digest in digests {
            match fs::remove_file(self.keys.join(digest.to_string())) {
                Err(e) if !matches!(e.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => return Err(e),
                _ => {}
            }
        }
        Ok(())
    }
}

/// Rewrites the configuration journal without its epoch, so that the agent keeps its configuration and accepts any
/// controller. On error, including a corrupt journal, the file is unchanged.
pub fn forget_epoch(directory: &Path) -> io::Result<()> {
    let path = directory.join(CONFIG_FILE);
    let old = RestoredConfig::read(&*open_or_empty(&path)?)?;
    if let Some(corrupt) = old.corrupt {
        return Err(io::Error::new(io::ErrorKind::InvalidData, format!("the journal is corrupt: {corrupt}")));
    }
    // Version 0.0 is below every real version.
    let head = old.head.map(|head| Head { version: (0, 0), ..head });
    let id = format!("{:032x}-forgot", rand::random::<u128>());
    let rewritten =
        Lines::config_journal(&id, 0, old.quarantined.into_iter().collect(), head, vec![old.resources.into()]);
    JournalFile::open(&path)?.replace(&rewritten)
}

/// Removes all keys from a volume that will not be used again.
pub fn remove_keys(directory: &Path) -> io::Result<()> {
    match fs::remove_dir_all(directory.join(KEYS_DIR)) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => Err(e),
        _ => Ok(()),
    }
}

/// Returns whether a directory is on tmpfs or ramfs.
pub fn is_in_memory(directory: &Path) -> io::Result<bool> {
    let kind = rustix::fs::statfs(directory)?.f_type;
    // The type of the field differs between architectures; the magic numbers have 32 bits.
    #[allow(clippy::cast_sign_loss, clippy::unnecessary_cast)]
    let kind = kind as u64 & 0xffff_ffff;
    Ok(kind == TMPFS_MAGIC || kind == RAMFS_MAGIC)
}

/// Returns the digests of the valid secret files, and removes partial or corrupt files. Creates the directory.
fn read_keys(directory: &Path) -> io::Result<BTreeSet<Digest>> {
    match DirBuilder::new().mode(0o700).create(directory) {
        // Restrict an existing directory too.
        Err(e) if e.kind() == io::ErrorKind::AlreadyExists => {
            fs::set_permissions(directory, Permissions::from_mode(0o700))?
        }
        made => made?,
    }
    let mut found = BTreeSet::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let named: Option<Digest> = entry.file_name().to_str().and_then(|name| name.parse().ok());
        let is_file = entry.file_type()?.is_file();
        let right = match named {
            Some(digest) if is_file => {
                let bytes = Zeroizing::new(fs::read(entry.path())?);
                (Digest::of(&bytes) == digest).then_some(digest)
            }
            _ => None,
        };
        match right {
            Some(digest) => {
                found.insert(digest);
            }
            None if is_file => fs::remove_file(entry.path())?,
            None => {}
        }
    }
    Ok(found)
}
