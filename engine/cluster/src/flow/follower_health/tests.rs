//! Tests of the verdicts on followers, from synthetic samples.

use super::*;

const LAG_MAX: Duration = LivenessSettings::REPLICA_LAG_DEFAULT;

/// One core's sample of a follower that acknowledges `rate` bytes per second after `ack_ms`.
fn carrying(rate: usize, ack_ms: usize) -> FollowerSample {
    FollowerSample { in_flight: rate * ack_ms / 1000, drained: rate / 20, ..FollowerSample::default() }
}

fn catching_up(rate: usize, produced: usize) -> FollowerSample {
    FollowerSample { copied: rate / 20, produced: produced / 20, is_catching_up: true, ..carrying(rate, 200) }
}

/// Returns the verdict on the first of two followers after each second. `samples` receives the second.
fn judge(
    cores: usize,
    lag_max: Duration,
    samples: impl Fn(u32) -> [FollowerSample; 2],
) -> Vec<FollowerVerdict> {
    let (mut health, mut verdicts) = (FollowerHealth::default(), Vec::new());
    health.set_round_trip(NodeId(0), Duration::from_millis(20));
    for interval in 0..60 * 20 {
        let now = Instant(1).after(SAMPLE_INTERVAL * interval);
        for _ in 0..cores {
            for (node, sample) in (0..).zip(samples(interval / 20)) {
                health.record(NodeId(node), sample, lag_max, now);
            }
        }
        verdicts.extend(health.verdicts().next().filter(|_| interval % 20 == 0).map(|(_, verdict)| verdict));
    }
    verdicts
}

fn marked_at(verdicts: &[FollowerVerdict]) -> Option<usize> {
    verdicts.iter().position(|verdict| verdict.is_far_slower)
}

#[test]
fn the_policy_is_the_same_from_a_megabyte_to_a_gigabyte_per_second() {
    for (cores, rate) in [(1, 1_000_000), (4, 8_000_000), (16, 64_000_000), (96, 11_000_000)] {
        let after_saturation = |later: [FollowerSample; 2]| {
            let samples = |second| if second < 10 { [carrying(rate, 300); 2] } else { later };
            marked_at(&judge(cores, LAG_MAX, samples))
        };

        let degraded = after_saturation([carrying(rate / 10, 400), carrying(rate / 10, 2)]);
        assert!(degraded.is_some_and(|second| (15..=17).contains(&second)), "{rate}: {degraded:?}");
        assert_eq!(after_saturation([carrying(rate, 300); 2]), None, "equally overloaded");
        assert_eq!(after_saturation([carrying(rate * 3 / 4, 400), carrying(rate * 3 / 4, 2)]), None);
    }
}

#[test]
fn distance_light_load_and_a_short_stall_are_not_slowness() {
    let distant = carrying(5_000_000, 40);
    let silent = FollowerSample { silence: PERIOD, ..carrying(5_000_000, 400) };

    for (slow, rate) in [(distant, 5_000_000), (carrying(10_000, 200), 10_000)] {
        assert_eq!(marked_at(&judge(1, LAG_MAX, |_| [slow, carrying(rate, 1)])), None, "{slow:?}");
    }

    let stalled = |second| match second {
        10 | 15 => carrying(5_000_000, 400),
        11..15 => silent,
        _ => carrying(5_000_000, 1),
    };
    assert_eq!(marked_at(&judge(1, LAG_MAX, |second| [stalled(second), carrying(5_000_000, 1)])), None);
}

#[test]
fn a_brief_queue_at_the_other_follower_does_not_protect_a_far_slower_one() {
    let samples = |second| match second {
        0..10 => [carrying(5_000_000, 2); 2],
        10..12 => [carrying(5_000_000, 200); 2],
        _ => [carrying(3_000_000, 900), carrying(3_000_000, 2)],
    };

    let marked = marked_at(&judge(1, LAG_MAX, samples));
    assert!(marked.is_some_and(|second| (17..=19).contains(&second)), "{marked:?}");
}

