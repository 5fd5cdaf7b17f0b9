//! Parses an htpasswd file and caches successful logins.

use std::collections::HashMap;
use std::fmt;

use aws_lc_rs::hmac;
use parking_lot::Mutex;
use subtle::ConstantTimeEq;

use super::Credentials;
use super::hash::Hash;

/// Measured from the last use.
const CACHE_TTL_MS: u64 = 5 * 60 * 1000;

/// One version of an htpasswd file. A changed file starts with an empty cache.
pub(super) struct Users {
    /// Indexes into `users`; `None` if the user's hash is unusable.
    names: HashMap<Box<[u8]>, Option<usize>>,
    users: Vec<User>,
    /// Derived from the file, so it is secret but selects the same decoy on every proxy.
    key: hmac::Key,
}

struct User {
    hash: Hash,
    /// The HMAC of the last valid credentials and their last use. One entry per user bounds the cache and prevents
    /// eviction by other users.
    login: Mutex<Option<(hmac::Tag, u64)>>,
}

impl fmt::Debug for Users {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Users").field(&self.names.len()).finish()
    }
}

impl Users {
    /// Parses `name:hash[:comment]` lines and skips all others. The first entry for a name wins.
    pub(super) fn read(file: &[u8]) -> Users {
        let mut names = HashMap::new();
        let mut users = Vec::new();
        for line in file.split(|b| *b == b'\n').map(<[u8]>::trim_ascii).filter(|line| !line.starts_with(b"#")) {
            let mut fields = line.split(|b| *b == b':');
            let (Some(name @ [_, ..]), Some(hash)) = (fields.next(), fields.next()) else { continue };
            names.entry(name.into()).or_insert_with(|| {
                let hash = Hash::read(str::from_utf8(hash).ok()?)?;
                users.push(User { hash, login: Mutex::default() });
                Some(users.len() - 1)
            });
        }
        Users { names, users, key: hmac::Key::new(hmac::HMAC_SHA256, file) }
    }

    /// Returns whether these credentials were verified recently, without computing the password hash.
    pub(super) fn is_cached(&self, credentials: &Credentials, now_ms: u64) -> bool {
        let presented = hmac::sign(&self.key, &credentials.text);
        let Ok(user) = self.find(credentials.name()) else { return false };

        let mut login = user.login.lock();
        let Some((valid, used_ms)) = &mut *login else { return false };
        let is_same = bool::from(valid.as_ref().ct_eq(presented.as_ref()));
        if !is_same || now_ms >= *used_ms + CACHE_TTL_MS {
            return false;
        }

        *used_ms = now_ms;
        true
    }

    /// Verifies and caches credentials, or returns the reason for the access log. Unknown users take equally long.
    pub(super) fn verify(&self, credentials: &Credentials, now_ms: u64) -> Result<(), &'static str> {
        // A hash is computed before any error is returned, and `black_box` keeps the compiler from skipping it.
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

    /// Returns the user whose hash is computed for an unknown name. The choice is stable and spread over all users, so
    /// timing does not reveal which names exist, even with mixed hash types.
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
    fn only_successful_logins_are_cached_until_idle() {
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
