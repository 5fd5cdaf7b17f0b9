//! These tests release an application with the files in `examples/canary-releases`, real controllers and Prometheus.

mod argo_rollouts;
mod fixture;
mod flagger;
