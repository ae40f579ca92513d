//! Converts the measurements of a load into sections of the report.

use std::collections::BTreeSet;
use std::time::Duration;

use load::Outcome;
use load::interval::Counts;
use load::plan::Plan;
use load::warm::WarmWindow;
use report::assess::validity::{is_steal_excessive, was_mostly_idle};
use report::broker::cluster::Failover;
use report::latency::figures::{Percentiles, Rates};
use report::run::cause::{EarlyEnd, InvalidCause};
use report::run::data::{self, CheckVerdict};
use report::run::document::{Check, RunReport, Transactions, Validity};
use report::traffic::drain::BacklogDrain;
use report::traffic::generator::GeneratorThread;
use report::traffic::groups::ConsumerGroups;
use report::traffic::send_delay::SendDelay;

use super::in_flight;

/// A thread that works for this share of the time has no headroom for bursts, so requests queue in the generator.
const SATURATED_SHARE: f64 = 0.9;

/// Fills in the report's sections on generator threads and consumer groups, and the reasons why the result is
/// partial.
pub(super) fn fill(report: &mut RunReport, outcome: &Outcome, plan: &Plan) {
    let threads = outcome.threads.iter().map(|thread| GeneratorThread {
        worker: thread.worker as u32,
        cpu: thread.cpu.map(|cpu| cpu as u32),
        busy_share: thread.busy_share,
        cpu_seconds: thread.cpu_seconds,
    });
    report.generator.threads = threads.collect();
    report.generator.bottleneck = is_saturated(outcome);
    report.consumer_groups = consumer_groups(outcome, plan);
    report.share_groups = outcome.share_groups;
    report.fetch_sessions = plan.fetch_sessions.then_some(outcome.fetch_sessions);
    report.throttling = Some(outcome.throttling);
    report.compression_ratio = outcome.compression_ratio;

    let early_end = missing_workers(outcome)
        .map(|reason| (EarlyEnd::Incomplete, reason))
        .or_else(|| outcome.failure.as_ref().map(|_| (EarlyEnd::Error, "stopped by an error".to_string())))
        .or_else(|| outcome.interrupted.then(|| (EarlyEnd::Interrupted, "interrupted".to_string())));
    if let Some((end, reason)) = early_end {
        report.validity.early_end = Some(end);
        report.partial_reasons.push(reason);
    }
}

/// Returns whether any generator thread is saturated. Threads share no work, so a single saturated thread limits the
/// load.
fn is_saturated(outcome: &Outcome) -> bool {
    outcome.threads.iter().any(|thread| thread.busy_share >= SATURATED_SHARE)
}

fn missing_workers(outcome: &Outcome) -> Option<String> {
    let indexes: Vec<String> = outcome.missing_workers.iter().map(usize::to_string).collect();
    let noun = if indexes.len() == 1 { "worker" } else { "workers" };
    (!indexes.is_empty()).then(|| format!("no result from {noun} {}", indexes.join(", ")))
}

fn consumer_groups(outcome: &Outcome, plan: &Plan) -> Option<ConsumerGroups> {
    let stats = outcome.groups.as_ref()?;
    let memberships = plan.named_groups.iter().filter_map(|group| group.membership).chain(plan.membership);
    let protocols: BTreeSet<String> = memberships.map(|membership| membership.protocol.to_string()).collect();

    Some(ConsumerGroups {
        protocol: Vec::from_iter(protocols).join("+"),
        commits: stats.commit.len(),
        commit_errors: stats.commit_errors,
        commit_us: Percentiles::of(Some(&stats.commit)),
        join_us: Percentiles::of(Some(&stats.join)),
        rebalance_pauses: stats.rebalance_pause.len(),
        rebalance_pause_us: Percentiles::of(Some(&stats.rebalance_pause)),
        coordinator_changes: stats.coordinator_changes,
        lag_records: Percentiles::plain(Some(&stats.lag)),
    })
}

/// Returns the warm-up section of the report.
pub(super) fn warm_up(outcome: &Outcome, plan: &Plan) -> Option<data::WarmUpFacts> {
    let warm_up = outcome.warm_up.as_ref()?;
    let window = |w: &WarmWindow| data::WarmWindowFacts {
        start_s: w.start.as_secs_f64(),
        length_s: w.length.as_secs_f64(),
        records: w.records,
        mb_per_s: w.bytes_per_s() / 1e6,
        p50_us: w.p50_ns.map(|ns| ns as f64 / 1e3),
    };
    Some(data::WarmUpFacts {
        end: warm_up.end,
        untouched: warm_up.untouched as u64,
        before: plan.warm_rule.and_then(|rule| rule.before).as_ref().map(window),
        windows: warm_up.windows.iter().map(window).collect(),
    })
}

