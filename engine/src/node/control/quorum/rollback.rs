//! Detects a data directory that was restored from a snapshot of a running broker, and limits the harm of a rollback
//! that went undetected.
//!
//! A short metadata log does not prove a rollback, because a broker that crashed lags too. Each broker therefore
//! reports its durable commit index to its peers. They store the report and echo it at the start of every connection,
//! so a restarted broker checks the report before it sees a vote or an entry from that peer.
//!
//! If no peer with a report was reachable, the quorum may have overwritten committed entries. A broker that still has
//! those entries has diverged: it refuses metadata snapshots and replication, which would destroy the only copy of
//! the lost history.
//!
//! The restored voters' new history needs protection too, because brokers may have acknowledged records in its topics.
//! A snapshot that lacks a known topic is therefore accepted only from a voter.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base::NodeId;
use base::io::Runtime;
use cluster::controller::{dropped_topics, has_replicas, is_quorum_recovery};
use metadata::{Image, MetadataProgress};

use super::state::MetadataQuorum;
use crate::node::context::peers::rpc_message::RpcMessage;

/// The pause after each write of `meta/progress`, so that a burst of metadata changes costs few flushes.
const FLUSH_PAUSE: Duration = Duration::from_millis(250);

/// The maximum number of topic names in a log line.
const LOGGED_TOPICS_MAX: usize = 20;

impl<R: Runtime> MetadataQuorum<R> {
    /// Loads the stored progress reports. Call this before the first connection opens.
    pub(in crate::node) fn load_progress(&self) {
        let file = &self.context.node.stored_progress;
        for report in file.brokers.values() {
            if report.node == self.context.node.id {
                self.rollback.check(&self.context.node.starts, *report);
            } else {
                self.return_on_connect(*report);
            }
        }
        self.rollback.load(file.clone());
    }

    fn return_on_connect(&self, report: MetadataProgress) {
        self.peers.set_progress_message(report.node, RpcMessage::Progress(report).encode());
    }

    /// Reports each new metadata commit index to the other brokers, until the task is stopped. Observers report only
    /// to voters, so that the traffic grows linearly with the number of brokers.
    pub(in crate::node) async fn report_progress(self: Rc<Self>) {
        let (node, incarnation) = (self.context.node.id, self.context.node.incarnation);
        let mut sent = BTreeMap::new();
        loop {
            let changed = self.changed.wait();
            // Send no report until this incarnation has registered, because the peers must keep the report of the
            // previous incarnation until then.
            if self.context.catalog().image().incarnation(node) == Some(incarnation) {
                let report = MetadataProgress { node, incarnation, index: self.applied_index.get() };
                let peers = if self.is_voter() { self.peers.connected() } else { self.voter_nodes() };
                for peer in peers {
                    let state = (self.peers.control_connection(peer), report.index);
                    if sent.get(&peer) != Some(&state)
                        && self.peers.send(peer, RpcMessage::Progress(report).encode()).is_ok()
                    {
                        sent.insert(peer, state);
                    }
                }
            }
            changed.await;
        }
    }

    /// Writes `meta/progress` whenever it changes, until the task is stopped.
    pub(in crate::node) async fn store_progress(self: Rc<Self>) {
        loop {
            self.rollback.until_dirty().await;
            self.flush_progress().await;
            self.context.runtime.sleep(FLUSH_PAUSE).await;
        }
    }

