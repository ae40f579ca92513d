//! End-to-end tests of the load generator against the null broker, with and without injected faults.

mod cluster;
mod named_groups;
mod profiles;
mod slices;
mod topics;

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use base::record::{BatchHeader, Codec};

use super::super::check::DataCheckCounts;
use super::super::interval::LatencyKind;
use super::super::plan::{
    Acks, Arrivals, KeySpread, Mode, Pace, Payload, Plan, PlanError, Sizes, Stage, StartAt,
};
use super::super::warm::{WarmEnd, WarmRule};
use super::super::{Outcome, run};
use super::state::{Log, StoredBatch};
use super::*;

/// A fault that the broker injects once, at a partition's third batch.
#[derive(Clone, Copy, Debug)]
pub(super) enum InjectedFault {
    Lose,
    Repeat,
    Swap,
    Flip,
    Stall,
}

impl InjectedFault {
    pub(super) fn spoil(self, log: &mut Log) {
        if log.batches.len() != 3 {
            return;
        }
        let count = |stored: &StoredBatch| {
            i64::from(BatchHeader::peek(&stored.bytes).expect("a header").record_count())
        };
        match self {
            // Overwrite the batch instead of removing it, so that the fault triggers only once.
            InjectedFault::Lose => log.batches[2] = log.batches[1].clone(),
            InjectedFault::Repeat => {
                let third = log.batches[2].clone();
                let base = third.base + count(&third);
                log.batches.push_back(StoredBatch::at(base, &third.bytes));
                log.end += count(&third);
            }
            InjectedFault::Swap => {
                // Swap the batches' contents but keep their base offsets.
                let (first, second) = (log.batches[1].clone(), log.batches[2].clone());
                assert_eq!(count(&first), second.base - first.base, "batches of one size");
                log.batches[1] = StoredBatch::at(first.base, &second.bytes);
                log.batches[2] = StoredBatch::at(second.base, &first.bytes);
            }
            InjectedFault::Flip => {
                let mut bytes = log.batches[2].bytes.to_vec();
                *bytes.last_mut().expect("bytes") ^= 1;
                log.batches[2].bytes = bytes.into();
            }
            InjectedFault::Stall => std::thread::sleep(STALL),
        }
    }
}

/// The duration of a broker stall. It is longer than a test's load plus the timeout for outstanding responses.
const STALL: Duration = Duration::from_secs(1);

fn plan(broker: &NullBroker) -> Plan {
    Plan {
        brokers: vec![broker.address()],
        access: Default::default(),
        topic: "load".to_string(),
        topic_configs: Vec::new(),
        partitions: 3,
        profiles: None,
        replication: -1,
        mode: Mode::Both,
        pace: Pace::Open { records_per_s: 20_000.0, arrivals: Arrivals::Poisson },
        stages: Vec::new(),
        batch_records: 1,
        depth: 5,
        sizes: Sizes { min: 100, max: 100 },
        payload: Payload::Random { share: 0.5 },
        keys: 0,
        key_spread: KeySpread::Uniform,
        batch_bytes: 2_000,
        linger: Duration::from_millis(1),
        producers: 2,
        consumers: 2,
        groups: 1,
        named_groups: Vec::new(),
        start_at: StartAt::End,
        catch_up: 0,
        catch_up_after: Duration::ZERO,
        catch_up_once: false,
        acks: Acks::All,
        codec: Codec::None,
        idempotence: false,
        transaction: None,
        warm_up: Duration::from_millis(50),
        warm_rule: None,
        duration: Duration::from_millis(300),
        interval: Duration::from_millis(100),
        bytes_max: u64::MAX,
        preload_bytes: 0,
        preload_remote: false,
        fetch: crate::plan::FetchLimits { max_bytes: 1 << 20, ..crate::plan::FetchLimits::JAVA },
        fetch_sessions: false,
        rtt: Duration::ZERO,
        // A generous timeout for busy machines. The run still ends as soon as all responses arrive.
        answers_max: Duration::from_secs(600),
        read_back: true,
        seed: 1,
        topics: 1,
        existing_topic: false,
        size_weights: Vec::new(),
        payload_pool: None,
        request_bytes: None,
        limits: Default::default(),
        membership: None,
        queue: None,
        threads: 1,
        cpus: Vec::new(),
        worker: None,
    }
}

