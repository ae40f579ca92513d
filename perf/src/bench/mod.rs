//! `ringlog bench`: puts a broker under load, verifies the data and writes a report.
//!
//! A *local* broker is a child process of the benchmark. An *external* broker is selected with `--brokers`.
//! Both become a [`deploy::Cluster`], which the [`observe`] crate observes. `run` shows the five steps of a run.
//!
//! | File | Purpose |
//! |---|---|
//! | `load_options` | Options shared by command-line flags and workload files |
//! | `topic_profile` | Options that differ between the topics of a run |
//! | `named_group` | Options that differ between the consumer groups of a run |
//! | `named_rows`, `row_names` | The report's rows for named groups and topics, and the metrics that name them |
//! | `workload` | Loading and listing workload files |
//! | `builtin` | Workloads and broker definitions embedded in the binary |
//! | `omb` | OpenMessaging Benchmark workload and driver files |
//! | `properties`, `client_config` | Producer and consumer properties, and `--apply-properties` |
//! | `input_notes` | Notes about input that is valid, but probably not what was meant |
//! | `resolve` | Merges flags, workload file and defaults into a plan |
//! | `disk` | Checks free space before and during a run |
//! | `target` | The cluster under test, and its processes |
//! | `launcher` | Starts a temporary cluster, on this machine or on SSH hosts |
//! | `cluster` | The checks of `--nodes` |
//! | `broker_hosts` | The broker and the default settings for `--broker-hosts` |
//! | `faults` | Failure tests: `--fault`, `--at` and the recovery from each |
//! | `replication` | Single-replica baseline runs that show the cost of replication |
//! | `in_flight` | Distinguishes records in flight from a producer backlog |
//! | `profile` | Profiles the broker with Linux `perf` |
//! | `cpu_claims` | Chooses CPUs that no other benchmark uses |
//! | `progress`, `live_metrics` | The progress line and the Prometheus endpoint |
//! | `measurement` | Runs one load, observes it and writes interim reports |
//! | `assemble` | Builds final, interim and merged reports |
//! | `distributed`, `ssh_worker`, `merge` | Load from several hosts, and `report merge` |
//! | `outcome`, `tail` | Converts measurements into report sections |
//! | `session` | Broker lifecycle and cleanup across one or more runs |
//! | `slo` | Limits on report metrics (`--slo`) |
//! | `sweep` | `bench search` and `bench curve` |
//! | `describe` | Run header, settings list and the command that repeats a run |
//! | `run` | The steps of a single run |
//! | `experiment` | Runs variants in interleaved repeats; `--vary` and the brokers' warm-up |
//! | `pairs`, `side` | `bench compare`: interleaved runs of two settings, binaries or brokers |
//! | `pair_budget` | The default duration of a comparison's runs, and its limit of pairs |
//! | `floors` | `bench floors`: hardware limits, measured without a broker |
//! | `run_floors` | `--floors`: hardware and load generator limits for one run |
//! | `self_check` | `bench self-check`: verifies latency measurement by pausing a broker |
//!
//! Invariants:
//! - A run stops before a local broker fills the disk.
//! - An interrupted run still writes a report, marked as partial. A killed run leaves its last interim report.
//! - A local broker's data is deleted afterwards, even on failure, unless `--keep-data` is given.

mod assemble;
mod broker_hosts;
pub(crate) mod builtin;
pub(crate) mod client_config;
mod cluster;
mod cpu_claims;
pub(crate) mod describe;
pub mod disk;
pub mod distributed;
pub(crate) mod experiment;
pub(crate) mod faults;
pub mod floors;
mod in_flight;
mod input_notes;
pub(crate) mod label;
mod launcher;
mod live_metrics;
pub mod load_options;
mod measurement;
pub mod merge;
pub mod named_group;
mod named_rows;
pub mod omb;
mod outcome;
pub mod pair_budget;
mod pairs;
mod placement;
mod profile;
mod progress;
mod properties;
mod replication;
pub mod resolve;
mod row_names;
mod run;
mod run_floors;
pub mod self_check;
mod session;
mod side;
pub mod slo;
mod ssh_worker;
pub mod sweep;
mod tail;
mod target;
pub mod topic_profile;
pub mod workload;
mod workload_origin;

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{ArgGroup, Args, FromArgMatches};
use client::security::SecurityArgs;
use deploy::ssh::{HostArgs, MonitoredHost};
use text::default_dirs;
use text::quantity::{Bytes, DurationArg};

