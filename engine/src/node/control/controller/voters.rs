//! Maintains the voter set. Each broker reports to the active controller whether it may vote and how much metadata it
//! has. The controller promotes observers to fill the set or to replace lost voters.
//!
//! A voter stays in the set during a short outage, which is harmless while a majority is available. It is replaced
//! after [`REPLACED_AFTER`], which is longer than a reboot or upgrade takes.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::PoisonError;
use std::time::Duration;

use base::io::Runtime;
use base::{Instant, NodeId};
use cluster::controller::{VoterReadiness, is_cordoned, next_voters};
use metadata::{Broker, ReplicaKey};

use super::state::{ClusterController, VoterCandidacy};
use crate::node::context::peers::rpc_message::RpcMessage;

/// How often brokers report whether they can become voters, and how often the active controller reviews the voter
/// set.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A broker's report that it can become a voter expires unless it is repeated within this time.
const CANDIDACY_TTL: Duration = Duration::from_secs(5);

/// A voter that is unreachable for this long is replaced, if there is a candidate.
pub(crate) const REPLACED_AFTER: Duration = Duration::from_mins(10);

/// The maximum number of metadata entries by which a new voter may lag, so that it catches up before commits depend
/// on it.
const CANDIDATE_LAG_MAX: u64 = 200;

impl<R: Runtime> ClusterController<R> {
    /// Reports whether this broker can become a voter or, on the active controller, updates the voter set. Runs until
    /// the task is stopped.
    pub(in crate::node) async fn maintain_voter_set(self: Rc<Self>) {
        // Track when each voter was last available, and which brokers were ever registered. A voter that has been
        // unregistered is replaced without delay.
        let mut last_seen: BTreeMap<NodeId, Instant> = BTreeMap::new();
        let mut registered: BTreeSet<NodeId> = BTreeSet::new();
        loop {
            // On every broker, because a new controller may unregister its predecessor before its first round.
            registered.extend(self.context.catalog().image().brokers().map(|(node, _)| node));

            *self.context.node.voters.write().unwrap_or_else(PoisonError::into_inner) =
                self.quorum.voter_nodes();

            self.context.runtime.sleep(POLL_INTERVAL).await;
            let now = self.context.monotonic();
            let (may_vote, end) = (self.may_vote(), self.quorum.applied_index());
            if let Some(leader) = self.quorum.leader().filter(|leader| *leader != self.context.node.id) {
                // Ignore a send error, because the report is repeated in the next round.
                let _ = self.peers.send(leader, RpcMessage::Candidacy { may_vote, end }.encode());
            }
            if self.quorum.leader() != Some(self.context.node.id) || self.context.node.read_only {
                last_seen.clear();
                continue;
            }
            let catalog = self.context.catalog();
            let voters = self.quorum.voter_status().1;
            for voter in &voters {
                let at = last_seen.entry(voter.node).or_insert(now);
                if self.liveness.is_broker_available(voter.node) {
                    *at = now;
                }
            }
            let is_lost = |node| {
                let has_left = registered.contains(&node) && catalog.image().broker(node).is_none();
                has_left || last_seen.get(&node).is_some_and(|at| now.since(*at) > REPLACED_AFTER)
            };
            if let Some(next) = self.next_voter_set(&voters, is_lost) {
                self.quorum.change_voter_set(next).await;
            }
        }
    }

    /// Returns whether this node may become a voter. A node without the controller role is never promoted, but if the
    /// operator has made it a voter, it may regain that vote after a disk replacement.
    fn may_vote(&self) -> bool {
        let node = &self.context.node;
        node.settings.joins_quorum
            && (node.settings.roles.is_controller() || self.quorum.voter_nodes().contains(&node.id))
    }

    /// The voter set that should replace `voters`, or `None` if no change is due.
    fn next_voter_set(
        &self,
        voters: &[ReplicaKey],
        is_lost: impl Fn(NodeId) -> bool,
    ) -> Option<Vec<ReplicaKey>> {
        let (now, catalog) = (self.context.monotonic(), self.context.catalog());
        let image = catalog.image();
        let candidacies = self.candidacies.borrow();
        let candidacy = |node| -> Option<&VoterCandidacy> {
            let incarnation = image.session(node)?.incarnation;
            candidacies
                .get(&node)
                .filter(|report| report.incarnation == incarnation && now.since(report.at) < CANDIDACY_TTL)
        };
        // Change nothing until every live broker has reported whether it can vote. A broker that sends no report may
        // run a release that cannot read a voter change in the metadata log.
        let mut live = image.brokers().map(|(node, _)| node).filter(|node| image.is_live(*node));
        if !live.all(|node| node == self.context.node.id || candidacy(node).is_some()) {
            return None;
        }
        let is_broker = |node| !image.broker(node).is_none_or(Broker::is_dedicated_controller);
        let is_quorum_dedicated = !voters.iter().any(|voter| is_broker(voter.node));
        let candidate = |node| match candidacy(node) {
            // Do not promote a cordoned broker, because it is about to be decommissioned.
            _ if is_cordoned(image, node) => VoterReadiness::Disabled,
            Some(report) if !report.may_vote => VoterReadiness::Disabled,
            Some(report)
                if report.end + CANDIDATE_LAG_MAX >= self.quorum.applied_index()
                    && self.liveness.is_broker_available(node) =>
            {
                VoterReadiness::Ready
            }
            // A stopped broker cannot report its roles. A quorum of dedicated controllers does not need it as a
            // voter, so do not wait for it.
            None if is_quorum_dedicated && is_broker(node) => VoterReadiness::Disabled,
            _ => VoterReadiness::NotReady,
        };
        next_voters(image, (voters, self.context.node.id), candidate, is_lost)
    }
}
