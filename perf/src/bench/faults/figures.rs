//! Derives the figures of a failure test from its steps, intervals and ISR readings.

use load::interval::Interval;
use report::RunReport;
use report::broker::cluster::KilledBroker;
use report::broker::replicas::ReplicaPoint;
use report::traffic::faults::{FaultAction, FaultCommand, FaultPeriod, Faults};

/// Adds `faults` with their figures to a report that has the load's results and the ISR readings.
pub(super) fn add(mut faults: Faults, report: &mut RunReport, intervals: &[Interval]) {
    let readings = report.replicas.as_ref().map_or(&[][..], |health| &health.points);
    faults.pause_ms = pause_ms(&faults, report);
    faults.degraded = degraded(&faults, readings, intervals);
    faults.isr_recovery_s = isr_recovery_s(&faults, readings);

    // These come from the counters of the processes that the run began with.
    if faults.commands.iter().any(FaultCommand::has_restarted_broker) {
        report.broker.cpu_seconds = None;
        report.broker.runnable_share = None;
        report.validity.others_share = None;
    }
    if let Some(failover) = &mut report.failover {
        failover.killed = faults.commands.iter().find_map(killed);
    }
    report.events.extend(faults.commands.iter().filter_map(FaultCommand::event));
    report.faults = Some(faults);
}

fn killed(step: &FaultCommand) -> Option<KilledBroker> {
    let broker = step.broker.filter(|_| step.action == Some(FaultAction::Kill))?;
    Some(KilledBroker { node: broker.id, led: broker.led, after_s: step.started_s? })
}

/// The longest wait for an acknowledgement since the first step. A short freeze or a clean handover has no failover,
/// and only the failover includes records that were given up.
fn pause_ms(faults: &Faults, report: &RunReport) -> Option<f64> {
    faults.commands.iter().find_map(|step| step.started_s)?;

    let max_us = |period: Option<FaultPeriod>| Some(period?.response_us?.max);
    let periods = faults.commands.iter().flat_map(|step| [step.effect.during, step.effect.after]);
    let of_run = report.produce.response_us.map(|us| us.max).filter(|us| Some(*us) > max_us(faults.before));
    let of_failover = report.failover.as_ref().map(|failover| failover.pause_ms * 1e3);
    periods.filter_map(max_us).chain(of_run).chain(of_failover).reduce(f64::max).map(|us| us / 1e3)
}

/// Merges the intervals in which a step ran, a broker was down, the load had not recovered from one, or an ISR was not full.
fn degraded(faults: &Faults, readings: &[ReplicaPoint], intervals: &[Interval]) -> Option<FaultPeriod> {
    let steps = &faults.commands;
    let first_s = steps.iter().filter_map(|step| step.started_s).reduce(f64::min)?;

    let mut sum: Option<Interval> = None;
    for interval in intervals.iter().filter(|interval| interval.end().as_secs_f64() > first_s) {
        let start_s = interval.start.as_secs_f64();
        let end_s = interval.end().as_secs_f64();
        let overlaps = |step: &FaultCommand| {
            let length_s = step.took_s.zip(step.effect.recovery_s).map_or(f64::INFINITY, |(a, b)| a.max(b));
            // The margin keeps a rounding error from adding the first normal interval.
            step.started_s.is_some_and(|at_s| at_s < end_s && at_s + length_s > start_s + 1e-6)
        };
        let latest = readings[..readings.partition_point(|point| point.at_s < end_s)].last();
        let has_full_isrs = latest.is_none_or(|point| point.under_replicated == 0);
        if has_full_isrs && !steps.iter().any(overlaps) && faults.brokers_down_at(start_s) == 0 {
            continue;
        }

        let sum = sum.get_or_insert_with(|| Interval { start: interval.start, ..Interval::default() });
        sum.add(interval);
        sum.length += interval.length;
    }
    sum.as_ref().map(FaultPeriod::from)
}

