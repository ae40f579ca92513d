//! The result of a failure test, with which a run, a rate of a search and a side of a comparison all lead.

use load::plan::Acks;
use serde::{Deserialize, Serialize};
use text::units;

use super::fault_cause::listed;
use super::faults::Faults;
use crate::RunReport;
use crate::compare::stats;
use crate::run::data::CheckVerdict;

/// The effect of the faults in one run, or its medians over several runs.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct FaultOutcome {
    /// The longest wait for an acknowledgement. `None` if a broker was only down throughout.
    pub pause_ms: Option<f64>,
    /// The p99 of response time while the cluster was degraded.
    pub degraded_p99_us: Option<f64>,
    /// The time until the load was normal.
    pub recovery_s: Option<f64>,
    /// The time until the ISRs were full.
    pub isr_recovery_s: Option<f64>,
    /// What failed, these figures and the result of the data check, without a full stop.
    pub sentence: String,
}

/// A figure's median over the runs that have it.
struct MedianOfRuns {
    value: Option<f64>,
    /// The runs without a value are usually the worst, so the median must not stand for them.
    shortfall: String,
}

impl MedianOfRuns {
    fn of(values: impl Iterator<Item = Option<f64>>) -> Self {
        let values: Vec<_> = values.collect();
        let known: Vec<f64> = values.iter().flatten().copied().collect();
        let shortfall = shortfall(known.len(), values.len()).map(|words| format!(" {words}"));
        Self { value: stats::median(known), shortfall: shortfall.unwrap_or_default() }
    }

    fn phrase(&self, words: impl FnOnce(f64) -> String) -> Option<String> {
        Some(words(self.value?) + &self.shortfall)
    }
}

/// Qualifies a figure that only `known` of the `runs` have.
pub fn shortfall(known: usize, runs: usize) -> Option<String> {
    (known < runs).then(|| format!("in only {known} of {runs} runs"))
}

/// Describes what failed in the first of these runs. Later runs may choose other victims.
pub fn cause<'a>(reports: impl IntoIterator<Item = &'a RunReport>) -> Option<String> {
    let mut causes = reports.into_iter().filter_map(|report| report.faults.as_ref()).map(Faults::cause);
    let first = causes.next()?;
    Some(if causes.all(|other| other == first) { first } else { format!("{first} (in the first run)") })
}

impl FaultOutcome {
    /// Returns `None` if none of the runs had faults.
    pub fn of(reports: &[&RunReport]) -> Option<Self> {
        let cause = cause(reports.iter().copied())?;
        let faults = || reports.iter().filter_map(|report| report.faults.as_ref());

        let pause = MedianOfRuns::of(reports.iter().map(|report| pause_ms(report)));
        let degraded_p99 = MedianOfRuns::of(faults().map(|faults| faults.degraded?.response_us?.p99));
        let recovery = MedianOfRuns::of(faults().map(|faults| faults.recovery_s));
        let isr_recovery = MedianOfRuns::of(faults().map(|faults| faults.isr_recovery_s));

        let is_unrecovered = faults().any(|faults| faults.unrecovered_s().is_some());
        let effects = [
            pause.phrase(|ms| format!("the longest pause was {}", units::with_unit(ms, "ms"))),
            degraded_p99.phrase(|us| format!("p99 was {} while degraded", units::with_unit(us, "us"))),
            recovery.phrase(recovered).or(is_unrecovered.then(|| "the load did not recover".to_owned())),
            isr_recovery.phrase(isrs_full).or_else(|| under_replicated(reports)),
            Some(data(reports)),
        ];
        let effects: Vec<String> = effects.into_iter().flatten().collect();

        Some(Self {
            pause_ms: pause.value,
            degraded_p99_us: degraded_p99.value,
            recovery_s: recovery.value,
            isr_recovery_s: isr_recovery.value,
            sentence: format!("{cause}: {}", listed(&effects, ", and ")),
        })
    }
}

/// A broker that is down from the start interrupts nothing. Older reports have the pause only in `failover`.
fn pause_ms(report: &RunReport) -> Option<f64> {
    let faults = report.faults.as_ref().filter(|_| report.has_timed_faults())?;
    faults.pause_ms.or(report.failover.as_ref().map(|failover| failover.pause_ms))
}

fn recovered(seconds: f64) -> String {
    // The pause can still be long: it may have delayed too few records to raise p99, or have been a later spike.
    if seconds == 0.0 {
        return "there was no lasting effect".to_owned();
    }
    format!("latency was normal after {seconds:.1} s")
}

fn isrs_full(seconds: f64) -> String {
    if seconds == 0.0 {
        return "every ISR was full at each reading".to_owned();
    }
    format!("the ISRs were full after {seconds:.1} s")
}

fn under_replicated(reports: &[&RunReport]) -> Option<String> {
    let last_readings = reports.iter().filter_map(|report| report.replicas.as_ref()?.points.last());
    let partitions = last_readings.map(|point| point.under_replicated).max()?;
    (partitions > 0).then(|| format!("{} remained under-replicated", units::counted(partitions, "partition")))
}

/// Adds up the runs, because a median would hide a loss in one of them.
fn data(reports: &[&RunReport]) -> String {
    let lost: u64 = reports.iter().map(|report| report.check.found.lost).sum();
    let duplicated: u64 = reports.iter().map(|report| report.check.found.duplicate).sum();
    if lost == 0 && duplicated == 0 {
        let is_unchecked = reports.iter().any(|report| report.check.verdict == CheckVerdict::NotChecked);
        let words =
            if is_unchecked { "not every record was checked" } else { "no record was lost or duplicated" };
        return words.to_owned();
    }

    let scope = if reports.len() > 1 { " in all runs together" } else { "" };
    let explanation = reports.iter().find_map(|report| report.loss_explanation()).unwrap_or_default();
    let verb = if lost == 1 { "was" } else { "were" };
    let lost = units::counted(lost, "record");
    format!("{lost} {verb} lost and {} duplicated{scope}{explanation}", units::grouped(duplicated))
}

impl RunReport {
    /// If the producers' `acks` setting permits the loss in this run, says so in parentheses.
    pub(crate) fn loss_explanation(&self) -> Option<&'static str> {
        let has_changed_leaders = self.failover.is_some() && self.replicas.is_some();
        (self.check.found.lost > 0 && self.load.acks == Acks::Leader && has_changed_leaders)
            .then_some(" (acks=1 does not wait for followers, so a new leader can lack acknowledged records)")
    }
}
