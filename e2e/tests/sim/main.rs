//! These tests run in one process: the seeded simulation, the model checker and protocol checks.

mod admission;
mod authentication;
mod model;
mod rollout_accuracy;
mod simulation;
mod untrusted_input;
