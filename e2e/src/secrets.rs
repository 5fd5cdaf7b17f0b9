//! A search for secrets in everything that somebody can look at, in whatever form they may have slipped out.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use aho_corasick::AhoCorasick;
use anyhow::{Context, Result, bail, ensure};
use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD, BASE64_STANDARD_NO_PAD};
use http::StatusCode;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject as _;

use crate::http_client::Connection;

/// A secret counts as seen when so many of its bytes are: fewer may be chance.
const PIECE: usize = 12;
/// The characters of a line of PEM (RFC 7468, section 2).
const PEM_LINE: usize = 64;
/// What stands before the 32 bytes that are the secret of a key on P-256 (RFC 5915, section 3: version 1, then an octet string).
const BEFORE_SCALAR: [u8; 5] = [2, 1, 1, 4, 32];

/// Something that can be looked at: where it is, and its bytes.
pub type Artifact = (String, Vec<u8>);

/// Secrets, each with a name, and all that they may look like.
#[derive(Debug, Default)]
pub struct Secrets {
    patterns: Vec<Vec<u8>>,
    /// Of each pattern.
    names: Vec<String>,
}

impl Secrets {
    /// A password, a token, or whatever else is secret as a whole.
    pub fn add(&mut self, name: &str, secret: impl AsRef<[u8]>) {
        let secret = secret.as_ref();
        let pieces = (secret.len() / PIECE).max(1);
        for piece in 0..pieces {
            let end = if piece + 1 == pieces { secret.len() } else { (piece + 1) * PIECE };
            for form in forms(&secret[piece * PIECE..end]) {
                self.patterns.push(form);
                self.names.push(name.to_owned());
            }
        }
    }

    /// A private key on P-256: as PEM, and as the number that it is. The rest of such a file is public or the same in all of them.
    ///
    /// # Errors
    /// When it is none.
    pub fn add_key(&mut self, name: &str, pem: &str) -> Result<()> {
        let key = PrivateKeyDer::from_pem_slice(pem.as_bytes())?;
        let der = key.secret_der();
        let before = der.windows(BEFORE_SCALAR.len()).position(|window| window == BEFORE_SCALAR);
        let at = before.with_context(|| format!("{name} is no key on P-256"))? + BEFORE_SCALAR.len();
        let scalar = der.get(at..at + 32).context("a key that ends early")?;
        self.add(name, scalar);
        // The text is in Secrets and files, and these may be encoded once more as a whole.
        let text = BASE64_STANDARD.encode(der);
        let (begin, end) = ((at * 8).div_ceil(6), (at + 32) * 8 / 6);
        let lines = text.as_bytes().chunks(PEM_LINE).enumerate();
        for (line, characters) in lines {
            let within = |at: usize| at.saturating_sub(line * PEM_LINE).min(characters.len());
            let part = &characters[within(begin)..within(end)];
            if part.len() >= PIECE {
                self.add(name, part);
            }
        }
        Ok(())
    }

    /// Which of them are in there.
    ///
    /// # Errors
    /// When there are too many to search for.
    pub fn search(&self) -> Result<Search<'_>> {
        Ok(Search { automaton: AhoCorasick::new(&self.patterns)?, names: &self.names })
    }
}

/// Bytes as they are, and as base64, hexadecimal digits or numbers, also from the middle of something larger.
fn forms(piece: &[u8]) -> Vec<Vec<u8>> {
    let mut forms = vec![piece.to_vec()];
    // Three bytes are four characters, so there are three ways in which a piece can lie in a text.
    for before in 0..3 {
        let text = BASE64_STANDARD_NO_PAD.encode([&[0; 2][..before], piece].concat());
        let whole = (before + piece.len()) * 8 / 6;
        // Characters that say something of a neighbour too are left out.
        let text = &text[(before * 8).div_ceil(6)..whole];
        forms.push(text.into());
        forms.push(text.replace('+', "-").replace('/', "_").into());
    }
    let of_each =
        |one: fn(&u8) -> String, between: &str| piece.iter().map(one).collect::<Vec<_>>().join(between).into_bytes();
    forms.extend([of_each(|b| format!("{b:02x}"), ""), of_each(|b| format!("{b:02X}"), "")]);
    forms.extend([of_each(u8::to_string, ", "), of_each(u8::to_string, ",")]);
    forms.sort();
    forms.dedup();
    forms
}

