//! The criteria for a valid run, and the advice for a noisy or invalid one.

use text::units;

use super::suggestion;
use crate::RunReport;
use crate::judge::{LATE_REACH, LoadShape};
use crate::run::cause::InvalidCause;
use crate::run::data::{CheckVerdict, RATE_TOLERANCE, Verdict};
use crate::run::document::Validity;
use crate::traffic::faults::RECOVERY_TIME;

pub use super::suggestion::command;

/// Up to this fraction of late sends, a run is valid regardless of its error bounds.
const LATE_SHARE_MAX: f64 = 0.01;

/// Steal time is averaged over this many of the run's CPUs, those that lost the most. A request needs a generator
/// thread and a broker thread, and idle CPUs elsewhere do not make up for a stall of either.
pub const STEAL_CPUS: usize = 2;
const ACHIEVED_SHARE_MIN: f64 = 1.0 - RATE_TOLERANCE;

/// Maximum fraction of CPU steal time in a valid run. Above it, results reflect the host as much as the broker.
const STEAL_SHARE_MAX: f64 = 0.02;

/// Returns whether the generator sent late so often that the send delay may invalidate the run.
pub fn is_late(late_share: f64) -> bool {
    late_share > LATE_SHARE_MAX
}

impl Validity {
    /// Returns whether the acknowledged rate matched the planned rate.
    pub fn kept_up(&self) -> bool {
        self.explained_by_in_flight
            || (ACHIEVED_SHARE_MIN..=2.0 - ACHIEVED_SHARE_MIN).contains(&self.achieved_share)
    }

    /// Returns whether the failed records alone explain why the planned rate was missed.
    pub fn missed_rate_by_failures(&self) -> bool {
        self.achieved_share < ACHIEVED_SHARE_MIN && self.failed_share > RATE_TOLERANCE
    }

    /// Returns whether the run would have reached its planned rate without a disturbance that cost `share` of the
    /// throughput.
    pub fn shortfall_is_within(&self, share: f64) -> bool {
        self.kept_up()
            || (!self.missed_rate_by_failures() && self.achieved_share + share >= ACHIEVED_SHARE_MIN)
    }

    /// Returns whether the load generator's late sends invalidate the run. A delay that was not measured counts as
    /// material.
    pub fn blames_generator(&self, is_saturated: bool) -> bool {
        self.suspects_generator(is_saturated) && self.send_delay.as_ref().is_none_or(|delay| delay.material)
    }

    /// Returns whether sends were late often enough to matter. They were not if the generator was unsaturated and the
    /// cluster missed the rate by more than the late sends explain.
    pub fn suspects_generator(&self, is_saturated: bool) -> bool {
        is_late(self.late_share) && (is_saturated || self.shortfall_is_within(self.late_share * LATE_REACH))
    }

    /// The largest share of the measurement for which steal time may have stopped the broker; `None` if steal time was low.
    pub fn stalled_share(&self) -> Option<f64> {
        self.steal_share.filter(|share| is_steal_excessive(*share)).map(|share| share * STEAL_CPUS as f64)
    }

    /// Explains in parentheses why a rate outside the tolerance is accepted. Empty if there is nothing to explain.
    pub fn in_flight_note(&self) -> &'static str {
        if self.explained_by_in_flight { " (the difference was in flight)" } else { "" }
    }
}

/// [`Validity::blames_generator`] for a report.
pub fn generator_was_late(document: &RunReport) -> bool {
    document.validity.blames_generator(document.generator.bottleneck)
}

/// Returns whether every generator thread was busy for less than half of the time, so that overload cannot explain
/// late sends.
pub fn was_mostly_idle(busy_shares: impl Iterator<Item = f64>) -> bool {
    busy_shares.reduce(f64::max).is_some_and(|busiest| busiest < 0.5)
}

/// Returns whether CPU steal time was too high for a valid run.
pub fn is_steal_excessive(steal_share: f64) -> bool {
    steal_share > STEAL_SHARE_MAX
}

/// Describes high CPU steal time and late sends.
pub(crate) fn disturbances(document: &RunReport) -> Vec<String> {
    let steal = document.validity.steal_share.filter(|share| is_steal_excessive(*share));
    let steal = steal.map(|share| format!("CPU steal time was {}", units::percent(share)));
    let late = generator_was_late(document)
        .then(|| format!("{} of sends were late", units::percent(document.validity.late_share)));
    steal.into_iter().chain(late).collect()
}

/// Says what made a run noisy, and what follows for its deciding figures. Returns `None` for any other run.
pub fn noise_sentence(document: &RunReport) -> Option<String> {
    if !document.is_noisy() {
        return None;
    }

    let (validity, causes) = (&document.validity, document.invalid_causes());
    let steal = validity.steal_share.filter(|_| causes.contains(&InvalidCause::Steal));
    let steal = steal.map(|share| format!("CPU steal time was {}", units::percent(share)));
    let late = causes.contains(&InvalidCause::LateSends);
    let late = late.then(|| format!("{} of sends were late", units::percent(validity.late_share)));

    let effect = match document.facts().load {
        LoadShape::ClosedLoop | LoadShape::ReadOnly => "throughput is a lower bound",
        LoadShape::FixedRate | LoadShape::ShareOfMax => "latencies are upper bounds",
    };
    let causes: Vec<String> = steal.into_iter().chain(late).collect();
    Some(format!("{}, so {effect}", causes.join(" and ")))
}

