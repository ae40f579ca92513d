//! Tests of the leader's state machine.

use std::time::Duration;

use base::{CoreId, Instant, LeaderEpoch, NodeId, Offset};

use super::*;

const EPOCH: LeaderEpoch = LeaderEpoch(7);
const LAG_MAX: Duration = Duration::from_secs(5);
const LEADER: NodeId = NodeId(1);

fn at(ms: u64) -> Instant {
    Instant(ms * 1_000_000)
}

fn all_fit(_: NodeId) -> Fitness {
    Fitness::Fit
}

fn slow_if(is_slow: bool) -> Fitness {
    if is_slow { Fitness::Slow } else { Fitness::Fit }
}

/// Broker 1 leads a log that ends at offset 10. Brokers 2 and 3 are in the ISR but have not responded yet.
fn new_leader() -> LeaderState {
    let followers = [2, 3].map(|node| (NodeId(node), CoreId(0)));
    let known = (Offset(10), Offset(4));
    let mut leader = LeaderState::new((LEADER, EPOCH), followers.into_iter(), known, Offset(10), at(0));
    leader.set_isr(&[LEADER, NodeId(2), NodeId(3)], 2, at(0));
    leader
}

/// Delivers a follower's response to the last request. `common` is the offset at which the logs diverge.
fn respond(leader: &mut LeaderState, node: i32, result: ReplicateResult, common: Option<i64>, ms: u64) {
    let attempt = leader.next_request(NodeId(node)).map_or(0, |plan| plan.attempt);
    leader.handle_response(NodeId(node), (attempt, result), |_, _| common.map(Offset), Offset(2), at(ms));
}

/// Probes a follower, which reports that its log ends at `end`.
fn probe(leader: &mut LeaderState, node: i32, end: i64, ms: u64) {
    let plan = leader.next_request(NodeId(node)).expect("a probe is due");
    assert!(!plan.has_batches, "a probe carries no batches");
    leader.record_sent(NodeId(node), &plan, plan.from);
    leader.handle_response(
        NodeId(node),
        (plan.attempt, ReplicateResult::Appended(Offset(end))),
        |_, _| None,
        Offset(2),
        at(ms),
    );
}

#[test]
fn high_watermark_is_the_lowest_durable_end_in_the_isr() {
    let mut leader = new_leader();
    probe(&mut leader, 2, 10, 1);
    assert_eq!(leader.advance_high_watermark(), None, "broker 3 has not responded");
    probe(&mut leader, 3, 10, 1);
    assert_eq!(leader.advance_high_watermark(), Some(Offset(10)));
    leader.advance_log_end(Offset(20), Offset(20));
    for (node, end, expected) in [(2, 20, None), (3, 15, Some(Offset(15)))] {
        let plan = leader.next_request(NodeId(node)).expect("batches are pending");
        assert_eq!((plan.has_batches, plan.from), (true, Offset(10)));
        leader.record_sent(NodeId(node), &plan, Offset(20));
        assert_eq!(leader.next_request(NodeId(node)), None, "all batches are in flight");
        respond(&mut leader, node, ReplicateResult::Appended(Offset(end)), None, 2);
        assert_eq!(leader.advance_high_watermark(), expected);
    }
}

#[test]
fn high_watermark_waits_for_the_leaders_own_flush() {
    let mut leader = new_leader();
    [2, 3].into_iter().for_each(|node| probe(&mut leader, node, 10, 1));
    assert_eq!(leader.advance_high_watermark(), Some(Offset(10)));
    leader.advance_log_end(Offset(10), Offset(20));
    for node in [2, 3] {
        let plan = leader.next_request(NodeId(node)).expect("unflushed batches can be sent");
        assert_eq!((plan.has_batches, plan.from), (true, Offset(10)));
        leader.record_sent(NodeId(node), &plan, Offset(20));
        respond(&mut leader, node, ReplicateResult::Appended(Offset(20)), None, 2);
    }
    assert_eq!(leader.advance_high_watermark(), None, "the leader has not flushed yet");
    leader.advance_log_end(Offset(15), Offset(20));
    assert_eq!(leader.advance_high_watermark(), Some(Offset(15)));
}