/// The longest time from a step, usually a repair, until the ISRs were full. `None` unless they were at the end.
fn isr_recovery_s(faults: &Faults, readings: &[ReplicaPoint]) -> Option<f64> {
    let steps = &faults.commands;
    let last = readings.last()?;
    let has_ended = |step: &FaultCommand| Some(step.started_s? + step.took_s? <= last.at_s);
    let is_settled = steps.iter().all(|step| step.action.is_none() || has_ended(step) == Some(true));
    if last.under_replicated > 0 || faults.brokers_left_down() > 0 || !is_settled {
        return None;
    }

    // Each turn of a rolling restart lasts until the ISRs are full, which it measures more precisely.
    let is_rolling = |step: &FaultCommand| step.action == Some(FaultAction::RollingRestart);
    let mut longest =
        steps.iter().filter(|step| is_rolling(step)).filter_map(|step| step.took_s).fold(0.0, f64::max);

    let is_repair = |step: &FaultCommand| step.action.is_some_and(FaultAction::is_repair);
    let mut last_full_s = 0.0;
    for pair in readings.windows(2) {
        if pair[0].under_replicated == 0 {
            last_full_s = pair[0].at_s;
            continue;
        }
        if pair[1].under_replicated > 0 {
            continue;
        }

        // If faults overlap, the broker that returned first may be the last to catch up.
        let earlier = || steps.iter().filter(|step| step.started_s.is_some_and(|at_s| at_s < pair[1].at_s));
        let first_repair = earlier().find(|step| is_repair(step) && step.started_s >= Some(last_full_s));
        let cause = first_repair.or_else(|| earlier().next_back());
        if let Some(started_s) = cause.filter(|step| !is_rolling(step)).and_then(|step| step.started_s) {
            longest = longest.max(pair[1].at_s - started_s);
        }
    }
    Some(longest)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use load::interval::LatencyKind;
    use report::broker::replicas::ReplicaHealth;
    use report::traffic::faults::AffectedBroker;

    use super::super::timeline::FaultTimeline;
    use super::*;
    use crate::bench::resolve::resolve_load;
    use crate::bench::workload::parse;

    /// Runs `fault`, whose steps take half a second. Each character is a second. In `latency`, `.` is 2 ms, `s` is 8 ms,
    /// `P` is 700 ms and `L` is 900 ms. In `isr`, `u` is a reading with under-replicated partitions.
    fn measured(fault: &str, latency: &str, isr: &str) -> Faults {
        let workload =
            parse(&format!("nodes = 3\nfault = '{fault}'\nduration = '{}s'", latency.len())).unwrap();
        let load = resolve_load(&Default::default(), &workload, String::new());
        let steps = load.faults.steps(load.plan.duration);
        let broker = Some(AffectedBroker { id: 2, led: 2, was_controller: false });
        let mut timeline = FaultTimeline::new(&steps, load.faults.down().and(broker), &load.plan);

        let mut whole = Interval::default();
        let mut intervals = Vec::new();
        for (second, symbol) in (0..).zip(latency.chars()) {
            let start = Duration::from_secs(second);
            if let Some(index) = steps.iter().position(|step| step.at == start) {
                timeline.start(index, start, broker);
                timeline.finish(index, start + Duration::from_millis(500), None);
            }

            let ms = [2, 8, 700, 900][".sPL".find(symbol).unwrap()];
            let mut interval = Interval { start, length: Duration::from_secs(1), ..Interval::default() };
            interval.counts.records_in = 3_000;
            interval.latency.of_mut(LatencyKind::Response).record_n(ms * 1_000_000, 3_000).unwrap();
            timeline.add(&interval);
            whole.merge(&interval);
            intervals.push(interval);
        }

        let point = |(second, symbol): (u32, char)| ReplicaPoint {
            at_s: f64::from(second) + 0.75,
            under_replicated: u64::from(symbol == 'u'),
            lag_change_records: None,
        };
        let mut report = report::sample::run(7).document;
        report.failover = None;
        report.produce.response_us = FaultPeriod::from(&whole).response_us;
        report.replicas = Some(ReplicaHealth::of(6, (0..).zip(isr.chars()).map(point).collect(), 3e3));
        add(timeline.faults(), &mut report, &intervals);
        report.faults.unwrap()
    }

    #[test]
    fn the_figures_cover_the_time_from_a_fault_to_the_end_of_its_repair() {
        let kill = "kill@3s,restart@7s";
        for (fault, latency, isr, pause_ms, degraded_s, recovery_s, isr_recovery_s) in [
            (kill, "...Psssss...", "...uuuuuu...", 700.0, 6.0, Some(1.0), Some(2.75)),
            (kill, "...Pssssssss", "...uuuuuuuuu", 700.0, 9.0, Some(1.0), None),
            // The failure did not cause an earlier spike.
            ("kill@11s,restart@12s", ".L.........P..", "...........u..", 700.0, 2.0, Some(1.0), Some(0.75)),
            // The ISRs are still full only because the cluster has not noticed.
            ("kill@3s", "...PP", ".....", 700.0, 2.0, None, None),
            // A second with normal latency and a stale reading counts too, because the broker is down.
            (kill, "...P........", ".....uuuu...", 700.0, 6.0, Some(1.0), Some(2.75)),
            ("freeze@3s,resume@5s", "...PPL..", "........", 900.0, 3.0, Some(3.0), Some(0.0)),
            ("rolling-restart@3s", "...s.s.s.", "...u.....", 8.0, 3.0, Some(0.0), Some(0.5)),
            ("down", "sss", "uuu", 8.0, 3.0, None, None),
        ] {
            let faults = measured(fault, latency, isr);
            let found = (faults.pause_ms.unwrap().round(), faults.degraded.unwrap().length_s);
            assert_eq!(found, (pause_ms, degraded_s), "{fault} {latency}");
            assert_eq!(
                (faults.recovery_s, faults.isr_recovery_s),
                (recovery_s, isr_recovery_s),
                "{fault} {latency}"
            );
        }
    }

    #[test]
    fn the_isr_time_counts_from_the_first_repair_since_the_isrs_were_full() {
        let overlapping = measured("kill@2s,kill@3s,restart@5s,restart@8s", "..PPPPPPP...", "..uuuuuuu...");
        let separate = measured("kill@2s,restart@3s,kill@6s,restart@8s", "..P...P.....", "..uu..uuuu..");
        assert_eq!([overlapping.isr_recovery_s, separate.isr_recovery_s], [Some(4.75), Some(2.75)]);
    }
}