/// Returns each of `validity.reasons` with its label, `noisy` or `invalid`.
pub fn labelled_reasons(document: &RunReport) -> impl Iterator<Item = (&'static str, &String)> {
    let label = |cause: InvalidCause| if cause.is_noise() { "noisy" } else { "invalid" };
    document.invalid_causes().into_iter().map(label).zip(&document.validity.reasons)
}

/// Returns whether CPU steal time is the only reason that the run is invalid. Late sends are attributed to it unless
/// the generator was saturated.
pub fn is_only_steal(document: &RunReport) -> bool {
    document.is_noisy()
        && document.validity.stalled_share().is_some()
        && !(generator_was_late(document) && document.generator.bottleneck)
}

/// The usable results of an invalid run, and suggested next steps.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InvalidRunAdvice {
    /// The results that are still usable.
    pub holds: Vec<String>,
    /// Suggested next steps, each with a reason and a command.
    pub next: Vec<(String, String)>,
}

/// Returns advice for a noisy or invalid run. Returns `None` for a valid run or a failed data check.
pub fn rest(document: &RunReport) -> Option<InvalidRunAdvice> {
    if document.verdict != Verdict::Invalid {
        return None;
    }
    let validity = &document.validity;
    let (taken, late) =
        (is_steal_excessive(validity.steal_share.unwrap_or(0.0)), generator_was_late(document));
    let mut holds = Vec::new();
    if document.check.verdict == CheckVerdict::Passed {
        let read = units::grouped(document.check.found.read);
        holds.push(format!("the data check passed: {read} records were {}", document.verified_property()));
    }
    let moved = document.throughput_read.filter(|_| document.throughput.records == 0);
    let moved = moved.unwrap_or(document.throughput);
    if moved.records > 0 {
        let rate = units::significant(moved.mb_per_s);
        holds.push(format!("throughput is a lower bound: the broker can handle at least {rate} MB/s"));
    }
    let p99 = document.produce.response_us.or(document.fetch_us).and_then(|us| us.p99);
    if let Some(us) = p99.filter(|_| (taken || late) && validity.kept_up()) {
        let p99 = units::latency((us * 1e3) as u64);
        holds.push(format!("latencies are upper bounds: without interference, p99 is at most {p99}"));
    }
    Some(InvalidRunAdvice { holds, next: next_steps(document, moved.records_per_s) })
}

/// Suggested commands with their reasons, for an invalid run that reached `records_per_s`.
fn next_steps(document: &RunReport, records_per_s: f64) -> Vec<(String, String)> {
    let validity = &document.validity;
    let taken = validity.stalled_share().is_some_and(|share| validity.shortfall_is_within(share));
    let late = generator_was_late(document);
    if document.generator.workers.iter().any(|worker| worker.lost) {
        return vec![(
            "check the hosts of the lost workers and repeat the run".to_string(),
            command(document, "", &[]),
        )];
    }
    if document.invalid_causes().contains(&InvalidCause::BatchTooLarge) {
        let why = "send smaller batches, or raise the limit with --topic-config max.message.bytes=BYTES";
        let smaller = [("record-size", "1KiB".to_string()), ("batch-size", "16KiB".to_string())];
        return vec![(why.to_string(), command(document, "", &smaller))];
    }
    if document.invalid_causes().contains(&InvalidCause::TooShortAfterFault) {
        let why = "the run was too short after the fault, so give the cluster time to recover";
        let longer = ("duration", format!("{:.0}s", document.duration_s + RECOVERY_TIME.as_secs_f64()));
        return vec![(why.to_string(), command(document, "", &[longer]))];
    }
    let mut next = Vec::new();
    let rate = document.load.arrivals.records_per_s().unwrap_or(records_per_s);
    let half = ("rate", format!("{:.0}", (rate / 2.0).max(1.0)));
    let produces = document.throughput.records > 0;
    if late && !taken && was_mostly_idle(document.generator.threads.iter().map(|thread| thread.busy_share)) {
        next.push(if produces {
            let why = "stop other programs on this host, or halve the load";
            (why.to_string(), command(document, "", &[half]))
        } else {
            ("stop other programs on this host, and repeat the run".to_string(), command(document, "", &[]))
        });
    } else if produces && (taken || late) {
        let why = if taken {
            "halve the load to reduce CPU steal time"
        } else {
            "halve the load so that the load generator can keep up"
        };
        next.push((why.to_string(), command(document, "", &[half])));
    } else if produces && !validity.kept_up() && document.quota_limit().is_none() {
        let why = "find the highest rate that this broker can sustain".to_string();
        next.push((why, command(document, "search", &[])));
    }
    if taken && !suggestion::is_remote(document) {
        next.push((
            "run without disk I/O; if CPU steal time drops, this machine's virtual disk causes it and \
             retrying later will not help"
                .to_string(),
            command(document, "null", &[]),
        ));
    }
    if taken {
        next.push((
            "to evaluate a change, use interleaved runs, in which steal time affects both sides equally"
                .to_string(),
            suggestion::compare_command(document),
        ));
    }
    if next.is_empty() {
        next.push(("repeat the run".to_string(), command(document, "", &[])));
    }
    next
}

