//! The authenticated identity of a client connection.

use core::net::IpAddr;
use std::sync::Arc;

use base::Instant;

use super::revocation::{CredentialId, SessionCredential};

/// The principal and address of a client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClientIdentity {
    /// The principal as `User:name`, or `User:ANONYMOUS` for an unauthenticated client.
    pub principal: Arc<str>,
    /// The client's IP address.
    pub address: IpAddr,
    /// The time at which the session expires unless the client re-authenticates (KIP-368).
    pub until: Option<Instant>,
    /// The credential of the SASL session, if it can be revoked while the broker runs.
    pub credential: Option<Arc<SessionCredential>>,
}

impl ClientIdentity {
    /// Creates the identity of an unauthenticated client.
    #[must_use]
    pub fn anonymous(address: IpAddr) -> ClientIdentity {
        ClientIdentity::user("ANONYMOUS", address)
    }

    /// Creates the identity `User:name` for a client at `address`.
    #[must_use]
    pub fn user(name: &str, address: IpAddr) -> ClientIdentity {
        ClientIdentity { principal: format!("User:{name}").into(), address, until: None, credential: None }
    }

    /// Returns whether the client authenticated with a delegation token. Such a client cannot request further tokens
    /// (KIP-48).
    #[must_use]
    pub fn has_delegation_token(&self) -> bool {
        self.credential
            .as_ref()
            .is_some_and(|credential| matches!(credential.id, CredentialId::DelegationToken(_)))
    }

    /// Returns whether the client is unauthenticated.
    #[must_use]
    pub fn is_anonymous(&self) -> bool {
        self.name() == "ANONYMOUS"
    }

    /// Returns the principal's name without the type prefix, such as `User:`.
    #[must_use]
    pub fn name(&self) -> &str {
        self.principal.split_once(':').map_or(&self.principal, |(_, name)| name)
    }
}
