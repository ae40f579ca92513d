//! The results in a comparison's output directory. They are saved after every run.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::path::Path;

use anyhow::Context;
use load::clock;
use render::compare::versus;
use render::page;
use report::folder;
use report::judge::{PAIRS_PER_ROUND, adds_pair};
use report::run::data::MachineFingerprint;
use report::versus::document::{
    self, BrokerDocument, HostDocument, ResultDocument, RowDocument, RuleDocument, SCHEMA_VERSION, Side,
    VersusReport,
};
use text::exit::UsageError;

use super::comparison::ComparisonPlan;
use super::loads::ResolvedRow;
use super::outcome::{FAILED, RunOutcome};
use super::resume::RecordedInputs;
use super::schedule::{ScheduledRun, UNPINNED};
use super::{durability, figures, workload_rows};
use crate::bench::experiment;

/// The rows measured so far, including those of earlier invocations.
#[derive(Debug)]
pub(super) struct ComparisonResults<'a> {
    plan: &'a ComparisonPlan,
    out: &'a Path,
    inputs: RecordedInputs,
    pub(super) report: VersusReport,
}

impl<'a> ComparisonResults<'a> {
    /// Reads the results in `out`. Failed runs of the selected rows are dropped, so that they are repeated.
    pub(super) fn open(
        plan: &'a ComparisonPlan,
        out: &'a Path,
        machine: MachineFingerprint,
    ) -> anyhow::Result<Self> {
        folder::claim(out, "table.md").map_err(UsageError::because)?;
        let text = std::fs::read_to_string(out.join("versus.json")).unwrap_or_default();
        let earlier: Option<VersusReport> =
            report::upgrade::parse(text.as_bytes(), report::saved::complete_versus).ok();
        let mut report = empty_report(plan, machine);
        // A row's own file is authoritative, so that deleting its directory repeats the row.
        let earlier_names = earlier.iter().flat_map(|earlier| &earlier.rows).map(|row| &row.name);
        for name in earlier_names.chain(plan.suite.row.iter().map(|row| &row.name)) {
            if report.rows.iter().all(|row| row.name != *name) {
                report.rows.extend(report::saved::read_row(&out.join(name).join("row.json"))?);
            }
        }
        let is_selected = |row: &RowDocument| plan.rows.iter().any(|selected| selected.row.name == row.name);
        report.rows.retain(|row| !is_selected(row) || row.slots.iter().any(|slot| slot.verdict != FAILED));
        let mut inputs = RecordedInputs::check(plan, out, &Vec::from_iter(&report.rows))?;
        for row in report.rows.iter_mut().filter(|row| is_selected(row)) {
            if inputs.closed_rows.contains(&row.name) {
                eprintln!(
                    "note    row {} is from another --duration or release; delete its directory to repeat it",
                    row.name
                );
                continue;
            }
            row.slots.retain(|slot| slot.verdict != FAILED);
            row.unpinned.retain(|slot| slot.verdict != FAILED);
            row.not_measured = None;
        }
        if let Some(earlier) = earlier {
            inputs.require("machine", earlier.machine.hardware_id)?;
            // A resumed comparison may not start the brokers again.
            (report.brokers, report.hosts) = (earlier.brokers, earlier.hosts);
        }
        inputs.require("machine", report.machine.hardware_id.clone())?;
        let mut results = ComparisonResults { plan, out, inputs, report };
        for resolved in plan.rows.iter().filter(|resolved| resolved.theirs.is_err()) {
            results.update(resolved, |_| {});
        }
        Ok(results)
    }

    /// Records the SSH hosts. Fails if a name now stands for other hardware.
    pub(super) fn set_hosts(&mut self, hosts: Vec<HostDocument>) -> anyhow::Result<()> {
        for host in &hosts {
            self.inputs
                .require(&format!("machine as host {}", host.host), host.machine.hardware_id.clone())?;
        }
        self.report.hosts = hosts;
        Ok(())
    }

    pub(super) fn set_brokers(&mut self, started: &BTreeMap<Side, BrokerDocument>) {
        let brokers = &mut self.report.brokers;
        brokers.retain(|broker| !started.contains_key(&broker.side));
        brokers.extend(started.values().cloned());
        brokers.sort_by_key(|broker| broker.side);
    }

    pub(super) fn row(&self, name: &str) -> Option<&RowDocument> {
        self.report.rows.iter().find(|row| row.name == name)
    }

    /// Returns whether a row already has this run, or takes no more runs.
    pub(super) fn is_done(&self, name: &str, pair: u32, side: Side) -> bool {
        if pair > self.pairs_wanted(name) {
            return true;
        }

        self.row(name).is_some_and(|row| {
            let mut slots = row.slots.iter().chain(&row.unpinned);
            row.not_measured.is_some()
                || (pair != UNPINNED && self.inputs.closed_rows.contains(name))
                || slots.any(|slot| (slot.pair, slot.side) == (pair, side))
        })
    }

