//! A minimal DNS server answers Pebble's `A` queries over TCP (RFC 1035).

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;

use anyhow::{Context, Result};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const HEADER: usize = 12;
const TYPE_A: [u8; 2] = [0, 1];

/// The addresses of each domain.
#[derive(Debug, Default)]
pub(super) struct Zone {
    /// The empty domain matches every name.
    pub(super) domains: BTreeMap<String, Vec<Ipv4Addr>>,
    /// The number of `A` queries for each name.
    queries: BTreeMap<String, usize>,
}

impl Zone {
    /// Returns the next address of the longest domain that matches `name`.
    fn next_address(&mut self, name: &str) -> Option<Ipv4Addr> {
        let parents = name.match_indices('.').map(|(dot, _)| &name[dot + 1..]);
        let addresses = [name].into_iter().chain(parents).chain([""]).find_map(|domain| self.domains.get(domain))?;
        let queries = self.queries.entry(name.to_owned()).or_default();
        *queries += 1;
        addresses.get(queries.checked_rem(addresses.len())?).copied()
    }

    fn respond(&mut self, query: &[u8]) -> Option<Vec<u8>> {
        let (mut labels, mut at) = (Vec::new(), HEADER);
        while let length @ 1.. = usize::from(*query.get(at)?) {
            labels.push(String::from_utf8_lossy(query.get(at + 1..=at + length)?));
            at += 1 + length;
        }
        // The root label, the type and the class end the question.
        let question = query.get(HEADER..at + 5)?;
        let address = (query[at + 1..at + 3] == TYPE_A).then(|| self.next_address(&labels.join("."))).flatten();
        // An authoritative response with one question and at most one answer.
        let header = [query[0], query[1], 0x84, 0, 0, 1, 0, u8::from(address.is_some()), 0, 0, 0, 0];
        let mut response = [&header, question].concat();
        if let Some(address) = address {
            // A pointer to the question's name, type A, class IN, a TTL of 0 and the length of the address.
            response.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4]);
            response.extend(address.octets());
        }
        Some(response)
    }
}

pub(super) async fn serve(listener: TcpListener, zone: Arc<Mutex<Zone>>) {
    while let Ok((stream, _)) = listener.accept().await {
        tokio::spawn(exchange(stream, Arc::clone(&zone)));
    }
}

async fn exchange(mut stream: TcpStream, zone: Arc<Mutex<Zone>>) -> Result<()> {
    let mut query = vec![0; usize::from(stream.read_u16().await?)];
    stream.read_exact(&mut query).await?;
    let response = zone.lock().respond(&query).context("malformed query")?;
    let length = u16::try_from(response.len())?.to_be_bytes();
    Ok(stream.write_all(&[&length[..], &response].concat()).await?)
}