#[test]
fn a_diverged_follower_is_truncated_or_reset() {
    for (common, mode, from) in [
        (Some(6), ReplicateMode::Truncate, 6),
        (Some(1), ReplicateMode::Reset, 2),
        (None, ReplicateMode::Reset, 2),
    ] {
        let mut leader = new_leader();
        let plan = leader.next_request(NodeId(2)).expect("a probe is due");
        assert_eq!((plan.mode, plan.from), (ReplicateMode::Append, Offset(10)));
        leader.record_sent(NodeId(2), &plan, plan.from);
        assert_eq!(leader.next_request(NodeId(2)), None, "the probe is in flight");
        leader.handle_response(
            NodeId(2),
            (plan.attempt, ReplicateResult::Diverged(LeaderEpoch(5), Offset(12))),
            |_, _| common.map(Offset),
            Offset(2),
            at(1),
        );
        let again = leader.next_request(NodeId(2)).expect("another probe is due");
        assert_eq!((again.mode, again.from, again.has_batches), (mode, Offset(from), false));
        assert_ne!(again.attempt, plan.attempt, "late responses to the first probe must be ignored");
    }
}

#[test]
fn a_mismatch_among_pipelined_batches_is_confirmed_by_a_probe_before_truncation() {
    let mut leader = new_leader();
    probe(&mut leader, 2, 10, 1);
    leader.advance_log_end(Offset(20), Offset(20));
    let plan = leader.next_request(NodeId(2)).expect("batches are pending");
    leader.record_sent(NodeId(2), &plan, Offset(20));
    for expected in [(ReplicateMode::Append, Offset(20)), (ReplicateMode::Truncate, Offset(15))] {
        respond(&mut leader, 2, ReplicateResult::Diverged(EPOCH, Offset(15)), Some(15), 2);
        let plan = leader.next_request(NodeId(2)).expect("a probe is due");
        assert_eq!(((plan.mode, plan.from), plan.has_batches), (expected, false));
    }
}

#[test]
fn a_stalled_follower_leaves_the_isr_and_rejoins_after_catching_up() {
    let mut leader = new_leader();
    probe(&mut leader, 2, 10, 1);
    probe(&mut leader, 3, 10, 1);
    assert_eq!(leader.tick(at(10), |_| LAG_MAX, all_fit), None);
    leader.advance_log_end(Offset(20), Offset(20));
    let plan = leader.next_request(NodeId(2)).expect("batches are pending");
    leader.record_sent(NodeId(2), &plan, Offset(20));
    respond(&mut leader, 2, ReplicateResult::Appended(Offset(20)), None, 11);
    assert_eq!(leader.tick(at(60), |_| LAG_MAX, all_fit), None);
    assert_eq!(leader.tick(at(5_000), |_| LAG_MAX, all_fit), None, "the lag is within the limit");
    assert_eq!(leader.tick(at(6_000), |_| LAG_MAX, all_fit), Some(vec![LEADER, NodeId(2)]));
    assert_eq!(leader.tick(at(6_050), |_| LAG_MAX, all_fit), None, "the proposal is in flight");
    assert_eq!(leader.advance_high_watermark(), Some(Offset(10)), "the old ISR applies until the commit");
    leader.set_isr(&[LEADER, NodeId(2)], 2, at(6_100));
    leader.finish_proposal(true);
    assert_eq!(leader.advance_high_watermark(), Some(Offset(20)));

    let plan = leader.next_request(NodeId(3)).expect("broker 3 is lagging");
    leader.record_sent(NodeId(3), &plan, Offset(20));
    respond(&mut leader, 3, ReplicateResult::Appended(Offset(20)), None, 6_200);
    assert_eq!(leader.tick(at(6_200), |_| LAG_MAX, all_fit), Some(vec![LEADER, NodeId(2), NodeId(3)]));
    leader.advance_log_end(Offset(21), Offset(21));
    let plan = leader.next_request(NodeId(2)).expect("batches are pending");
    leader.record_sent(NodeId(2), &plan, Offset(21));
    respond(&mut leader, 2, ReplicateResult::Appended(Offset(21)), None, 6_300);
    assert_eq!(leader.advance_high_watermark(), None, "the high watermark waits for the joining follower");
}

