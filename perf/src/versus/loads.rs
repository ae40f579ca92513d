//! Resolves a row into the load that each side runs. Invalid options are reported here, before any broker starts.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, ensure};
use client::security::secrets::redacted;
use deploy::Mode;
use deploy::topology::{parse_cpus, picked_cores};
use load::plan::{Pace, Plan, Slice, TopicDurability, Worker};
use report::run::data::Origin;
use report::versus::document::{Side, SideDocument};
use text::quantity::{DurationArg, SettingArg};

use super::args::{VersusArgs, texts};
use super::options::{RowOptions, override_load};
use super::suite::{Kind, Row, Suite};
use super::system::Systems;
use crate::bench::experiment::{Parameter, VariantLoad, core_count, first_cpus};
use crate::bench::faults::FaultSchedule;
use crate::bench::load_options::LoadOptions;
use crate::bench::resolve::{ResolvedLoad, has_timed_faults, resolve_load};
use crate::bench::{BenchArgs, client_config, describe, disk, omb, workload};
use crate::quantity::ThreadsArg;

/// Default measurement duration of a suite's rows.
const DURATION: DurationArg = DurationArg(Duration::from_secs(10));

/// Default replication factor, if there are enough brokers.
const REPLICAS: usize = 3;

/// A workload's broker settings with these prefixes have Kafka's names, so both systems get them.
const KAFKA_PREFIXES: [&str; 9] =
    ["log.", "group.", "offsets.", "transaction.", "share.", "message.", "replica.", "min.", "compression."];

/// Loads with equal keys can run on one cluster without a restart.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ClusterKey {
    pub(super) system: Side,
    pub(super) kind: Kind,
    pub(super) nodes: usize,
    pub(super) settings: Vec<String>,
    pub(super) tls: bool,
    /// The CPUs and the Ringlog binary that `--vary` selects.
    pub(super) cores: Option<String>,
    pub(super) binary: Option<PathBuf>,
}

/// One load on one system.
#[derive(Debug, Clone)]
pub(super) struct BrokerLoad {
    pub(super) cluster: ClusterKey,
    pub(super) document: SideDocument,
    pub(super) run: VariantLoad,
    /// The plan that `run` results in.
    pub(super) plan: Plan,
    pub(super) faults: FaultSchedule,
    /// Whether the load may run before it is measured.
    pub(super) warm: bool,
    /// Whether the load is stopped when it has written as much as the disk has free.
    pub(super) fills_disk: bool,
    /// Parts of the workload that do not apply.
    pub(super) notes: Vec<String>,
    /// Equal for loads whose runs are interchangeable. It is stored, so it contains no secrets.
    pub(super) identity: String,
}

impl BrokerLoad {
    /// Returns the bytes of keys and values that a run is known to write. For a closed loop, that is only the preload.
    pub(super) fn planned_bytes(&self) -> u64 {
        let plan = &self.plan;
        let paced = match plan.pace {
            Pace::Open { records_per_s, .. } if plan.mode.produces() && self.fills_disk => {
                records_per_s * plan.record_bytes_mean() * (plan.warm_up + plan.duration).as_secs_f64()
            }
            _ => 0.0,
        };
        plan.preload_bytes.saturating_add((paced as u64).min(plan.bytes_max))
    }

    /// Returns the replication factor.
    pub(super) fn replicas(&self) -> u64 {
        self.plan.replication.unsigned_abs().max(1).into()
    }
}

/// A row and its two loads.
#[derive(Debug)]
pub(super) struct ResolvedRow {
    pub(super) row: Row,
    pub(super) ours: BrokerLoad,
    /// The load to compare with, or the reason why the row cannot be measured.
    pub(super) theirs: Result<BrokerLoad, String>,
}

