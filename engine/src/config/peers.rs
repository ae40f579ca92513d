//! How this broker talks to others of its cluster.

use core::net::{IpAddr, Ipv4Addr, SocketAddr};

use super::def::{ConfigError, list_items};
use super::listener::Listener;
use crate::base::NodeId;
use crate::io::Address;

pub(super) const LISTEN: &str = "interbroker.listen";
pub(super) const SECRET: &str = "interbroker.secret";
pub(super) const VOTERS: &str = "controller.quorum.voters";
pub(super) const BOOTSTRAP: &str = "controller.quorum.bootstrap.servers";

/// More brokers than a quorum has use for, or somebody who looks for one.
const VOTERS_MAX: usize = 16;

/// Where a broker talks to others.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerSettings {
    /// `interbroker.listen`.
    pub listen: SocketAddr,
    /// `controller.quorum.voters`: brokers by id, and where each takes connections of others.
    pub voters: Vec<(NodeId, Address)>,
    /// `controller.quorum.bootstrap.servers`: where some brokers of the cluster take connections of others.
    pub bootstrap: Vec<Address>,
}

/// Where something of our own is listened to: `ADDRESS:PORT`, or `PORT` or `localhost:PORT`, which are this machine's
/// alone.
#[must_use]
pub fn address(value: &str) -> Option<SocketAddr> {
    let port = value.strip_prefix("localhost:").unwrap_or(value);
    let own = || port.parse().ok().map(|port| SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), port));
    value.parse().ok().or_else(own)
}

fn parse_address(text: &str) -> Option<Address> {
    let at = Listener::parse(text).ok()?;
    let is_one = !at.host.is_empty() && at.port > 0 && !at.is_wildcard();
    is_one.then_some(Address { host: at.host, port: at.port })
}

/// `None` where this broker talks to no other. `has_proof`: brokers know each other, by a secret or by certificates.
pub(super) fn parse(
    listen: &str,
    has_proof: bool,
    voters: &str,
    servers: &str,
) -> Result<Option<PeerSettings>, ConfigError> {
    let Some(at) = address(listen) else { return Ok(None) };
    if !at.ip().is_loopback() && !has_proof {
        let reason = format!(
            "beyond this machine brokers must know each other: give them certificates (`ringlog cluster certs`), or set {SECRET} \
             to the same long random text on all of them"
        );
        return Err(ConfigError::new(LISTEN, listen, reason));
    }
    let refuse = |reason: String| ConfigError::new(VOTERS, voters, reason);
    let mut parsed: Vec<(NodeId, Address)> = Vec::new();
    for item in list_items(voters) {
        let (id, at) = item
            .split_once('@')
            .and_then(|(id, at)| Some((id.parse::<u32>().ok()?, at)))
            .and_then(|(id, at)| Some((i32::try_from(id).ok()?, parse_address(at)?)))
            .ok_or_else(|| refuse(format!("{item:?} is not ID@HOST:PORT")))?;
        if parsed.iter().any(|(other, _)| other.0 == id) {
            return Err(refuse(format!("broker {id} is listed twice")));
        }
        parsed.push((NodeId(id), at));
    }
    if parsed.len() > VOTERS_MAX {
        return Err(refuse(format!("it must name at most {VOTERS_MAX} brokers")));
    }
    let refuse = |reason: String| ConfigError::new(BOOTSTRAP, servers, reason);
    let one = |item| parse_address(item).ok_or_else(|| refuse(format!("{item:?} is not HOST:PORT")));
    let bootstrap: Vec<Address> = list_items(servers).map(one).collect::<Result<_, _>>()?;
    if bootstrap.len() > VOTERS_MAX {
        return Err(refuse(format!("it must name at most {VOTERS_MAX} brokers")));
    }
    Ok(Some(PeerSettings { listen: at, voters: parsed, bootstrap }))
}