/// Formats one suggested command and its reason for a terminal.
pub fn next_text((why, command): &(String, String)) -> String {
    format!(" next: {why}:\n   {command}\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;
    use crate::traffic::generator::GeneratorThread;

    /// Returns the report of an invalid sample run with the given steal time and achieved rate.
    fn run(steal_share: f64, achieved_share: f64) -> RunReport {
        let mut run = sample::run(7);
        let validity = &mut run.document.validity;
        (validity.steal_share, validity.achieved_share) = (Some(steal_share), achieved_share);
        validity.send_delay = None;
        let cause = match (validity.kept_up(), validity.stalled_share()) {
            (false, _) => InvalidCause::MissedRate,
            (true, Some(_)) => InvalidCause::Steal,
            (true, None) => InvalidCause::Other,
        };
        validity.add(cause, "a reason");
        run.with_derived_fields().document
    }

    #[test]
    fn a_run_with_steal_time_lists_its_data_check_and_bounds_as_usable_results() {
        let document = run(0.05, 1.0);
        assert!(is_only_steal(&document));
        let rest = rest(&document).expect("it does not count");
        for (holds, words) in rest.holds.iter().zip(["data check", "lower bound", "upper bounds"]) {
            assert!(holds.contains(words), "{holds}");
        }
        assert_eq!(rest.holds.len(), 3);
        let rate = document.load.arrivals.records_per_s().expect("the sample is an open loop");
        let (_, command) = &rest.next[0];
        assert!(command.ends_with(&format!("--rate {:.0}", rate / 2.0)), "{command}");
        assert_eq!(command.matches("rate").count(), 1, "{command}");
        assert!(rest.next.iter().any(|(_, command)| command.starts_with("ringlog bench null")));
    }

    #[test]
    fn steal_time_explains_late_sends_unless_the_generator_was_saturated() {
        let mut document = run(0.05, 1.0);
        document.validity.add(InvalidCause::Other, "a second reason");
        assert!(!is_only_steal(&document));
        assert!(!document.is_noisy());
        document.validity.late_share = 0.04;
        document.validity.causes[1] = InvalidCause::LateSends;
        assert!(document.is_noisy());
        assert!(is_only_steal(&document));
        document.generator.bottleneck = true;
        assert!(!is_only_steal(&document));
    }

    #[test]
    fn every_suggested_command_for_a_remote_run_targets_the_same_brokers() {
        for mut document in [run(0.05, 1.0), run(0.0, 0.5), run(0.0, 1.0)] {
            document.command_line.push_str(" --brokers b1:9092");
            for (_, command) in rest(&document).expect("it is invalid").next {
                assert!(command.contains("--brokers b1:9092") && !command.contains("null"), "{command}");
            }
        }
    }

    #[test]
    fn run_that_missed_its_rate_has_no_upper_bounds_and_suggests_a_search() {
        assert_eq!(rest(&run(0.04, 0.5)), rest(&run(0.0, 0.5)), "this steal time explains too little");
        let rest = rest(&run(0.0, 0.5)).expect("it does not count");
        assert!(rest.holds.iter().all(|holds| !holds.contains("upper bound")), "{rest:?}");
        assert!(rest.next[0].1.starts_with("ringlog bench search"), "{rest:?}");
        assert!(!rest.next[0].1.contains("--rate"), "{rest:?}");
    }

    #[test]
    fn advice_addresses_the_cause_first_and_suggests_a_lower_rate_after_late_sends() {
        for (achieved_share, busy_share, advice) in [
            (0.5, 0.1, "find the highest rate"),
            (1.0, 0.1, "stop other programs"),
            (0.95, 0.1, "stop other programs"),
            (0.5, 0.95, "halve the load"),
        ] {
            let mut document = run(0.0, achieved_share);
            (document.validity.late_share, document.generator.bottleneck) = (0.05, busy_share > 0.9);
            document.generator.threads =
                vec![GeneratorThread { worker: 0, cpu: None, busy_share, cpu_seconds: 1.0 }];
            let next = rest(&document).expect("it is invalid").next;
            assert!(next[0].0.starts_with(advice), "{next:?}");
            let halves = next.iter().any(|(why, _)| why.contains("halve the load"));
            assert_eq!(halves, advice != "find the highest rate", "{next:?}");
        }
    }

    #[test]
    fn valid_runs_and_failed_data_checks_get_no_advice() {
        assert_eq!(rest(&sample::run(7).document), None);
        let mut run = sample::run(7);
        run.document.check.found.lost = 1;
        assert_eq!(rest(&run.with_derived_fields().document), None);
    }
}
