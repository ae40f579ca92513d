//! Maintains the voter set. Each broker reports to the active controller whether it may vote and how much metadata it
//! has. The controller promotes observers to fill the set or to replace lost voters.
//!
//! A voter stays in the set during a short outage, which is harmless while a majority is available. It is replaced
//! after [`REPLACED_AFTER`], which is longer than a reboot or upgrade takes.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use super::word::Word;
use crate::base::{Instant, NodeId};
use crate::controller::{Candidate, is_cordoned, next_voters};
use crate::io::Runtime;
use crate::metadata::ReplicaKey;
use crate::node::control::Stands;
use crate::node::core::Core;
use crate::quorum::NotChanged;

/// How often brokers report their candidacy and the active controller reviews the voter set.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// A candidacy expires unless it is repeated within this time.
const STANDS_FOR: Duration = Duration::from_secs(5);

/// A voter that is unreachable for this long is replaced, if there is a candidate.
pub(crate) const REPLACED_AFTER: Duration = Duration::from_mins(10);

/// How long a request to unregister a broker waits for it to leave the voter set.
const VOTELESS_WITHIN: Duration = Duration::from_secs(5);

/// The most entries that a candidate may lag, so that it catches up before commits depend on it.
const BEHIND_MAX: u64 = 200;

impl<R: Runtime> Core<R> {
    /// Reports this broker's candidacy or, on the active controller, updates the voter set. Runs until the task is
    /// stopped.
    pub(super) async fn tend_voters(self: Rc<Self>) {
        // Track when each voter was last available, and which brokers were ever registered. A voter that has been
        // unregistered is replaced without delay.
        let mut last_seen: BTreeMap<NodeId, Instant> = BTreeMap::new();
        let mut registered: BTreeSet<NodeId> = BTreeSet::new();
        loop {
            self.runtime.sleep(LOOK_EVERY).await;
            let (control, now) = (self.control(), self.monotonic());
            let (may_vote, end) = (self.catalog().broker().joins_quorum, control.known.get());
            if let Some(leader) = control.leader().filter(|leader| *leader != self.node.id) {
                // A lost report is repeated in the next round.
                let _ = self.peers.send(leader, Word::Stands { may_vote, end }.encode());
            }
            if control.leader() != Some(self.node.id) || self.node.read_only {
                last_seen.clear();
                registered.clear();
                continue;
            }
            let catalog = self.catalog();
            registered.extend(catalog.image().brokers().map(|(node, _)| node));
            let voters = control.quorum().1;
            for voter in &voters {
                let at = last_seen.entry(voter.node).or_insert(now);
                if self.is_there(voter.node) {
                    *at = now;
                }
            }
            let is_lost = |node| {
                let has_left = registered.contains(&node) && catalog.image().broker(node).is_none();
                has_left || last_seen.get(&node).is_some_and(|at| now.since(*at) > REPLACED_AFTER)
            };
            if let Some(next) = self.wanted_voters(&voters, is_lost) {
                self.have_vote(next).await;
            }
        }
    }

    /// The broker and directory id of each voter, as known to this broker. Call it on core 0.
    pub(crate) fn voter_keys(&self) -> Vec<ReplicaKey> {
        let (catalog, own) = (self.catalog(), self.control().quorum().1);
        let directory = |node| Some(catalog.image().session(node)?.directory);
        let reported = || {
            let nodes = self.control().voting().into_iter();
            nodes.filter_map(|node| Some(ReplicaKey { node, directory: directory(node)? })).collect()
        };
        match catalog.image().voters() {
            Some(set) => set.voters.clone(),
            None if own.is_empty() => reported(),
            None => own,
        }
    }

    /// Waits until an unregistered broker has left the voter set. After a timeout, the removal continues in the
    /// background.
    pub(crate) async fn until_voteless(self: Rc<Self>, node: NodeId) {
        let deadline = self.monotonic().after(VOTELESS_WITHIN);
        while self.control().voting().contains(&node) && self.monotonic() < deadline {
            self.runtime.sleep(LOOK_EVERY / 10).await;
        }
    }

    /// The voter set that should replace `voters`, or `None` if no change is due.
    fn wanted_voters(
        &self,
        voters: &[ReplicaKey],
        is_lost: impl Fn(NodeId) -> bool,
    ) -> Option<Vec<ReplicaKey>> {
        let (control, now, catalog) = (self.control(), self.monotonic(), self.catalog());
        let image = catalog.image();
        let candidacies = control.standing.borrow();
        let candidacy = |node| -> Option<&Stands> {
            let incarnation = image.session(node)?.incarnation;
            candidacies
                .get(&node)
                .filter(|report| report.incarnation == incarnation && now.since(report.at) < STANDS_FOR)
        };
        // A broker that reports no candidacy may be too old to read a voter change in the metadata log.
        let mut live = image.brokers().map(|(node, _)| node).filter(|node| image.is_live(*node));
        if !live.all(|node| node == self.node.id || candidacy(node).is_some()) {
            return None;
        }
        let candidate = |node| match candidacy(node) {
            // A cordoned broker is about to be decommissioned.
            _ if is_cordoned(image, node) => Candidate::Never,
            Some(report) if !report.may_vote => Candidate::Never,
            Some(report) if report.end + BEHIND_MAX >= control.known.get() && self.is_there(node) => {
                Candidate::Ready
            }
            _ => Candidate::Later,
        };
        next_voters(image, (voters, self.node.id), candidate, is_lost)
    }

    async fn have_vote(self: &Rc<Self>, next: Vec<ReplicaKey>) {
        let nodes: Vec<i32> = next.iter().map(|voter| voter.node.0).collect();
        let Some((started, settled)) = self.with_voter(|voter| voter.change_voters(&next)).await else {
            return;
        };
        self.note_failure(settled);
        match started {
            Ok(_) => tracing::info!(brokers = ?nodes, "changing the metadata quorum voters"),
            Err(NotChanged::NotLeader | NotChanged::Underway) => {}
            Err(error) => {
                tracing::warn!(brokers = ?nodes, "failed to change the metadata quorum voters: {error}")
            }
        }
    }
}
