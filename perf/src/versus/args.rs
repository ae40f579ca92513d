//! The arguments of `ringlog bench versus`, and the command lines that repeat a comparison.

use std::ops::RangeInclusive;
use std::path::PathBuf;

use client::address::broker_address;
use client::security::secrets::redacted;
use deploy::ssh::{HostArgs, MonitoredHost};
use deploy::topology::{self, CpuTopology};
use report::judge::{PAIRS_FIRST, PAIRS_LIMIT_DEFAULT};
use text::default_dirs;
use text::quantity::{DurationArg, SettingArg};
use text::shell::quoted;

use super::client_settings::TypedClientSettings;
use crate::bench::{FaultList, Variation, label, load_options};
use crate::threshold::ThresholdArgs;

const LOCAL: &str = "Brokers on this machine";
const EXISTING: &str = "Existing clusters";

/// The workload for brokers on other hosts. The rows of `versus.toml` are sized for one machine.
const CLUSTER_WORKLOAD: &str = "typical";

/// Arguments of `ringlog bench versus`.
#[derive(clap::Args, Clone, Debug)]
#[command(
    after_help = "Only one system runs at a time. To resume a comparison, or to add pairs to it, pass the same --out \
         directory; finished runs are kept."
)]
pub struct VersusArgs {
    /// Broker to compare with, such as kafka; defined by peers/NAME.toml in the --lab directory
    #[arg(value_name = "NAME")]
    pub peer: String,
    /// Compare this workload, with the other broker flushing (row NAME-flushed) and at its default (NAME-default); may
    /// be repeated [default with brokers on other hosts: typical]
    #[arg(long, value_name = "NAME|FILE", conflicts_with_all = ["quick", "full", "suite"])]
    pub workload: Vec<String>,
    /// Kafka driver file for OpenMessaging Benchmark workloads
    #[arg(long, value_name = "FILE", requires = "workload")]
    pub driver: Option<PathBuf>,
    /// Records per second, instead of the workload's rate; 0 sends as fast as the broker responds
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = load_options::rate)]
    pub rate: Option<f64>,
    /// Give both systems these faults, as in `ringlog bench`; on this machine, each then has three brokers [default
    /// workload: typical]
    #[arg(long, value_name = "FAULT@TIME,…")]
    pub fault: Option<FaultList>,
    /// Repeat each scenario for each value of a load option, a topic or broker setting, `cores` or Ringlog's `binary`;
    /// our:NAME or their:NAME varies a broker setting of one system
    #[arg(long, value_name = "NAME=V1,V2,…")]
    pub vary: Option<Variation>,
    /// Run one scenario, in about ten minutes; the default for brokers on this machine
    #[arg(long, conflicts_with_all = ["full", "row"])]
    pub quick: bool,
    /// Run every scenario; this takes hours, and an estimate is printed first
    #[arg(long, conflicts_with = "row")]
    pub full: bool,
    /// Run this scenario from versus.toml, --suite or --workload; may be repeated
    #[arg(long, value_name = "NAME")]
    pub row: Vec<String>,
    /// Run the scenarios in this file, which takes missing rules and figures from versus.toml
    #[arg(long, value_name = "FILE")]
    pub suite: Option<PathBuf>,
    /// Directory with versus.toml, peers and workloads [default: perf in a checkout, otherwise the built-in files]
    #[arg(long, value_name = "DIR")]
    pub lab: Option<PathBuf>,
    /// Output directory [default: ringlog-runs/versus-NAME-DATE-ID, or under perf/runs in a checkout]
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// Store a label in each run's report; commit=ID names the runs in `ringlog report trend`; may be repeated
    #[arg(long = "label", value_name = "NAME=VALUE", value_parser = label::parse)]
    pub labels: Vec<(String, String)>,
    /// Run exactly N pairs per scenario; a verdict needs at least 5 [default: 6, and up to 10 while the main metric is
    /// undecided]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub pairs: Option<u32>,
    /// The loss of Ringlog that counts as a regression.
    #[command(flatten)]
    pub threshold: ThresholdArgs,
    /// How long to measure in each run [default: that of --workload, otherwise 10s]
    #[arg(long, value_name = "TIME")]
    pub duration: Option<DurationArg>,
    /// Warm-up at the start of each run [default: that of --workload, otherwise until the results are stable]
    #[arg(long, value_name = "TIME")]
    pub warmup: Option<DurationArg>,
    /// Warm-up of each system after each start [default: 2m to 6m for Kafka; one run of up to 30s for Ringlog]
    #[arg(long, value_name = "TIME")]
    pub broker_warmup: Option<DurationArg>,
    /// Setting for Ringlog's brokers; may be repeated
    #[arg(long, value_name = "NAME=VALUE", conflicts_with = "our_brokers")]
    pub set: Vec<SettingArg>,
    /// Setting for the other system's brokers; may be repeated
    #[arg(long, value_name = "NAME=VALUE", conflicts_with = "their_brokers")]
    pub their_set: Vec<SettingArg>,
    /// Load options of `ringlog bench` for every run, such as `-- --partitions 50 --threads auto`
    #[arg(last = true, value_name = "LOAD OPTIONS")]
    pub load_flags: Vec<String>,
    /// Use the producer and consumer properties in --command-config and -X for both systems
    #[arg(long)]
    pub apply_properties: bool,
    /// `--command-config` and `-X`.
    #[command(flatten)]
    pub clients: TypedClientSettings,
    /// The hosts of the brokers and of the load generator.
    #[command(flatten)]
    pub ssh: HostArgs,
    /// Use this running Ringlog cluster instead of starting one; only the benchmark's own topics are touched
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', value_parser = broker_address, help_heading = EXISTING)]
    pub our_brokers: Vec<String>,
    /// Property file with TLS and SASL settings for --our-brokers
    #[arg(long, value_name = "FILE", requires = "our_brokers", help_heading = EXISTING)]
    pub our_config: Option<PathBuf>,
    /// SSH destinations of --our-brokers, for their CPU, disk and network figures
    #[arg(long, value_name = "[USER@]HOST", value_delimiter = ',', requires = "our_brokers", help_heading = EXISTING)]
    pub our_hosts: Vec<MonitoredHost>,
    /// Use this running cluster of the other system instead of starting one
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', value_parser = broker_address, help_heading = EXISTING)]
    pub their_brokers: Vec<String>,
    /// Property file with TLS and SASL settings for --their-brokers
    #[arg(long, value_name = "FILE", requires = "their_brokers", help_heading = EXISTING)]
    pub their_config: Option<PathBuf>,
    /// SSH destinations of --their-brokers, for their CPU, disk and network figures
    #[arg(long, value_name = "[USER@]HOST", value_delimiter = ',', requires = "their_brokers", help_heading = EXISTING)]
    pub their_hosts: Vec<MonitoredHost>,
    /// Directory for downloads and the brokers' temporary data; must be on a real disk [default: same as `ringlog
    /// bench`]
    #[arg(long, value_name = "DIR", default_value_os_t = default_dirs::data(), hide_default_value = true, help_heading = LOCAL)]
    pub data: PathBuf,
    /// CPUs for the brokers under test [default: half of this machine's; the load generator gets the others]
    #[arg(long, value_name = "LIST", conflicts_with = "broker_hosts", help_heading = LOCAL)]
    pub broker_cores: Option<String>,
    /// CPU for the load generator [default: the first CPU outside the broker's physical cores]
    #[arg(long, value_name = "CPU", conflicts_with = "hosts", help_heading = LOCAL)]
    pub load_core: Option<usize>,
    /// Do not pin the load generator; use this when the broker runs on every CPU
    #[arg(long, conflicts_with = "load_core", help_heading = LOCAL)]
    pub load_free: bool,
    /// Keep the load generator on its CPU, but let it sleep between sends; spinning can cause steal time on a small VM
    #[arg(long, conflicts_with = "load_free", help_heading = LOCAL)]
    pub load_sleeps: bool,
    /// Add one run of each broker without CPU pinning; implied by --full
    #[arg(long, conflicts_with_all = ["broker_hosts", "our_brokers", "their_brokers"], help_heading = LOCAL)]
    pub unpinned: bool,
}

