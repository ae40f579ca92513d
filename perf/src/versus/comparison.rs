//! Everything that defines a comparison: its systems, rules and rows.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, ensure};
use report::versus::document::Side;
use text::exit::UsageError;

use super::args::VersusArgs;
use super::loads::{BrokerLoad, ResolvedRow, RowResolver};
use super::options::override_load;
use super::suite::{Row, Suite};
use super::system::{self, Systems};
use super::workload_rows;
use crate::bench::experiment::Parameter;
use crate::bench::load_options::LoadOptions;

/// A validated comparison.
#[derive(Debug)]
pub(super) struct ComparisonPlan {
    pub(super) args: VersusArgs,
    pub(super) suite: Suite,
    pub(super) systems: Systems,
    /// The selected rows.
    pub(super) rows: Vec<ResolvedRow>,
}

impl ComparisonPlan {
    /// Reads and checks the files that `args` selects in the directory `lab`.
    pub(super) fn read(
        args: VersusArgs,
        lab: &Path,
        is_topic_setting: fn(&str) -> bool,
    ) -> anyhow::Result<ComparisonPlan> {
        let suite = Suite::read_with(lab, args.suite.as_deref()).map_err(UsageError::because)?;
        let systems = system::read(&args, &lab.join("peers"))?;
        let mut plan = ComparisonPlan { args, suite, systems, rows: Vec::new() };
        plan.resolve_rows(&lab.join("workloads"), is_topic_setting).map_err(UsageError::because)?;
        Ok(plan)
    }

    fn resolve_rows(&mut self, workloads: &Path, is_topic_setting: fn(&str) -> bool) -> anyhow::Result<()> {
        let ComparisonPlan { args, suite, systems, rows } = self;
        override_load(&mut LoadOptions::default(), &args.load_flags)
            .context("only load options of `ringlog bench` may follow --")?;
        let named = args.workloads();
        if !named.is_empty() {
            workload_rows::replace_rows(suite, &named, &systems[&Side::Theirs].definition)?;
        }
        let all = args.full || (!args.uses_lab_rows() && !args.quick && args.row.is_empty());
        let resolver = RowResolver { args, suite, systems, workloads };
        resolver.check_variation()?;
        let values = args.vary.as_ref().map_or(vec![None], |vary| {
            let parameter = Parameter::named(&vary.name, is_topic_setting);
            vary.values.iter().map(|value| Some((parameter, vary.name.clone(), value.clone()))).collect()
        });

        for base in suite.rows(all, &args.row)? {
            for varied in &values {
                let mut row =
                    Row { varied: varied.clone(), derived_from: Some(base.name.clone()), ..base.clone() };
                if let Some(messages) = resolver.typed_flush_messages(&row)?.filter(|_| row.is_user_workload)
                {
                    workload_rows::set_durability(&mut row, messages == "1");
                }
                workload_rows::name_after_value(&mut row);

                let mut resolved = resolver.resolve(&row).with_context(|| format!("row {}", row.name))?;
                if row.is_user_workload {
                    resolved.row.figures = workload_rows::figures(&resolved.ours);
                } else if resolved.ours.faults.list.has_timed() {
                    workload_rows::lead_with_fault_figures(&mut resolved.row);
                }
                // A workload's two rows become the same if the command line sets their durability.
                if rows.iter().all(|other| other.row.name != row.name) {
                    rows.push(resolved);
                }
            }
        }

        if rows.iter().any(|resolved| resolved.ours.faults.list.has_timed()) {
            workload_rows::add_built_in_figures(suite)?;
        }
        for resolved in rows.iter_mut().filter(|resolved| resolved.row.is_user_workload) {
            for (name, figure) in workload_rows::group_figures(&resolved.ours.plan) {
                resolved.row.figures.push(name.clone());
                suite.figure.insert(name, figure);
            }
        }

        let derived =
            rows.iter().map(|it| &it.row).filter(|row| row.derived_from.as_ref() != Some(&row.name));
        suite.row.extend(derived.cloned());
        ensure!(!rows.is_empty(), "no row is selected; use --row, --full or --workload");
        Ok(())
    }

    /// Returns the loads of all rows that can be measured.
    pub(super) fn loads(&self) -> impl Iterator<Item = &BrokerLoad> {
        self.rows.iter().flat_map(ResolvedRow::loads).map(|(_, load)| load)
    }

