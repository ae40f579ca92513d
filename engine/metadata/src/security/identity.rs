//! The other end of a connection, as far as it has proved that.

use core::net::IpAddr;
use std::sync::Arc;

use base::Instant;

/// Who is at the other end.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClientIdentity {
    /// `User:name`; `User:ANONYMOUS` who has not said.
    pub principal: Arc<str>,
    /// From where.
    pub address: IpAddr,
    /// When the proof is over (KIP-368).
    pub until: Option<Instant>,
    /// He proved that he has a delegation token, which gets him no other one (KIP-48).
    pub by_token: bool,
}

impl ClientIdentity {
    /// Nobody in particular.
    #[must_use]
    pub fn anonymous(address: IpAddr) -> ClientIdentity {
        ClientIdentity::user("ANONYMOUS", address)
    }

    /// A user.
    #[must_use]
    pub fn user(name: &str, address: IpAddr) -> ClientIdentity {
        ClientIdentity { principal: format!("User:{name}").into(), address, until: None, by_token: false }
    }

    /// Whether nothing was proved.
    #[must_use]
    pub fn is_anonymous(&self) -> bool {
        self.name() == "ANONYMOUS"
    }

    /// The name without its kind.
    #[must_use]
    pub fn name(&self) -> &str {
        self.principal.split_once(':').map_or(&self.principal, |(_, name)| name)
    }
}
