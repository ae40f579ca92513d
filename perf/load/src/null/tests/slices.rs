//! Runs that are divided among threads and workers.

use std::sync::atomic::Ordering;

use client::Client;

use super::*;
use crate::barrier::{BarrierState, SupervisorEvent};
use crate::plan::{Slice, Worker};
use crate::workers::WorkerLink;
use crate::{MergeError, PartialRun, SliceResult, merge};

pub(super) fn broker(fault: Option<InjectedFault>) -> NullBroker {
    let options = Options { keep: true, ..Options::default() };
    NullBroker::launch_with(options, |state| state.plant = fault).expect("a broker")
}

fn worker(index: usize) -> Option<Worker> {
    Some(Worker { slice: Slice { index, count: 2 }, run_id: 7, start_unix_ms: None, clock_offset_ns: 0 })
}

/// Runs two workers, with one and two threads respectively, and returns their stored results.
pub(super) fn two_workers(plan: &Plan) -> Vec<SliceResult> {
    let run_worker = |index: usize| {
        let plan = Plan { worker: worker(index), threads: index + 1, ..plan.clone() };
        let cleans_up = AtomicBool::new(false);
        let outcome = crate::run_tracking_topic(&plan, &AtomicBool::new(false), &cleans_up, &mut |_| {})
            .expect("a run");
        assert!(outcome.failure.is_none(), "{:?}", outcome.failure);
        (serde_json::to_string(&outcome.result).expect("JSON"), cleans_up.into_inner())
    };
    let results = std::thread::scope(|scope| {
        [0, 1].map(|index| scope.spawn(move || run_worker(index))).map(|w| w.join().expect("a worker"))
    });
    assert_ne!(results[0].1, results[1].1, "exactly one worker deletes the topics");
    results.iter().map(|(json, _)| serde_json::from_str(json).expect("a result")).collect()
}

fn samples(outcome: &Outcome, kind: LatencyKind) -> u64 {
    outcome.measured.latency.of(kind).map_or(0, |histogram| histogram.len())
}

#[test]
fn preloaded_records_that_consumers_skip_do_not_count_as_lag() {
    let outcome = drive(|plan| {
        (plan.threads, plan.groups, plan.preload_bytes, plan.warm_up) = (2, 2, 100_000, Duration::ZERO);
    });
    assert_eq!(outcome.start_backlog, Some(0));
}

#[test]
fn threads_and_workers_send_the_same_records_as_one_thread() {
    let shape = |plan: &mut Plan| (plan.topics, plan.producers, plan.consumers, plan.groups) = (2, 5, 3, 2);
    let single = drive(shape);
    let threads = drive(|plan| {
        shape(plan);
        plan.threads = 3;
    });
    let broker = broker(None);
    let mut plan = plan(&broker);
    shape(&mut plan);
    let workers = merge(two_workers(&plan)).expect("one run");
    for outcome in [threads, workers] {
        assert_eq!(
            (outcome.records_sent, outcome.records_planned),
            (single.records_sent, single.records_planned)
        );
        assert_eq!(
            outcome.findings,
            DataCheckCounts { read: 2 * single.records_sent, ..DataCheckCounts::default() }
        );
        assert_eq!(samples(&outcome, LatencyKind::Response), single.records_planned);
        assert_eq!(samples(&outcome, LatencyKind::EndToEnd), 2 * single.records_planned);
        assert_eq!(outcome.breakdown.partitions.iter().map(|p| p.count).sum::<u64>(), single.records_planned);
        assert_eq!(outcome.breakdown.locate(5), Some(("load-1", 2)));
        let (broker, all) = (outcome.breakdown.brokers.values().next().expect("a broker"), &outcome.measured);
        assert_eq!(
            (broker.counts.records_in, broker.counts.bytes_out),
            (all.counts.records_in, all.counts.bytes_out)
        );
        for kind in [LatencyKind::Response, LatencyKind::Service, LatencyKind::Fetch] {
            assert_eq!(
                broker.latency.of(kind).map_or(0, |histogram| histogram.len()),
                samples(&outcome, kind)
            );
        }
        assert_eq!(
            (outcome.threads.len(), outcome.measured.intervals.len(), outcome.measured.wall),
            (3, 3, plan.duration)
        );
    }
}

