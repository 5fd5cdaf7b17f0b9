//! Issues and verifies the credentials of agents and controllers.
//!
//! An agent presents a token, such as a [`join_token`], and the [`Ca`] signs a certificate for its [`AgentIdentity`].
//! [`ca_dir`] stores a CA in a directory. The agent does not depend on this crate.

mod ca;
pub mod ca_dir;
mod identity;
pub mod join_token;

pub use ca::*;
pub use identity::*;
