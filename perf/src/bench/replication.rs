//! Measures the cost of replication by running the same load on the same brokers with one replica.
//!
//! One baseline run of half the duration precedes the main run and another follows it, so that drift in the machine's
//! speed is not mistaken for replication cost.

use load::plan::Pace;
use report::Run;
use report::broker::cluster::{Replication, ReplicationRun};
use report::latency::figures::{Percentiles, Rates};
use report::run::data::{Interval, Verdict};
use text::quantity::DurationArg;
use text::terminal;

use super::load_options::LoadOptions;
use super::resolve::ResolvedLoad;
use super::session::BenchSession;

/// The baseline runs, which use the main run's load with one replica.
#[derive(Debug)]
pub(super) struct SingleReplicaBaseline {
    load_options: LoadOptions,
    /// The combined measurements of all baseline runs.
    sum: Interval,
    taken: usize,
    /// The baseline run whose data check failed, if any.
    pub(super) broken: Option<String>,
}

impl SingleReplicaBaseline {
    /// Creates the baseline for a load. Returns `None` if the load does not produce to a replicated topic, if it has
    /// faults, whose effect would pass for a cost of replication, or if it uses `--rate-of-max`, which would give each
    /// side a different rate.
    pub(super) fn beside(
        resolved_load: &ResolvedLoad,
        load_options: &LoadOptions,
    ) -> Option<SingleReplicaBaseline> {
        let plan = &resolved_load.plan;
        if !resolved_load.replicates() || !plan.mode.produces() || !resolved_load.faults.is_empty() {
            return None;
        }
        if matches!(plan.pace, Pace::OfMax { .. }) {
            terminal::note("note    the cost of replication is not measured with --rate-of-max; use --rate");
            return None;
        }
        // Do not halve the duration of a rate plan, because its first half alone would be a different load.
        let halves = if plan.stages.is_empty() { 2 } else { 1 };
        let load_options = LoadOptions {
            replication_factor: Some(1),
            duration: Some(DurationArg(plan.duration / halves)),
            ..load_options.clone()
        };
        Some(SingleReplicaBaseline { load_options, sum: Interval::default(), taken: 0, broken: None })
    }

    /// Performs one baseline run, and writes its report to a subdirectory of the main report.
    pub(super) fn take(&mut self, session: &mut BenchSession) -> anyhow::Result<()> {
        self.taken += 1;
        let name = format!("one-replica-{}", self.taken);
        terminal::note(&format!("run     baseline with one replica ({} of 2)", self.taken));
        let mut resolved_load = session.resolve_load(&self.load_options, Some(self.taken))?;
        for (name, value) in &mut resolved_load.plan.topic_configs {
            if name == "min.insync.replicas" {
                *value = "1".to_string();
            }
        }
        let (run, outcome) = session.measure(&self.load_options, resolved_load, Some(&name))?;
        let dir = session.out().join(&name);
        if run.document.verdict == Verdict::DataCheckFailed {
            self.broken = Some(dir.display().to_string());
        }
        if let Some(failure) = outcome.failure {
            return Err(failure.into());
        }
        run.intervals.iter().for_each(|interval| self.sum.add(interval));
        self.sum.length += outcome.measured.wall;
        Ok(())
    }

    /// Adds the comparison with the baseline to the main run's report.
    pub(super) fn compare(&self, run: &mut Run) {
        let mut with = Interval::default();
        for interval in &run.intervals {
            with.add(interval);
            with.length += interval.length;
        }
        let replication = Replication::of(run.document.load.arrivals, side(&self.sum), side(&with));
        run.document.cluster.iter_mut().for_each(|cluster| cluster.replication = Some(replication.clone()));
    }
}

fn side(sum: &Interval) -> ReplicationRun {
    ReplicationRun {
        throughput: Rates::of(sum.counts.records_in, sum.counts.bytes_in, sum.length),
        response_us: Percentiles::of(sum.latency.produce_response.as_ref()),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::resolve::resolve_load;
    use super::super::workload::parse;
    use super::*;

    fn turns(load: &str) -> Option<SingleReplicaBaseline> {
        let load_options = parse(load).expect("a workload");
        SingleReplicaBaseline::beside(
            &resolve_load(&load_options, &LoadOptions::default(), String::new()),
            &load_options,
        )
    }

    #[test]
    fn baseline_runs_only_for_replicated_produce_loads_without_rate_of_max() {
        let turns_of = turns("nodes = 3\nduration = '30s'").expect("turns");
        assert_eq!(turns_of.load_options.replication_factor, Some(1));
        assert_eq!(turns_of.load_options.duration, Some(DurationArg(Duration::from_secs(15))));
        for alone in [
            "",
            "nodes = 3\nkill-one = true",
            "nodes = 3\nreplication-factor = 1",
            "nodes = 3\nmode = 'fetch-hot'",
        ] {
            assert!(turns(alone).is_none(), "{alone}");
        }
        assert!(turns("nodes = 3\nrate-of-max = '50%'").is_none());
    }
}