fn drive(change: impl FnOnce(&mut Plan)) -> Outcome {
    spoiled(None, change)
}

fn spoiled(plant: Option<InjectedFault>, change: impl FnOnce(&mut Plan)) -> Outcome {
    let options = Options { keep: true, ..Options::default() };
    let broker = NullBroker::launch_with(options, |state| state.plant = plant).expect("a broker in memory");
    let mut plan = plan(&broker);
    change(&mut plan);
    let outcome = run(&plan, &AtomicBool::new(false), &mut |_| {}).expect("a run");
    assert!(outcome.failure.is_none(), "{:?}", outcome.failure);
    outcome
}

#[test]
fn large_batches_compress_like_their_random_share() {
    for (codec, share, pool, expected) in [
        (Codec::Lz4, 1.0, None, 0.95..1.05),
        (Codec::Zstd, 0.5, None, 1.5..2.1),
        (Codec::Lz4, 1.0, Some(1), 5.0..1e3),
    ] {
        let outcome = drive(|plan| {
            (plan.codec, plan.payload, plan.payload_pool) = (codec, Payload::Random { share }, pool);
            (plan.pace, plan.warm_up, plan.duration) = (Pace::Closed, Duration::ZERO, Duration::from_secs(5));
            (plan.batch_bytes, plan.bytes_max) = (900_000, 4_000_000);
            plan.sizes = Sizes { min: 512, max: 512 };
        });

        let ratio = outcome.compression_ratio.expect("compressed batches");
        assert!(expected.contains(&ratio), "{codec:?}, {share}: {ratio}");
        assert_eq!(
            outcome.findings,
            DataCheckCounts { read: outcome.records_sent, ..DataCheckCounts::default() }
        );
    }
    assert_eq!(drive(|_| {}).compression_ratio, None);
}

#[test]
fn added_rtt_counts_towards_latency_but_does_not_limit_throughput() {
    const RTT: Duration = Duration::from_millis(40);
    let outcome = drive(|plan| (plan.rtt, plan.depth) = (RTT, 1_000));
    let sent = outcome.records_sent;
    assert_eq!(outcome.findings, DataCheckCounts { read: sent, ..DataCheckCounts::default() });
    assert_eq!((outcome.records_acked, outcome.unanswered), (sent, 0));
    assert!((6_400..7_600).contains(&sent), "{sent}");
    // Add 1% of slack, because histograms round down.
    let least =
        |clock| Duration::from_nanos(outcome.measured.latency.of(clock).expect("samples").min()) + RTT / 100;
    assert!(least(LatencyKind::Response) >= RTT && least(LatencyKind::Service) >= RTT);
    // A record takes half a round trip to reach the broker, and another half to reach a waiting consumer.
    assert!(least(LatencyKind::EndToEnd) >= RTT);
}

#[test]
fn open_loop_sends_all_scheduled_records_and_reads_them_back() {
    let outcome = drive(|_| {});
    let sent = outcome.records_sent;
    assert_eq!(outcome.findings, DataCheckCounts { read: sent, ..DataCheckCounts::default() });
    assert_eq!((outcome.records_acked, outcome.errors.len(), outcome.unanswered), (sent, 0, 0));
    // 350 ms at 20,000 records/s, with a Poisson standard deviation of about 80.
    assert!((6_400..7_600).contains(&sent), "{sent}");
    let measured = &outcome.measured;
    assert_eq!(measured.latency.of(LatencyKind::Response).expect("samples").len(), outcome.records_planned);
    assert_eq!(measured.latency.of(LatencyKind::EndToEnd).expect("samples").len(), outcome.records_planned);
    assert!(measured.latency.of(LatencyKind::Service).is_some());
    assert_eq!(measured.wall, Duration::from_millis(300));
    assert_eq!(measured.intervals.len(), 3);
}

#[test]
fn closed_loop_respects_its_in_flight_limit_and_passes_the_data_check() {
    for (keys, codec, idempotence) in
        [(0, Codec::None, false), (40, Codec::Lz4, true), (2, Codec::Zstd, false)]
    {
        let outcome = drive(|plan| {
            plan.pace = Pace::Closed;
            plan.bytes_max = 300_000;
            plan.duration = Duration::from_secs(600);
            (plan.keys, plan.codec, plan.idempotence) = (keys, codec, idempotence);
        });
        assert!(outcome.findings.clean() && outcome.checked, "{:?}", outcome.findings);
        assert_eq!(outcome.findings.read, outcome.records_sent);
        assert!(outcome.budget_spent);
    }
}

