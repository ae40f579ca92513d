//! Resolves a row into the load that each side runs. Invalid options are reported here, before any broker starts.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use client::security::secrets::redacted;
use load::plan::{Pace, Plan, Slice, Worker};

use super::args::{VersusArgs, texts};
use super::document::{Side, SideDocument};
use super::suite::{Kind, Row, Suite};
use super::system::Systems;
use super::{clients, flags};
use crate::bench::experiment::{Parameter, core_count, first_cpus};
use crate::bench::load_options::LoadOptions;
use crate::bench::quantity::{DurationArg, SettingArg};
use crate::bench::resolve::settle;
use crate::bench::{Bench, BenchArgs, client_config, disk, omb, workload};
use crate::deploy::Mode;
use crate::topology::{parse_cpus, picked_cores};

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
    /// The CPUs and the Ringlog binary that `--vary` selects.
    pub(super) cores: Option<String>,
    pub(super) binary: Option<PathBuf>,
}

/// One load on one system.
#[derive(Debug, Clone)]
pub(super) struct BrokerLoad {
    pub(super) cluster: ClusterKey,
    pub(super) document: SideDocument,
    pub(super) workload: PathBuf,
    /// Every `ringlog bench` flag that shapes the load, except `--workload`.
    pub(super) flags: Vec<String>,
    /// The plan that the workload and the flags result in.
    pub(super) plan: Plan,
    pub(super) tls: bool,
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
        let our_flags = flags::merged(&row.flags, &row.ours_flags);
        let ours = self.load(row, Side::Ours, our_mode, &row.workload, &our_flags)?;
        let (side, word, workload, flags) = match &row.beside {
            Some(beside) => (Side::Ours, &*beside.mode, beside.workload.as_ref(), &beside.flags),
            None => (Side::Theirs, row.theirs.as_deref().unwrap_or_default(), None, &row.flags),
        };
        let theirs = match mode(side, word) {
            Ok(mode) => {
                let theirs = self.load(row, side, mode, workload.unwrap_or(&row.workload), flags)?;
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
        } else if load.tls && system.definition.start.tls.is_empty() {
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
        row_flags: &[String],
    ) -> anyhow::Result<BrokerLoad> {
        let system = &self.systems[&side];
        let workload = self.workload_path(row, name);
        let given = flags::merged(&self.given_flags(row, row_flags), &clients::load_flags(self.args)?);
        let options = parse(&given)?;
        if let Some(vary) = &self.args.vary {
            vary.check_topic_profiles(&options.knobs)?;
        }

        let (mut file, mut notes) = read_workload(&workload, &options)?;
        let (security, apply_properties) = (self.args.clients.0.clone(), self.args.apply_properties);
        notes.extend(client_config::merge(
            &BenchArgs { security, apply_properties, ..options.clone() },
            &mut file,
        )?);

        let asked = settle(&options.knobs, &file, String::new());
        ensure!(!asked.plan.existing_topic, "a comparison creates its own topics; remove existing-topic");
        ensure!(!asked.kill_one, "a comparison does not kill brokers; remove kill-one");

        let hosts = Some(self.args.ssh.broker_hosts.len()).filter(|hosts| *hosts > 0);
        let started = options.knobs.nodes.or(row.nodes).or(hosts).unwrap_or(asked.nodes);
        ensure!(started > 0, "nodes must be at least 1");
        let brokers = |side| self.systems[&side].existing.as_ref().map_or(started, |it| it.broker_count);
        let replication = replication_flags(&asked.plan, [Side::Ours, Side::Theirs].map(brokers))?;
        let shown = flags::merged(&flags::without(&given, &["nodes"]), &replication);

        let mut topic = system.definition.topic.clone();
        topic.extend(mode.topic.clone());
        let mut implied = self.default_flags(row, &options.knobs, &file, started);
        implied.extend(
            topic.iter().flat_map(|(name, value)| texts(["--topic-config", &format!("{name}={value}")])),
        );
        let mut flags = flags::merged(&implied, &shown);
        // Neither the load nor the brokers' defaults may contradict the row's durability mode.
        let sets_flush = topic_setting(&asked.plan, "flush.messages")
            .is_some_and(|messages| row.is_user_workload || (messages == "1") != mode.flushed);
        let typed_flush = self.typed_flush_messages(row)?;
        ensure!(
            typed_flush.as_deref().is_none_or(|messages| (messages == "1") == mode.flushed),
            "this row sets its own durability; use --workload to choose another"
        );
        if sets_flush && typed_flush.is_none() {
            notes.push(format!("workload {name}: its durability is ignored, because each row sets its own"));
        }
        let settings = self.settings(row, side, &file, &mut notes);
        let mut cluster = ClusterKey {
            system: side,
            kind: row.kind,
            nodes: brokers(side),
            settings,
            cores: None,
            binary: None,
        };
        let variant = self.vary_cluster(row, &mut cluster)?;
        let settings = cluster.settings.clone();
        let has_own_defaults =
            system.existing.is_some() || settings.iter().any(|setting| setting.contains("log.flush."));
        if sets_flush || (mode.topic.is_empty() && has_own_defaults) {
            flags = flags::without(&flags, &["promise", "relaxed"]);
            flags.extend(match typed_flush {
                _ if mode.flushed => texts(["--promise", "durable"]),
                Some(messages) => vec![format!("--relaxed={messages}")],
                None => texts(["--promise", "relaxed"]),
            });
        }
        let knobs = LoadOptions { prefer_idempotence: true, ..parse(&flags)?.knobs };
        let plan = settle(&knobs, &file, "ringlog-bench".to_string()).plan;
        let slice = Slice { index: 0, count: self.args.ssh.hosts.len().max(1) };
        let worker = Worker { slice, run_id: 0, start_unix_ms: None, clock_offset_ns: 0 };
        Plan { worker: (slice.count > 1).then_some(worker), ..plan.clone() }.check()?;

        let document = SideDocument {
            broker: system.title(),
            mode: mode.name.clone(),
            flushed: Some(mode.flushed),
            meaning: mode.meaning.clone(),
            workload: name.to_string(),
            flags: shown,
            topic,
            nodes: Some(brokers(side)),
            settings: settings.iter().map(|setting| redacted(setting)).collect(),
        };
        let checksum = crc32c::crc32c(format!("{file:?}").as_bytes());
        Ok(BrokerLoad {
            identity: format!(
                "{} {}, {}, {:?}, {} nodes, workload {checksum:08x} {} {}{variant}",
                side.word(),
                document.broker,
                mode.name,
                row.kind,
                brokers(side),
                flags.join(" "),
                document.settings.join(" ")
            ),
            fills_disk: !(row.is_user_workload && disk::limits_retention(&plan, &settings)),
            cluster,
            tls: options.knobs.tls.or(file.tls) == Some(true),
            warm: row.warm,
            document,
            workload,
            flags,
            plan,
            notes,
        })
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

        let options = [
            args.rate.as_ref().map(|rate| format!("--rate={rate}")),
            args.duration.map(|time| format!("--duration={time}")),
            args.warmup.map(|time| format!("--warmup={time}")),
        ];
        let typed = flags::merged(&texts(options.into_iter().flatten()), &args.load_flags);
        let settings = match vary.name.split_once(':') {
            Some(("our", _)) => texts(&args.set),
            Some(("their", _)) => texts(&args.their_set),
            _ => texts(args.set.iter().chain(&args.their_set)),
        };
        Ok(vary.check_not_fixed(&parse(&typed)?.knobs, &settings)?)
    }

    /// Returns the load options after `--`, with the row's value of `--vary`.
    fn typed_flags(&self, row: &Row) -> Vec<String> {
        let varied = match &row.varied {
            Some((Parameter::LoadOption, name, value)) => Some(format!("--{name}={value}")),
            Some((Parameter::TopicSetting, name, value)) => Some(format!("--topic-config={name}={value}")),
            _ => None,
        };
        flags::merged(&self.args.load_flags, varied.as_slice())
    }

    /// Returns the `flush.messages` that the command line asks for, as with `--promise`.
    pub(super) fn typed_flush_messages(&self, row: &Row) -> anyhow::Result<Option<String>> {
        let plan = settle(&parse(&self.typed_flags(row))?.knobs, &LoadOptions::default(), String::new()).plan;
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

    /// Combines the flags of the suite, the row and the command line, in rising precedence.
    fn given_flags(&self, row: &Row, row_flags: &[String]) -> Vec<String> {
        let args = self.args;
        let options = [
            ("--driver", args.driver.clone()),
            ("--rate", args.rate.clone()),
            ("--warmup", args.warmup.filter(|_| row.warm).map(|time| time.to_string())),
        ];
        let options =
            texts(options.into_iter().filter_map(|(flag, value)| Some([flag.to_string(), value?])).flatten());
        let typed = self.typed_flags(row);
        let layers = [row_flags, &options, &typed];
        let all = layers.iter().fold(self.suite.rule.flags.clone(), |all, layer| flags::merged(&all, layer));
        // This machine's hardware limits say nothing about brokers on other hosts.
        if args.is_all_local() { all } else { flags::without(&all, &["floors", "share-of-limit"]) }
    }

    /// Returns the flags that apply unless the row or the command line gives them.
    fn default_flags(&self, row: &Row, given: &LoadOptions, file: &LoadOptions, nodes: usize) -> Vec<String> {
        let mut all = Vec::new();
        let mut flag = |name: &str, value: &dyn ToString| all.extend([name.to_string(), value.to_string()]);
        if let Some(duration) =
            row.duration.or(self.args.duration).or((!row.is_user_workload).then_some(DURATION))
        {
            flag("--duration", &duration);
        }
        let rule = &self.suite.rule;
        let has_warm_up = given.warmup.or(file.warmup.filter(|_| row.is_user_workload)).is_some();
        if !row.warm {
            flag("--warmup", &"0s");
        } else if !has_warm_up && self.args.ssh.hosts.len() > 1 {
            // Several workers need a common start of the measurement.
            flag("--warmup", &DurationArg(2 * rule.window.0));
        } else if !has_warm_up {
            flag("--warmup", &"1s");
            flag("--warmup-tolerance", &rule.tolerance);
            flag("--warmup-window", &rule.window);
            flag("--warmup-max", &rule.warm_max);
        }
        if !row.is_user_workload {
            flag("--bytes", &rule.slot_bytes);
            // `--brokers` enables idempotence by default, but a row is to match a plain run on one local broker.
            let property = file.properties.as_ref().and_then(|properties| properties.idempotence);
            let is_decided = property.or(file.idempotence).is_some()
                || given.transactional.or(file.transactional).is_some();
            if !is_decided && nodes == 1 && self.args.is_all_local() {
                flag("--idempotence", &false);
            }
        }
        // One generator thread cannot saturate brokers on many CPUs.
        if self.args.leaves_cpus_to_generator() && given.threads.is_none() && file.threads.is_none() {
            flag("--threads", &"auto");
        }
        if file.nodes.is_some() {
            // The comparison starts the brokers, so the run must not.
            flag("--nodes", &1);
        }
        all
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
fn replication_flags(plan: &Plan, brokers: [usize; 2]) -> anyhow::Result<Vec<String>> {
    let fewest = brokers[0].min(brokers[1]);
    let replicas = usize::try_from(plan.replication).unwrap_or(fewest.min(REPLICAS));
    ensure!(
        replicas <= fewest,
        "replication factor {replicas} needs {replicas} brokers, but a side has {fewest}; add brokers, or append \
         `-- --replication-factor {fewest}`"
    );
    let mut flags = Vec::new();
    if brokers != [1, 1] {
        flags.extend(["--replication-factor".to_string(), replicas.to_string()]);
    }
    if replicas >= REPLICAS && topic_setting(plan, "min.insync.replicas").is_none() {
        flags.extend(texts(["--topic-config", "min.insync.replicas=2"]));
    }
    Ok(flags)
}

fn topic_setting<'a>(plan: &'a Plan, wanted: &str) -> Option<&'a str> {
    plan.topic_configs.iter().find(|(name, _)| name == wanted).map(|(_, value)| value.as_str())
}

fn parse(flags: &[String]) -> anyhow::Result<BenchArgs> {
    // Some flags require these two, which every run has.
    let fixed = ["bench", "--workload", "unused", "--brokers", "127.0.0.1:1"];
    Ok(Bench::parse(fixed.into_iter().chain(flags.iter().map(String::as_str))).map_err(|e| brief(&e))?.args)
}

/// Rejects anything after `--` that is not a load option, such as another target or output directory.
pub(super) fn check_load_flags(flags: &[String]) -> anyhow::Result<()> {
    let command = <LoadOptions as clap::Args>::augment_args(clap::Command::new("load"));
    let parsed = command.no_binary_name(true).disable_help_flag(true).try_get_matches_from(flags);
    parsed.map(drop).map_err(|e| brief(&e)).context("only load options of `ringlog bench` may follow --")
}

/// Drops the usage text from an error, because it describes another command.
fn brief(error: &clap::Error) -> anyhow::Error {
    anyhow!("{}", error.to_string().split("\n\n").next().unwrap_or_default().trim_start_matches("error: "))
}

fn read_workload(path: &Path, options: &BenchArgs) -> anyhow::Result<(LoadOptions, Vec<String>)> {
    let driver = options.driver.as_deref();
    if !omb::is_omb(path) {
        ensure!(driver.is_none(), "--driver requires an OpenMessaging Benchmark workload (YAML)");
        return workload::read_with_notes(path);
    }

    let omb = omb::read(path, driver, None)?;
    omb.check_payload(&options.knobs)?;
    ensure!(!omb.search, "{} searches for a rate; set its producerRate to compare at one", path.display());
    Ok((omb.knobs, omb.notes))
}