impl ResolvedRow {
    /// Returns both loads, or none if the row cannot be measured.
    pub(super) fn loads(&self) -> impl Iterator<Item = (Side, &BrokerLoad)> {
        self.theirs.iter().flat_map(|theirs| [(Side::Ours, &self.ours), (Side::Theirs, theirs)])
    }
}

/// The inputs that determine a row's loads.
#[derive(Debug)]
pub(super) struct RowResolver<'a> {
    pub(super) args: &'a VersusArgs,
    pub(super) suite: &'a Suite,
    pub(super) systems: &'a Systems,
    /// The lab's directory of workloads.
    pub(super) workloads: &'a Path,
}

impl RowResolver<'_> {
    pub(super) fn resolve(&self, row: &Row) -> anyhow::Result<ResolvedRow> {
        let mode = |side: Side, word: &str| {
            let system = &self.systems[&side];
            system.definition.mode(word).ok_or_else(|| format!("{} offers no {word} mode", system.title()))
        };
        let our_mode = mode(Side::Ours, &row.ours).map_err(anyhow::Error::msg)?;
        let our_options = self.given_options(row, &[&row.flags, &row.ours_flags])?;
        let ours = self.load(row, Side::Ours, our_mode, &row.workload, our_options)?;

        let (side, word, workload, flags) = match &row.beside {
            Some(beside) => (Side::Ours, &*beside.mode, beside.workload.as_ref(), &beside.flags),
            None => (Side::Theirs, row.theirs.as_deref().unwrap_or_default(), None, &row.flags),
        };
        let theirs = match mode(side, word) {
            Ok(mode) => {
                let options = self.given_options(row, &[flags])?;
                let theirs = self.load(row, side, mode, workload.unwrap_or(&row.workload), options)?;
                self.obstacle(&ours).or_else(|| self.obstacle(&theirs)).map_or(Ok(theirs), Err)
            }
            Err(reason) => Err(reason),
        };
        Ok(ResolvedRow { row: row.clone(), ours, theirs })
    }

    /// Returns why a valid load cannot run in this comparison.
    fn obstacle(&self, load: &BrokerLoad) -> Option<String> {
        let system = &self.systems[&load.cluster.system];
        let (nodes, hosts) = (load.cluster.nodes, self.args.ssh.broker_hosts.len());
        if load.cluster.kind == Kind::Footprint && !self.args.is_all_local() {
            Some("memory and startup time are measured only for brokers on this machine".to_string())
        } else if system.existing.is_some() {
            None
        } else if load.cluster.tls && system.definition.start.tls.is_empty() {
            Some(format!("the definition of {} has no TLS settings", system.title()))
        } else {
            (1..nodes).contains(&hosts).then(|| format!("the row needs {nodes} broker hosts"))
        }
    }

    fn load(
        &self,
        row: &Row,
        side: Side,
        mode: &Mode,
        name: &str,
        given: RowOptions,
    ) -> anyhow::Result<BrokerLoad> {
        let system = &self.systems[&side];
        let (mut file, mut notes) = self.read_workload(row, name, &given)?;
        let RowOptions { load: mut options, floors, share_of_limit, .. } = given;

        let asked = resolve_load(&options, &file, String::new());
        ensure!(!asked.plan.existing_topic, "a comparison creates its own topics; remove existing-topic");

        let hosts = Some(self.args.ssh.broker_hosts.len()).filter(|hosts| *hosts > 0);
        let default = file.nodes.unwrap_or(if asked.faults.has_built_in() { REPLICAS } else { 1 });
        let started = options.nodes.take().or(row.nodes).or(hosts).unwrap_or(default);
        ensure!(started > 0, "nodes must be at least 1");
        let brokers = |side| self.systems[&side].existing.as_ref().map_or(started, |it| it.broker_count);
        let mut cluster = ClusterKey {
            system: side,
            kind: row.kind,
            nodes: brokers(side),
            settings: self.settings(row, side, &file, &mut notes),
            tls: options.tls.or(file.tls) == Some(true),
            cores: None,
            binary: None,
        };
        let varied = self.vary_cluster(row, &mut cluster)?;

        // The cluster now has the workload's number of brokers and their settings.
        file.nodes = None;
        file.broker_hosts = hosts.map(|_| started);
        file.broker_config.clear();

        set_replication(&mut options, &asked.plan, [Side::Ours, Side::Theirs].map(brokers))?;
        let shown = VariantLoad { options, workload: file, floors, share_of_limit };
        let mut run = shown.clone();
        self.set_defaults(row, &mut run.options, &run.workload, started);
        if system.existing.is_none() && self.args.has_local_brokers() && started > 1 {
            run.options.nodes = Some(started);
        }

        let mut topic = system.definition.topic.clone();
        topic.extend(mode.topic.clone());
        topic.iter().for_each(|(name, value)| run.options.default_topic_config(name, value));
        if self.enforce_durability(row, mode, &cluster, &asked.plan, &mut run.options)? {
            notes.push(format!("workload {name}: its durability is ignored, because each row sets its own"));
        }

        let ResolvedLoad { plan, faults, .. } =
            resolve_load(&run.options, &run.workload, "ringlog-bench".to_string());
        faults.check(&plan, system.existing.is_none().then_some(&cluster.settings))?;
        let slice = Slice { index: 0, count: self.args.ssh.hosts.len().max(1) };
        let worker = Worker { slice, run_id: 0, start_unix_ms: None, clock_offset_ns: 0 };
        Plan { worker: (slice.count > 1).then_some(worker), ..plan.clone() }.check()?;

        let document = SideDocument {
            broker: system.title(),
            mode: mode.name.clone(),
            flushed: Some(mode.flushed),
            meaning: mode.meaning.clone(),
            workload: name.to_string(),
            flags: describe_options(&shown),
            topic,
            nodes: Some(cluster.nodes),
            settings: cluster.settings.iter().map(|setting| redacted(setting)).collect(),
        };
        Ok(BrokerLoad {
            identity: identity(&cluster, &document, &run) + &varied,
            fills_disk: !(row.is_user_workload && disk::limits_retention(&plan, &cluster.settings)),
            warm: row.warm,
            cluster,
            document,
            run,
            plan,
            faults,
            notes,
        })
    }

    /// Reads a workload and adds the client properties to it. Also returns notes about what does not apply.
    fn read_workload(
        &self,
        row: &Row,
        name: &str,
        given: &RowOptions,
    ) -> anyhow::Result<(LoadOptions, Vec<String>)> {
        let path = self.workload_path(row, name);
        let (mut file, mut notes) = if text::input::is_yaml(&path) {
            let omb = omb::read(&path, given.driver.as_deref(), None)?;
            omb.check_payload(&given.load)?;
            ensure!(
                !omb.search,
                "{} searches for a rate; set its producerRate to compare at one",
                path.display()
            );
            (omb.load_options, omb.notes)
        } else {
            ensure!(given.driver.is_none(), "--driver requires an OpenMessaging Benchmark workload (YAML)");
            workload::read_with_notes(&path)?
        };

        let args = BenchArgs {
            load_options: given.load.clone(),
            security: self.args.clients.0.clone(),
            apply_properties: self.args.apply_properties,
            ..BenchArgs::default()
        };
        notes.extend(client_config::merge(&args, &mut file)?);
        workload::check_options(&given.load, &file)?;

        // Either side may be an existing cluster, on which only idempotent producers survive a leader change.
        file.prefer_idempotence = true;
        Ok((file, notes))
    }

    /// Keeps both the load and the brokers' defaults from contradicting the row's durability mode. Returns whether
    /// that overrides the workload.
    fn enforce_durability(
        &self,
        row: &Row,
        mode: &Mode,
        cluster: &ClusterKey,
        asked: &Plan,
        options: &mut LoadOptions,
    ) -> anyhow::Result<bool> {
        let typed = self.typed_flush_messages(row)?;
        ensure!(
            typed.as_deref().is_none_or(|messages| (messages == "1") == mode.flushed),
            "this row sets its own durability; use --workload to choose another"
        );

        let sets_flush = topic_setting(asked, "flush.messages")
            .is_some_and(|messages| row.is_user_workload || (messages == "1") != mode.flushed);
        let has_own_defaults = self.systems[&cluster.system].existing.is_some()
            || cluster.settings.iter().any(|setting| setting.contains("log.flush."));
        if sets_flush || (mode.topic.is_empty() && has_own_defaults) {
            (options.promise, options.relaxed) = match &typed {
                _ if mode.flushed => (Some(TopicDurability::Durable), None),
                Some(messages) => (None, Some(messages.parse().context("flush.messages must be a number")?)),
                None => (Some(TopicDurability::Relaxed), None),
            };
        }
        Ok(sets_flush && typed.is_none())
    }

    /// Applies the row's value of `--vary` to a cluster. Returns what that adds to a load's identity besides settings.
    fn vary_cluster(&self, row: &Row, cluster: &mut ClusterKey) -> anyhow::Result<String> {
        let Some((parameter, name, value)) = &row.varied else { return Ok(String::new()) };
        let (system, is_ours) = (&self.systems[&cluster.system], cluster.system == Side::Ours);
        let (own, other) = if is_ours { ("our:", "their:") } else { ("their:", "our:") };
        let mut set = |name: &str, value: &str| {
            cluster.settings.retain(|setting| setting.split('=').next() != Some(name));
            cluster.settings.push(format!("{name}={value}"));
        };

        let identity = match parameter {
            Parameter::BrokerSetting if !name.starts_with(other) => {
                set(name.trim_start_matches(own), value);
                String::new()
            }
            Parameter::Cores => {
                let (count, is_local) = (core_count(value)?, self.args.has_local_brokers());
                let list = if is_local {
                    first_cpus(&parse_cpus(&self.args.broker_cores()), count.saturating_mul(cluster.nodes))?
                } else {
                    format!("0-{}", count - 1)
                };
                // By default, Ringlog would leave one of these CPUs unused.
                if system.definition.name.starts_with("ringlog") {
                    set("server.cores", &picked_cores(if is_local { "all" } else { &list }));
                }
                format!(" on CPU {}", cluster.cores.insert(list))
            }
            Parameter::Binary if is_ours => {
                let size = std::fs::metadata(value).with_context(|| format!("cannot read {value}"))?.len();
                cluster.binary = Some(PathBuf::from(value));
                format!(" from {value}, {size} bytes")
            }
            _ => return Ok(String::new()),
        };
        ensure!(
            system.existing.is_none(),
            "{name} cannot be varied on the existing cluster {}",
            system.title()
        );
        Ok(identity)
    }

    /// Refuses an option that `--vary` would override.
    pub(super) fn check_variation(&self) -> anyhow::Result<()> {
        let args = self.args;
        let Some(vary) = &args.vary else { return Ok(()) };

        let mut typed = LoadOptions {
            rate: args.rate,
            fault: args.fault.clone(),
            duration: args.duration,
            warmup: args.warmup,
            ..LoadOptions::default()
        };
        override_load(&mut typed, &args.load_flags)?;

        let settings = match vary.name.split_once(':') {
            Some(("our", _)) => texts(&args.set),
            Some(("their", _)) => texts(&args.their_set),
            _ => texts(args.set.iter().chain(&args.their_set)),
        };
        Ok(vary.check_not_fixed(&typed, &settings)?)
    }

    /// Applies the load options after `--`, and then the row's value of `--vary`.
    fn override_with_typed(&self, row: &Row, options: &mut LoadOptions) -> anyhow::Result<()> {
        override_load(options, &self.args.load_flags)?;

        match &row.varied {
            Some((Parameter::LoadOption, name, value)) => {
                override_load(options, &[format!("--{name}={value}")])?
            }
            Some((Parameter::TopicSetting, name, value)) => {
                options.topic_config.retain(|setting| setting.name != *name);
                options.default_topic_config(name, value);
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns the `flush.messages` that the command line asks for, as with `--promise`.
    pub(super) fn typed_flush_messages(&self, row: &Row) -> anyhow::Result<Option<String>> {
        let mut typed = LoadOptions::default();
        self.override_with_typed(row, &mut typed)?;

        let plan = resolve_load(&typed, &LoadOptions::default(), String::new()).plan;
        Ok(topic_setting(&plan, "flush.messages").map(str::to_owned))
    }

    /// Looks for a workload among the user's files and then in the lab. Otherwise, it must be built in.
    fn workload_path(&self, row: &Row, name: &str) -> PathBuf {
        let own = match &self.args.suite {
            Some(suite) => suite.parent().map(|dir| dir.join(name)),
            None => row.is_user_workload.then(|| name.into()),
        };
        let mut candidates = own.into_iter().chain([self.workloads.join(format!("{name}.toml"))]);
        candidates.find(|path| path.is_file()).unwrap_or_else(|| name.into())
    }

    /// Combines the options of the suite, the row and the command line, in rising precedence.
    fn given_options(&self, row: &Row, row_flags: &[&[String]]) -> anyhow::Result<RowOptions> {
        let args = self.args;
        let mut options = RowOptions::default();
        options.override_with(&self.suite.rule.flags)?;
        for flags in row_flags {
            options.override_with(flags)?;
        }

        options.driver = args.driver.clone().or(options.driver);
        if args.rate.is_some() {
            options.load = LoadOptions { rate: args.rate, ..options.load.unpaced() };
        }
        options.load.fault = args.fault.clone().or(options.load.fault);
        if row.warm {
            options.load.warmup = args.warmup.or(options.load.warmup);
        }
        self.override_with_typed(row, &mut options.load)?;

        if let Some(vary) = &args.vary {
            vary.check_topic_profiles(&options.load)?;
        }
        // This machine's hardware limits say nothing about brokers on other hosts.
        if !args.is_all_local() {
            options.floors = None;
            options.share_of_limit = false;
        }
        Ok(options)
    }

    /// Sets the options that apply unless the row or the command line gives them.
    fn set_defaults(&self, row: &Row, options: &mut LoadOptions, file: &LoadOptions, nodes: usize) {
        let rule = &self.suite.rule;
        let has_own_default = row.is_user_workload || has_timed_faults(options, file);
        let duration = row.duration.or(self.args.duration).or((!has_own_default).then_some(DURATION));
        options.duration = options.duration.or(duration);

        let has_warm_up = options.warmup.or(file.warmup.filter(|_| row.is_user_workload)).is_some();
        if !row.warm {
            options.warmup.get_or_insert(DurationArg(Duration::ZERO));
        } else if !has_warm_up && self.args.ssh.hosts.len() > 1 {
            // Several workers need a common start of the measurement.
            options.warmup = Some(DurationArg(2 * rule.window.0));
        } else if !has_warm_up {
            options.warmup = Some(DurationArg(Duration::from_secs(1)));
            options.warmup_tolerance.get_or_insert(rule.tolerance);
            options.warmup_window.get_or_insert(rule.window);
            options.warmup_max.get_or_insert(rule.warm_max);
        }

        if !row.is_user_workload {
            options.bytes.get_or_insert(rule.slot_bytes);

            // A suite's row is to match a plain run on one local broker, which is not idempotent by default.
            let property = file.properties.as_ref().and_then(|properties| properties.idempotence);
            let is_decided = property.or(file.idempotence).is_some()
                || options.transactional.or(file.transactional).is_some();
            if !is_decided && nodes == 1 && self.args.is_all_local() {
                options.idempotence.get_or_insert(false);
            }
        }

        // One generator thread cannot saturate brokers on many CPUs.
        if self.args.leaves_cpus_to_generator() && file.threads.is_none() {
            options.threads.get_or_insert(ThreadsArg::Auto);
        }
    }

    /// Returns a system's broker settings, sorted by name, and adds a note about those that it does not get.
    fn settings(&self, row: &Row, side: Side, file: &LoadOptions, notes: &mut Vec<String>) -> Vec<String> {
        let system = &self.systems[&side];
        let is_ringlog = system.definition.name == self.systems[&Side::Ours].definition.name;
        let accepts_settings = system.definition.check(1, true, false).is_ok();
        let (applied, ignored): (Vec<&SettingArg>, Vec<_>) = file.broker_config.iter().partition(|setting| {
            accepts_settings
                && (is_ringlog || KAFKA_PREFIXES.iter().any(|prefix| setting.name.starts_with(prefix)))
        });
        let ours = if side == Side::Ours { &row.ours_settings[..] } else { &[] };
        let all =
            [&texts(applied)[..], &self.suite.rule.settings, &row.settings, ours, &system.settings].concat();
        let mut by_name: BTreeMap<&str, &str> = all.iter().filter_map(|text| text.split_once('=')).collect();
        let mut ignored: Vec<&str> = ignored.iter().map(|setting| setting.name.as_str()).collect();
        if system.existing.is_some() {
            ignored.extend(std::mem::take(&mut by_name).into_keys());
        }
        if !ignored.is_empty() {
            notes.push(format!("broker settings not applied to {}: {}", system.title(), ignored.join(", ")));
        }
        by_name.iter().map(|(name, value)| format!("{name}={value}")).collect()
    }
}

/// Gives both sides the same replication, because the defaults of their clusters may differ.
fn set_replication(options: &mut LoadOptions, plan: &Plan, brokers: [usize; 2]) -> anyhow::Result<()> {
    let fewest = brokers[0].min(brokers[1]);
    let replicas = usize::try_from(plan.replication).unwrap_or(fewest.min(REPLICAS));
    ensure!(
        replicas <= fewest,
        "replication factor {replicas} needs {replicas} brokers, but a side has {fewest}; add brokers, or append \
         `-- --replication-factor {fewest}`"
    );

    if brokers != [1, 1] {
        options.replication_factor = Some(i16::try_from(replicas)?);
    }
    if replicas >= REPLICAS && topic_setting(plan, "min.insync.replicas").is_none() {
        options.default_topic_config("min.insync.replicas", "2");
    }
    Ok(())
}

fn topic_setting<'a>(plan: &'a Plan, wanted: &str) -> Option<&'a str> {
    plan.topic_configs.iter().find(|(name, _)| name == wanted).map(|(_, value)| value.as_str())
}

/// Lists the options that override a load's workload, in the words of `ringlog bench`.
fn describe_options(load: &VariantLoad) -> Vec<String> {
    let resolved = resolve_load(&load.options, &load.workload, String::new());
    let mut words = describe::args_from(&resolved, |origin| origin == Origin::Flag);

    words.extend(load.floors.is_some().then(|| "--floors".to_owned()));
    words.extend(load.floors.iter().flatten().map(|file| file.display().to_string()));
    words.extend(load.share_of_limit.then(|| "--share-of-limit".to_owned()));
    words
}

fn identity(cluster: &ClusterKey, document: &SideDocument, load: &VariantLoad) -> String {
    let checksum = crc32c::crc32c(format!("{:?}", load.workload).as_bytes());
    format!(
        "{} {}, {}, {:?}, {} nodes, workload {checksum:08x} {} {}",
        cluster.system.word(),
        document.broker,
        document.mode,
        cluster.kind,
        cluster.nodes,
        describe_options(load).join(" "),
        document.settings.join(" ")
    )
}