impl VersusArgs {
    /// The least and the most pairs of a row.
    pub(super) fn pairs(&self) -> RangeInclusive<u32> {
        match self.pairs {
            Some(pairs) => pairs..=pairs,
            None => PAIRS_FIRST as u32..=*PAIRS_LIMIT_DEFAULT.start() as u32,
        }
    }

    /// Returns whether at least one side needs a temporary cluster.
    pub(super) fn starts_brokers(&self) -> bool {
        self.our_brokers.is_empty() || self.their_brokers.is_empty()
    }

    /// Returns whether at least one side is started on this machine.
    pub(super) fn has_local_brokers(&self) -> bool {
        self.starts_brokers() && self.ssh.broker_hosts.is_empty()
    }

    /// Returns whether both sides are started on this machine.
    pub(super) fn is_all_local(&self) -> bool {
        self.ssh.broker_hosts.is_empty() && self.our_brokers.is_empty() && self.their_brokers.is_empty()
    }

    /// Returns the workloads to compare, or nothing if the rows come from a suite.
    pub(super) fn workloads(&self) -> Vec<String> {
        let is_suite_row =
            |row: &String| !matches!(row.strip_prefix(CLUSTER_WORKLOAD), Some("-flushed" | "-default"));
        let selects_rows =
            self.quick || self.full || self.suite.is_some() || self.row.iter().any(is_suite_row);
        if self.workload.is_empty() && !selects_rows && (self.fault.is_some() || !self.is_all_local()) {
            return vec![CLUSTER_WORKLOAD.to_string()];
        }
        self.workload.clone()
    }