pub(super) fn produced(outcome: &Outcome) -> Rates {
    let Counts { records_in, bytes_in, .. } = outcome.measured.counts;
    Rates::of(records_in, bytes_in, outcome.measured.wall)
}

pub(super) fn consumed(outcome: &Outcome, plan: &Plan) -> Option<Rates> {
    let Counts { records_out, bytes_out, .. } = outcome.measured.counts;
    plan.mode.fetches().then(|| Rates::of(records_out, bytes_out, outcome.measured.wall))
}

pub(super) fn caught_up(outcome: &Outcome, plan: &Plan) -> Option<Rates> {
    let Counts { records_caught_up, bytes_caught_up, .. } = outcome.measured.counts;
    let wall = drain_time(outcome, plan).unwrap_or(outcome.measured.wall.saturating_sub(plan.catch_up_after));
    (plan.catch_up > 0).then(|| Rates::of(records_caught_up, bytes_caught_up, wall))
}

/// Returns the drain as the clients saw it. [`RunReport::infer_drain_source`] adds its source.
pub(super) fn drain(outcome: &Outcome, plan: &Plan) -> Option<BacklogDrain> {
    let stats = outcome.drain.as_ref()?;
    let wall_s = caught_up(outcome, plan)?.wall_s.max(1e-9);

    Some(BacklogDrain {
        start_s: plan.catch_up_after.as_secs_f64(),
        time_s: drain_time(outcome, plan).map(|time| time.as_secs_f64()),
        read_share: outcome.measured.counts.records_caught_up as f64 / stats.backlog_records.max(1) as f64,
        generator_busy_share: (stats.busy.as_secs_f64() / wall_s).min(1.0),
        produce_before_us: Percentiles::of(Some(&stats.produce_before)),
        produce_during_us: Percentiles::of(Some(&stats.produce_during)),
        disk_read_ratio: None,
        source: None,
    })
}

/// Returns how long the drain took. An interim outcome may know that before it has counted the drain's last interval.
fn drain_time(outcome: &Outcome, plan: &Plan) -> Option<Duration> {
    outcome.drain.as_ref()?.time.filter(|time| plan.catch_up_after + *time <= outcome.measured.wall)
}

pub(super) fn transactions(outcome: &Outcome, plan: &Plan) -> Option<Transactions> {
    let (protocol, commits) = outcome.transactions.as_ref()?;
    let wall_s = outcome.measured.wall.as_secs_f64().max(1e-9);
    let paused_s = commits.pause.mean() * commits.pause.len() as f64 / 1e9;
    Some(Transactions {
        protocol: *protocol,
        commits: commits.commit.len(),
        commits_per_s: commits.commit.len() as f64 / wall_s,
        records: commits.records,
        records_per_s: commits.records as f64 / wall_s,
        retries: commits.retries,
        commit_us: Percentiles::of(Some(&commits.commit)),
        pause_us: Percentiles::of(Some(&commits.pause)),
        // Cap at 1, because the first pause may have begun before the measurement.
        pause_share: (paused_s / wall_s / plan.producers as f64).min(1.0),
    })
}

pub(super) fn data_check(outcome: &Outcome) -> Check {
    let is_complete =
        outcome.checked && outcome.findings.unchecked == 0 && outcome.missing_workers.is_empty();
    Check {
        verdict: if is_complete { CheckVerdict::Passed } else { CheckVerdict::NotChecked },
        sent: outcome.records_sent,
        acked: outcome.records_acked,
        found: outcome.findings,
    }
}

/// Returns the failover section of the report: the effect of leader loss on clients.
pub(super) fn failover(outcome: &Outcome) -> Option<Failover> {
    outcome.failover.map(|seen| Failover {
        partitions: seen.partitions as u32,
        pause_ms: seen.pause.as_secs_f64() * 1e3,
        lost: seen.lost,
        killed: None,
    })
}

/// The highest share of steal time, and the broker host that had it unless that is this machine.
#[derive(Clone, Copy)]
pub(super) struct StealTime<'a> {
    pub(super) share: f64,
    pub(super) host: Option<&'a str>,
}

