//! The users of an htpasswd file, and which of them logged in lately.

use std::collections::HashMap;
use std::fmt;

use parking_lot::Mutex;
use ring::hmac;
use subtle::ConstantTimeEq;

use super::Credentials;
use super::hash::Hash;

/// How long a login is remembered after its last use, in milliseconds.
const CACHE_TTL_MS: u64 = 5 * 60 * 1000;

/// One version of a file. Another version knows nothing of the logins to this one.
pub(super) struct Users {
    /// Places in `users`; none for a user whose hash cannot be used.
    names: HashMap<Box<[u8]>, Option<usize>>,
    users: Vec<User>,
    /// Made of the file, which no client knows, so that all proxies choose the same stand-in for a name.
    key: hmac::Key,
}

struct User {
    hash: Hash,
    /// The keyed hash of the credentials that were right last, and when they were last shown. One for each user: nobody can push out
    /// another's, and there are no more than the file has lines.
    login: Mutex<Option<(hmac::Tag, u64)>>,
}

impl fmt::Debug for Users {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Users").field(&self.names.len()).finish()
    }
}

impl Users {
    /// Reads lines of `name:hash[:comment]` and skips all others. The first line of a name counts.
    pub(super) fn read(file: &[u8]) -> Users {
        let (mut names, mut users) = (HashMap::new(), Vec::new());
        for line in file.split(|b| *b == b'\n').map(<[u8]>::trim_ascii).filter(|line| !line.starts_with(b"#")) {
            let mut fields = line.split(|b| *b == b':');
            let (Some(name @ [_, ..]), Some(hash)) = (fields.next(), fields.next()) else { continue };
            names.entry(name.into()).or_insert_with(|| {
                users.push(User { hash: Hash::read(str::from_utf8(hash).ok()?)?, login: Mutex::default() });
                Some(users.len() - 1)
            });
        }
        Users { names, users, key: hmac::Key::new(hmac::HMAC_SHA256, file) }
    }

    /// Whether these credentials were right lately. Quick.
    pub(super) fn is_cached(&self, credentials: &Credentials, now_ms: u64) -> bool {
        let presented = hmac::sign(&self.key, &credentials.text);
        let Ok(user) = self.find(credentials.name()) else { return false };
        match &mut *user.login.lock() {
            Some((valid, used_ms))
                if bool::from(valid.as_ref().ct_eq(presented.as_ref())) && now_ms < *used_ms + CACHE_TTL_MS =>
            {
                *used_ms = now_ms;
                true
            }
            _ => false,
        }
    }

    /// Checks credentials by their hash and remembers them, or says for the access log what is wrong. Slow, for unknown names too.
    pub(super) fn verify(&self, credentials: &Credentials, now_ms: u64) -> Result<(), &'static str> {
        let user = self.find(credentials.name());
        let hashed = user.ok().or(self.decoy(credentials.name()));
        let valid = std::hint::black_box(hashed.is_some_and(|user| user.hash.verify(credentials.password())));
        let user = user?;
        if !valid {
            return Err("the password is wrong");
        }
        *user.login.lock() = Some((hmac::sign(&self.key, &credentials.text), now_ms));
        Ok(())
    }

    fn find(&self, name: &[u8]) -> Result<&User, &'static str> {
        let place = self.names.get(name).ok_or("no such user")?;
        place.and_then(|place| self.users.get(place)).ok_or("the user's password hash is unsupported or too expensive")
    }

    /// Whose hash an unknown name is tried against. Always the same user, and any: where kinds are mixed, no cost gives a name away.
    fn decoy(&self, name: &[u8]) -> Option<&User> {
        let drawn = u32::from_le_bytes(*hmac::sign(&self.key, name).as_ref().first_chunk()?);
        self.users.get((drawn as usize).checked_rem(self.users.len())?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &[u8] = b"ali:{SHA}W8r/fyL/UzygmbNAjq2HbA67qac=\nbob:$apr1$saltsalt$HIDXe7D36X22w1CH4M1cQ.";

    #[test]
    fn only_a_success_is_remembered_and_only_while_it_is_used() {
        let users = Users::read(FILE);
        let [valid, wrong] = ["ali:open sesame", "ali:open barley"].map(|text| Credentials::new(text.into()).unwrap());
        assert!(!users.is_cached(&valid, 0));
        assert_eq!((users.verify(&valid, 0), users.verify(&wrong, 0)), (Ok(()), Err("the password is wrong")));
        assert!(!users.is_cached(&wrong, 0));
        let times = [CACHE_TTL_MS - 1, 2 * CACHE_TTL_MS - 2, 3 * CACHE_TTL_MS];
        assert_eq!(times.map(|ms| users.is_cached(&valid, ms)), [true, true, false]);
    }

    #[test]
    fn unknown_names_cost_what_known_ones_do_and_the_same_at_every_proxy() {
        let cheap = |users: Users| -> Vec<bool> {
            (0..32).map(|name| matches!(users.decoy(&[name]).unwrap().hash, Hash::Sha1 { .. })).collect()
        };
        let (here, there) = (cheap(Users::read(FILE)), cheap(Users::read(FILE)));
        assert!(here.contains(&true) && here.contains(&false), "one of the costs is that of known names alone");
        assert_eq!(here, there);
    }
}
