//! Converts the outcome of a run into its entry in a row.

use std::collections::BTreeMap;

use deploy::disk_idle::DiskIdleWait;
use load::warm::WarmEnd;
use report::assess::judgement::RunProblem;
use report::run::data::{GENERATOR_SHARE_MAX, Verdict};
use report::run::document::RunReport;
pub(super) use report::versus::document::{ENDED_EARLY, FAILED};
use report::versus::document::{RunConditions, Side, SlotDocument, SlotTime};
use text::units;

use super::figures;
use super::footprint::Footprint;
use super::schedule::ScheduledRun;
use super::suite::{Row, Suite};

/// A run ended early if it measured for less than this share of its duration.
const COMPLETE_SHARE: f64 = 0.95;

/// The result of one run, before it is added to the rows that share it.
#[derive(Debug)]
pub(super) struct RunOutcome {
    pub(super) tries: u32,
    pub(super) report: Result<RunReport, String>,
    pub(super) footprint: Option<Footprint>,
    /// `None` for an existing cluster.
    pub(super) quiet: Option<DiskIdleWait>,
    pub(super) bytes_max: u64,
    pub(super) time: SlotTime,
}

impl RunOutcome {
    /// Returns the entry for one side of `row`. `ceiling` is the load generator's maximum in MB/s.
    pub(super) fn document(
        &self,
        suite: &Suite,
        run: &ScheduledRun<'_>,
        (row, side): (&Row, Side),
        ceiling: Option<f64>,
    ) -> SlotDocument {
        let mut slot = SlotDocument {
            pair: run.pair,
            side,
            folder: run.folder(),
            tries: self.tries,
            verdict: FAILED.to_string(),
            notes: self.report.as_ref().err().into_iter().cloned().collect(),
            disturbed: None,
            conditions: RunConditions::default(),
            warm_up: None,
            quiet: self.quiet,
            time: self.time,
            bytes_max: self.bytes_max,
            values: BTreeMap::new(),
        };
        let notes = &mut slot.notes;
        if let Some(quiet) = self.quiet.filter(|quiet| !quiet.reached) {
            let what = if quiet.space_back { "the disk was not idle" } else { "disk space was not freed" };
            notes.push(format!("{what} after {:.0} s", quiet.seconds));
        }
        let Ok(report) = &self.report else { return slot };
        slot.verdict = match report.verdict {
            Verdict::Valid => "valid",
            Verdict::Invalid => "invalid",
            Verdict::DataCheckFailed => "data_check_failed",
        }
        .to_string();
        slot.values = figures::values(suite, &row.figures, report, self.footprint);
        slot.conditions = RunConditions::of(report);

        let judgement = report.judgement();
        slot.disturbed = Some(judgement.has(RunProblem::Disturbed));
        // Rows that only produce skip the data check on purpose.
        let problems = judgement.problems.into_iter().filter(|(kind, _)| *kind != RunProblem::Unchecked);
        notes.extend(problems.map(|(_, evidence)| evidence));
        notes.extend(report.calculated_note());

        if !slot.conditions.noise.is_none() {
            let paths = row.figures.iter().filter_map(|name| Some(&suite.figure.get(name)?.path));
            let distributions =
                paths.filter_map(|path| Some((path.clone(), report.distribution(path, None)?)));
            slot.conditions.distributions = distributions.collect();
        }

        slot.warm_up.clone_from(&report.warm_up);
        if let Some(warm_up) = slot.warm_up.as_ref().filter(|warm_up| warm_up.end != WarmEnd::Agreed) {
            notes.push(format!(
                "the warm-up did not stabilise within {} %; {} partitions had no record",
                suite.rule.tolerance * 100.0,
                warm_up.untouched
            ));
        }
        let (plan, seconds) = (&run.load.plan, self.time.measured_s);
        if plan.mode.produces()
            && self.bytes_max < u64::MAX
            && seconds < COMPLETE_SHARE * plan.duration.as_secs_f64()
        {
            slot.conditions.ended_early = true;
            notes.push(format!(
                "{ENDED_EARLY}, after {seconds:.1} s; it could write {}",
                units::bytes(self.bytes_max)
            ));
        }
        notes
            .extend(ceiling.filter(|_| run.is_pinned()).and_then(|ceiling| generator_bound(report, ceiling)));
        slot
    }
}

/// Returns a note if the run's throughput is so close to the load generator's maximum that the generator may have
/// been the bottleneck.
fn generator_bound(report: &RunReport, ceiling_mb_per_s: f64) -> Option<String> {
    let moved = report.throughput_read.filter(|_| report.throughput.records == 0);
    let share = moved.unwrap_or(report.throughput).mb_per_s / ceiling_mb_per_s;
    (share >= GENERATOR_SHARE_MAX).then(|| {
        format!(
            "generator-bound: {:.0} % of the {ceiling_mb_per_s:.0} MB/s that the generator reaches \
             against a null broker",
            share * 100.0
        )
    })
}

#[cfg(test)]
mod tests {
    use report::latency::figures::Rates;
    use report::sample;
    use report::versus::marks;

    use super::super::comparison::ComparisonPlan;
    use super::super::schedule;
    use super::*;

    #[test]
    fn a_retry_an_early_end_and_unknown_conditions_are_marked_beside_the_figure() {
        let plan = ComparisonPlan::parse("kafka --row depth1").unwrap();
        let mut report = sample::run(7).document;
        report.topic.flush_messages = Some(1);
        report.monitoring_notes.push("the ISR could not be read".to_string());
        let outcome = RunOutcome {
            tries: 2,
            report: Ok(report),
            footprint: None,
            quiet: None,
            bytes_max: 1 << 30,
            time: SlotTime { measured_s: 2.0, ..SlotTime::default() },
        };
        let runs = schedule::runs(&plan, |_, _, _| false);
        let slot = outcome.document(&plan.suite, &runs[0], (&plan.rows[0].row, Side::Ours), None);
        assert_eq!(marks::of(&[&slot], false), ["retried", "ended early", "partly monitored"]);
    }

    #[test]
    fn a_run_at_half_the_generators_maximum_is_marked_generator_bound() {
        let mut report = sample::run(7).document;
        report.throughput.mb_per_s = 499.0;
        assert_eq!(generator_bound(&report, 1_000.0), None);

        report.throughput.mb_per_s = 500.0;
        let note = generator_bound(&report, 1_000.0).expect("half of it");
        assert!(note.contains("50 % of the 1000 MB/s"), "{note}");

        report.throughput_read = Some(Rates { mb_per_s: 900.0, ..report.throughput });
        report.throughput = Rates { records: 0, mb_per_s: 0.0, ..report.throughput };
        assert!(
            generator_bound(&report, 1_000.0).is_some(),
            "a run that only reads is judged by what it read"
        );
    }
}