    /// Returns what the user should know before the comparison starts.
    pub(super) fn notes(&self) -> BTreeSet<String> {
        let mut notes: BTreeSet<String> = self.loads().flat_map(|load| load.notes.clone()).collect();
        if self.args.has_local_brokers() && !self.args.is_all_local() {
            notes.insert(format!(
                "one side runs on CPU {} of this machine and the other on its own hardware; see --broker-hosts",
                self.args.broker_cores()
            ));
        }
        let has_shared =
            super::client_settings::connection(&self.args, None).is_ok_and(|shared| shared.is_given());
        if has_shared && self.args.starts_brokers() {
            notes.insert(
                "connection settings in --command-config and -X apply only to --our-brokers and --their-brokers"
                    .to_owned(),
            );
        }
        if self.args.broker_warmup.is_some() && !self.args.starts_brokers() {
            notes
                .insert("--broker-warmup has no effect, because both sides are existing clusters".to_owned());
        }

        for row in &self.rows {
            let name = &row.row.name;
            if self.args.duration.is_some() && row.row.duration.is_some() {
                notes.insert(format!("--duration has no effect on row {name}, which has its own duration"));
            }
            if self.args.warmup.is_some() && !row.row.warm {
                notes.insert(format!("--warmup has no effect on row {name}, which runs without a warm-up"));
            }

            let ours = row.ours.cluster.nodes;
            if let Some(theirs) = row.loads().map(|(_, load)| load.cluster.nodes).find(|nodes| *nodes != ours)
            {
                notes.insert(format!("the clusters differ in size: {ours} against {theirs} brokers"));
            }
        }
        notes
    }

    /// Plans the words that follow `ringlog bench versus`, with the built-in lab.
    #[cfg(test)]
    pub(super) fn parse(line: &str) -> anyhow::Result<ComparisonPlan> {
        ComparisonPlan::read(VersusArgs::parse(line), Path::new(env!("CARGO_MANIFEST_DIR")), |name| {
            name == "segment.ms"
        })
    }
}

#[cfg(test)]
mod tests {
    use text::exit;

    use super::*;
    use crate::exit_code;

