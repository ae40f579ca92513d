//! The host pattern of an ACL: any host, one IP address or a CIDR block (KIP-1276).

use core::net::IpAddr;

use crate::WILDCARD;

/// The client addresses that an ACL's host field matches.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Hosts {
    /// Every address.
    Any,
    /// A CIDR block: all addresses with a common prefix.
    Block {
        /// Any address within the block.
        address: IpAddr,
        /// The prefix length in bits.
        bits: u8,
    },
    /// An invalid pattern, which matches no address.
    None,
}

impl Hosts {
    /// Parses `*`, an IP address or `ADDRESS/BITS`.
    #[must_use]
    pub fn parse(text: &str) -> Hosts {
        if text == WILDCARD {
            return Hosts::Any;
        }
        let (address, bits) =
            text.split_once('/').map_or((text, None), |(address, bits)| (address, Some(bits)));
        let Ok(address) = address.parse::<IpAddr>().map(|address| address.to_canonical()) else {
            return Hosts::None;
        };
        let most = if address.is_ipv4() { 32 } else { 128 };
        match bits.map_or(Ok(most), str::parse) {
            Ok(bits) if bits <= most => Hosts::Block { address, bits },
            _ => Hosts::None,
        }
    }

    /// Returns whether `host` matches this pattern.
    #[must_use]
    pub fn contains(&self, host: IpAddr) -> bool {
        let same = |a: u128, b: u128, width: u32, bits: u8| {
            let rest = width - u32::from(bits);
            a.checked_shr(rest).unwrap_or(0) == b.checked_shr(rest).unwrap_or(0)
        };
        match self {
            Hosts::Any => true,
            Hosts::None => false,
            Hosts::Block { address, bits } => match (address, host.to_canonical()) {
                (IpAddr::V4(a), IpAddr::V4(b)) => same(a.to_bits().into(), b.to_bits().into(), 32, *bits),
                (IpAddr::V6(a), IpAddr::V6(b)) => same(a.to_bits(), b.to_bits(), 128, *bits),
                _ => false,
            },
        }
    }
}