#[test]
fn a_caught_up_follower_is_sent_the_high_watermark_and_log_start() {
    let mut leader = new_leader();
    [2, 3].into_iter().for_each(|node| probe(&mut leader, node, 10, 1));
    assert_eq!(leader.advance_high_watermark(), Some(Offset(10)));
    assert_eq!(leader.next_request(NodeId(2)), None, "no batches are pending");
    [50, 100].into_iter().for_each(|ms| assert_eq!(leader.tick(at(ms), |_| LAG_MAX, all_fit), None));
    for node in [2, 3] {
        let plan = leader.next_request(NodeId(node)).expect("an idle log announces its high watermark");
        assert_eq!((plan.has_batches, plan.from), (false, Offset(10)));
        leader.record_sent(NodeId(node), &plan, plan.from);
        assert_eq!(leader.next_request(NodeId(node)), None, "the announcement is sent once");
    }
    leader.set_log_start(Offset(4));
    assert_eq!(leader.tick(at(150), |_| LAG_MAX, all_fit), None);
    for node in [2, 3] {
        let appended = ReplicateResult::Appended(Offset(10));
        leader.handle_response(NodeId(node), (0, appended), |_, _| None, Offset(4), at(160));
        assert!(!leader.has_deleted(Offset(4)), "the response predates the deletion");
        let plan = leader.next_request(NodeId(node)).expect("records are deleted");
        leader.record_sent(NodeId(node), &plan, plan.from);
        leader.handle_response(NodeId(node), (plan.attempt, appended), |_, _| None, Offset(4), at(170));
    }
    assert!(leader.has_deleted(Offset(4)));
}

/// A follower that has not yet applied a deletion must stay out of the ISR. It could otherwise be elected, and serve
/// records whose deletion was acknowledged.
#[test]
fn a_follower_that_missed_a_deletion_does_not_join_the_isr() {
    let mut leader = new_leader();
    leader.set_isr(&[LEADER, NodeId(2)], 1, at(0));
    [2, 3].into_iter().for_each(|node| probe(&mut leader, node, 10, 1));
    leader.set_log_start(Offset(4));
    assert_eq!(leader.tick(at(50), |_| LAG_MAX, all_fit), None, "broker 3 still has the deleted records");
    let plan = leader.next_request(NodeId(3)).expect("records are deleted");
    leader.record_sent(NodeId(3), &plan, plan.from);
    leader.handle_response(
        NodeId(3),
        (plan.attempt, ReplicateResult::Appended(Offset(10))),
        |_, _| None,
        Offset(4),
        at(60),
    );
    assert_eq!(leader.tick(at(100), |_| LAG_MAX, all_fit), Some(vec![LEADER, NodeId(2), NodeId(3)]));
}

#[test]
fn high_watermark_stops_below_min_isr() {
    let mut leader = new_leader();
    probe(&mut leader, 2, 10, 1);
    leader.set_isr(&[LEADER], 2, at(2));
    assert_eq!(leader.advance_high_watermark(), None);
    leader.set_isr(&[LEADER, NodeId(2)], 2, at(3));
    assert_eq!(leader.advance_high_watermark(), Some(Offset(10)));
}

#[test]
fn a_follower_is_probed_after_a_lost_connection() {
    let mut leader = new_leader();
    probe(&mut leader, 2, 10, 1);
    leader.advance_log_end(Offset(20), Offset(20));
    let plan = leader.next_request(NodeId(2)).expect("batches are pending");
    leader.record_sent(NodeId(2), &plan, Offset(20));
    leader.reprobe((NodeId(2), CoreId(0)));
    let again = leader.next_request(NodeId(2)).expect("a probe is due");
    assert!(!again.has_batches && again.attempt != plan.attempt);
    leader.handle_response(
        NodeId(2),
        (plan.attempt, ReplicateResult::Appended(Offset(20))),
        |_, _| None,
        Offset(2),
        at(2),
    );
    assert_eq!(leader.next_request(NodeId(2)), Some(again), "a stale response is ignored");
}

