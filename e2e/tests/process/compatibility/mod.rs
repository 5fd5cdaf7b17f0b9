//! This build must read what earlier releases recorded in `e2e/fixtures`. See the README there.

mod conversation;
mod hex;
mod names;
mod owner_table;
mod stored_data;
mod test_agent;
mod unchanged;
