//! Converts nginx snippets to RoutePolicies, offline (ADR 0019). The controller never interprets a snippet.
//!
//! `parse` reads the text and `blocks` converts it, using a module for each kind of directive. `hosts` orders the
//! locations of a host, `policy` merges the snippets of an Ingress, and `ingresses` and `config_map` update the plan.

mod access;
mod blocks;
mod conditions;
mod config_map;
mod conversion;
mod fleet_headers;
mod headers;
mod hosts;
mod ingresses;
mod parse;
mod policy;
mod responses;
mod switches;
#[cfg(test)]
mod tests;
mod variables;

pub(super) use config_map::convert as convert_config_map;
pub(super) use fleet_headers::convert as convert_header;
pub(super) use ingresses::convert as convert_ingresses;
