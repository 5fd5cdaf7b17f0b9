//! These tests run real clients and servers through the proxy.

mod h2spec;
mod kubectl;
mod program;
mod python;
mod streams;