use crate::versus::{self, VersusArgs};
pub use experiment::Variation;
pub use faults::{FaultList, FaultSchedule, ScheduledCommand};
pub(crate) use launcher::PreparedBroker;
pub use run::run;
pub(crate) use run_floors::generator_ceiling;
pub use side::BrokerSettingChecks;

/// Arguments of `ringlog bench`.
#[derive(clap::Args, Clone, Debug, Default)]
#[command(args_conflicts_with_subcommands = true)]
pub struct Bench {
    /// The subcommand. Without one, a single benchmark runs.
    #[command(subcommand)]
    pub command: Option<BenchCommand>,
    /// Options for a single benchmark.
    #[command(flatten)]
    pub args: BenchArgs,
    /// Run a shell command this long after the warm-up, and report the latency around it and the time to recover; may be
    /// repeated
    #[arg(long, value_name = "TIME=COMMAND", conflicts_with = "worker", help_heading = "Faults")]
    at: Vec<ScheduledCommand>,
}

/// Subcommands of `ringlog bench`.
#[derive(clap::Subcommand, Clone, Debug)]
pub enum BenchCommand {
    /// Measure the load generator's own limit against an in-memory null broker
    Null(Box<BenchArgs>),
    /// Find the highest rate that meets every --slo (by default p99.9 <= 10ms) while consumers keep up
    Search(Box<sweep::SearchArgs>),
    /// Measure latency at each of several rates
    Curve(Box<sweep::CurveArgs>),
    /// Compare two settings, binaries or brokers, or several values of one parameter, in interleaved runs
    #[command(after_help = pairs::AFTER)]
    Compare(Box<pairs::CompareArgs>),
    /// List the built-in workloads
    Workloads(workload::WorkloadsArgs),
    /// Measure the limits of this machine's disk, loopback network and CPU
    Floors(floors::FloorsArgs),
    /// Start Ringlog and another broker, here or on SSH hosts, and compare them
    Versus(Box<VersusArgs>),
    /// Verify latency measurement by pausing a broker for a known time
    SelfCheck(self_check::SelfCheckArgs),
    /// Run a worker that --hosts controls through standard input and output
    #[command(hide = true)]
    SshWorker,
    /// Run a temporary broker that a benchmark controls through standard input and output
    #[command(hide = true)]
    HostAgent,
}

impl Bench {
    /// Parses a command line that starts with `bench`.
    ///
    /// # Errors
    /// If the arguments are invalid.
    pub(crate) fn parse<T: Into<OsString> + Clone>(
        line: impl IntoIterator<Item = T>,
    ) -> Result<Bench, clap::Error> {
        let matches = Bench::augment_args(clap::Command::new("bench")).try_get_matches_from(line)?;
        Bench::from_arg_matches(&matches)
    }
}

/// Runs the default benchmark, as `ringlog` without arguments does, and returns its exit code.
///
/// # Errors
/// As for [`run()`].
pub fn run_default() -> anyhow::Result<u8> {
    run(&Bench::parse(["bench"])?.args)
}

/// Runs a `ringlog bench` command and returns its exit code. `known` validates settings for this binary's broker.
///
/// # Errors
/// If the benchmark cannot start or its report cannot be written.
pub fn run_command(bench: &Bench, known: BrokerSettingChecks) -> anyhow::Result<u8> {
    input_notes::print_for_command_line(bench, known);
    match &bench.command {
        None if workload::asks_for_search(&bench.args)? => {
            let refusal = "--at applies to a single run, but this workload searches for a rate; add --rate";
            anyhow::ensure!(bench.at.is_empty(), text::exit::UsageError::new(refusal));
            sweep::search_for(&bench.args)
        }
        None => {
            let mut args = bench.args.clone();
            args.load_options.commands.clone_from(&bench.at);
            run(&args)
        }
        Some(BenchCommand::Search(args)) => sweep::search(args),
        Some(BenchCommand::Curve(args)) => sweep::curve(args),
        Some(BenchCommand::Compare(args)) => pairs::run(args, known),
        Some(BenchCommand::Workloads(args)) => workload::print(args).map(|()| 0),
        Some(BenchCommand::Floors(args)) => floors::run(args),
        Some(BenchCommand::Versus(args)) => versus::run(args, known),
        Some(BenchCommand::SelfCheck(args)) => self_check::run(args),
        Some(BenchCommand::SshWorker) => ssh_worker::run(),
        Some(BenchCommand::HostAgent) => deploy::run_agent(),
        Some(BenchCommand::Null(args)) => run(&BenchArgs { null: true, ..(**args).clone() }),
    }
}