    /// Returns whether the rows are those of the lab's `versus.toml`.
    pub(super) fn uses_lab_rows(&self) -> bool {
        self.suite.is_none() && self.workloads().is_empty()
    }

    /// Returns the CPUs of local brokers. The two systems take turns on them.
    pub(super) fn broker_cores(&self) -> String {
        self.broker_cores.clone().unwrap_or_else(|| {
            // Unlike the affinity mask, this respects a container's CPU quota.
            let count = std::thread::available_parallelism().map_or(1, usize::from);
            let cpus = half_of(load::cpus::usable_cpus(), count, &CpuTopology::read(), self.load_core);
            texts(cpus).join(",")
        })
    }

    /// Returns whether local brokers have several CPUs, and the load generator may use all others.
    pub(super) fn leaves_cpus_to_generator(&self) -> bool {
        let is_pinned = !self.load_free && !self.load_sleeps;
        self.has_local_brokers() && is_pinned && topology::parse_cpus(&self.broker_cores()).len() > 1
    }

    /// Returns the load generator's CPU, or `None` if the comparison does not choose one.
    pub(super) fn generator_core(&self) -> Option<usize> {
        let separate = || topology::separate_cpu(&topology::parse_cpus(&self.broker_cores())).unwrap_or(1);
        self.load_core.or_else(|| (self.has_local_brokers() && !self.load_free).then(separate))
    }

    /// Returns the command line that repeats one row, or the whole comparison. Secrets are redacted.
    pub(super) fn command_line(&self, row: Option<&str>) -> String {
        let path = |path: &Option<PathBuf>| texts(path.as_ref().map(|path| path.display()));
        let options = [
            ("--command-config", path(&self.clients.0.command_config)),
            ("--command-property", self.clients.0.properties.clone()),
            ("--lab", path(&self.lab)),
            ("--suite", path(&self.suite)),
            ("--workload", self.workloads()),
            ("--driver", path(&self.driver)),
            ("--row", row.map_or_else(|| self.row.clone(), |row| texts([row]))),
            ("--vary", texts(&self.vary)),
            ("--rate", texts(self.rate)),
            ("--fault", texts(&self.fault)),
            ("--duration", texts(self.duration)),
            ("--warmup", texts(self.warmup)),
            ("--broker-warmup", texts(self.broker_warmup)),
            ("--pairs", texts(self.pairs)),
            ("--threshold", texts(&self.threshold.threshold)),
            ("--set", texts(&self.set)),
            ("--their-set", texts(&self.their_set)),
            ("--our-brokers", texts(&self.our_brokers)),
            ("--our-config", path(&self.our_config)),
            ("--our-hosts", texts(&self.our_hosts)),
            ("--their-brokers", texts(&self.their_brokers)),
            ("--their-config", path(&self.their_config)),
            ("--their-hosts", texts(&self.their_hosts)),
            ("--broker-cores", texts(self.has_local_brokers().then(|| self.broker_cores()))),
            ("--load-core", texts(self.generator_core())),
        ];
        let switches = [
            ("--quick", self.quick && row.is_none()),
            ("--full", self.full && row.is_none()),
            ("--unpinned", self.unpinned),
            ("--load-free", self.load_free),
            ("--load-sleeps", self.load_sleeps),
            ("--apply-properties", self.apply_properties),
            ("--", !self.load_flags.is_empty()),
        ];
        let mut words = texts(["ringlog", "bench", "versus", &self.peer]);
        words.extend(self.ssh.flags());
        for (flag, values) in options {
            words.extend(values.into_iter().flat_map(|value| [flag.to_string(), value]));
        }
        words.extend(switches.iter().filter(|(_, is_given)| *is_given).map(|(flag, _)| flag.to_string()));
        words.extend_from_slice(&self.load_flags);
        texts(words.iter().map(|word| quoted(&redacted(word)))).join(" ")
    }