#[test]
fn another_leader_excuses_a_follower_only_if_it_waits_in_the_same_queue() {
    for (ack_millis, is_marked) in [(600, false), (200, false), (60, true)] {
        let mut health = FollowerHealth::default();
        for interval in 0..20 * 20 {
            let now = Instant(1).after(SAMPLE_INTERVAL * interval);
            health.record(NodeId(0), carrying(1_000_000, 600), LAG_MAX, now);
            health.record(NodeId(1), carrying(1_000_000, 2), LAG_MAX, now);

            let rate = SaturatedRate { bytes_per_second: 100_000_000, ack_millis };
            let report = RateReport { rate, has_backlog: false, until: now.after(PERIOD) };
            health.record_rate(NodeId(0), NodeId(2), report);
        }
        assert_eq!(health.verdicts().any(|(_, verdict)| verdict.is_far_slower), is_marked, "{ack_millis}");
    }
}

/// Judges a lagging follower that sends `bytes_per_second` to each of its own two followers.
fn is_marked_while_sending(bytes_per_second: u64) -> bool {
    let mut health = FollowerHealth::default();
    for interval in 0..20 * 20 {
        let now = Instant(1).after(SAMPLE_INTERVAL * interval);
        health.record(NodeId(0), carrying(1_000_000, 600), LAG_MAX, now);
        health.record(NodeId(1), carrying(1_000_000, 2), LAG_MAX, now);

        for follower in [NodeId(1), NodeId(2)] {
            let rate = SaturatedRate { bytes_per_second, ack_millis: 600 };
            let report = RateReport { rate, has_backlog: true, until: now.after(PERIOD) };
            health.record_rate(follower, NodeId(0), report);
        }
    }
    health.verdicts().any(|(_, verdict)| verdict.is_far_slower)
}

#[test]
fn a_leader_with_an_acks_1_backlog_is_excused_only_if_it_sends_much_more_than_its_judge() {
    let rates = [4_000_000, 1_700_000, 1_200_000, 100_000];
    assert_eq!(rates.map(is_marked_while_sending), [false, false, true, true]);
}

/// Whether a follower is marked after its rate has dropped, while it replicates `as_leader` bytes per second to another
/// broker, whose own requests to it take `other_ack_millis`, if it sends any.
fn is_marked_when_squeezed(as_leader: u64, other_ack_millis: Option<u64>) -> bool {
    let mut health = FollowerHealth::default();
    for interval in 0..30 * 20 {
        let now = Instant(1).after(SAMPLE_INTERVAL * interval);
        let is_squeezed = interval >= 10 * 20;
        let rate = if is_squeezed { 450_000 } else { 1_200_000 };
        health.record(NodeId(0), carrying(rate, 600), LAG_MAX, now);
        health.record(NodeId(1), carrying(rate, if is_squeezed { 50 } else { 600 }), LAG_MAX, now);

        let report = |bytes_per_second, ack_millis| RateReport {
            rate: SaturatedRate { bytes_per_second, ack_millis },
            has_backlog: false,
            until: now.after(PERIOD),
        };
        health.record_rate(NodeId(1), NodeId(0), report(as_leader, 100));
        if let Some(ack_millis) = other_ack_millis {
            health.record_rate(NodeId(0), NodeId(1), report(450_000, ack_millis));
        }
    }
    health.verdicts().any(|(_, verdict)| verdict.is_far_slower)
}

#[test]
fn a_follower_is_not_slow_if_its_own_producers_take_its_disk() {
    for other_ack_millis in [Some(600), None] {
        assert!(!is_marked_when_squeezed(1_100_000, other_ack_millis));
        assert!(is_marked_when_squeezed(400_000, other_ack_millis));
    }
}

#[test]
fn its_own_producers_do_not_excuse_a_follower_behind_one_narrow_path() {
    assert!(is_marked_when_squeezed(1_100_000, Some(50)));
}

#[test]
fn a_nearly_saturated_follower_is_no_standard() {
    let nearly_saturated = |_| [carrying(5_000_000, 520), carrying(5_000_000, 25)];
    assert_eq!(marked_at(&judge(1, LAG_MAX, nearly_saturated)), None);
}

#[test]
fn a_follower_that_is_idle_between_bursts_has_headroom() {
    // The fast follower gets 1.5 MB per second, and acknowledges them in 50 ms on average.
    let is_marked = |busy_intervals: u32| {
        let mut health = FollowerHealth::default();
        for interval in 0..20 * 20 {
            let now = Instant(1).after(SAMPLE_INTERVAL * interval);
            let bytes = if interval % 20 < busy_intervals { 1_500_000 / busy_intervals as usize } else { 0 };
            let fast = FollowerSample { in_flight: bytes, drained: bytes, ..FollowerSample::default() };
            health.record(NodeId(0), carrying(1_500_000, 1_000), LAG_MAX, now);
            health.record(NodeId(1), fast, LAG_MAX, now);

            let rate = SaturatedRate { bytes_per_second: 1_500_000, ack_millis: 1_000 };
            let report = RateReport { rate, has_backlog: false, until: now.after(PERIOD) };
            health.record_rate(NodeId(0), NodeId(2), report);
        }
        health.verdicts().any(|(_, verdict)| verdict.is_far_slower)
    };

    assert_eq!([1, 4, 8, 20].map(is_marked), [true, true, false, false]);
}

