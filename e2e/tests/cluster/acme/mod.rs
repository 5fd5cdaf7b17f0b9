//! Real controllers and proxies obtain certificates from Pebble, which validates every challenge.

mod ca_faults;
mod failover;
mod fixture;
mod fleet;
mod interceptor;
mod issuance;
mod limits;
mod nightly;
mod objects;
mod renewal;
mod store;
mod up;
