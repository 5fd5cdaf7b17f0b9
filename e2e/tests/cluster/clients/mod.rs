//! These tests run real clients and servers through the proxy.

mod curl;
mod forward_proxy;
mod h2spec;
mod http3;
mod kubectl;
mod program;
mod python;
mod rate_limit_store;
mod streams;
