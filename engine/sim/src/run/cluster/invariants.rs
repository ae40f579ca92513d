//! The replication invariants that must hold at all times, and those that must hold once the cluster has stabilized.

use base::{LeaderEpoch, NodeId, PartitionKey};
use metadata::PartitionState;

use super::brokers::{BROKERS, Brokers, id};
use super::ledger::Partition;
use crate::run::topic::CheckResult;

/// Checks that every in-sync replica has durably stored all records below the highest high watermark of any replica,
/// and that no in-sync replica still has records whose deletion was acknowledged.
pub(super) fn check_high_watermarks(brokers: &Brokers, partition: &Partition) -> CheckResult {
    let Some((key, state)) = brokers.partition(partition) else { return Ok(()) };
    if !state.isr.iter().chain(&state.leader).all(|node| state.replicas.contains(node)) {
        return Err(partition.told(&format!("who has it no more leads it or is in sync: {state:?}")));
    }
    let unclean_epoch = |broker| Some(brokers.replica_image(broker, &state)?.partition(key)?.unclean_epoch);
    if state.unclean_epoch.is_some() && !partition.may_lose {
        return Err(partition.told("a replica led that was not in sync, and nobody has allowed that"));
    }
    // Skip replicas that have not learned of an unclean election yet, because they still serve records that the
    // election discarded.
    let ends = |broker| {
        brokers.ends(broker, key, &state).filter(|_| unclean_epoch(broker) == Some(state.unclean_epoch))
    };
    let shown = (0..BROKERS).filter_map(|broker| Some((ends(broker)?.high_watermark, broker))).max();
    // Skip a replica whose data the run destroyed, because it stays in the ISR until the loss is detected. The
    // clients check that it does no harm meanwhile.
    let intact = || (0..BROKERS).filter(|broker| brokers.tampered.get() != Some(*broker));
    let in_sync = || intact().filter(|broker| state.isr.contains(&id(*broker)));
    let gone = partition.ledger.borrow().gone;
    if let Some(broker) = in_sync().find(|broker| ends(*broker).is_some_and(|ends| ends.log_start.0 < gone)) {
        let broker = id(broker).0;
        return Err(
            partition.told(&format!("broker {broker} is in sync, and has what is deleted below {gone}"))
        );
    }
    let lowest = in_sync().filter_map(|broker| Some((ends(broker)?.durable, broker))).min();
    match (shown, lowest) {
        (Some((shown, by)), Some((durable, broker))) if durable < shown => Err(partition.told(&format!(
            "broker {} shows what is below {shown}, and {}, which is in sync, has {durable}",
            id(by).0,
            id(broker).0
        ))),
        _ => Ok(()),
    }
}

/// Records each unclean election and the log end offset of the leader that it elected. Returns the number of new
/// elections.
pub(super) fn note_losses(brokers: &Brokers, partition: &Partition) -> u64 {
    let Some((key, state)) = brokers.partition(partition) else { return 0 };
    let Some((epoch, leader)) = state.unclean_epoch.zip(state.leader) else { return 0 };
    let Some(shard) = brokers.shard(leader.0 as usize - 1, &state) else { return 0 };
    let before = LeaderEpoch(epoch.0 - 1);
    let Ok(Some(ended)) = shard.reader().epoch_end(key, before) else { return 0 };
    let mut ledger = partition.ledger.borrow_mut();
    if ledger.losses.contains_key(&epoch.0) {
        return 0;
    }
    // Local retention may already have removed the start of the epoch from the leader's log.
    let survived = ledger.uploaded_before(epoch.0).unwrap_or((ended.epoch.0, ended.end.0));
    ledger.losses.insert(epoch.0, survived);
    1
}