/// Returns a leader whose follower 3 has caught up and is joining the ISR. Newer records have reached only follower
/// 2.
fn joining() -> LeaderState {
    let mut leader = new_leader();
    leader.set_isr(&[LEADER, NodeId(2)], 1, at(0));
    [2, 3].into_iter().for_each(|node| probe(&mut leader, node, 10, 1));
    assert_eq!(leader.advance_high_watermark(), Some(Offset(10)));
    assert_eq!(leader.tick(at(50), |_| LAG_MAX, all_fit), Some(vec![LEADER, NodeId(2), NodeId(3)]));
    leader.advance_log_end(Offset(15), Offset(15));
    let plan = leader.next_request(NodeId(2)).expect("batches are pending");
    leader.record_sent(NodeId(2), &plan, Offset(15));
    respond(&mut leader, 2, ReplicateResult::Appended(Offset(15)), None, 60);
    assert_eq!(leader.advance_high_watermark(), None, "the high watermark waits for broker 3");
    leader
}

#[test]
fn a_follower_that_dies_while_joining_stops_blocking_the_high_watermark() {
    let mut leader = joining();
    // Broker 3 has been fenced, so it neither joins nor responds again.
    leader.finish_proposal(true);
    leader.reprobe((NodeId(3), CoreId(0)));
    for n in 1..30 {
        if leader.tick(at(50 + n * 50), |_| LAG_MAX, all_fit).is_some() {
            leader.finish_proposal(true);
        }
    }
    assert_eq!(leader.advance_high_watermark(), Some(Offset(15)));
}

#[test]
fn a_follower_that_goes_offline_stops_joining_unless_it_may_be_in_the_isr() {
    let offline = |node| if node == NodeId(3) { Fitness::Offline } else { Fitness::Fit };
    let mut leader = joining();

    leader.finish_proposal(false);
    assert_eq!(leader.tick(at(100), |_| LAG_MAX, offline), Some(vec![LEADER, NodeId(2)]));
    assert_eq!(leader.advance_high_watermark(), None);

    leader.finish_proposal(true);
    for ms in [150, 200] {
        assert_eq!(leader.tick(at(ms), |_| LAG_MAX, offline), None);
        assert!(!leader.waits_for(NodeId(3)));
    }
    assert_eq!(leader.advance_high_watermark(), Some(Offset(15)));
}

#[test]
fn a_removed_follower_starts_to_join_only_if_it_is_online_and_connected() {
    for (fitness, is_connected, joins) in
        [(Fitness::Hung, true, true), (Fitness::Offline, true, false), (Fitness::Fit, false, false)]
    {
        let mut leader = new_leader();
        [2, 3].into_iter().for_each(|node| probe(&mut leader, node, 10, 1));

        // Below min.insync.replicas, even the least fit follower is needed.
        leader.set_isr(&[LEADER], 2, at(10));
        if !is_connected {
            leader.reprobe((NodeId(3), CoreId(0)));
        }

        leader.tick(at(50), |_| LAG_MAX, |node| if node == LEADER { Fitness::Fit } else { fitness });
        assert_eq!(leader.waits_for(NodeId(3)), joins, "{fitness:?}, connected: {is_connected}");
    }
}

#[test]
fn the_high_watermark_waits_for_a_joining_follower_while_the_isr_proposal_is_in_doubt() {
    let mut leader = joining();
    leader.finish_proposal(false);
    leader.reprobe((NodeId(3), CoreId(0)));
    for n in 1..20 {
        assert!(leader.tick(at(1_000 * n), |_| Duration::MAX, all_fit).is_some(), "the proposal is repeated");
        assert_eq!(leader.advance_high_watermark(), None);
        leader.finish_proposal(false);
    }
    leader.finish_proposal(true);
    leader.tick(at(20_000), |_| Duration::MAX, all_fit);
    assert_eq!(leader.advance_high_watermark(), Some(Offset(15)));
}