    fn with_file(line: &str, text: &str) -> anyhow::Result<ComparisonPlan> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("mine.toml");
        std::fs::write(&path, text).unwrap();
        ComparisonPlan::parse(&format!("{line} {}", path.display()))
    }

    fn topic_setting<'a>(load: &'a BrokerLoad, wanted: &str) -> Option<&'a str> {
        load.plan.topic_configs.iter().find(|(name, _)| name == wanted).map(|(_, value)| value.as_str())
    }

    #[test]
    fn broker_hosts_default_to_the_typical_workload_with_three_replicas() {
        let plan = ComparisonPlan::parse("kafka --broker-hosts a,b,c,d").unwrap();
        let names: Vec<&str> = plan.rows.iter().map(|row| row.row.name.as_str()).collect();
        assert_eq!(names, ["typical-flushed", "typical-default"]);
        assert_eq!(
            plan.loads().map(|load| load.document.flushed.unwrap()).collect::<Vec<_>>(),
            [true, true, true, false]
        );
        for load in plan.loads() {
            assert_eq!((load.cluster.nodes, load.plan.replication, load.plan.duration.as_secs()), (4, 3, 30));
            assert_eq!(topic_setting(load, "min.insync.replicas"), Some("2"));
        }
    }

    #[test]
    fn a_workload_cannot_change_a_rows_durability_and_kafka_gets_only_its_own_settings() {
        let text = "promise = 'relaxed'\n[broker-config]\n'memory.cache_bytes' = 9\n'log.retention.ms' = 5";
        let plan =
            with_file("kafka --set memory.cache_bytes=7 --their-set num.io.threads=2 --workload", text)
                .unwrap();
        let loads: Vec<&BrokerLoad> = plan.loads().collect();
        for load in &loads {
            assert_eq!(topic_setting(load, "flush.messages") == Some("1"), load.document.flushed.unwrap());
        }
        assert_eq!(loads[0].cluster.settings, ["log.retention.ms=5", "memory.cache_bytes=7"]);
        assert_eq!(loads[1].cluster.settings, ["log.retention.ms=5", "num.io.threads=2"]);
        assert!(plan.notes().iter().any(|note| note.ends_with(": memory.cache_bytes")));
    }

    #[test]
    fn neither_broker_defaults_nor_load_options_contradict_a_rows_durability() {
        for plan in [
            with_file("kafka --workload", "[broker-config]\n'log.flush.interval.messages' = 1000"),
            with_file("kafka --workload", "[broker-config]\n'log.flush.interval.messages' = 1"),
            ComparisonPlan::parse("kafka --workload typical -- --promise relaxed"),
        ] {
            for load in plan.unwrap().loads() {
                let flushes = topic_setting(load, "flush.messages").map(|messages| messages == "1");
                assert_eq!(flushes, load.document.flushed, "{}", load.identity);
            }
        }
    }

    #[test]
    fn a_suite_inherits_rules_and_figures_and_the_command_line_overrides_its_flags() {
        let text = "[rule]\nflags = ['--idempotence', 'true']\nsettings = ['a=1']\n[[row]]\nname = 'r'\ntitle = 'R'\n\
                    workload = 'durable-16p'\nflags = ['--mb-rate', '3']\ntheirs = 'flushed'\nfigures = ['p99']\n\
                    nodes = 3\nours-settings = ['b=2']";
        let plan = with_file("kafka --rate 100 --warmup 2s --suite", text).unwrap();
        let settings: Vec<String> = plan.loads().map(|load| load.cluster.settings.join(" ")).collect();
        assert_eq!(settings, ["a=1 b=2", "a=1"]);
        let load = &plan.rows[0].ours;
        assert!(load.plan.idempotence && load.plan.warm_rule.is_none());
        assert_eq!((load.replicas(), load.planned_bytes()), (3, 100 * 1024 * 12));
    }

    #[test]
    fn a_row_on_one_local_broker_is_idempotent_only_if_its_load_asks_for_it() {
        let disables = |selection: &str| {
            let plan = ComparisonPlan::parse(&format!("kafka {selection}")).unwrap();
            plan.rows[0].ours.run.options.idempotence == Some(false)
        };
        assert_eq!(
            ["--row depth1", "--row transactions", "--workload depth1"].map(disables),
            [true, false, false]
        );
    }

    #[test]
    fn redpanda_must_be_an_existing_cluster() {
        let error = ComparisonPlan::parse("redpanda").unwrap_err();
        assert_eq!(exit_code::of_error(&error), exit::USAGE);
        assert!(error.to_string().contains("existing cluster"), "{error}");
    }

    #[test]
    fn a_relaxed_promise_gives_one_row_in_which_neither_system_flushes() {
        let plan = ComparisonPlan::parse("kafka --workload typical -- --promise relaxed").unwrap();
        assert_eq!(plan.rows[0].row.name, "typical-relaxed");
        assert_eq!(
            plan.loads().map(|load| load.document.flushed.unwrap()).collect::<Vec<_>>(),
            [false, false]
        );
    }

    #[test]
    fn each_kind_of_varied_parameter_reaches_its_systems() {
        let values = |vary: &str, read: fn(&BrokerLoad) -> String| {
            let plan = ComparisonPlan::parse(&format!("kafka --row depth1 --broker-cores 4-7 --vary {vary}"))
                .unwrap();
            plan.loads().map(read).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(values("partitions=2,3", |load| load.plan.total_partitions().to_string()), "2 2 3 3");
        assert_eq!(
            values("segment.ms=8,9", |load| topic_setting(load, "segment.ms").unwrap().to_owned()),
            "8 8 9 9"
        );
        let with_profile = "partitions=2,3 -- --topic-profile weight=2";
        assert_eq!(values(with_profile, |load| load.plan.total_partitions().to_string()), "2 2 3 3");
        assert_eq!(values("their:a=1,2", |load| load.cluster.settings.concat()), " a=1  a=2");
        assert_eq!(values("cores=1,2", |load| load.cluster.cores.clone().unwrap()), "4 4 4,5 4,5");
        assert_eq!(
            values("cores=1,2", |load| load.cluster.settings.concat()),
            "server.cores=auto:all  server.cores=auto:all "
        );
    }

    #[test]
    fn a_row_that_keeps_its_own_times_is_named() {
        let unused = |row: &str| {
            let plan =
                ComparisonPlan::parse(&format!("kafka --row {row} --duration 5s --warmup 1s")).unwrap();
            plan.notes().iter().filter(|note| note.contains("has no effect")).count()
        };
        assert_eq!(["first-touch", "depth1"].map(unused), [2, 0]);
    }

    #[test]
    fn several_client_hosts_get_a_fixed_warm_up() {
        let plan = with_file("kafka --broker-hosts a --hosts d,e --workload", "rate = 5").unwrap();
        assert!(plan.loads().all(|load| load.plan.warm_rule.is_none() && load.plan.warm_up.as_secs() == 10));
    }

    #[test]
    fn mistakes_are_usage_errors() {
        for (line, expected) in [
            ("--workload typicl", "did you mean typical"),
            ("--workload typical --workload typical", "two workloads"),
            ("--hosts d", "add --broker-hosts"),
            ("--broker-hosts a --hosts d,e --workload fetch-hot", "run on one host"),
            ("-- --rate fast", "records per second"),
            ("--row depth1-flushed -- --promise relaxed", "use --workload"),
            ("--vary cores=1,2 --broker-cores 0", "--broker-cores"),
            ("--vary partitions=1,many", "many"),
            ("--vary partitions=1,2 -- --partitions 3", "both set partitions"),
            ("--vary partitions=1,2 -- --topic-profile partitions=3", "a key of --topic-profile"),
            ("--vary linger=1ms,2ms -- --topic-profile batch-records=3", "a key of --topic-profile"),
            ("--vary mb-rate=1,2 --rate 5", "both set mb-rate"),
            ("--vary segment.ms=1,2 -- --topic-config segment.ms=3", "both set segment.ms"),
            ("--vary their:a=1,2 --their-set a=3", "both set their:a"),
            ("--vary cores=1,2 --set server.cores=0", "both set cores"),
            ("-- --out x", "only load options"),
            ("-- --replication-factor 3", "needs 3 brokers"),
            ("-- --existing-topic", "its own topics"),
        ] {
            let error = ComparisonPlan::parse(&format!("kafka {line}")).unwrap_err();
            assert_eq!(exit_code::of_error(&error), exit::USAGE, "{line}");
            assert!(exit::sentence(&error).contains(expected), "{line}: {error:#}");
        }
    }
}