/// Checks that a partition has stabilized with all brokers but `absent` running: every available replica is in sync,
/// and all records are readable.
pub(super) fn check_stabilized(
    brokers: &Brokers,
    partition: &Partition,
    absent: Option<usize>,
) -> CheckResult {
    let told = |what: String| Err(partition.told(&what));
    let Some((key, state)) = brokers.partition(partition) else { return told("nobody knows it".to_owned()) };
    if absent.is_none() && state.reassignment.is_some() {
        return told(format!("its replicas are on their way: {state:?}"));
    }
    let elsewhere = (0..BROKERS).find(|broker| {
        !state.replicas.contains(&id(*broker)) && brokers.ends(*broker, key, &state).is_some()
    });
    if let Some(broker) = elsewhere {
        return told(format!("{:?} has a replica that it should not have", id(broker)));
    }
    let absent = absent.map(id);
    let is_absent = |node: &NodeId| Some(*node) == absent;
    let is_awaited = state.isr.iter().chain(&state.elr).chain(&state.last_known_elr).any(is_absent);
    if is_awaited && state.isr.iter().chain(&state.elr).all(is_absent) {
        // Only the absent broker has all committed records, so the partition may stay leaderless unless it allows
        // unclean elections.
        return if partition.may_lose { told("nobody who is left leads it".to_owned()) } else { Ok(()) };
    }

    let mut wanted: Vec<NodeId> =
        state.replicas.iter().copied().filter(|node| Some(*node) != absent).collect();
    if absent.is_some_and(|node| state.replicas.contains(&node)) && lacks_intact_copy(brokers, key, &state) {
        // Followers must wait at the corrupt range. Skipping it would let a reassignment delete the absent broker's
        // copy. They must still catch up once that broker is back.
        wanted.retain(|node| state.isr.contains(node));
    }

    let mut in_sync = state.isr.clone();
    wanted.sort_unstable();
    in_sync.sort_unstable();
    if in_sync != wanted {
        return told(format!("{in_sync:?} are in sync, not {wanted:?}"));
    }
    let Some(leader) = state.leader else { return told("nobody leads it".to_owned()) };
    let ends = |node: NodeId| brokers.ends(node.0 as usize - 1, key, &state);
    let Some(led) = ends(leader) else { return told(format!("{leader:?} leads it and has none")) };
    // The high watermark cannot advance while the ISR is below `min.insync.replicas`.
    let stands_still = wanted.len() < partition.in_sync_min.min(state.replication_factor());
    if led.high_watermark != led.log_end && !stands_still {
        return told(format!(
            "its leader shows what is below {}, and has {}",
            led.high_watermark, led.log_end
        ));
    }
    for node in wanted {
        let there = ends(node).map(|ends| ends.durable);
        if there != Some(led.log_end) {
            return told(format!("{node:?} has {there:?}, and its leader {}", led.log_end));
        }
    }
    Ok(())
}

/// Whether the run has corrupted a range of the leader's log that no running follower has replicated yet.
fn lacks_intact_copy(brokers: &Brokers, key: PartitionKey, state: &PartitionState) -> bool {
    let Some(leader) = brokers.tampered.get().filter(|broker| state.leader == Some(id(*broker))) else {
        return false;
    };
    let Some(shard) = brokers.shard(leader, state) else { return false };

    let followers = (0..BROKERS).filter(|broker| *broker != leader && state.replicas.contains(&id(*broker)));
    let replicated = followers.filter_map(|broker| Some(brokers.ends(broker, key, state)?.log_end)).max();

    let ranges = shard.scrubber().corrupt_ranges(key);
    ranges.iter().any(|range| range.cause.is_lasting() && replicated.is_some_and(|end| end < range.end))
}

/// Whether a partition has a leader and enough in-sync replicas for `acks=all`.
pub(super) fn is_writable(brokers: &Brokers, partition: &Partition) -> bool {
    brokers.partition(partition).is_some_and(|(_, state)| {
        state.leader.is_some() && state.isr.len() >= partition.in_sync_min.min(state.replication_factor())
    })
}