#[test]
fn a_slow_follower_leaves_the_isr_if_two_replicas_remain() {
    let slow = |node| move |other| slow_if(other == NodeId(node));
    let mut leader = new_leader();
    [2, 3].into_iter().for_each(|node| probe(&mut leader, node, 10, 1));
    assert_eq!(leader.tick(at(50), |_| LAG_MAX, slow(3)), Some(vec![LEADER, NodeId(2)]));
    leader.set_isr(&[LEADER, NodeId(2)], 1, at(60));
    leader.finish_proposal(true);
    assert_eq!(leader.tick(at(100), |_| LAG_MAX, slow(3)), None, "a slow follower does not join");

    // Broker 3 replaces slow broker 2, which stays until the controller has accepted broker 3.
    let all = vec![LEADER, NodeId(2), NodeId(3)];
    assert_eq!(leader.tick(at(120), |_| LAG_MAX, slow(2)), Some(all.clone()));
    leader.set_isr(&all, 1, at(130));
    leader.finish_proposal(true);
    assert_eq!(leader.tick(at(150), |_| LAG_MAX, slow(2)), Some(vec![LEADER, NodeId(3)]));
    leader.set_isr(&[LEADER, NodeId(3)], 1, at(160));
    leader.finish_proposal(true);
    assert_eq!(
        leader.tick(at(200), |_| LAG_MAX, |node| slow_if(node != LEADER)),
        Some(all),
        "without a fit follower, none is kept out"
    );
}

/// Returns the ISR that follows `isr`. Brokers 1 to 3 have the given fitness, and those in `running` have all records.
fn next_isr(isr: &[i32], running: &[i32], min_isr: usize, fitness: [Fitness; 3]) -> Vec<i32> {
    let isr: Vec<_> = isr.iter().copied().map(NodeId).collect();
    let mut leader = new_leader();
    leader.set_isr(&isr, min_isr, at(0));
    running.iter().for_each(|node| probe(&mut leader, *node, 10, 1));

    let proposal = leader.tick(at(50), |_| LAG_MAX, |node| fitness[node.0 as usize - 1]);
    proposal.unwrap_or(isr).iter().map(|node| node.0).collect()
}

#[test]
fn a_full_follower_leaves_the_isr_whenever_min_isr_allows() {
    use Fitness::{Fit, Full, Slow};

    assert_eq!(next_isr(&[1, 2], &[2], 1, [Fit, Full, Fit]), [1], "broker 3 is down");
    assert_eq!(next_isr(&[1, 2], &[2], 2, [Fit, Full, Fit]), [1, 2]);
    assert_eq!(next_isr(&[1, 2, 3], &[2, 3], 1, [Fit, Full, Full]), [1]);
    assert_eq!(next_isr(&[1, 2, 3], &[2, 3], 2, [Fit, Full, Full]), [1, 2, 3]);

    for min_isr in [1, 2] {
        assert_eq!(next_isr(&[1, 2, 3], &[2, 3], min_isr, [Fit, Full, Slow]), [1, 3]);
    }
}

#[test]
fn a_recently_full_follower_joins_only_if_too_few_replicas_have_space() {
    use Fitness::{Fit, Full, RecentlyFull};

    assert_eq!(next_isr(&[1], &[2], 1, [Fit, RecentlyFull, Fit]), [1]);
    assert_eq!(next_isr(&[1], &[2], 2, [Fit, RecentlyFull, Fit]), [1, 2]);
    assert_eq!(next_isr(&[1], &[2], 1, [Full, RecentlyFull, Fit]), [1, 2], "it can take over");

    // Broker 2 replaces full broker 3.
    assert_eq!(next_isr(&[1, 3], &[2, 3], 2, [Fit, RecentlyFull, Full]), [1, 2, 3]);
    assert_eq!(next_isr(&[1, 2, 3], &[2, 3], 2, [Fit, RecentlyFull, Full]), [1, 2]);
}

#[test]
fn a_full_leader_keeps_its_full_followers() {
    assert_eq!(next_isr(&[1, 2, 3], &[2, 3], 1, [Fitness::Full; 3]), [1, 2, 3]);
}

