//! Elections for leaderless partitions, which compare the logs of the replicas.
//!
//! After an outage, membership in the ISR proves little: a broker can return with a truncated journal or a restored
//! directory without knowing it. The candidates are the members of the ISR, the ELR and the last known ELR, each of
//! which once had every committed record. If any candidate still has those records, then so does the candidate with
//! the greatest (last epoch, log end offset). That does not hold for other replicas, whose logs may end with
//! uncommitted records of a later epoch.

use std::cmp::Reverse;

use base::{LeaderEpoch, NodeId, Offset, PartitionKey};
use metadata::{Image, MetadataRecord, PartitionState};

use super::eligible::demote;
use super::last_copy::mark_doubtful;
use super::maintenance::is_in_maintenance;
use super::membership::{PARTITIONS_AT_ONCE, next_state};

/// A replica's description of its log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogReport {
    /// The latest leader epoch that the replica knows.
    pub leader_epoch: LeaderEpoch,
    /// The leader epoch of the log's last record, or −1 if the log is empty.
    pub last_epoch: LeaderEpoch,
    /// The log end offset.
    pub log_end: Offset,
    /// The high watermark, including one stored before a restart.
    pub high_watermark: Offset,
    /// Whether the log accepts appends.
    pub is_writable: bool,
    /// Whether the log has quarantined ranges. Reported for writable logs.
    pub is_corrupt: bool,
}

impl LogReport {
    /// Creates the report of a replica whose files are missing. The reported log ends below its own high watermark,
    /// so that a controller of any release refuses to elect the replica.
    #[must_use]
    pub fn incomplete(leader_epoch: LeaderEpoch, high_watermark: Offset) -> LogReport {
        let (last_epoch, high_watermark) = (LeaderEpoch(-1), high_watermark.max(Offset(1)));
        LogReport {
            leader_epoch,
            last_epoch,
            log_end: Offset::ZERO,
            high_watermark,
            is_writable: false,
            is_corrupt: false,
        }
    }

    /// Whether this log is intact and has committed the offsets below `end`.
    #[must_use]
    pub fn has_committed(&self, end: Offset) -> bool {
        self.is_writable && !self.is_corrupt && self.high_watermark >= end
    }

    fn position(&self) -> (LeaderEpoch, Offset) {
        (self.last_epoch, self.log_end)
    }

    fn lacks_committed_of(&self, other: &LogReport) -> bool {
        self.log_end < other.high_watermark && (other.last_epoch.0 < 0 || self.last_epoch <= other.last_epoch)
    }

    /// Returns whether the log `other` is empty because it has deleted every offset at which this log still has a
    /// record.
    fn is_deleted_by(&self, other: &LogReport) -> bool {
        other.last_epoch.0 < 0 && self.last_epoch.0 >= 0 && self.log_end <= other.log_end
    }

    fn extends(&self, other: &LogReport) -> bool {
        self.log_end > other.log_end && (other.last_epoch.0 < 0 || self.last_epoch == other.last_epoch)
    }
}

/// The active controller's view of one partition's replicas.
#[derive(Clone, Copy)]
pub struct ElectionInput<'a> {
    /// A replica's report, if it sent one.
    pub report: &'a dyn Fn(NodeId) -> Option<LogReport>,
    /// Whether a broker is connected and able to write. It may not have registered yet.
    pub is_connected: &'a dyn Fn(NodeId) -> bool,
    /// Whether a broker is registered, reachable and able to write.
    pub may_lead: &'a dyn Fn(NodeId) -> bool,
    /// Whether the election has already waited as long as it may for unavailable replicas.
    pub is_overdue: bool,
}

/// The leaderless partitions for which enough candidates are available to hold an election.
#[must_use]
pub fn pending_elections(image: &Image, may_lead: impl Fn(NodeId) -> bool) -> Vec<PartitionKey> {
    let partitions = image.unled_topics().flat_map(|topic| topic.keyed());
    let pending = partitions.filter(|(_, state)| {
        is_leaderless(image, state)
            && has_candidates(image, state, |node| may_lead(node) && !image.is_directory_offline(node, state))
    });
    pending.map(|(key, _)| key).take(PARTITIONS_AT_ONCE).collect()
}

pub(super) fn is_leaderless(image: &Image, state: &PartitionState) -> bool {
    state.leader.is_none_or(|leader| !image.is_live(leader))
}

/// Returns whether enough candidates are available for an election. One member of the ISR or ELR is enough. If both
/// sets are empty, the whole last known ELR is needed, because any of its members may be the only replica that lost
/// nothing. Replicas in removed log directories do not count.
pub(super) fn has_candidates(
    image: &Image,
    state: &PartitionState,
    is_available: impl Fn(NodeId) -> bool,
) -> bool {
    let exists = |node: &NodeId| !image.is_directory_removed(*node, state);
    if state.eligible().any(|node| exists(&node)) {
        return state.eligible().any(is_available);
    }
    state.last_known_elr.iter().any(exists)
        && state.last_known_elr.iter().copied().filter(exists).all(is_available)
}