    /// The number of pairs that a row is known to need, in whole rounds.
    fn pairs_wanted(&self, name: &str) -> u32 {
        let (least, limit) = self.plan.args.pairs().into_inner();
        let Some(row) = self.row(name) else { return least };
        let done = document::pairs(&row.slots).map(|(ours, _)| ours.pair as usize).max().unwrap_or(0);

        let awaits_pairs = row.results.first().is_some_and(ResultDocument::awaits_pairs);
        let Ok(adds) = adds_pair(done, limit as usize, || Ok::<_, Infallible>(awaits_pairs));
        let wanted = if adds { (done + 1).next_multiple_of(PAIRS_PER_ROUND) } else { done };
        (wanted as u32).clamp(least, limit)
    }

    /// Adds a run to its rows. `ceilings` has the load generator's maximum for each row name.
    pub(super) fn add(
        &mut self,
        run: &ScheduledRun<'_>,
        outcome: &RunOutcome,
        ceilings: &BTreeMap<String, f64>,
    ) {
        let suite = &self.plan.suite;
        let cluster = &run.load.cluster;
        let host_warning = self.plan.systems[&cluster.system].existing.is_none()
            && self.report.hosts.iter().take(cluster.nodes).any(|host| !host.health.warnings.is_empty());

        for &(resolved, side) in &run.rows {
            self.update(resolved, |row| {
                row.ceiling_mb_per_s = row.ceiling_mb_per_s.or(ceilings.get(&row.name).copied());
                let mut slot = outcome.document(suite, run, (&resolved.row, side), row.ceiling_mb_per_s);
                slot.conditions.host_warning = host_warning;
                if run.is_pinned() {
                    row.slots.push(slot);
                } else {
                    row.unpinned.push(slot);
                    row.unpinned.sort_by_key(|slot| slot.side);
                }
                // A load that fails in its first run would fail in every run, wasting minutes each time.
                if let (Err(why), 1) = (&outcome.report, run.pair) {
                    eprintln!("note    skipping the remaining runs of {}", row.name);
                    row.not_measured =
                        Some(format!("{} produced no result: {why}", run.load.document.broker));
                }
            });
        }
    }

    /// Changes a row, which is created if necessary, and derives its results again.
    fn update(&mut self, resolved: &ResolvedRow, change: impl FnOnce(&mut RowDocument)) {
        let (plan, rows, spec) = (self.plan, &mut self.report.rows, &resolved.row);
        let index = rows.iter().position(|row| row.name == spec.name).unwrap_or_else(|| {
            rows.push(empty_row(resolved));
            rows.len() - 1
        });
        let row = &mut rows[index];
        change(row);
        durability::label(row, resolved);
        row.command = plan.args.command_line(Some(spec.derived_from.as_deref().unwrap_or(&spec.name)));
        row.setup = workload_rows::setup(resolved, &plan.args);
        row.seconds = row.slots.iter().map(|slot| slot.time.seconds()).sum();
        row.results = match row.not_measured {
            Some(_) => Vec::new(),
            None => {
                let shown = workload_rows::shown_figures(spec, &row.slots);
                figures::results(&plan.suite, &shown, &row.slots, &plan.args.threshold.thresholds())
            }
        };
    }

    /// Writes every row, `versus.json`, the page and the table.
    pub(super) fn save(&mut self, banner: &page::Banner) -> anyhow::Result<()> {
        let (suite, out, report) = (&self.plan.suite, self.out, &mut self.report);
        self.inputs.save()?;
        report.rows.sort_by_key(|row| suite.row.iter().position(|known| known.name == row.name));
        for row in &report.rows {
            let dir = out.join(&row.name);
            std::fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
            document::write(&dir.join("row.json"), row)?;
            report.started_unix_ms = report.started_unix_ms.min(row.started_unix_ms);
        }
        document::write(&out.join("versus.json"), report)?;
        experiment::write_page(out, page::versus(report, out, banner))?;
        folder::write_atomically(&out.join("table.md"), versus::markdown(report))
            .context("cannot write the table")
    }
}

pub(super) fn now_unix_ms() -> u64 {
    u64::try_from(clock::wall_ms()).unwrap_or(0)
}

fn empty_report(plan: &ComparisonPlan, machine: MachineFingerprint) -> VersusReport {
    let (args, rule) = (&plan.args, &plan.suite.rule);
    VersusReport {
        schema_version: SCHEMA_VERSION,
        tool_version: text::version::build().to_string(),
        command_line: args.command_line(None),
        started_unix_ms: now_unix_ms(),
        machine,
        hosts: Vec::new(),
        broker_cores: if args.has_local_brokers() { args.broker_cores() } else { String::new() },
        load_core: args.generator_core(),
        rule: RuleDocument {
            window_s: rule.window.0.as_secs_f64(),
            tolerance: rule.tolerance,
            warm_max_s: rule.warm_max.0.as_secs_f64(),
            quiet_max_s: rule.quiet_max.0.as_secs_f64(),
        },
        brokers: Vec::new(),
        rows: Vec::new(),
    }
}