#[test]
fn record_lost_between_two_workers_is_detected_only_after_merging_results() {
    let broker = broker(Some(InjectedFault::Lose));
    // Worker 0 has the producer and worker 1 the consumer.
    let results = two_workers(&Plan { producers: 1, consumers: 1, ..plan(&broker) });
    assert!(merge(results.clone()).expect("one run").findings.lost > 0);
    for (index, result) in results.iter().enumerate() {
        let alone = merge(vec![result.clone()]).expect("a partial run");
        assert_eq!((alone.findings.lost, alone.missing_workers), (0, vec![1 - index]));
    }
    assert_eq!(merge(vec![results[1].clone(); 2]).err(), Some(MergeError::Duplicate(1)));
    let mut mixed = results;
    mixed[1].run_id = Some(8);
    assert_eq!(merge(mixed).err(), Some(MergeError::DifferentRuns));
}

#[test]
fn worker_barrier_completes_although_the_broker_loses_an_arrival_record() {
    let broker = broker(Some(InjectedFault::Lose));
    let plan = plan(&broker);
    let mut client = Client::connect_any(&plan.brokers, &plan.access).expect("a connection");
    let alone = Worker { slice: Slice { index: 0, count: 1 }, ..worker(0).expect("a worker") };
    let (events, received) = std::sync::mpsc::channel();
    let link = WorkerLink::join(&mut client, &plan, alone, &AtomicBool::new(false), events)
        .expect("a control topic");
    // The broker loses the control topic's third record. That is the second barrier arrival, which follows the first
    // arrival and a heartbeat.
    for _ in 0..3 {
        link.arrive(BarrierState::default());
        let event = received.recv_timeout(Duration::from_secs(60));
        assert!(matches!(event, Ok(SupervisorEvent::WorkersArrived(Ok(_)))));
    }
    assert!(link.leave());
}

#[test]
fn data_check_is_complete_in_every_mode_with_several_threads() {
    let modes: [fn(&mut Plan); 5] = [
        |plan| plan.mode = Mode::Produce,
        |plan| plan.acks = Acks::None,
        |plan| (plan.preload_bytes, plan.start_at) = (100_000, StartAt::Start),
        |plan| {
            (plan.pace, plan.bytes_max, plan.duration) = (Pace::Closed, 500_000, Duration::from_secs(3_600))
        },
        |plan| {
            plan.warm_rule =
                Some(WarmRule { window: plan.interval, tolerance: 1.0, max: Duration::MAX, before: None })
        },
    ];
    for (index, mode) in modes.into_iter().enumerate() {
        let outcome = drive(|plan| {
            mode(plan);
            plan.threads = 3;
        });
        let complete = DataCheckCounts { read: outcome.records_sent, ..DataCheckCounts::default() };
        assert_eq!(outcome.findings, complete, "mode {index}");
        assert!(
            !outcome.budget_spent || (5_000..5_500).contains(&outcome.records_sent),
            "{}",
            outcome.records_sent
        );
    }
}

#[test]
fn progress_reports_give_a_partial_outcome_while_the_run_continues() {
    let broker = broker(None);
    let plan = Plan { threads: 2, duration: Duration::from_secs(3_600), ..plan(&broker) };
    let (stop, mut partial) = (AtomicBool::new(false), PartialRun::new(&plan));
    let outcome = run(&plan, &stop, &mut |progress| {
        partial.add(progress);
        stop.store(partial.outcome().measured.counts.records_in > 0, Ordering::Relaxed);
    });
    let (outcome, snapshot) = (outcome.expect("a run"), partial.outcome());
    assert!(outcome.interrupted && outcome.findings.clean() && !snapshot.checked);
    assert_eq!(
        (snapshot.measured.counts, snapshot.records_acked),
        (outcome.measured.counts, outcome.records_acked)
    );
}

#[test]
fn preload_is_rejected_in_a_run_with_several_workers() {
    let plan = Plan { worker: worker(0), preload_bytes: 1, ..plan(&broker(None)) };
    assert!(matches!(plan.check(), Err(PlanError::AcrossWorkers { .. })));
}

#[test]
fn manual_assignment_covers_each_partition_once() {
    let plan = plan(&broker(None));
    for (topics, consumers) in (1..7).flat_map(|topics| (1..25).map(move |consumers| (topics, consumers))) {
        let plan = Plan { topics, ..plan.clone() };
        let mut assigned: Vec<_> =
            (0..consumers).flat_map(|index| plan.assigned_to(index, consumers)).collect();
        assigned.sort_unstable();
        assert_eq!(
            assigned,
            (0..plan.total_partitions()).collect::<Vec<_>>(),
            "{topics} topics, {consumers} consumers"
        );
    }
}