#[test]
fn refusals_back_off_exponentially_until_a_request_succeeds() {
    let mut leader = new_leader();
    let mut waits = Vec::new();
    let mut now = 0;
    for _ in 0..8 {
        let plan = leader.next_request(NodeId(2)).expect("a probe is due");
        leader.record_sent(NodeId(2), &plan, plan.from);
        leader.handle_response(
            NodeId(2),
            (plan.attempt, ReplicateResult::Refused),
            |_, _| None,
            Offset(2),
            at(now),
        );
        let retry_at = (now..).find(|ms| {
            leader.tick(at(*ms), |_| LAG_MAX, all_fit);
            leader.next_request(NodeId(2)).is_some()
        });
        waits.push(retry_at.expect("the backoff ends") - now);
        now = retry_at.expect("the backoff ends");
    }
    assert_eq!(waits, [10, 20, 40, 80, 160, 320, 500, 500]);
    probe(&mut leader, 2, 10, now);
    leader.reprobe((NodeId(2), CoreId(0)));
    let plan = leader.next_request(NodeId(2)).expect("a probe is due");
    leader.handle_response(
        NodeId(2),
        (plan.attempt, ReplicateResult::Refused),
        |_, _| None,
        Offset(2),
        at(now),
    );
    leader.tick(at(now + 10), |_| LAG_MAX, all_fit);
    assert!(leader.next_request(NodeId(2)).is_some(), "success resets the backoff");
}

#[test]
fn a_rejected_proposal_abandons_the_join_and_backs_off() {
    let mut leader = new_leader();
    leader.set_isr(&[LEADER, NodeId(2)], 1, at(0));
    [2, 3].into_iter().for_each(|node| probe(&mut leader, node, 10, 1));
    let all = Some(vec![LEADER, NodeId(2), NodeId(3)]);
    assert_eq!(leader.tick(at(50), |_| LAG_MAX, all_fit), all);
    leader.reject_proposal(at(60));
    assert!(!leader.waits_for(NodeId(3)));
    let retry_at = (61..).find(|ms| leader.tick(at(*ms), |_| LAG_MAX, all_fit).is_some());
    assert_eq!(retry_at, Some(560));
}

#[test]
fn a_high_latency_follower_joins_under_continuous_writes() {
    let mut leader = new_leader();
    leader.set_isr(&[LEADER, NodeId(2)], 1, at(0));
    probe(&mut leader, 3, 10, 1);
    // Each record reaches the follower 400 ms after it is durable on the leader.
    let joined = (1..100).find(|n| {
        leader.advance_log_end(Offset(10 + n), Offset(10 + n));
        let acked = Offset(10 + (n - 8).max(0));
        leader.handle_response(
            NodeId(3),
            (0, ReplicateResult::Appended(acked)),
            |_, _| None,
            Offset(2),
            at(50 * *n as u64),
        );
        leader
            .tick(at(50 * *n as u64), |_| LAG_MAX, all_fit)
            .is_some_and(|proposed| proposed.contains(&NodeId(3)))
    });
    assert!(joined.is_some());
}

#[test]
fn time_while_the_partition_is_idle_does_not_count_as_follower_lag() {
    let mut leader = new_leader();
    assert!(leader.wake(|| at(0)), "a new leader needs ticks");
    [2, 3].into_iter().for_each(|node| probe(&mut leader, node, 10, 1));
    assert_eq!(leader.advance_high_watermark(), Some(Offset(10)));
    assert!(!leader.try_quiesce(), "the high watermark is not announced yet");
    [50, 100].into_iter().for_each(|ms| assert_eq!(leader.tick(at(ms), |_| LAG_MAX, all_fit), None));
    for node in [2, 3].map(NodeId) {
        assert!(!leader.try_quiesce());
        let plan = leader.next_request(node).expect("an announcement is due");
        leader.record_sent(node, &plan, plan.from);
    }
    assert!(leader.try_quiesce());
    const HOUR: u64 = 3_600_000;
    assert!(leader.wake(|| at(HOUR)), "the partition was quiesced");
    leader.advance_log_end(Offset(20), Offset(20));
    assert!(!leader.wake(|| at(HOUR)) && !leader.try_quiesce(), "there are records to send");
    assert_eq!(leader.tick(at(HOUR + 50), |_| LAG_MAX, all_fit), None, "quiesced time is not lag");
    assert_eq!(
        leader.tick(at(HOUR + 6_000), |_| LAG_MAX, all_fit),
        Some(vec![LEADER]),
        "both followers have stalled"
    );
}

