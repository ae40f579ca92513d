//! Chooses the metadata voters. A cluster of three or more brokers gets three voters, so that the quorum survives the
//! loss of any broker.
//!
//! - An unregistered voter is replaced immediately, or removed if too few brokers remain.
//! - A voter whose data directory has changed is replaced once a broker is ready, preferably the same broker.
//! - A voter that has been unreachable for a long time is replaced once a broker is ready, and stays until then.
//!
//! A shrinking voter set keeps an odd size, because with two voters the failure of either one stops the quorum.

use base::{Bug, NodeId, planted};
use metadata::{Image, ReplicaKey};

/// The target number of voters, if there are enough brokers. A cluster that was bootstrapped with more voters keeps
/// that larger number.
const VOTERS_WANTED: usize = 3;

/// Whether a broker can be promoted to a voter.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum VoterReadiness {
    /// The broker has caught up with the metadata log.
    Ready,
    /// The broker must first catch up or reconnect.
    NotReady,
    /// The broker is configured not to vote.
    Disabled,
}

/// The sorted voter set that should replace the sorted `voters`. Returns `None` if no change is needed or no
/// replacement is ready. `leader` always remains a voter. `is_lost` returns whether the cluster has stopped waiting for
/// a broker.
#[must_use]
pub fn next_voters(
    image: &Image,
    (voters, leader): (&[ReplicaKey], NodeId),
    readiness: impl Fn(NodeId) -> VoterReadiness,
    is_lost: impl Fn(NodeId) -> bool,
) -> Option<Vec<ReplicaKey>> {
    let key = |node| image.session(node).map(|session| ReplicaKey { node, directory: session.directory });
    let is_registered = |node| image.broker(node).is_some();
    let (mut next, mut replaceable, mut has_left) = (Vec::new(), Vec::new(), false);
    for voter in voters {
        let is_same = key(voter.node).is_none_or(|current| current == *voter);
        match is_lost(voter.node) {
            _ if voter.node == leader => next.push(*voter),
            // Keep a bootstrap voter even without a registration, because it may simply not have registered yet.
            false if is_same => next.push(*voter),
            true if !is_registered(voter.node) => has_left = true,
            _ => replaceable.push(*voter),
        }
    }
    let may_vote =
        |node| voters.iter().any(|voter| voter.node == node) || readiness(node) != VoterReadiness::Disabled;
    let live = image.brokers().filter(|(node, _)| image.is_live(*node) && may_vote(*node)).count();
    let grows = live >= VOTERS_WANTED && !planted(Bug::KeepOneVoter);
    let mut count = if grows { voters.len().max(VOTERS_WANTED) } else { voters.len() };
    let remaining = image.brokers().filter(|(node, _)| may_vote(*node)).count().max(1);
    if has_left && count > remaining {
        count = if remaining.is_multiple_of(2) { remaining - 1 } else { remaining };
    }
    let has = |next: &[ReplicaKey], node| next.iter().any(|voter| voter.node == node);
    let preferred = replaceable.iter().map(|voter| voter.node);
    let dedicated = image.brokers().filter(|(_, broker)| broker.is_dedicated_controller());
    for node in preferred.chain(dedicated.chain(image.brokers()).map(|(node, _)| node)) {
        if next.len() < count
            && !has(&next, node)
            && image.is_live(node)
            && readiness(node) == VoterReadiness::Ready
        {
            next.extend(key(node));
        }
    }
    for voter in replaceable {
        if next.len() < count && !has(&next, voter.node) {
            next.push(voter);
        }
    }
    while next.len() > count {
        let last = next.iter().rposition(|voter| voter.node != leader)?;
        next.remove(last);
    }
    next.sort_unstable();
    (next.len() == count && next != voters).then_some(next)
}