#[test]
fn mixed_sizes_and_keys_arrive_intact_with_every_acks_setting() {
    for acks in [Acks::All, Acks::Leader, Acks::None] {
        let outcome = drive(|plan| {
            plan.acks = acks;
            // Use a low rate so that no backlog builds on a busy machine, because nearly every record needs its own
            // request.
            plan.pace = Pace::Open { records_per_s: 2_000.0, arrivals: Arrivals::Poisson };
            plan.keys = 1_000;
            plan.sizes = Sizes { min: 24, max: 3_000 };
        });
        assert!(outcome.findings.clean(), "{acks:?}: {:?}", outcome.findings);
        assert_eq!(outcome.findings.read, outcome.records_sent, "{acks:?}");
    }
}

#[test]
fn produce_only_run_is_read_back_afterwards() {
    let outcome = drive(|plan| {
        plan.mode = Mode::Produce;
        plan.consumers = 0;
    });
    assert!(outcome.checked && outcome.findings.clean());
    assert_eq!(outcome.findings.read, outcome.records_sent);
    assert_eq!(outcome.measured.counts.records_out, 0, "reading back is not measured");
}

#[test]
fn fetch_modes_reread_the_preloaded_records() {
    let outcome = drive(|plan| {
        plan.mode = Mode::FetchHot;
        plan.preload_bytes = 200_000;
    });
    assert!(outcome.findings.clean(), "{:?}", outcome.findings);
    assert!(outcome.findings.read > 2 * outcome.records_sent, "{:?}", outcome.findings);
    assert!(outcome.measured.latency.of(LatencyKind::Fetch).is_some());
    assert_eq!(outcome.measured.counts.records_in, 0);
}

#[test]
fn data_check_identifies_lost_duplicate_reordered_and_corrupt_records() {
    let closed = |plan: &mut Plan| {
        plan.pace = Pace::Closed;
        // Read back only after the load, so that the fault is injected before any record is read.
        (plan.mode, plan.consumers) = (Mode::Produce, 0);
        plan.bytes_max = 200_000;
        plan.duration = Duration::from_secs(600);
        plan.producers = 1;
    };
    let lost = spoiled(Some(InjectedFault::Lose), closed).findings;
    assert!(lost.lost > 0 && lost.duplicate == 0 && lost.reordered == 0 && lost.corrupt == 0, "{lost:?}");
    let twice = spoiled(Some(InjectedFault::Repeat), closed).findings;
    assert!(twice.duplicate > 0 && twice.lost == 0 && twice.corrupt == 0, "{twice:?}");
    let swapped = spoiled(Some(InjectedFault::Swap), closed).findings;
    assert!(swapped.reordered > 0 && swapped.lost == 0 && swapped.duplicate == 0, "{swapped:?}");
    let flipped = spoiled(Some(InjectedFault::Flip), closed).findings;
    assert!(flipped.corrupt > 0, "{flipped:?}");
}

#[test]
fn responses_after_the_timeout_do_not_fail_the_data_check() {
    let outcome = spoiled(Some(InjectedFault::Stall), |plan| {
        (plan.mode, plan.consumers) = (Mode::Produce, 0);
        plan.answers_max = Duration::from_millis(100);
    });
    assert!(outcome.unanswered > 0, "the broker was in time");
    let response = outcome.measured.latency.of(LatencyKind::Response).expect("samples");
    assert_eq!(response.len(), outcome.records_planned, "what was given up took a time too");
    assert!(response.max() >= 100_000_000, "{}", response.max());
    assert!(outcome.checked && outcome.findings.clean(), "{:?}", outcome.findings);
}

#[test]
fn connection_error_names_the_unreachable_broker() {
    let broker = NullBroker::start(false).expect("a broker in memory");
    let mut plan = plan(&broker);
    drop(broker);
    // No process listens on port 1.
    plan.brokers = vec!["127.0.0.1:1".to_string()];
    let error = run(&plan, &AtomicBool::new(false), &mut |_| {}).expect_err("nobody there");
    assert!(error.to_string().contains("cannot connect to 127.0.0.1:1"), "{error}");
}

