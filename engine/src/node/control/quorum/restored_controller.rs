//! Lets a cluster's only dedicated controller adopt newer metadata from its brokers, no matter how late they start.
//!
//! The controller cannot wait for the brokers at startup, because they may be started only once it is ready. It
//! therefore runs, but serves no metadata until it has compared its metadata with theirs. If a broker has an entry
//! beyond the log that the controller found at startup, the controller's directory was rolled back. The entries that
//! the controller has written since startup are then discarded, since no broker has seen them.

use std::collections::BTreeSet;
use std::rc::Rc;

use base::NodeId;
use base::io::{Runtime, join_all_boxed};
use cluster::controller::prepare_adoption;
use cluster::quorum::{CommittedMetadata, QuorumMember};
use metadata::storage::decode_snapshot;
use metadata::{Image, Position};

use super::entry_base::has_other_base;
use super::observe::RETRY_BACKOFF;
use super::state::MetadataQuorum;
use crate::node::context::peers::rpc_message::RpcMessage;

/// How long a sole voter waits for registered brokers that are starting at the same time.
pub(in crate::node) const PEER_WAIT: std::time::Duration = std::time::Duration::from_secs(3);

impl<R: Runtime> MetadataQuorum<R> {
    /// Returns whether other nodes may read and change the metadata. This is false while a cluster's only dedicated
    /// controller has not yet compared its metadata with that of its brokers.
    pub(super) fn is_confirmed(&self) -> bool {
        self.unconfirmed.borrow().is_none()
    }

    /// Compares this controller's metadata with that of its brokers, and adopts the latest. Waits until one broker
    /// responds, and then briefly for the others.
    pub(super) async fn confirm_metadata(self: &Rc<Self>) {
        let Some(stored) = self.unconfirmed.borrow().clone() else { return };
        let (mut latest, mut deadline) = (stored.clone(), None);
        let mut responded = BTreeSet::from([self.context.node.id]);
        loop {
            let pending = self.peers.connected().into_iter().filter(|node| !responded.contains(node));
            let fetches: Vec<_> = pending.map(|node| self.fetch_continuation(node, latest.clone())).collect();
            for (node, image) in join_all_boxed(fetches).await.into_iter().flatten() {
                responded.insert(node);
                latest = std::cmp::max_by_key(latest, image, Image::position);
            }
            // A broker that has only sent fetches also counts as present. If its metadata contradicts the stored log,
            // it never responds to this controller's fetches.
            if responded.len() > 1 || !self.observers.borrow().is_empty() {
                let now = self.context.monotonic();
                if now >= *deadline.get_or_insert(now.after(PEER_WAIT))
                    || latest.sessions().all(|(node, session)| session.is_fenced || responded.contains(&node))
                {
                    break;
                }
            }
            self.context.runtime.sleep(RETRY_BACKOFF).await;
        }
        // Adopt the newer metadata only if it has the same voter set. With different voters, this node must not write
        // entries alone, and catches up like any other voter.
        if latest.position() > stored.position() && latest.voters() == stored.voters() {
            tracing::warn!(
                local_index = stored.position().index,
                index = latest.position().index,
                "a broker has later metadata than this controller, whose directory may be a restored copy; adopting that metadata"
            );
            let latest = prepare_adoption(&stored, self.context.node.id, latest);
            while !self.adopt(latest.clone()).await {
                self.context.runtime.sleep(PEER_WAIT).await;
            }
        }
        self.unconfirmed.take();
        self.changed.notify();
    }

    /// Fetches the metadata that `node` has committed beyond `image`, and returns the updated image. Returns `None`
    /// if that broker does not respond.
    async fn fetch_continuation(&self, node: NodeId, mut image: Image) -> Option<(NodeId, Image)> {
        loop {
            let after = image.position();
            let request = self
                .peers
                .send_request(node, |request_id| RpcMessage::FetchMetadata { request_id, after })?;
            match self.wait_for_fetched_metadata(request).await?.committed {
                CommittedMetadata::Snapshot(bytes) => image = decode_snapshot(&bytes).ok()?,
                CommittedMetadata::Entries(entries) if has_other_base(&image, after, &entries) => {}
                CommittedMetadata::Entries(entries) => {
                    for entry in entries {
                        entry
                            .decode()
                            .ok()?
                            .records
                            .iter()
                            .try_for_each(|record| image.apply(record))
                            .ok()?;
                        image.advance(entry.position);
                    }
                }
            }
            if image.position() <= after {
                return Some((node, image));
            }
        }
    }

    /// Replaces this controller's metadata with `image`, at a log position beyond both the image and the local log.
    /// Returns `false` if the disk fails.
    async fn adopt(self: &Rc<Self>, mut image: Image) -> bool {
        let mut member = self.take_member().await;
        let mut installed = Ok(());
        if let QuorumMember::Voter(voter) = &mut member {
            let Position { index, term } = image.position();
            image.advance(Position {
                index: index.max(voter.last().index) + 1,
                term: term.max(voter.status().term) + 1,
            });
            installed = voter.catch_up(CommittedMetadata::snapshot(&image)).await;
            self.log_voter_error(self.drive_voter(voter).await);
        }
        self.release_member(member).await;
        installed
            .inspect_err(|error| tracing::error!(%error, "failed to store the adopted metadata; retrying"))
            .is_ok()
    }
}