/// Returns the largest share of the planned rate that late sends can have cost. At worst, the longest delay was added
/// to every round trip.
fn lost_share_max(outcome: &Outcome, delay: &SendDelay) -> f64 {
    let round_trips = outcome.measured.latency.produce_service.as_ref().filter(|_| !is_saturated(outcome));
    let delayed = round_trips.map_or(1.0, |times| delay.max_us * 1e3 / times.mean().max(1.0));
    delayed + outcome.records_missed as f64 / outcome.records_planned.max(1) as f64
}

/// Determines whether the run is valid, meaning that its results reflect the broker's performance.
pub(super) fn validity(outcome: &Outcome, plan: &Plan, steal: Option<StealTime<'_>>) -> Validity {
    let counts = outcome.measured.counts;
    let late_share = if counts.sends == 0 { 0.0 } else { counts.late_sends as f64 / counts.sends as f64 };
    // Also count records that were never sent, because a generator that stalls until the measurement ends records no
    // late sends.
    let late_share = late_share.max(outcome.records_missed as f64 / outcome.records_planned.max(1) as f64);
    let open = plan.pace.is_open() && plan.mode.produces();
    let rejected: u64 = outcome.errors.iter().map(|(_, records)| records).sum();
    let failed = outcome.unanswered + rejected;
    let (achieved_share, failed_share) = match outcome.records_planned as f64 {
        planned if open && planned > 0.0 => {
            (counts.records_in as f64 / planned, (failed as f64 / planned).min(1.0))
        }
        _ => (1.0, 0.0),
    };
    let mut validity = Validity { late_share, achieved_share, failed_share, ..Validity::default() };
    validity.explained_by_in_flight = !validity.kept_up()
        && failed == 0
        && in_flight::explains_difference(&outcome.measured, outcome.records_planned);
    validity.send_delay = outcome.send_delay.as_ref().map(|delays| {
        let delay = SendDelay::of(delays, &outcome.measured.latency);
        // The error bounds cover only latency, but late sends may also explain a missed rate.
        let explains_rate =
            !validity.kept_up() && validity.shortfall_is_within(lost_share_max(outcome, &delay));
        SendDelay { material: delay.material || explains_rate, ..delay }
    });

    if let Some(reason) = missing_workers(outcome) {
        validity.add(InvalidCause::Other, reason);
    }
    let was_late = open && validity.blames_generator(is_saturated(outcome));
    if was_late {
        let why = if was_mostly_idle(outcome.threads.iter().map(|thread| thread.busy_share)) {
            "the generator was mostly idle, so it probably had to wait for a CPU"
        } else {
            "the generator could not keep up"
        };
        validity.add(
            InvalidCause::LateSends,
            format!(
                "{:.1} % of sends were more than 1 ms behind schedule, enough to change the result: {why}",
                late_share * 100.0
            ),
        );
    }
    if !validity.kept_up() && !outcome.interrupted && outcome.missing_workers.is_empty() {
        let why = if validity.missed_rate_by_failures() {
            "records were rejected or received no response"
        } else if achieved_share < 1.0 && is_saturated(outcome) {
            "the load generator was saturated"
        } else if achieved_share < 1.0 && was_late {
            "the late sends may account for this"
        } else if achieved_share < 1.0 {
            "the rest was still queued or in flight"
        } else {
            "a backlog from the warm-up was cleared during the measurement"
        };
        validity.add(
            InvalidCause::MissedRate,
            format!("{:.1} % of the planned rate was acknowledged: {why}", achieved_share * 100.0),
        );
    }
    let idle = if plan.mode.produces() { counts.records_in == 0 } else { counts.records_out == 0 };
    // Do not blame a stall if rejections or a failure, which are reported below, explain the missing records.
    let idle = idle && outcome.errors.is_empty() && outcome.failure.is_none();
    // Skip workers that have no producer. With fewer producers than workers, the last workers only consume.
    if idle && !outcome.interrupted && outcome.result.slice.index < plan.producers.max(1) {
        let reason = if outcome.budget_spent {
            "the --bytes limit was used up before anything was measured; raise it, or pass --warmup 0s"
        } else {
            "no records were acknowledged or read during the measurement"
        };
        validity.add(InvalidCause::Other, reason);
    }
    if let Some(StealTime { share, host }) = steal.filter(|steal| is_steal_excessive(steal.share)) {
        let host = host.map(|host| format!("on broker host {host}, ")).unwrap_or_default();
        validity.add(InvalidCause::Steal, format!(
            "{host}{:.1} % of CPU time was taken by the hypervisor (steal), for other virtual machines or for \
             this machine's virtual disk",
            share * 100.0
        ));
    }
    for (code, count) in &outcome.errors {
        let code = wire::ErrorCode::from_code(*code);
        let cause = if code == wire::ErrorCode::MessageTooLarge {
            InvalidCause::BatchTooLarge
        } else {
            InvalidCause::FailedRequests
        };
        validity.add(cause, format!("{count} records were rejected with {}", code.name()));
    }
    let unchecked = outcome.findings.unchecked;
    if unchecked > 0 && outcome.all_slices && !outcome.interrupted && outcome.failure.is_none() {
        validity.add(
            InvalidCause::Other,
            format!("{unchecked} records could not be verified: the consumers did not finish"),
        );
    }
    if outcome.unanswered > 0 {
        validity.add(
            InvalidCause::FailedRequests,
            format!("{} received no response", text::units::counted(outcome.unanswered, "record")),
        );
    }
    if let Some(failure) = &outcome.failure {
        validity.add(InvalidCause::Other, failure.to_string());
    }
    Validity { steal_share: steal.map(|steal| steal.share), rejected_records: Some(rejected), ..validity }
}