#[test]
fn stopping_a_run_returns_the_partial_measurements() {
    let broker = NullBroker::start(true).expect("a broker in memory");
    let plan = Plan { duration: Duration::from_secs(3_600), ..plan(&broker) };
    let stop = AtomicBool::new(false);
    let outcome = run(&plan, &stop, &mut |progress| {
        if progress.intervals.iter().any(|interval| interval.counts.records_in > 0) {
            stop.store(true, Ordering::Relaxed);
        }
    })
    .expect("a run");
    assert!(outcome.interrupted && outcome.findings.clean());
    assert!(outcome.measured.wall < Duration::from_secs(3_600));
    assert!(outcome.measured.counts.records_in > 0);
}

#[test]
fn adaptive_warm_up_ends_when_windows_agree_without_shortening_the_measurement() {
    let broker = NullBroker::start(false).expect("a socket");
    let window = Duration::from_millis(250);
    let rule = |tolerance, max| Some(WarmRule { window, tolerance, max, before: None });
    let mut plan = plan(&broker);
    plan.warm_rule = rule(1.0, Duration::from_secs(6));
    let outcome = run(&plan, &AtomicBool::new(false), &mut |_| {}).expect("a run");
    let warm_up = outcome.warm_up.expect("a rule");
    assert_eq!((warm_up.end, warm_up.untouched), (WarmEnd::Agreed, 0));
    assert!(warm_up.windows.len() >= 2 && warm_up.length >= window * 2, "{warm_up:?}");
    assert_eq!(outcome.measured.wall, plan.duration);
    // Use a new broker, so that the first run's records do not interfere with the second run.
    let broker = NullBroker::start(false).expect("a socket");
    plan.brokers = vec![broker.address()];
    plan.warm_rule = rule(0.0, window);
    let outcome = run(&plan, &AtomicBool::new(false), &mut |_| {}).expect("a run");
    assert_eq!(outcome.warm_up.expect("a rule").end, WarmEnd::Time);
}

#[test]
fn each_group_reads_all_records_and_start_at_controls_the_preload() {
    let outcome = drive(|plan| plan.groups = 3);
    assert!(outcome.findings.clean(), "{:?}", outcome.findings);
    assert_eq!(outcome.findings.read, 3 * outcome.records_sent);
    let backlog = |plan: &mut Plan| plan.preload_bytes = 300_000;
    let behind = drive(backlog);
    assert!(
        behind.findings.clean() && behind.findings.read + 2_900 < behind.records_sent,
        "{:?}",
        behind.findings
    );
    let drained = drive(|plan| {
        backlog(plan);
        plan.start_at = StartAt::Start;
    });
    assert!(drained.findings.clean(), "{:?}", drained.findings);
    assert_eq!(drained.findings.read, drained.records_sent);
}

#[test]
fn catch_up_consumers_reread_the_preload_while_others_read_the_tail() {
    let outcome = drive(|plan| {
        plan.preload_bytes = 300_000;
        plan.catch_up = 2;
        plan.catch_up_after = Duration::from_millis(100);
        plan.duration = Duration::from_secs(2);
    });
    assert!(outcome.findings.clean(), "{:?}", outcome.findings);
    let counts = outcome.measured.counts;
    assert!(counts.records_caught_up > 3_000, "more than one pass: {counts:?}");
    assert!(counts.records_out > 0 && counts.records_out < outcome.records_sent, "{counts:?}");
}

fn drain_once(plan: &mut Plan) {
    (plan.preload_bytes, plan.catch_up, plan.catch_up_once) = (300_000, 2, true);
    (plan.catch_up_after, plan.duration) = (Duration::from_millis(100), Duration::from_secs(2));
    plan.pace = Pace::Open { records_per_s: 1_000.0, arrivals: Arrivals::Fixed };
}