/// Elects a leader, or demotes candidates that provably lack committed records. `None` means that the election must
/// wait.
#[must_use]
pub fn elect_longest_log(
    image: &Image,
    key: PartitionKey,
    input: ElectionInput<'_>,
) -> Option<MetadataRecord> {
    let old = image.partition(key).filter(|old| is_leaderless(image, old))?;
    // Ignore reports from an older leader epoch. Such a replica may still follow the previous leader, or be unaware
    // of an unclean election.
    let report = |node| (input.report)(node).filter(|report| report.leader_epoch >= old.leader_epoch);
    let has_directory = |node| !image.is_directory_offline(node, old);
    let is_available = |node| (input.may_lead)(node) && has_directory(node) && report(node).is_some();
    let mut reports: Vec<_> = old.replicas.iter().filter_map(|&node| Some((node, report(node)?))).collect();
    // Ignore out-of-sync replicas whose logs predate the last unclean election, because they may still hold records
    // that the election abandoned.
    reports.retain(|(node, log)| is_candidate(old, *node) || Some(log.last_epoch) >= old.unclean_epoch);
    let (short, mut complete): (Vec<_>, Vec<_>) = reports
        .iter()
        .copied()
        .partition(|(_, log)| reports.iter().any(|(_, other)| log.lacks_committed_of(other)));
    complete.retain(|(node, _)| is_available(*node));
    let mut known = old.clone();
    short.iter().for_each(|(node, _)| demote(&mut known, *node));
    if !has_candidates(image, &known, is_available) {
        let state = next_state(&known, known.isr.clone(), None);
        return (known != *old).then_some(MetadataRecord::PartitionChanged { key, state });
    }

    let trusted = complete.iter().filter(|(node, _)| known.is_eligible(*node)).count();
    // The winner can be trusted in two cases. If the complete ISR and ELR members form a majority, one of them is
    // intact unless most replicas are corrupt. If the partition still names its fenced leader, no ISR member has
    // restarted.
    let is_certain = 2 * trusted > old.replicas.len() || old.leader.is_some();
    // Also wait for out-of-sync replicas if the candidates may be incomplete. One of them may have the only copy of
    // some committed records.
    let awaits_all = trusted == 0 || !short.is_empty();
    let is_awaited = |node| {
        (input.is_connected)(node) && has_directory(node)
            || !is_certain && (is_candidate(&known, node) || awaits_all)
    };
    if !input.is_overdue && old.replicas.iter().any(|&node| !is_available(node) && is_awaited(node)) {
        return None;
    }

    complete.sort_by_key(|(node, _)| is_in_maintenance(image, *node));
    let (leader, log) = choose(&known, &complete, trusted > 0)?;
    assert!(
        !reports.iter().any(|(_, other)| log.lacks_committed_of(other)),
        "{key}: elected a replica that lacks committed records"
    );
    assert!(
        trusted == 0 || is_candidate(&known, leader),
        "{key}: preferred an out-of-sync replica to a complete one"
    );
    // Do not elect an out-of-sync replica because a candidate's files are missing. Those files may return, so wait
    // instead.
    let lacks_files = |log: &LogReport| *log == LogReport::incomplete(log.leader_epoch, log.high_watermark);
    if short.iter().any(|(_, log)| lacks_files(log))
        && !complete.iter().any(|(node, _)| is_candidate(&known, *node))
    {
        return None;
    }
    // Elect no leader if every candidate is quarantined. Quarantined followers accept their leader's log as complete,
    // so a quarantined leader would hide the data loss.
    if trusted == 0 && reports.iter().all(|(node, log)| !log.is_writable || !is_candidate(&known, *node)) {
        return None;
    }
    // The new ISR keeps only the members whose logs end where the leader's does. Other replicas rejoin once the
    // leader has checked their logs.
    let in_sync = complete.iter().filter(|(node, other)| {
        *node == leader || known.isr.contains(node) && other.is_writable && other.position() == log.position()
    });
    let mut state = next_state(&known, in_sync.map(|(node, _)| *node).collect(), Some(leader));
    // Only a crash shortens a log unnoticed. After a clean shutdown, the checkpoint and the inventory reveal a loss.
    let has_intact = complete
        .iter()
        .any(|(node, log)| known.is_eligible(*node) && log.is_writable && !image.has_unchecked_logs(*node));
    if !is_certain && !has_intact {
        mark_doubtful(&mut state);
    }
    Some(MetadataRecord::PartitionChanged { key, state })
}

fn is_candidate(state: &PartitionState, node: NodeId) -> bool {
    state.is_eligible(node) || state.last_known_elr.contains(&node)
}

/// Chooses the leader from `logs`, taking the first if several logs are equal. The best ISR, ELR or last known ELR
/// member normally wins. An out-of-sync replica wins only if every such candidate may have lost records, and its log
/// extends the best candidate's log. `has_trusted` is whether some candidate is known to have every committed record.
fn choose(
    state: &PartitionState,
    logs: &[(NodeId, LogReport)],
    has_trusted: bool,
) -> Option<(NodeId, LogReport)> {
    let rank = |&(node, log): &(NodeId, LogReport)| {
        // Rank a replica last if it has only records that an ISR or ELR member has deleted. That member's emptied log
        // has no last epoch, and would otherwise lose the comparison.
        let mut eligible = logs.iter().filter(|(other, _)| state.is_eligible(*other));
        let is_obsolete = !state.is_eligible(node) && eligible.any(|(_, other)| log.is_deleted_by(other));
        let in_isr = state.isr.contains(&node);
        (is_obsolete, Reverse((log.position(), log.is_writable, in_isr, state.is_eligible(node))))
    };
    let candidate = logs.iter().copied().filter(|(node, _)| is_candidate(state, *node)).min_by_key(rank);
    if has_trusted {
        return candidate;
    }
    let longer = logs.iter().copied().filter(|(_, log)| candidate.is_none_or(|(_, best)| log.extends(&best)));
    longer.min_by_key(rank).or(candidate)
}
