//! Parses IP networks in CIDR notation (RFC 4632 section 3.1, RFC 4291 section 2.3).

use std::fmt;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::str::FromStr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use crate::text::sanitize;

/// An IP network with its host bits cleared. IPv4-mapped addresses (RFC 4291 section 2.5.5.2) are treated as IPv4.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Network(IpNet);

impl Network {
    /// Returns the range of addresses.
    pub fn addresses(&self) -> RangeInclusive<IpAddr> {
        self.0.network()..=self.0.broadcast()
    }

    /// Returns whether the prefix length is 0.
    pub fn is_all(&self) -> bool {
        self.0.prefix_len() == 0
    }
}

impl FromStr for Network {
    type Err = String;

    /// Parses a CIDR or a single address.
    fn from_str(text: &str) -> Result<Network, String> {
        let read = || {
            let (address, length) = text.split_once('/').map_or((text, None), |(a, l)| (a, Some(l)));
            let written: IpAddr = address.parse().ok()?;
            let length = match length {
                None => IpNet::from(written).prefix_len(),
                Some(digits) if digits.starts_with('+') => return None,
                Some(digits) => digits.parse().ok()?,
            };
            match written.to_canonical() {
                mapped if mapped != written && length >= 96 => IpNet::new(mapped, length - 96).ok(),
                _ => IpNet::new(written, length).ok(),
            }
        };
        read().map(|net| Network(net.trunc())).ok_or_else(|| format!("{:?} is not a valid CIDR", sanitize(text, 64)))
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl TryFrom<String> for Network {
    type Error = String;

    fn try_from(text: String) -> Result<Network, String> {
        text.parse()
    }
}

impl From<Network> for String {
    fn from(network: Network) -> String {
        network.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_has_one_form() {
        for (text, wanted) in [
            ("10.1.2.3/8", "10.0.0.0/8"),
            ("10.1.2.3", "10.1.2.3/32"),
            ("2001:DB8::1/32", "2001:db8::/32"),
            ("::ffff:10.1.2.3/104", "10.0.0.0/8"),
        ] {
            assert_eq!(text.parse::<Network>().unwrap().to_string(), wanted);
        }
        for text in ["", "10.0.0.0/33", "10.0.0.0/", "10.0.0.0/+8", "010.0.0.0/8", "10.0.0/8", "10.0.0.0/8/8", "all"] {
            assert!(text.parse::<Network>().is_err(), "{text:?} was read");
        }
    }
}
