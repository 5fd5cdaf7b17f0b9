//! `scalwsd` is the ScalWS proxy. Each module imports only the modules listed after it.
//!
//! Configuration: [`app`] starts the process, [`admin`] receives the agent's calls, and [`reload`] builds a snapshot.
//!
//! Requests:
//! - [`listener`] accepts connections and runs the TLS handshake and the HTTP server. It also relays TCP streams and
//!   UDP flows.
//! - [`handler`] routes a request, checks its policies and runs its action.
//! - [`snapshot`] is the immutable configuration: listeners, hosts and routes.
//! - [`forward`] selects a pool and rewrites the request and the response.
//! - [`telemetry`] records metrics, access logs and spans.
//! - [`policy`] implements access control, rate limits and CORS.
//! - [`upstream`] selects a member, connects, and applies timeouts and retries.
//!
//! Building blocks: [`peer`] (client connection state), [`tls`], [`protocol`] (HTTP validation, headers and bodies),
//! [`budget`] (memory, file descriptors and CPU time), [`resource`] (secret files and build errors) and [`clock`].

pub mod admin;
pub mod app;
pub mod budget;
pub mod clock;
pub mod forward;
pub mod handler;
pub mod listener;
pub mod peer;
pub mod policy;
pub mod protocol;
pub mod reload;
pub mod resource;
pub mod snapshot;
pub mod telemetry;
pub mod tls;
pub mod upstream;
