//! Records what the results in an output directory were measured with, so that one page never mixes builds, hosts or
//! different loads of the same name.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use report::folder;
use report::versus::document::{self, RowDocument, Side};
use text::exit::UsageError;

use super::args::texts;
use super::comparison::ComparisonPlan;

const FILE: &str = "inputs.json";

/// Named values that must not change while a directory has results.
#[derive(Debug)]
pub(super) struct RecordedInputs {
    path: PathBuf,
    values: BTreeMap<String, String>,
    /// Selected rows that stay as they are, because new runs would not be comparable with their earlier ones.
    pub(super) closed_rows: BTreeSet<String>,
}

impl RecordedInputs {
    /// Checks `plan` against the record in `out`. Only `measured_rows` have results that it must match.
    pub(super) fn check(
        plan: &ComparisonPlan,
        out: &Path,
        measured_rows: &[&RowDocument],
    ) -> anyhow::Result<Self> {
        let path = folder::claim(out, FILE).map_err(UsageError::because)?;
        let values = match std::fs::read_to_string(&path) {
            Ok(text) if !measured_rows.is_empty() => {
                serde_json::from_str(&text).with_context(|| path.display().to_string())?
            }
            _ => BTreeMap::new(),
        };
        let mut inputs = RecordedInputs { path, values, closed_rows: BTreeSet::new() };
        let (args, theirs) = (&plan.args, &plan.systems[&Side::Theirs]);
        // The size tells apart most builds from one commit.
        let size = std::env::current_exe()?.metadata()?.len();
        let generator = (args.generator_core(), args.load_free || args.load_sleeps);
        for (name, value) in [
            ("build", format!("{}, {size} bytes", text::version::build())),
            ("pair of systems", texts(plan.systems.values().map(|system| system.title())).join(" and ")),
            ("--broker-hosts", texts(&args.ssh.broker_hosts).join(",")),
            ("--hosts", args.ssh.hosts.join(",")),
            ("--remote-dir", args.ssh.options().remote_dir),
            ("--broker-cores", args.broker_cores()),
            ("--load-core", texts(generator.0).concat()),
            ("load generator mode", if generator.1 { "sleeping" } else { "spinning" }.to_string()),
            ("--broker-warmup", texts(args.broker_warmup.or(theirs.definition.warm.at_least)).concat()),
        ] {
            inputs.require(name, value)?;
        }
        for resolved in &plan.rows {
            let measured = measured_rows.iter().find(|row| row.name == resolved.row.name);
            // Each row states its own duration, so --duration applies only to the lab's remaining rows.
            let keeps_duration = measured.is_some_and(|row| {
                args.uses_lab_rows()
                    && row.slots.len() >= 2 * *args.pairs().start() as usize
                    && row.duration_s.total_cmp(&resolved.ours.plan.duration.as_secs_f64()).is_ne()
            });
            for (side, load) in resolved.loads() {
                let name = format!("workload or setting in row {} ({})", resolved.row.name, side.word());
                if measured.is_none() {
                    inputs.values.remove(&name);
                } else if keeps_duration || !inputs.values.contains_key(&name) {
                    inputs.closed_rows.insert(resolved.row.name.clone());
                    continue;
                }
                inputs.require(&name, load.identity.clone())?;
            }
        }
        Ok(inputs)
    }

    /// Adds a value, or fails if the results were measured with another.
    pub(super) fn require(&mut self, name: &str, value: String) -> anyhow::Result<()> {
        let earlier = self.values.entry(name.to_string()).or_insert_with(|| value.clone());
        ensure!(
            *earlier == value,
            UsageError::new(format!(
                "the output directory has results from another {name}: {earlier:?}, now {value:?}; choose another \
                 directory with --out"
            ))
        );
        Ok(())
    }

    pub(super) fn save(&self) -> anyhow::Result<()> {
        document::write(&self.path, &self.values)
    }
}

#[cfg(test)]
mod tests {
    use report::versus::sample;

    use super::*;

    fn measured_row(name: &str) -> RowDocument {
        RowDocument { name: name.to_string(), duration_s: 10.0, ..sample::document().rows.remove(0) }
    }

    #[test]
    fn a_row_without_a_record_or_with_another_duration_gets_no_more_runs() {
        let (out, row) = (tempfile::tempdir().unwrap(), measured_row("depth1"));
        let check = |flags: &str, measured: &[&RowDocument]| {
            let plan = ComparisonPlan::parse(&format!("kafka --row depth1 --pairs {flags}")).unwrap();
            RecordedInputs::check(&plan, out.path(), measured)
        };
        let is_closed = |flags| check(flags, &[&row]).ok().map(|inputs| !inputs.closed_rows.is_empty());
        let unrecorded = is_closed("99");
        check("1", &[]).unwrap().save().unwrap();
        let recorded = ["99", "1 --duration 3s", "99 --duration 3s"].map(is_closed);
        assert_eq!((unrecorded, recorded), (Some(true), [Some(false), Some(true), None]));
    }

    #[test]
    fn results_are_resumed_only_with_the_same_hosts_and_load() {
        let (out, row) = (tempfile::tempdir().unwrap(), measured_row("typical-flushed"));
        let check = |flags: &str, measured: &[&RowDocument]| {
            let plan = ComparisonPlan::parse(&format!("kafka --broker-hosts {flags}")).unwrap();
            RecordedInputs::check(&plan, out.path(), measured)
        };
        check("a,b,c", &[]).unwrap().save().unwrap();
        check("a,b,c --pairs 9", &[&row]).unwrap();
        for (flags, expected) in [
            ("a,b,d", "--broker-hosts"),
            ("a,b,c --rate 5", "row typical-flushed (ours)"),
            ("a,b,c --their-set num.io.threads=2", "row typical-flushed (theirs)"),
        ] {
            let error = check(flags, &[&row]).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
            check(flags, &[]).expect("there are no results to mix with");
        }
    }
}