/// Options for local brokers and for running ones.
const NOT_WITH_BROKER_HOSTS: [&str; 12] = [
    "brokers",
    "broker_pid",
    "broker_name",
    "broker_flushes",
    "broker_admin",
    "monitor_hosts",
    "null",
    "floors",
    "profile",
    "keep_data",
    "min_free",
    "broker_cores",
];

/// The load, the broker under test and the output options.
#[derive(clap::Args, Clone, Debug, Default)]
#[command(
    group = ArgGroup::new("temporary").arg("broker_hosts").conflicts_with_all(NOT_WITH_BROKER_HOSTS),
    group = ArgGroup::new("workers").arg("hosts").conflicts_with_all(["floors", "null"]),
    group = ArgGroup::new("any_hosts").args(["broker_hosts", "hosts", "monitor_hosts"]).multiple(true),
    group = ArgGroup::new("ssh_options").args(["ssh_config", "ssh_timeout", "remote_binary"]).multiple(true).requires("any_hosts"),
)]
pub struct BenchArgs {
    /// Load options.
    #[command(flatten)]
    pub load_options: load_options::LoadOptions,
    /// Built-in workload (see `ringlog bench workloads`), TOML file with this command's flags as keys, or OpenMessaging
    /// Benchmark YAML file
    #[arg(long, value_name = "NAME|FILE")]
    pub workload: Option<PathBuf>,
    /// Kafka driver file for an OpenMessaging Benchmark workload
    #[arg(long, value_name = "FILE", requires = "workload")]
    pub driver: Option<PathBuf>,
    /// Use the producer and consumer properties in --command-config and -X, such as acks and linger.ms. They override
    /// the workload, and flags override them
    #[arg(long)]
    pub apply_properties: bool,
    /// Test these running Kafka-compatible brokers instead of starting a local one
    #[arg(long, short, value_name = "HOST:PORT", visible_alias = "bootstrap-server", value_delimiter = ',', value_parser = client::address::broker_address)]
    pub brokers: Vec<String>,
    /// TLS and SASL options for `--brokers`.
    #[command(flatten)]
    pub security: SecurityArgs,
    /// Process IDs of the brokers, if they run on this machine; adds their total CPU and memory use to the report
    #[arg(long, value_name = "PID,…", value_delimiter = ',', requires = "brokers")]
    pub broker_pid: Vec<u32>,
    /// Name to show for --brokers in the report [default: unknown]
    #[arg(long, value_name = "NAME", requires = "brokers")]
    pub broker_name: Option<String>,
    /// State in the report that --brokers flush before acknowledging; this is not verified
    #[arg(long, requires = "brokers")]
    pub broker_flushes: bool,
    /// Use an in-memory null broker, to measure the load generator's own limit
    #[arg(long, conflicts_with = "brokers")]
    pub null: bool,
    /// Measure hardware limits before and after the run, and the load generator's maximum; or read the hardware limits
    /// from this machine's floors.json
    #[arg(long, value_name = "FILE", num_args = 0..=1)]
    pub floors: Option<Option<PathBuf>>,
    /// Do not mark the run as generator-bound; for runs that are meant to approach the load generator's maximum
    #[arg(long, requires = "floors")]
    pub share_of_limit: bool,
    /// Profile the broker's CPU use with `perf`; profiling overhead affects the results
    #[arg(long, conflicts_with = "null")]
    pub profile: bool,
    /// Report directory [default: ringlog-runs/DATE-ID, or perf/runs/DATE-ID in a checkout]
    #[arg(long, value_name = "DIR", help_heading = "Output")]
    pub out: Option<PathBuf>,
    /// Store a label in the report; commit=ID names the run in `ringlog report trend`; may be repeated
    #[arg(long = "label", value_name = "NAME=VALUE", value_parser = label::parse, help_heading = "Output")]
    pub labels: Vec<(String, String)>,
    /// Print report.json instead of the table
    #[arg(long, help_heading = "Output")]
    pub json: bool,
    /// Save an interim report this often, so that a killed run leaves results; 0s disables it [default: 10s]
    #[arg(long, value_name = "TIME", help_heading = "Output")]
    pub report_interval: Option<DurationArg>,
    /// Serve live figures for Prometheus at /metrics; a port alone listens on 127.0.0.1
    #[arg(long, value_name = "[HOST:]PORT", value_parser = live_metrics::listen_address, help_heading = "Output")]
    pub metrics_listen: Option<String>,
    /// Directory for the local broker's temporary data, or a comma-separated list with one per disk; must be on a real
    /// disk [default: ~/.local/share/ringlog/data, or perf/data in a checkout]
    #[arg(long, value_name = "DIR", default_value_os_t = default_dirs::data(), hide_default_value = true, help_heading = "Local broker")]
    pub data: PathBuf,
    /// Keep the local broker's data after the run
    #[arg(long, help_heading = "Local broker")]
    pub keep_data: bool,
    /// Stop the run when the local broker's disk has less free space than this [default: 2GiB]
    #[arg(long, value_name = "SIZE", conflicts_with_all = ["brokers", "null"], help_heading = "Local broker")]
    pub min_free: Option<Bytes>,
    /// CPUs to divide among the local brokers [default: one CPU each, on a free physical core]
    #[arg(long, value_name = "LIST", help_heading = "Local broker")]
    pub broker_cores: Option<String>,
    /// Run this ringlog binary as the broker; the current binary still generates the load
    #[arg(long, value_name = "FILE", conflicts_with_all = ["brokers", "null"], help_heading = "Local broker")]
    pub broker_binary: Option<PathBuf>,
    /// Setting for the local broker or those on --broker-hosts; may be repeated
    #[arg(long, value_name = "NAME=VALUE", help_heading = "Local broker")]
    pub set: Vec<String>,
    /// CPU for the load generator's first thread [default: a CPU that no local broker or other benchmark uses]
    #[arg(long, value_name = "CPU", help_heading = "Generator")]
    pub load_core: Option<usize>,
    /// Do not pin the load generator, and let the local broker choose its CPUs
    #[arg(long, conflicts_with = "load_core", help_heading = "Generator")]
    pub unpinned: bool,
    /// Skip the final verification read in --mode produce and after a leader change
    #[arg(long, help_heading = "Generator")]
    pub no_read_back: bool,
    /// The number of CPUs that a variant gives each local broker.
    #[arg(skip)]
    pub core_count: Option<usize>,
    /// Options for observing external brokers.
    #[command(flatten)]
    pub remote: deploy::RemoteArgs,
    /// The SSH hosts.
    #[command(flatten)]
    pub ssh: HostArgs,
    /// Broker to start on --broker-hosts, such as kafka [default: ringlog]
    #[arg(long, value_name = "NAME", value_parser = broker_name, requires = "broker_hosts", conflicts_with = "brokers", help_heading = "SSH hosts")]
    pub broker: Option<String>,
    /// Warm up the new brokers for this long before the first run [default: 2m to 6m for Kafka, 0s for Ringlog]
    #[arg(
        long,
        value_name = "TIME",
        conflicts_with_all = ["brokers", "null"],
        help_heading = "SSH hosts"
    )]
    pub broker_warmup: Option<DurationArg>,
    /// Report the CPU, disk and network use of the SSH hosts that --brokers run on. HOST=PID:DIR also names the broker's
    /// process and data directory
    #[arg(
        long,
        value_name = "[USER@]HOST",
        value_delimiter = ',',
        requires = "brokers",
        conflicts_with = "null",
        help_heading = "SSH hosts"
    )]
    pub monitor_hosts: Vec<MonitoredHost>,
    /// The broker to start, if the caller has already installed it.
    #[arg(skip)]
    pub(crate) prepared: Option<PreparedBroker>,
    /// The executable that the benchmark has installed on `--hosts`.
    #[arg(skip)]
    pub worker_binary: Option<String>,
    /// Options for generating one slice of the load.
    #[command(flatten)]
    pub distributed: distributed::DistributedArgs,
}

impl BenchArgs {
    /// Whether the benchmark starts its brokers on this machine.
    fn is_local(&self) -> bool {
        self.brokers.is_empty() && self.ssh.broker_hosts.is_empty()
    }

    /// Whether any brokers that the benchmark starts take Ringlog's settings.
    fn starts_ringlog(&self) -> bool {
        self.broker.as_ref().is_none_or(|name| name.starts_with("ringlog"))
    }
}

/// Parses `--broker`, which is an easy misspelling of `--brokers`.
fn broker_name(text: &str) -> Result<String, &'static str> {
    let is_name = !text.contains([':', '/']);
    is_name
        .then(|| text.to_owned())
        .ok_or("expected a name such as kafka; select running brokers with --brokers")
}
