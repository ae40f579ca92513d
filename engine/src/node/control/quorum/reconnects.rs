//! Tracks the brokers whose committed metadata a voter still has to fetch.
//!
//! A voter fetches once over each new connection, even while it has a leader. That is how it learns that its directory
//! was rolled back, or that `ringlog cluster recover` replaced its quorum while it was unreachable.

use std::collections::BTreeMap;

use base::NodeId;

/// The maximum number of metadata fetches per new connection. Several may be needed, because the response uses the
/// reverse connection, which may take a second longer to open.
const ATTEMPTS_MAX: u8 = 4;

/// For each broker, the sequence number of the connection to it and the count of metadata fetches sent over that
/// connection.
#[derive(Default)]
pub(super) struct Reconnects(BTreeMap<NodeId, (u64, u8)>);

impl Reconnects {
    /// Returns the next broker to fetch metadata from, given the open connections. Voters come first, because
    /// elections wait for their responses.
    pub(super) fn next(
        &mut self,
        open: impl Iterator<Item = (NodeId, u64)>,
        voters: &[NodeId],
    ) -> Option<NodeId> {
        let state = |(node, connection)| {
            let known = self.0.get(&node).copied().filter(|(known, _)| *known == connection);
            (node, known.unwrap_or((connection, 0)))
        };
        self.0 = open.map(state).collect();
        let pending = self.0.iter_mut().filter(|(_, (_, attempts))| *attempts < ATTEMPTS_MAX);
        let (node, (_, attempts)) =
            pending.min_by_key(|(node, (_, attempts))| (!voters.contains(node), *attempts))?;
        *attempts += 1;
        Some(*node)
    }

    /// Records that a broker has responded to a metadata fetch, so that no more fetches are sent over the current
    /// connection.
    pub(super) fn complete(&mut self, node: NodeId) {
        self.0.entry(node).and_modify(|(_, attempts)| *attempts = ATTEMPTS_MAX);
    }
}
