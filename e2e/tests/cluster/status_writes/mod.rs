//! These tests count the controllers' status and Event writes in a real API server's audit log.

mod fixture;
mod flapping;
mod storm;
