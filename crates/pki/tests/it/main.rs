//! Tests the CA, agent identities and join tokens.
#![allow(clippy::unwrap_used, unreachable_pub, reason = "test code")]

mod identity;
mod join_token;
