//! Compacts a journal by rewriting its accepted state as a single transaction.

use std::io::{self, Write};

use super::record::{Checksum, Commit, Record};
use crate::digest::Place;
use crate::{Key, Outline};

/// The content of a compacted journal. Put records are borrowed from the original.
#[derive(Debug)]
pub struct Rewrite<'a> {
    first: Vec<u8>,
    puts: Vec<&'a [u8]>,
    last: Vec<u8>,
}

impl Rewrite<'_> {
    /// Compacts `text` under a new journal ID, preserving the commit, version and root.
    ///
    /// # Errors
    /// Fails if `text` is corrupt or ends with an incomplete transaction.
    pub fn of<'a>(text: &'a [u8], id: &str) -> io::Result<Rewrite<'a>> {
        Rewrite::from_outline(text, Outline::of(text), id)
    }

    /// Like [`Rewrite::of`], but resets the epoch and sets the version to 0.0, which is below every real version. Used
    /// when the controller rejects a volume's epoch. An incomplete tail is dropped.
    ///
    /// # Errors
    /// Fails if the accepted part of `text` is corrupt.
    pub fn without_epoch<'a>(text: &'a [u8], id: &str) -> io::Result<Rewrite<'a>> {
        let settled = usize::try_from(Outline::of(text).settled).ok().and_then(|len| text.get(..len));
        let text = settled.ok_or(io::ErrorKind::InvalidData)?;
        let mut outline = Outline::of(text);
        outline.highest_epoch = 0;
        outline.head.iter_mut().for_each(|head| head.version = (0, 0));
        Rewrite::from_outline(text, outline, id)
    }

    fn from_outline<'a>(text: &'a [u8], outline: Outline, id: &str) -> io::Result<Rewrite<'a>> {
        if outline.settled != text.len() as u64 {
            let why = outline
                .corrupt
                .map_or_else(|| "the last transaction is incomplete".to_owned(), |corrupt| corrupt.to_string());
            return Err(io::Error::new(io::ErrorKind::InvalidData, format!("the journal is corrupt: {why}")));
        }
        let mut rewrite = Rewrite { first: Vec::new(), puts: Vec::new(), last: Vec::new() };
        Record::Journal { id: id.to_owned() }.encode_into(&mut rewrite.first);
        if outline.highest_epoch > 0 {
            Record::Epoch { highest: outline.highest_epoch }.encode_into(&mut rewrite.first);
        }
        if !outline.quarantined.is_empty() {
            let leaves = outline.quarantined.into_iter().collect();
            Record::Quarantined { leaves }.encode_into(&mut rewrite.first);
        }
        let Some(head) = outline.head else { return Ok(rewrite) };
        let mut places: Vec<(&Key, Place)> = outline.tree.places().collect();
        places.sort_unstable_by_key(|(key, _)| *key);
        let puts: Option<Vec<&[u8]>> = places.iter().map(|(_, place)| line_of(text, *place)).collect();
        rewrite.puts = puts.ok_or(io::ErrorKind::InvalidData)?;
        let mut sum = Checksum::over(rewrite.puts.iter().map(|line| line.len() as u64).sum());
        rewrite.puts.iter().for_each(|line| sum.add(line));
        let (epoch, generation) = head.version;
        let checksum = sum.end(head.commit, epoch, generation, &head.root);
        let commit = Commit { id: head.commit, epoch, generation, root: head.root, checksum };
        Record::Commit(commit).encode_into(&mut rewrite.last);
        Record::Accepted { id: head.commit }.encode_into(&mut rewrite.last);
        Ok(rewrite)
    }

    fn parts(&self) -> impl Iterator<Item = &[u8]> {
        std::iter::once(&*self.first).chain(self.puts.iter().copied()).chain(std::iter::once(&*self.last))
    }

    /// Returns the size in bytes.
    pub fn len(&self) -> u64 {
        self.parts().map(|part| part.len() as u64).sum()
    }

    /// Always returns `false`, because a journal has an ID record.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Writes the compacted journal.
    ///
    /// # Errors
    /// Returns errors from `out`.
    pub fn write_to(&self, out: &mut impl Write) -> io::Result<()> {
        self.parts().try_for_each(|part| out.write_all(part))
    }
}

/// Returns the put record that contains the body at `place`, including its newline.
fn line_of(text: &[u8], place: Place) -> Option<&[u8]> {
    let from = usize::try_from(place.offset()).ok()?;
    let start = text.get(..from)?.iter().rposition(|b| *b == b'\n')? + 1;
    // Two braces and the line feed follow.
    text.get(start..from + place.len() + 3)
}
