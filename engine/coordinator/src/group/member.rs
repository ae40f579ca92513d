//! A member of a classic group.

use std::time::Duration;

use base::{Instant, Token};
use bytes::Bytes;
use wire::Reader;

use super::request::{JoinGroupRequest, Protocol};

/// A member of a classic group.
#[derive(Clone, Debug)]
pub(super) struct Member {
    pub(super) id: String,
    pub(super) instance: Option<String>,
    pub(super) client_id: String,
    pub(super) client_host: String,
    pub(super) session: Duration,
    pub(super) rebalance: Duration,
    pub(super) protocols: Vec<Protocol>,
    pub(super) assignment: Bytes,
    /// The pending JoinGroup request, which waits for the rebalance to complete.
    pub(super) joining: Option<Token>,
    /// The pending SyncGroup request, which waits for the leader's assignment.
    pub(super) syncing: Option<Token>,
    /// Whether the member's OffsetCommit is pending. Its heartbeats wait behind that request on the same connection.
    pub(super) is_committing: bool,
    /// Whether the member has yet to complete its first rebalance.
    pub(super) is_new: bool,
    /// Whether the member has sent SyncGroup in the current generation, or does not need to.
    pub(super) has_synced: bool,
    /// When the session expires unless the member sends a heartbeat.
    pub(super) alive_until: Instant,
    /// When the member's session timer fires, or zero if none is set.
    pub(super) watched_until: Instant,
}

impl Member {
    pub(super) fn new(id: String, ask: &JoinGroupRequest) -> Member {
        Member {
            id,
            instance: ask.who.instance.clone(),
            client_id: ask.client_id.clone(),
            client_host: ask.client_host.clone(),
            session: ask.session,
            rebalance: ask.rebalance,
            protocols: ask.protocols.clone(),
            assignment: Bytes::new(),
            joining: None,
            syncing: None,
            is_committing: false,
            is_new: true,
            has_synced: false,
            alive_until: Instant(0),
            watched_until: Instant(0),
        }
    }

    /// Updates the member from its JoinGroup request when it rejoins.
    pub(super) fn update(&mut self, ask: &JoinGroupRequest) {
        self.client_id.clone_from(&ask.client_id);
        self.client_host.clone_from(&ask.client_host);
        self.session = ask.session;
        self.rebalance = ask.rebalance;
        self.protocols.clone_from(&ask.protocols);
    }

    /// Returns the member's subscription metadata for `protocol`.
    pub(super) fn metadata(&self, protocol: &str) -> Bytes {
        self.protocols.iter().find(|p| p.name == protocol).map(|p| p.metadata.clone()).unwrap_or_default()
    }

    pub(super) fn supports(&self, protocol: &str) -> bool {
        self.protocols.iter().any(|p| p.name == protocol)
    }

    /// Returns whether the member has a pending JoinGroup or SyncGroup request. It is then waiting for the
    /// coordinator, and is not expected to send heartbeats.
    pub(super) fn waits(&self) -> bool {
        self.joining.is_some() || self.syncing.is_some()
    }

    /// Returns the memory that the member uses, in bytes.
    pub(super) fn bytes(&self) -> usize {
        let instance = self.instance.as_ref().map_or(0, String::len);
        let protocol = |p: &Protocol| size_of::<Protocol>() + p.name.len() + p.metadata.len();
        size_of::<Member>()
            + self.id.len()
            + instance
            + self.client_id.len()
            + self.client_host.len()
            + self.protocols.iter().map(protocol).sum::<usize>()
            + self.assignment.len()
    }
}

/// Parses the topics from a consumer's subscription metadata. Returns `None` if it is malformed.
pub(super) fn subscribed_topics(metadata: &[u8]) -> Option<Vec<String>> {
    let mut r = Reader::new(metadata);
    r.i16().ok()?;
    let topics = wire::stored::group::texts(&mut r).ok()?;
    Some(topics.into_iter().map(str::to_owned).collect())
}