    /// Writes `meta/progress` now, if it has changed.
    pub(in crate::node) async fn flush_progress(&self) {
        if let Err(error) = self.rollback.flush(&self.disk).await
            && let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic())
        {
            tracing::warn!(suppressed, %error, "failed to store the metadata progress of other brokers");
        }
    }

    /// Handles a metadata progress report: either the peer's own, or this broker's last report, which the peer echoes.
    pub(in crate::node) fn handle_progress(&self, from: NodeId, report: MetadataProgress) {
        let evidence = &self.rollback;
        if report.node == from {
            self.return_on_connect(report);
            evidence.update(|file| {
                file.brokers.insert(from, report);
            });
        } else if evidence.check(&self.context.node.starts, report) {
            tracing::warn!(
                broker = from.0,
                index = report.index,
                "the data directory was restored from a copy: it lacked metadata that this broker had reported as durable"
            );
        }
    }

    /// On the active controller: notifies a broker that its committed entry at `index` is not in the quorum's log.
    pub(super) fn notify_diverged(&self, to: NodeId, index: u64) {
        if self.leader() == Some(self.context.node.id) {
            // Ignore a send error, because the broker's next request is refused in the same way.
            let _ = self.peers.send(to, RpcMessage::Diverged { index }.encode());
            if let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic()) {
                tracing::error!(
                    suppressed,
                    broker = to.0,
                    index,
                    "a broker cannot join because it has committed metadata that this quorum lacks: voters were restored from a \
                     copy. That broker's log names the remedy"
                );
            }
        }
    }

    /// Records that this broker's committed metadata, which ends at `index`, contradicts the active controller's log.
    pub(in crate::node) fn handle_diverged(&self, controller: NodeId, index: u64) {
        if index != self.applied_index.get() {
            return;
        }
        if !self.context.node.is_diverged.swap(true, Ordering::Relaxed) {
            self.rollback.update(|file| file.diverged_at = Some(index));
        }
        if let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic())
            && let Some(reason) = self.divergence()
        {
            tracing::error!(suppressed, controller = controller.0, index, "{reason}");
        }
    }

    /// The cause and the remedy, if this broker's metadata has diverged from the quorum's.
    pub(in crate::node) fn divergence(&self) -> Option<String> {
        let (node, catalog) = (&self.context.node, self.context.catalog());
        if !node.is_diverged.load(Ordering::Relaxed) {
            return None;
        }
        let mut reason = String::from(
            "this broker has committed metadata that the quorum lost when a voter was restored from a copy. It keeps its data \
             and stays out of the cluster. ",
        );
        let controllers = catalog
            .image()
            .brokers()
            .filter(|(id, broker)| *id != node.id && broker.is_dedicated_controller());
        let controllers: Vec<String> = controllers.map(|(id, _)| id.0.to_string()).collect();
        if !controllers.is_empty() {
            reason += &format!(
                "To continue with the brokers' metadata, stop all nodes, run `ringlog cluster recover --data {} --lost {} \
                 --yes` on the one broker with the highest metadata index (here {}), and start all nodes. ",
                node.data_dir,
                controllers.join(","),
                self.applied_index.get()
            );
        }
        reason += "To keep the quorum's metadata, save this broker's records with server.read_only=true, then restart it with \
                   an empty data directory";
        Some(reason)
    }

    /// Returns whether a metadata snapshot from node `from` may replace the local log. A snapshot from a quorum
    /// recovery always may, because the operator has then accepted the loss. A diverged broker accepts no other.
    pub(super) fn accepts_snapshot(&self, from: NodeId, is_from_voter: bool, snapshot: &Image) -> bool {
        let index = snapshot.position().index;
        if is_quorum_recovery(self.applied_index.get(), index) {
            return true;
        }
        if self.context.node.is_diverged.load(Ordering::Relaxed) {
            return false;
        }
        let catalog = self.context.catalog();
        let local = catalog.image();
        if index <= local.position().index {
            // A delayed snapshot lacks recent topics and registrations, but that is no sign of another history.
            return true;
        }
        let mut topics = dropped_topics(local, snapshot);
        topics.truncate(LOGGED_TOPICS_MAX);
        // Another history reuses leader epochs and offsets, so this broker could not tell which of its records the
        // leaders have.
        if snapshot.contradicts(local.mark()) && has_replicas(local, self.context.node.id) {
            self.report_other_history(from, index, &topics);
            return false;
        }
        match (self.undoes_registration(local, snapshot), topics.is_empty()) {
            (true, true) => {
                tracing::warn!(
                    broker = from.0,
                    index,
                    "received metadata that replaces the changes made since voters were restored from a copy; check \
                     configs, ACLs, credentials and quotas, and repeat those changes"
                );
                true
            }
            (true, false) => {
                self.report_other_history(from, index, &topics);
                false
            }
            // An observer may hold a history that restored voters have lost. If the topics were really deleted, a
            // voter will send the same metadata.
            (false, false) if !is_from_voter => {
                if let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic()) {
                    tracing::warn!(
                        suppressed,
                        broker = from.0,
                        ?topics,
                        "ignored a metadata snapshot that lacks topics, because only a voter can confirm their deletion. If \
                         this persists, check that the voters are reachable and were not restored from a copy"
                    );
                }
                false
            }
            (false, _) => true,
        }
    }

    /// Returns whether `snapshot`, which is ahead of `local`, replaces this directory's registration with one from an
    /// earlier start. That proves another history even if the snapshot has no history marks.
    fn undoes_registration(&self, local: &Image, snapshot: &Image) -> bool {
        let node = &self.context.node;
        let (Some(own), Some(other)) = (local.session(node.id), snapshot.session(node.id)) else {
            return false;
        };
        own.directory == other.directory
            && own.incarnation != other.incarnation
            && (own.incarnation == node.incarnation
                || node.starts.precedes(other.incarnation, own.incarnation))
    }

    /// Reports that node `from` has another metadata history, which ends at `index` and lacks `topics`. The side that
    /// disagrees with the active controller stays out of the cluster.
    pub(super) fn report_other_history(&self, from: NodeId, index: u64, topics: &[&str]) {
        if self.leader() == Some(from) {
            return self.handle_diverged(from, self.applied_index.get());
        }
        if let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic()) {
            tracing::error!(
                suppressed,
                broker = from.0,
                index,
                ?topics,
                "refused a broker's metadata, because it conflicts with the changes made since voters were \
                 restored from a copy. To continue with that metadata and set the topics that it lacks aside, stop all nodes and run \
                 `ringlog cluster recover` on that broker, with the restored voters as --lost"
            );
        }
        self.notify_diverged(from, index);
    }
}
