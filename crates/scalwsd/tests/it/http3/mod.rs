//! Tests HTTP/3 with `h3` as an independent client, and with frames that are written directly to QUIC streams.

mod client;
mod raw;
mod site;

mod addresses;
mod alt_svc;
mod binary;
mod budget;
mod certificates;
mod draining;
mod forwarding;
mod framing;
mod limits;
mod timeouts;
