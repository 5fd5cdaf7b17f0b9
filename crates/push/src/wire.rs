//! Converts and validates the fields of protobuf messages.

use bytes::Bytes;
use proto::v1;
use proto::v1::{HostTraffic, StatusCount, Traffic};
use proxy_api::Digest;
use proxy_api::traffic::{Clients, TrafficSample};

use crate::Prefix;
#[cfg(feature = "server")]
use {crate::limits, proxy_api::admin::NotLive};

/// A description of a peer's protocol violation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ProtocolError(pub(crate) &'static str);

pub(crate) fn digest(bytes: &[u8]) -> Result<Digest, ProtocolError> {
    Digest::from_slice(bytes).ok_or(ProtocolError("a digest is not 32 bytes long"))
}

/// Parses a digest prefix of exactly 16 bytes.
pub(crate) fn prefix(bytes: &[u8]) -> Result<Prefix, ProtocolError> {
    bytes.try_into().map(Prefix).map_err(|_| ProtocolError("digest prefix is not 16 bytes long"))
}

pub(crate) fn digests(list: &[Bytes], limit: usize) -> Result<Vec<Digest>, ProtocolError> {
    if list.len() > limit {
        return Err(ProtocolError("too many digests"));
    }
    list.iter().map(|bytes| digest(bytes)).collect()
}

/// Parses the concatenated digests of all 256 buckets.
#[cfg(feature = "server")]
pub(crate) fn buckets(bytes: &[u8]) -> Result<Vec<Digest>, ProtocolError> {
    if bytes.len() != 256 * 32 {
        return Err(ProtocolError("not the digests of 256 buckets"));
    }
    bytes.chunks_exact(32).map(digest).collect()
}

/// Checks that bucket numbers are strictly ascending.
pub(crate) fn bucket_numbers(bytes: &[u8]) -> Result<&[u8], ProtocolError> {
    if bytes.is_sorted_by(|a, b| a < b) { Ok(bytes) } else { Err(ProtocolError("bucket numbers are not ascending")) }
}

/// Checks that a name is neither empty nor too long.
pub(crate) fn name(text: &str, max: usize) -> Result<(), ProtocolError> {
    if text.is_empty() || text.len() > max { Err(ProtocolError("a name is empty or too long")) } else { Ok(()) }
}

/// Truncates text at a character boundary.
pub(crate) fn truncate(mut text: String, max: usize) -> String {
    if text.len() > max {
        let end = (0..=max).rev().find(|at| text.is_char_boundary(*at)).unwrap_or(0);
        text.truncate(end);
    }
    text
}

pub(crate) fn raw(digest: &Digest) -> Bytes {
    Bytes::copy_from_slice(&digest.0)
}

#[cfg(feature = "server")]
pub(crate) fn raw_prefix(digest: &Digest) -> Bytes {
    Bytes::copy_from_slice(Prefix::of(digest).bytes())
}

/// Concatenates digests.
pub(crate) fn raw_all(digests: &[Digest]) -> Bytes {
    digests.iter().flat_map(|digest| digest.0).collect()
}

/// Converts a not-live list, truncating long strings.
#[cfg(feature = "server")]
pub(crate) fn not_live(list: Vec<v1::NotLive>) -> Result<Vec<NotLive>, ProtocolError> {
    if list.len() > limits::NOT_LIVE {
        return Err(ProtocolError("too many resources are not live"));
    }
    let entry = |entry: v1::NotLive| NotLive {
        resource: truncate(entry.resource, 2 * limits::NAME),
        code: truncate(entry.code, 64),
        message: truncate(entry.message, limits::TEXT),
    };
    Ok(list.into_iter().map(entry).collect())
}

#[cfg(feature = "server")]
pub(crate) fn to_agent(message: v1::controller_message::Message) -> v1::ControllerMessage {
    v1::ControllerMessage { message: Some(message), ..Default::default() }
}

pub(crate) fn to_controller(message: v1::agent_message::Message) -> v1::AgentMessage {
    v1::AgentMessage { message: Some(message), ..Default::default() }
}

/// Converts a traffic sample to the protobuf type.
pub(crate) fn traffic(sample: TrafficSample) -> Traffic {
    let host = |(name, Clients { namespace, seen, failed })| HostTraffic { name, namespace, seen, failed };
    let status = |(status, requests): (u16, u64)| StatusCount { status: status.into(), requests };
    Traffic {
        hosts: sample.hosts.into_iter().map(host).collect(),
        statuses: sample.statuses.into_iter().map(status).collect(),
    }
}

/// Validates a traffic sample.
#[cfg(feature = "server")]
pub(crate) fn traffic_sample(traffic: Traffic) -> Result<TrafficSample, ProtocolError> {
    // RFC 1035 section 2.3.4.
    if traffic.hosts.len() > TrafficSample::HOSTS_MAX
        || traffic.hosts.iter().any(|host| host.name.len().max(host.namespace.len()) > 255)
    {
        return Err(ProtocolError("a traffic sample exceeds its limits"));
    }
    let host = |HostTraffic { name, namespace, seen, failed }| (name, Clients { namespace, seen, failed });
    let status = |StatusCount { status, requests }| (status.min(999) as u16, requests);
    Ok(TrafficSample {
        hosts: traffic.hosts.into_iter().map(host).collect(),
        statuses: traffic.statuses.into_iter().map(status).collect(),
    })
}
