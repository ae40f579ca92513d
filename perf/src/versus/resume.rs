//! Records what the results in an output directory were measured with, so that one page never mixes builds, hosts or
//! different loads of the same name.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};

use super::args::texts;
use super::comparison::ComparisonPlan;
use super::document::{self, Side};
use crate::exit::UsageError;
use crate::report::{folder, identity};

const FILE: &str = "inputs.json";

/// Named values that must not change while a directory has results.
#[derive(Debug)]
pub(super) struct RecordedInputs {
    path: PathBuf,
    values: BTreeMap<String, String>,
}

impl RecordedInputs {
    /// Checks `plan` against the record in `out`. Only `measured_rows` have results that it must match.
    pub(super) fn check(plan: &ComparisonPlan, out: &Path, measured_rows: &[&str]) -> anyhow::Result<Self> {
        let path = folder::claim(out, FILE).map_err(UsageError::because)?;
        let values = match std::fs::read_to_string(&path) {
            Ok(text) if !measured_rows.is_empty() => {
                serde_json::from_str(&text).with_context(|| path.display().to_string())?
            }
            _ => BTreeMap::new(),
        };
        let mut inputs = RecordedInputs { path, values };
        let (args, theirs) = (&plan.args, &plan.systems[&Side::Theirs]);
        // The size tells apart most builds from one commit.
        let size = std::env::current_exe()?.metadata()?.len();
        let generator = (args.generator_core(), args.load_free || args.load_sleeps);
        for (name, value) in [
            ("build", format!("{}, {size} bytes", identity::build())),
            ("pair of systems", texts(plan.systems.values().map(|system| system.title())).join(" and ")),
            ("--broker-hosts", texts(&args.ssh.broker_hosts).join(",")),
            ("--hosts", args.ssh.hosts.join(",")),
            ("--remote-dir", args.ssh.options().remote_dir),
            ("--broker-cores", args.broker_cores.clone()),
            ("--load-core", texts(generator.0).concat()),
            ("load generator mode", if generator.1 { "sleeping" } else { "spinning" }.to_string()),
            ("--broker-warmup", texts(theirs.definition.warm.at_least).concat()),
        ] {
            inputs.require(name, value)?;
        }
        for resolved in &plan.rows {
            for (side, load) in resolved.loads() {
                let name = format!("workload or setting in row {} ({})", resolved.row.name, side.word());
                if !measured_rows.contains(&resolved.row.name.as_str()) {
                    inputs.values.remove(&name);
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
    use super::*;

    #[test]
    fn results_are_resumed_only_with_the_same_hosts_and_load() {
        let out = tempfile::tempdir().unwrap();
        let check = |flags: &str, measured: &[&str]| {
            let plan = ComparisonPlan::parse(&format!("kafka --broker-hosts {flags}")).unwrap();
            RecordedInputs::check(&plan, out.path(), measured)
        };
        check("a,b,c", &[]).unwrap().save().unwrap();
        check("a,b,c --pairs 9", &["typical-flushed"]).unwrap();
        for (flags, expected) in [
            ("a,b,d", "--broker-hosts"),
            ("a,b,c --rate 5", "row typical-flushed (ours)"),
            ("a,b,c --their-set num.io.threads=2", "row typical-flushed (theirs)"),
        ] {
            let error = check(flags, &["typical-flushed"]).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
            check(flags, &[]).expect("there are no results to mix with");
        }
    }
}