#[test]
fn an_unclean_leader_commits_its_existing_records_below_min_isr() {
    let followers = [2, 3].map(|node| (NodeId(node), CoreId(0)));
    let mut leader =
        LeaderState::new((LEADER, EPOCH), followers.into_iter(), (Offset(8), Offset(4)), Offset(10), at(0));
    leader.set_isr(&[LEADER], 2, at(0));
    assert_eq!(leader.advance_high_watermark(), None);
    leader.mark_unclean_election(Offset(10));
    assert_eq!(leader.advance_high_watermark(), Some(Offset(8)), "later records are not durable yet");
    leader.advance_log_end(Offset(20), Offset(20));
    assert_eq!(leader.advance_high_watermark(), Some(Offset(10)));
    assert_eq!(leader.advance_high_watermark(), None, "new data waits for another replica");
    probe(&mut leader, 2, 20, 1);
    leader.set_isr(&[LEADER, NodeId(2)], 2, at(2));
    assert_eq!(leader.advance_high_watermark(), Some(Offset(20)));
}

#[test]
fn a_follower_of_a_tiered_partition_joins_the_isr_while_the_local_start_moves() {
    for (limit, joins) in [(None, false), (Some(Offset(2)), true)] {
        let mut leader = new_leader();
        leader.limit_log_start(limit);
        leader.set_isr(&[LEADER, NodeId(2)], 1, at(0));
        probe(&mut leader, 2, 10, 1);
        probe(&mut leader, 3, 10, 1);
        let has_joined = (2..10).any(|start| {
            leader.set_log_start(Offset(start));
            let ms = 50 * start.unsigned_abs();
            let proposal = leader.tick(at(ms), |_| LAG_MAX, all_fit);
            if leader.next_request(NodeId(3)).is_some() {
                probe(&mut leader, 3, 10, ms);
            }
            proposal.is_some_and(|isr| isr.contains(&NodeId(3)))
        });
        assert_eq!(has_joined, joins, "{limit:?}");
    }
}

#[test]
fn follower_that_has_moved_is_probed_only_on_its_new_core() {
    let mut leader = new_leader();
    leader.set_followers([(NodeId(2), CoreId(1)), (NodeId(3), CoreId(0))].into_iter(), at(1));
    assert_eq!(leader.next_request_to((NodeId(2), CoreId(0))), None);
    assert!(leader.next_request_to((NodeId(2), CoreId(1))).is_some());
}

/// Appends a record every 50 ms for 20 s, which each follower acknowledges `delays` records later. Returns the first
/// ISR proposal.
fn first_proposal_with_delays(isr: &[NodeId], delays: [i64; 2]) -> Option<Vec<NodeId>> {
    let mut leader = new_leader();
    leader.set_isr(isr, 1, at(0));
    [2, 3].into_iter().for_each(|node| probe(&mut leader, node, 10, 1));

    (1..400).find_map(|n| {
        let ms = 50 * n as u64;
        leader.advance_log_end(Offset(10 + n), Offset(10 + n));
        for (node, delay) in [2, 3].into_iter().zip(delays) {
            respond(&mut leader, node, ReplicateResult::Appended(Offset(10 + (n - delay).max(0))), None, ms);
        }
        leader.advance_high_watermark();

        // A follower that is marked as slow does not join before the lag has built up.
        leader.tick(at(ms), |_| LAG_MAX, |node| slow_if(n < 100 && !isr.contains(&node)))
    })
}

#[test]
fn a_follower_joins_at_the_high_watermark_although_the_whole_isr_lags() {
    let isr = [LEADER, NodeId(2)];

    assert_eq!(first_proposal_with_delays(&isr, [30, 30]), Some(vec![LEADER, NodeId(2), NodeId(3)]));
    assert_eq!(first_proposal_with_delays(&isr, [30, 90]), None);
}

#[test]
fn a_steady_lag_removes_a_follower_only_above_the_limit() {
    let isr = [LEADER, NodeId(2), NodeId(3)];

    assert_eq!(first_proposal_with_delays(&isr, [60, 95]), None);
    assert_eq!(first_proposal_with_delays(&isr, [60, 110]), Some(vec![LEADER, NodeId(2)]));
}