/// A search for all of them at once.
#[derive(Debug)]
pub struct Search<'a> {
    automaton: AhoCorasick,
    names: &'a [String],
}

impl Search<'_> {
    /// The names of those that are in there.
    pub fn found(&self, bytes: &[u8]) -> BTreeSet<&str> {
        let hits = self.automaton.find_overlapping_iter(bytes);
        hits.map(|hit| self.names[hit.pattern().as_usize()].as_str()).collect()
    }

    /// None of them is anywhere in there. Gives how many bytes that are.
    ///
    /// # Errors
    /// The first one that is, with its place and what stands before it.
    pub fn none_in(&self, seen: &[Artifact]) -> Result<usize> {
        for (place, bytes) in seen {
            if let Some(hit) = self.automaton.find(bytes) {
                let line = bytes[..hit.start()].rsplit(|byte| *byte == b'\n').next().unwrap_or_default();
                let before = String::from_utf8_lossy(&line[line.len().saturating_sub(300)..]);
                bail!("{} shows in {place}, after: {before}", self.names[hit.pattern().as_usize()]);
            }
        }
        Ok(seen.iter().map(|(_, bytes)| bytes.len()).sum())
    }
}

/// All files below a folder.
///
/// # Errors
/// When one cannot be read.
pub fn files(folder: &Path) -> Result<Vec<Artifact>> {
    let mut seen = Vec::new();
    for entry in fs::read_dir(folder).with_context(|| folder.display().to_string())? {
        let path = entry?.path();
        if path.is_dir() {
            seen.extend(files(&path)?);
        } else if path.is_file() {
            match fs::read(&path) {
                Ok(bytes) => seen.push((path.display().to_string(), bytes)),
                // It went while we looked.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => return Err(error).context(path.display().to_string()),
            }
        }
    }
    Ok(seen)
}

/// What is answered on a unix socket, to each of these calls.
///
/// # Errors
/// When one is answered with nothing, or with another status than 200.
pub async fn views(socket: &Path, calls: &[&str]) -> Result<Vec<Artifact>> {
    let mut connection = Connection::open_unix(socket).await?;
    let mut seen = Vec::new();
    for call in calls {
        let reply = connection.get("localhost", call).await?;
        ensure!(reply.status == StatusCode::OK && !reply.body.is_empty(), "{call}: {reply:?}");
        seen.push((format!("{} {call}", socket.display()), reply.body.to_vec()));
    }
    Ok(seen)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_found_however_it_is_written_and_its_certificate_is_no_secret() -> Result<()> {
        let (key, other) = (rcgen::KeyPair::generate()?, rcgen::KeyPair::generate()?);
        let certificate = rcgen::CertificateParams::new(vec!["a.example.com".to_owned()])?.self_signed(&key)?;
        let mut secrets = Secrets::default();
        secrets.add_key("key", &key.serialize_pem())?;
        secrets.add("password", "Tr0ub4dor-canary-3");
        let search = secrets.search()?;
        let (pem, der) = (key.serialize_pem(), key.serialize_der());
        for (form, bytes) in [
            ("PEM", pem.clone().into_bytes()),
            ("JSON", serde_json::to_vec(&pem)?),
            ("a Secret", BASE64_STANDARD.encode(&pem).into_bytes()),
            ("DER", der.clone()),
            ("digits", der.iter().map(|b| format!("{b:02x}")).collect::<String>().into_bytes()),
            ("numbers", format!("{der:?}").into_bytes()),
            ("a line of it", pem.lines().nth(1).unwrap_or_default().into()),
        ] {
            assert_eq!(search.found(&bytes).into_iter().collect::<Vec<_>>(), ["key"], "{form}");
        }
        for before in ["", "a", "ab"] {
            let text = BASE64_STANDARD.encode(format!("{before}Tr0ub4dor-canary-3 and more"));
            assert!(search.found(text.as_bytes()).contains("password"), "{text}");
        }
        let public = [certificate.pem(), other.serialize_pem()].concat();
        assert_eq!(search.none_in(&[("public".to_owned(), public.clone().into())])?, public.len());
        let error = search.none_in(&[("a log".to_owned(), format!("it says: {pem}").into())]).unwrap_err().to_string();
        assert!(error.starts_with("key shows in a log"), "{error}");
        Ok(())
    }
}
