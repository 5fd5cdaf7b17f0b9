//! Divides the limits of the process, and estimates what connections and requests cost.

use rustix::process::getrlimit;
use rustls_pki_types::CertificateDer;
use strum::VariantArray;

/// The memory limit that is assumed if neither the cgroup nor `/proc` can be read. It is the chart's default.
const FALLBACK_MEMORY: u64 = 1 << 30;
/// Each flow takes an ephemeral UDP port, of which Linux has 28,232 by default.
const FLOWS_MAX: u64 = 16_384;
/// Enough for every listener, the files of a reload and the admin API, which do not grow with the descriptor limit.
const RESERVED_DESCRIPTORS_MAX: u64 = config::limits::LISTENERS_MAX as u64 + 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq, VariantArray)]
pub(super) enum Resource {
    Memory,
    Descriptors,
}

impl Resource {
    pub(super) const ALL: [Resource; Self::VARIANTS.len()] = *Self::VARIANTS.as_array().unwrap();

    /// Returns the metric label value.
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Resource::Memory => "memory_bytes",
            Resource::Descriptors => "descriptors",
        }
    }
}

/// An amount of memory and file descriptors.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cost {
    /// Memory in bytes.
    pub bytes: u64,
    /// File descriptors.
    pub descriptors: u64,
}

impl Cost {
    /// The state of a request, including a head of ordinary size.
    pub(crate) const REQUEST_BYTES: u64 = 12 << 10;
    /// The part of [`Cost::REQUEST_BYTES`] that is for the head.
    pub(crate) const ORDINARY_HEAD_BYTES: u64 = 4 << 10;
    /// The state of an established TLS session.
    pub(super) const TLS_BYTES: u64 = 16 << 10;
    /// The state of a TLS handshake.
    pub(crate) const HANDSHAKE_BYTES: u64 = 24 << 10;
    /// The memory of a TLS handshake for each byte received, which is held as read, as a message and parsed. A chain of
    /// tiny certificates expands the most.
    pub(crate) const HANDSHAKE_EXPANSION: u64 = 6;
    /// The memory of a decoded HTTP/2 head with tiny fields, as a multiple of its size limit.
    pub(crate) const HEAD_EXPANSION: usize = 5;
    /// The buffers and header tables of an HTTP/2 connection.
    pub(crate) const HTTP2_BYTES: u64 = 48 << 10;

    pub(super) const CLIENT_CONNECTION: Cost = Cost { bytes: 4 << 10, descriptors: 1 };
    /// It includes the TLS session, and shares the socket of its listener.
    pub(super) const QUIC_CONNECTION: Cost = Cost { bytes: 64 << 10, descriptors: 0 };
    pub(super) const HTTP2_STREAM: Cost = Cost { bytes: Cost::REQUEST_BYTES, descriptors: 0 };
    /// A connection to a member, the socket of a UDP flow, or a temporary file.
    pub(crate) const DESCRIPTOR: Cost = Cost { bytes: 2 << 10, descriptors: 1 };

    /// Returns the memory of a peer's chain, which is held by rustls, for later verification, and as request headers.
    pub(crate) fn of_chain(chain: &[CertificateDer<'_>]) -> u64 {
        chain.iter().map(|one| 3 * (one.len() + size_of_val(one)) as u64).sum()
    }

    pub(super) fn of(self, resource: Resource) -> u64 {
        match resource {
            Resource::Memory => self.bytes,
            Resource::Descriptors => self.descriptors,
        }
    }
}

/// What traffic may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The limit for all charges.
    pub total: Cost,
    /// Further memory in bytes, for each of buffered requests, buffered responses and mirrored bodies.
    pub buffer_bytes: u64,
    /// The maximum number of UDP flows.
    pub flows: usize,
}

impl Limits {
    /// Derives the limits from the cgroup's memory limit, or else the machine's memory, and from `RLIMIT_NOFILE`.
    pub fn of_process() -> Limits {
        let descriptors = getrlimit(rustix::process::Resource::Nofile).current.unwrap_or(u32::MAX.into());
        Limits::new(process::usage::memory_limit().unwrap_or(FALLBACK_MEMORY), descriptors)
    }

    /// Divides the limits of a process. What is left is for the configuration, reloads, listeners and the admin API.
    pub fn new(memory_bytes: u64, descriptors: u64) -> Limits {
        let reserved = (descriptors / 8).clamp(48, RESERVED_DESCRIPTORS_MAX).min(descriptors / 2);
        Limits {
            total: Cost { bytes: memory_bytes / 2, descriptors: descriptors - reserved },
            buffer_bytes: memory_bytes / 32,
            flows: (descriptors / 4).min(FLOWS_MAX) as usize,
        }
    }
}
