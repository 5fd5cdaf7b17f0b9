//! These tests release an application with the files in `examples/canary-releases`, real controllers and Prometheus.

mod fixture;
mod flagger;