#[cfg(test)]
mod tests {
    use load::PartialRun;
    use load::interval::LatencyKind;
    use load::recorder::Recorder;

    use super::*;
    use crate::bench::load_options::LoadOptions;
    use crate::bench::resolve::resolve_load;

    const MS: u64 = 1_000_000;

    /// Simulates a measurement from 2 s to 7 s. Each request has ten records, is due at a time in `due_ms`, and is
    /// acknowledged at the time that `acknowledged_ms` returns.
    fn simulated(due_ms: impl Iterator<Item = u64>, acknowledged_ms: fn(u64) -> u64) -> (Outcome, Plan) {
        let options = LoadOptions { rate: Some(100.0), ..LoadOptions::default() };
        let plan = resolve_load(&options, &LoadOptions::default(), "t".to_owned()).plan;
        let mut outcome = Outcome { interrupted: false, ..PartialRun::new(&plan).outcome() };
        let mut recorder = Recorder::new(2_000 * MS, 7_000 * MS, Duration::from_secs(1));
        for (due_ns, now_ns) in due_ms.map(|ms| (ms * MS, acknowledged_ms(ms) * MS)) {
            recorder.cut(now_ns);
            recorder.count(now_ns, Counts { records_in: 10, sends: 1, ..Counts::default() });
            (0..10).for_each(|_| recorder.latency(LatencyKind::Response, due_ns, due_ns, now_ns));
            outcome.records_planned += 10 * u64::from(recorder.measures(due_ns));
        }
        outcome.measured = recorder.finish(7_000 * MS);
        (outcome, plan)
    }

    #[test]
    fn steal_time_on_a_broker_host_invalidates_the_run() {
        let (outcome, plan) = simulated((2_000..7_000).step_by(100), |ms| ms + 40);
        let mut base = report::sample::distributed::run(7).document;
        base.hosts[1].mean.steal_share = 0.05;
        (base.validity.steal_share, base.validity.others_share) = (Some(0.05), None);
        let reasons = crate::bench::assemble::measured(base, &plan, &outcome).document.validity.reasons;
        assert!(reasons.concat().starts_with("on broker host broker2, 5.0 % of CPU time"), "{reasons:?}");
    }

    #[test]
    fn records_in_flight_at_the_start_or_end_do_not_count_as_a_missed_rate() {
        let regular = || (2_000..7_000).step_by(100);
        for (outcome, plan) in [
            simulated(regular().chain([6_980, 6_990]), |ms| ms + 40),
            simulated([1_980, 1_990].into_iter().chain(regular()), |ms| ms + 40),
            simulated(regular(), |ms| ms + 1_500),
        ] {
            let found = validity(&outcome, &plan, None);
            assert!(found.explained_by_in_flight && found.reasons.is_empty(), "{found:?}");
        }
    }