#[test]
fn a_drain_reads_exactly_the_backlog() {
    for threads in [1, 3] {
        let outcome = drive(|plan| {
            drain_once(plan);
            plan.threads = threads;
        });
        assert!(outcome.findings.clean(), "{:?}", outcome.findings);

        let drain = outcome.drain.expect("the plan has a drain");
        assert!(drain.time.is_some());
        assert_eq!(outcome.measured.counts.records_caught_up, drain.backlog_records);
        assert_eq!(drain.produce_before.len(), 100, "the schedule has one record per millisecond");
    }
}

#[test]
fn a_drain_that_outlasts_the_run_is_unfinished_and_loses_nothing() {
    let outcome = drive(|plan| {
        drain_once(plan);
        (plan.rtt, plan.duration) = (Duration::from_millis(200), Duration::from_millis(250));
    });
    assert!(outcome.findings.clean(), "{:?}", outcome.findings);
    assert_eq!(outcome.drain.expect("the plan has a drain").time, None);
}

#[test]
fn a_drain_that_is_due_when_the_run_ends_measures_nothing() {
    let outcome = drive(|plan| {
        drain_once(plan);
        plan.duration = plan.catch_up_after;
    });

    let drain = outcome.drain.expect("the plan has a drain");
    assert_eq!((drain.time, drain.busy, drain.produce_during.len()), (None, Duration::ZERO, 0));
}

#[test]
fn rate_stages_and_record_bursts_follow_the_schedule() {
    let stage = |records_per_s, ms| Stage { records_per_s, length: Duration::from_millis(ms) };
    let outcome = drive(|plan| {
        plan.stages = vec![stage(5_000.0, 100), stage(0.0, 50), stage(40_000.0, 150)];
        plan.pace = Pace::Open { records_per_s: 21_667.0, arrivals: Arrivals::Fixed };
        plan.batch_records = 10;
    });
    assert!(outcome.findings.clean(), "{:?}", outcome.findings);
    assert!(outcome.records_planned.abs_diff(6_500) <= 40, "{}", outcome.records_planned);
}

#[test]
fn rate_of_max_resolves_to_a_fraction_of_the_measured_maximum() {
    // Do not store records, because six seconds of a closed loop would take too much memory.
    let broker = NullBroker::start(false).expect("a broker in memory");
    let mut plan = plan(&broker);
    (plan.mode, plan.consumers, plan.read_back) = (Mode::Produce, 0, false);
    plan.pace = Pace::OfMax { share: 0.05, arrivals: Arrivals::Fixed };
    let outcome = run(&plan, &AtomicBool::new(false), &mut |_| {}).expect("a run");
    let max = outcome.max_records_per_s.expect("it was found");
    assert_eq!(outcome.pace, Pace::Open { records_per_s: max * 0.05, arrivals: Arrivals::Fixed });
    assert!(outcome.records_planned > 0 && outcome.records_sent > outcome.records_planned);
}

#[test]
fn every_partition_is_written_before_the_load_and_setup_time_is_reported() {
    let outcome = drive(|plan| {
        plan.partitions = 2_000;
        plan.sizes = Sizes { min: 1_000, max: 1_000 };
        plan.pace = Pace::Open { records_per_s: 100.0, arrivals: Arrivals::Fixed };
    });
    assert!(outcome.records_sent >= 2_000 && outcome.findings.clean(), "{:?}", outcome.findings);
    let setup = outcome.setup;
    assert!(setup.created_ms <= setup.led_ms && setup.led_ms < setup.touched_ms, "{setup:?}");
}

#[test]
fn inconsistent_plan_is_rejected() {
    let broker = NullBroker::start(false).expect("a broker in memory");
    let refused = |change: &dyn Fn(&mut Plan)| {
        let mut plan = plan(&broker);
        change(&mut plan);
        plan.check().expect_err("a contradiction")
    };
    let stages = vec![Stage { records_per_s: 0.0, length: Duration::from_secs(1) }];
    assert_eq!(refused(&|plan| plan.stages.clone_from(&stages)), PlanError::Stages);
    assert_eq!(refused(&|plan| (plan.pace, plan.batch_records) = (Pace::Closed, 10)), PlanError::NeedsRate);
    assert_eq!(refused(&|plan| plan.catch_up = 1), PlanError::CatchUp);
    let unread = |plan: &mut Plan| (plan.mode, plan.preload_bytes) = (Mode::Produce, 1);
    assert_eq!(refused(&unread), PlanError::PreloadUnread);
}