fn empty_row(ResolvedRow { row, ours, theirs }: &ResolvedRow) -> RowDocument {
    RowDocument {
        name: row.name.clone(),
        title: row.title.clone(),
        about: row.about.clone(),
        varied: row.varied.clone().map(|(_, name, value)| (name, value)),
        setup: String::new(),
        command: String::new(),
        ours: ours.document.clone(),
        theirs: theirs.as_ref().ok().map(|load| load.document.clone()),
        not_measured: theirs.as_ref().err().cloned(),
        started_unix_ms: now_unix_ms(),
        seconds: 0.0,
        duration_s: ours.plan.duration.as_secs_f64(),
        ceiling_mb_per_s: None,
        slots: Vec::new(),
        unpinned: Vec::new(),
        results: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use report::versus::sample;

    use super::super::{fixture, schedule};
    use super::*;

    #[test]
    fn output_directory_from_another_machine_is_not_resumed() {
        let (out, plan) = (tempfile::tempdir().unwrap(), ComparisonPlan::parse("kafka").unwrap());
        let earlier = sample::document();
        document::write(&out.path().join("versus.json"), &earlier).unwrap();
        ComparisonResults::open(&plan, out.path(), earlier.machine.clone()).unwrap();
        let other = MachineFingerprint { hardware_id: "elsewhere".to_string(), ..earlier.machine.clone() };
        let error = ComparisonResults::open(&plan, out.path(), other).unwrap_err().to_string();
        assert!(error.contains("elsewhere") && error.contains(&earlier.machine.hardware_id), "{error}");
    }

    #[test]
    fn saved_rows_with_keys_of_an_earlier_release_are_opened_and_resumed() {
        let out = tempfile::tempdir().unwrap();
        let plan = ComparisonPlan::parse("kafka --row depth1 --pairs 6").unwrap();
        let mut earlier = sample::document();
        earlier.rows.truncate(1);
        earlier.rows[0].name = "depth1".to_string();
        RecordedInputs::check(&plan, out.path(), &[]).unwrap().save().unwrap();

        let mut saved = serde_json::to_value(&earlier).unwrap();
        saved["rows"][0]["goals"] =
            serde_json::json!([{ "text": "twice", "figure": "p99", "verdict": "missed", "found": "1.5 ×" }]);
        std::fs::create_dir(out.path().join("depth1")).unwrap();
        document::write(&out.path().join("depth1/row.json"), &saved["rows"][0]).unwrap();
        document::write(&out.path().join("versus.json"), &saved).unwrap();

        assert_eq!(report::saved::read_versus(out.path()).unwrap().rows[0].slots.len(), 10);
        let results = ComparisonResults::open(&plan, out.path(), earlier.machine).unwrap();
        let left = schedule::runs(&plan, |row, pair, side| results.is_done(row, pair, side));
        assert_eq!(left.iter().map(|run| run.pair).collect::<Vec<_>>(), [6, 6]);
    }

    #[test]
    fn a_row_gets_more_pairs_only_while_its_main_metric_is_undecided() {
        for (flags, spread, expected) in [("", 1.0, 6), ("", 9.0, 10), (" --pairs 7", 9.0, 7)] {
            let out = tempfile::tempdir().unwrap();
            let plan = ComparisonPlan::parse(&format!("kafka --row depth1{flags}")).unwrap();
            let mut results = ComparisonResults::open(&plan, out.path(), sample::document().machine).unwrap();

            let mut pairs = 0;
            while let Some(run) =
                schedule::runs(&plan, |row, pair, side| results.is_done(row, pair, side)).first()
            {
                let (resolved, side) = run.rows[0];
                let is_worse = (side == Side::Ours) == run.pair.is_multiple_of(2);
                let mut slot = fixture::slot(run.pair, side, 0.0);
                slot.values =
                    [(resolved.row.figures[0].clone(), Some(if is_worse { spread } else { 1.0 }))].into();

                results.update(resolved, |row| row.slots.push(slot));
                pairs = run.pair;
            }
            assert_eq!(pairs, expected, "{flags} {spread}");
        }
    }

    #[test]
    fn a_row_whose_first_run_fails_is_given_up_until_the_comparison_is_resumed() {
        let (out, plan) = (tempfile::tempdir().unwrap(), ComparisonPlan::parse("kafka --pairs 2").unwrap());
        let open = || ComparisonResults::open(&plan, out.path(), sample::document().machine).unwrap();
        let left = |results: &ComparisonResults<'_>| {
            schedule::runs(&plan, |row, pair, side| results.is_done(row, pair, side))
        };
        let mut results = open();
        let failure = RunOutcome {
            tries: 2,
            report: Err("refused".into()),
            footprint: None,
            quiet: None,
            bytes_max: 0,
            time: Default::default(),
        };
        results.add(&left(&results)[0], &failure, &BTreeMap::new());
        results.save(&page::Banner::None).unwrap();
        assert_eq!((left(&results).len(), left(&open()).len()), (0, 4));
    }
}
