//! What controllers with the documented rights write to a real API server, counted in its audit log.

mod fixture;
mod flapping;
mod storm;