    #[test]
    fn a_growing_backlog_or_a_final_stall_counts_as_a_missed_rate() {
        let brokers: [fn(u64) -> u64; 4] = [
            |ms| ms + ms / 70,
            |ms| ms + ms / 50 + 500,
            |ms| ms * 3,
            |ms| if ms < 6_800 { ms + 1 } else { 7_001 },
        ];
        for broker in brokers {
            let (outcome, plan) = simulated(0..7_000, broker);
            let found = validity(&outcome, &plan, None);
            assert!(found.reasons.concat().contains("the rest was still queued or in flight"), "{found:?}");
        }
    }

    #[test]
    fn a_rate_missed_through_failed_records_is_not_blamed_on_late_sends() {
        let (mut outcome, plan) = simulated((2_000..7_000).step_by(100), |ms| ms + 5);
        (outcome.measured.counts.records_in, outcome.measured.counts.late_sends) = (400, 12);
        assert!(validity(&outcome, &plan, None).reasons[1].ends_with("the late sends may account for this"));
        outcome.unanswered = 100;
        let reasons = validity(&outcome, &plan, None).reasons;
        assert!(reasons[0].ends_with("records were rejected or received no response"), "{reasons:?}");
    }

    #[test]
    fn delays_far_below_the_round_trip_do_not_explain_a_missed_rate() {
        for (round_trip_ms, cause) in
            [(500, "the rest was still queued or in flight"), (5, "may account for this")]
        {
            let (mut outcome, plan) = simulated(0..7_000, |ms| ms + ms / 10 + 500);
            outcome.measured.counts.late_sends = 1_000;
            outcome.send_delay.insert(load::interval::latency_histogram()).record(3 * MS).unwrap();
            let service = &mut outcome.measured.latency.produce_service;
            service.insert(load::interval::latency_histogram()).record(round_trip_ms * MS).unwrap();
            let reasons = validity(&outcome, &plan, None).reasons;
            assert!(reasons.concat().ends_with(cause), "{reasons:?}");
        }
    }

    #[test]
    fn late_sends_invalidate_a_run_only_if_their_delay_is_material() {
        for (delay_ms, valid) in [(3, true), (30, false)] {
            let (mut outcome, plan) = simulated((2_000..6_900).step_by(10), |ms| ms + 50);
            outcome.measured.counts.late_sends = 10;
            let delays = outcome.send_delay.insert(load::interval::latency_histogram());
            delays.record_n(0, 4_800).unwrap();
            delays.record_n(delay_ms * MS, 100).unwrap();
            let found = validity(&outcome, &plan, None);
            assert_eq!(found.reasons.is_empty(), valid, "{found:?}");
            let bounds = found.send_delay.unwrap().bounds;
            let low_ms: Vec<u64> = bounds.iter().map(|bounds| (bounds.low_us / 1e3).round() as u64).collect();
            assert_eq!(low_ms, [50, 50, 50 - delay_ms]);
        }
    }

    #[test]
    fn a_byte_limit_that_the_warm_up_spent_is_named() {
        let (mut outcome, plan) = simulated(0..100, |ms| ms + 1);
        for spent in [false, true] {
            outcome.budget_spent = spent;
            assert_eq!(validity(&outcome, &plan, None).reasons.concat().contains("--warmup 0s"), spent);
        }
    }

    #[test]
    fn unchecked_records_invalidate_a_whole_run_but_not_one_workers_result() {
        let plan = resolve_load(&LoadOptions::default(), &LoadOptions::default(), "t".to_owned()).plan;
        for (unchecked, all_slices, valid) in [(0, true, true), (7, true, false), (7, false, true)] {
            let mut outcome = Outcome { all_slices, interrupted: false, ..PartialRun::new(&plan).outcome() };
            outcome.measured.counts.records_in = 1;
            outcome.findings.unchecked = unchecked;
            let reasons = validity(&outcome, &plan, None).reasons;
            assert_eq!(reasons.is_empty(), valid, "{reasons:?}");
        }
    }

    #[test]
    fn rejected_records_are_counted_without_the_unanswered_ones() {
        let (mut outcome, plan) = simulated(0..100, |ms| ms + 1);
        outcome.unanswered = 100;
        assert_eq!(validity(&outcome, &plan, None).rejected_records, Some(0));

        outcome.errors = vec![(10, 4), (87, 5)];
        assert_eq!(validity(&outcome, &plan, None).rejected_records, Some(9));
    }
}