    /// Parses the words that follow `ringlog bench versus`.
    #[cfg(test)]
    pub(super) fn parse(line: &str) -> VersusArgs {
        use clap::{Args, Command, FromArgMatches};
        let command = VersusArgs::augment_args(Command::new("versus").no_binary_name(true));
        VersusArgs::from_arg_matches(&command.try_get_matches_from(line.split(' ')).unwrap()).unwrap()
    }
}

/// Picks half of `count` CPUs from `usable`, core by core, and avoids the core of the load generator's CPU.
fn half_of(
    mut usable: Vec<usize>,
    count: usize,
    topology: &CpuTopology,
    generator: Option<usize>,
) -> Vec<usize> {
    let generator_core = generator.map(|cpu| topology.core(cpu));
    usable.sort_by_key(|&cpu| {
        (Some(topology.core(cpu)) == generator_core, Some(cpu) == generator, topology.core(cpu))
    });
    usable.truncate((count / 2).max(1));

    usable.sort_unstable();
    usable
}

pub(super) fn texts(values: impl IntoIterator<Item = impl ToString>) -> Vec<String> {
    values.into_iter().map(|value| value.to_string()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brokers_get_half_of_the_cpus_in_whole_cores_unless_the_user_chooses() {
        let topology = CpuTopology((0..8).map(|cpu| (cpu, cpu % 4)).collect());
        let half = |cpus, count, generator| half_of((0..cpus).collect(), count, &topology, generator);
        assert_eq!(half(8, 8, None), [0, 1, 4, 5]);
        assert_eq!(half(8, 8, Some(5)), [0, 2, 4, 6]);
        assert_eq!(half(8, 4, None), [0, 4], "a quota of four CPUs");
        assert_eq!([half(1, 1, None), half(2, 2, None), half(2, 2, Some(0))], [[0], [0], [1]]);

        assert_eq!(VersusArgs::parse("kafka --broker-cores 2-3").broker_cores(), "2-3");
    }

    #[test]
    fn a_row_of_the_default_workload_needs_no_workload_option() {
        let workloads = |row| VersusArgs::parse(&format!("kafka --broker-hosts a --row {row}")).workloads();
        assert_eq!(workloads("typical-flushed"), ["typical"]);
        assert!(workloads("depth1-flushed").is_empty());
    }

    #[test]
    fn a_rows_command_selects_the_same_hosts_and_load_without_secrets() {
        let line = "kafka --broker-hosts a,b,c --hosts d --their-brokers k:9093 --their-config k -- --keys 5";
        let command = VersusArgs::parse(line).command_line(Some("typical-default"));
        let again = VersusArgs::parse(command.strip_prefix("ringlog bench versus ").unwrap());
        assert_eq!(again.command_line(None), command);
        assert_eq!((again.workload, again.load_flags), (texts(["typical"]), texts(["--keys", "5"])));
        assert_eq!((again.ssh.broker_hosts.len(), again.their_config), (3, Some("k".into())));
        let command = VersusArgs::parse("kafka --their-set ssl.key.password=hunter2").command_line(None);
        assert!(command.contains("ssl.key.password") && !command.contains("hunter2"), "{command}");
    }
}