#[test]
fn a_follower_with_a_third_of_the_bandwidth_is_far_slower() {
    // The other follower is busy for 30 % of the time, and acknowledges a burst eight times sooner.
    let mut health = FollowerHealth::default();
    for interval in 0..10 * 20 {
        let now = Instant(1).after(SAMPLE_INTERVAL * interval);
        let bytes = if interval % 20 < 6 { 250_000 } else { 0 };
        let fast = FollowerSample { in_flight: bytes, drained: bytes, ..FollowerSample::default() };
        health.record(NodeId(0), carrying(1_500_000, 400), LAG_MAX, now);
        health.record(NodeId(1), fast, LAG_MAX, now);

        let rate = SaturatedRate { bytes_per_second: 1_500_000, ack_millis: 400 };
        let report = RateReport { rate, has_backlog: false, until: now.after(PERIOD) };
        health.record_rate(NodeId(0), NodeId(2), report);
    }

    let marked: Vec<_> = health.verdicts().map(|(_, verdict)| verdict.is_far_slower).collect();
    assert_eq!(marked, [true, false]);
}

#[test]
fn a_higher_lag_limit_never_removes_a_follower_sooner() {
    let limits = [500, 3_000, 4_999, 5_000, 5_001, 10_000, 30_000, 45_000].map(Duration::from_millis);
    // A slow disk drains its queue now and then.
    let samples =
        |second| [carrying(1_000_000, if second % 8 == 7 { 10 } else { 400 }), carrying(1_000_000, 2)];
    let marked = limits.map(|limit| marked_at(&judge(1, limit, samples)).expect("it is far slower"));

    assert!(marked.is_sorted(), "{marked:?}");
    assert!(marked.iter().zip(limits).all(|(second, limit)| *second as u64 >= limit.as_secs()), "{marked:?}");
    assert!(limits.map(responding_lag_max).is_sorted());
    assert!(limits.iter().all(|limit| responding_lag_max(*limit) >= *limit));
}

#[test]
fn producers_are_paced_only_for_a_follower_that_progresses_without_gaining() {
    let pace_beside = |other, rate, produced| {
        let verdict = judge(1, LAG_MAX, |_| [catching_up(rate, produced), other])[6];
        verdict.pace.filter(|_| !verdict.is_outgrown).map(|pace| (pace / 1e6).round())
    };
    let pace = |rate, produced| pace_beside(carrying(produced, 2), rate, produced);

    assert_eq!(pace(6_000_000, 5_000_000), None);
    assert_eq!(pace(6_000_000, 6_000_000), Some(4.0));
    assert_eq!(pace(6_000_000, 8_000_000), Some(4.0));
    assert_eq!(pace(6_000_000, 10_000_000), None);
    assert_eq!(pace(0, 100_000), None);

    // Beside a saturated follower, half of its capacity suffices.
    assert_eq!(pace_beside(carrying(10_000_000, 300), 6_000_000, 10_000_000), Some(4.0));
    assert_eq!(pace_beside(carrying(13_000_000, 300), 6_000_000, 13_000_000), None);
}

#[test]
fn a_follower_is_blamed_only_if_its_queue_is_about_as_long_as_the_longest() {
    let is_blamed = |samples: &dyn Fn(u32) -> [usize; 2]| {
        let verdicts = judge(1, LAG_MAX, |second| samples(second).map(|ack_ms| carrying(2_500_000, ack_ms)));
        verdicts[10..].iter().any(|verdict| verdict.is_queueing)
    };

    assert!(is_blamed(&|_| [700, 200]));
    assert!(is_blamed(&|_| [500, 600]));
    assert!(is_blamed(&|second| if second % 2 == 0 { [900, 100] } else { [100, 900] }), "they take turns");
    assert!(
        !is_blamed(&|second| if second % 4 == 0 { [320, 450] } else { [200, 800] }),
        "it only gets bursts"
    );
}
