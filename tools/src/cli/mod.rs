//! The `ringlog` command line: argument parsing, logging setup and dispatch to the subcommands.
//!
//! Results go to standard output and diagnostics to standard error, so that results can be piped. An error is printed
//! as one line and mapped to an exit code by [`exit`]. The administrative commands are in the [`commands`] crate.
//!
//! Each public module implements top-level commands. The other modules are:
//!
//! | Modules | Purpose |
//! |---|---|
//! | `aborted` | Filters out the records of aborted transactions |
//! | `bench_help`, `bench_usage` | The help of the benchmark commands, and advice for mistaken options |
//! | `escape`, `format` | Delimiters and record templates |
//! | `logging` | The filter and format of the process's own log |
//! | `log_queue` | The thread that writes a broker's log |
//!
//! Doc comments on clap items are the `--help` text and the source of `docs/reference/commands.md`.

mod aborted;
pub mod bench;
mod bench_help;
mod bench_usage;
pub mod consume;
pub mod doctor;
mod escape;
pub(crate) mod format;
mod log_queue;
mod logging;
pub mod migrate;
pub mod produce;
pub mod reference;

use std::io::Write;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use clap::{CommandFactory, Parser, Subcommand, ValueEnum};
use client::security::{self, secrets};
use commands::{
    acl, broker, clock, config, debug, exit, group, health, partition, profile, quota, serve, topic, txn,
    user,
};
use observe::probe_host;
use perf::report_command::{self as report, ReportArgs};
use signal_hook::consts::SIGPIPE;

use crate::log::{self, LogArgs};

const EXAMPLES: &str = "\
Examples:
  ringlog                                 benchmark a temporary local broker
  ringlog bench --depth 1 --producers 1   measure single-request latency
  ringlog bench --brokers kafka:9092      benchmark any Kafka-compatible broker
  ringlog bench versus kafka --quick      compare Ringlog with Apache Kafka
  ringlog bench floors                    measure the machine without a broker
  ringlog bench compare partitions=6 partitions=600   compare two settings
  ringlog report compare base/ new/       compare saved runs
  ringlog serve --data /var/lib/ringlog   run a broker on port 9092
  ringlog topic create orders --partitions 12
  ringlog produce -t orders < lines.txt   produce one record per line
  ringlog consume -t orders -g payments   consume as a member of a group
  ringlog group describe payments         show members, offsets and lag
  ringlog topic alter orders --replication-factor 3
  ringlog cluster status                  check cluster health
  ringlog config set topic/orders retention.ms=3600000
  ringlog clock accept                    accept a wall clock jump
  ringlog completions bash                print shell completions
  ringlog doctor                          check the system requirements

Exit codes:
  0  success                    5  data or health check failed
  1  failure                    6  invalid benchmark run
  2  usage error               10  performance regression
  3  precondition not met      99  benchmark limit violated
  4  connection failed        130  interrupted";

/// A Kafka-compatible broker that is durable by default, with a load generator and admin tools.
#[derive(Parser, Clone, Debug)]
#[command(name = "ringlog", version = crate::BUILD, after_help = EXAMPLES, max_term_width = 110)]
pub struct Cli {
    /// Format of the log on standard error; set the level with RINGLOG_LOG, such as RINGLOG_LOG=warn [default: pretty
    /// on a terminal, otherwise json]
    #[arg(long, global = true, value_enum, help_heading = "Global")]
    pub log_format: Option<LogFormat>,
    /// The subcommand to run; defaults to `bench`.
    #[command(subcommand)]
    pub command: Option<Command>,
}

/// The format of log output.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum LogFormat {
    /// Human-readable text
    Pretty,
    /// One JSON object per line
    Json,
}

/// The subcommands of `ringlog`.
#[derive(Subcommand, Clone, Debug)]
pub enum Command {
    /// Run a broker
    Serve(serve::ServeArgs),
    /// Benchmark Ringlog or any Kafka-compatible broker, verify every record, and write a report
    Bench(Box<bench::BenchCommandLine>),
    /// Compare saved benchmark runs, follow their trend, and regenerate reports
    Report(ReportArgs),
    /// Check cluster health, add and remove brokers, and rebalance replicas
    Cluster(broker::ClusterArgs),
    /// List brokers
    #[command(alias = "brokers")]
    Broker(broker::BrokerArgs),
    /// Create, list, describe, alter and delete topics
    #[command(alias = "topics")]
    Topic(topic::TopicArgs),
    /// Show partition leaders, ISRs and reassignments, move replicas, and elect leaders
    #[command(alias = "partitions")]
    Partition(partition::PartitionArgs),
    /// List, describe, reset and delete consumer groups
    #[command(alias = "groups")]
    Group(group::GroupArgs),
    /// List and describe transactions, and find and abort hanging ones
    #[command(alias = "transactions")]
    Txn(txn::TxnArgs),
    /// Show and change the settings of topics, groups and brokers
    #[command(alias = "configs")]
    Config(config::ConfigArgs),
    /// Create, list, update and delete SCRAM users
    #[command(alias = "users")]
    User(user::UserArgs),
    /// Create, list and delete ACLs
    #[command(alias = "acls")]
    Acl(Box<acl::AclArgs>),
    /// List, set and delete quotas for users, client IDs and IP addresses
    #[command(alias = "quotas")]
    Quota(quota::QuotaArgs),
    /// Produce records from standard input, one per line
    Produce(produce::ProduceArgs),
    /// Consume records and print them to standard output
    Consume(consume::ConsumeArgs),
    /// Prepare and verify a migration from Kafka with MirrorMaker 2
    Migrate(Box<migrate::MigrateArgs>),
    /// Check the health of one broker through its admin endpoint
    Health(health::HealthArgs),
    /// Show whether a broker has detected a wall clock jump, and accept the new time
    Clock(clock::ClockArgs),
    /// Inspect, verify or seal the data directory of a stopped broker
    Log(LogArgs),
    /// Check that this machine meets the broker's requirements, and suggest fixes
    Doctor(doctor::DoctorArgs),
    /// Save and select connection profiles
    #[command(alias = "profiles")]
    Profile(profile::ProfileArgs),
    /// Collect diagnostics for a bug report
    Debug(debug::DebugArgs),
    /// Print a shell completion script
    Completions(reference::CompletionsArgs),
    /// Print the manual page, or write one for each command
    Man(reference::ManArgs),
    /// Print the version
    #[command(hide = true)]
    Version,
}

impl Command {
    /// Returns whether the command should simply exit on SIGPIPE.
    fn exits_on_sigpipe(&self) -> bool {
        if let Command::Cluster(args) = self {
            return !args.runs_a_broker();
        }
        matches!(
            self,
            Command::Broker(_)
                | Command::Topic(_)
                | Command::Partition(_)
                | Command::Group(_)
                | Command::Txn(_)
                | Command::Config(_)
                | Command::User(_)
                | Command::Acl(_)
                | Command::Quota(_)
                | Command::Migrate(_)
                | Command::Health(_)
                | Command::Clock(_)
                | Command::Report(_)
                | Command::Profile(_)
                | Command::Doctor(_)
                | Command::Completions(_)
                | Command::Man(_)
        )
    }
}

/// Parses the command line and runs the subcommand.
pub fn main() -> ExitCode {
    if std::env::args_os().collect::<Vec<_>>().windows(2).any(|words| words == ["-X", "help"]) {
        // Ignore errors, because the reader of a pipe may exit early.
        let _ = std::io::stdout().write_all(security::help().as_bytes());
        return ExitCode::SUCCESS;
    }
    let cli = Cli::try_parse().unwrap_or_else(|error| {
        let words: Vec<String> =
            std::env::args_os().map(|word| word.to_string_lossy().into_owned()).collect();
        bench_usage::improve(error, Cli::command(), &words).exit()
    });
    server::set_commit(crate::COMMIT);
    text::version::set_build(crate::BUILD);
    let password_flags =
        if matches!(cli.command, Some(Command::User(_))) { user::PASSWORD_FLAGS } else { &[] };
    if let Err(error) = secrets::hide_secret_arguments(password_flags) {
        eprintln!(
            "ringlog: cannot hide a secret from the process list ({error}); pass it as ${{env:NAME}} instead"
        );
    }

    let joins_cluster = matches!(&cli.command, Some(Command::Cluster(args)) if args.runs_a_broker());
    if joins_cluster || matches!(cli.command, Some(Command::Serve(_))) {
        logging::start_writer_thread();
    }
    match logging::filter() {
        Ok(filter) => logging::start(cli.log_format, filter),
        Err(error) => {
            eprintln!("ringlog: {error}");
            return ExitCode::from(text::exit::USAGE);
        }
    }

    if cli.command.as_ref().is_some_and(Command::exits_on_sigpipe) {
        // Restore the default SIGPIPE action, or printing to a closed pipe would panic. The consumer handles a closed
        // pipe itself, because it must commit offsets.
        let always = Arc::new(AtomicBool::new(true));
        if let Err(error) = signal_hook::flag::register_conditional_default(SIGPIPE, always) {
            eprintln!("ringlog: cannot install the SIGPIPE handler: {error}");
        }
    }

    let is_benchmark = matches!(cli.command, None | Some(Command::Bench(_) | Command::Report(_)));
    let code_of = if is_benchmark { perf::exit_code::of_error } else { exit::code };
    let code = run(cli.command).unwrap_or_else(|e| {
        logging::print_line(&format!("ringlog: {}", exit::sentence(&e)));
        ExitCode::from(code_of(&e))
    });
    logging::flush();
    code
}

fn run(command: Option<Command>) -> anyhow::Result<ExitCode> {
    match command {
        None => perf::bench::run_default().map(ExitCode::from),
        Some(Command::Serve(args)) => serve::run(&args, probe_host).map(|()| ExitCode::SUCCESS),
        Some(Command::Bench(line)) => bench::run(&line).map(ExitCode::from),
        Some(Command::Report(args)) => report::run(&args).map(ExitCode::from),
        Some(Command::Cluster(args)) => broker::run_cluster(&args, probe_host).map(ExitCode::from),
        Some(Command::Broker(args)) => broker::run_broker(&args).map(|()| ExitCode::SUCCESS),
        Some(Command::Topic(args)) => topic::run(&args).map(|()| ExitCode::SUCCESS),
        Some(Command::Partition(args)) => partition::run(&args).map(ExitCode::from),
        Some(Command::Profile(args)) => profile::run(&args).map(|()| ExitCode::SUCCESS),
        Some(Command::Debug(args)) => debug::run(&args).map(|()| ExitCode::SUCCESS),
        Some(Command::Group(args)) => group::run(&args).map(|()| ExitCode::SUCCESS),
        Some(Command::Txn(args)) => txn::run(&args).map(|()| ExitCode::SUCCESS),
        Some(Command::Config(args)) => config::run(&args).map(|()| ExitCode::SUCCESS),
        Some(Command::User(args)) => user::run(&args).map(|()| ExitCode::SUCCESS),
        Some(Command::Acl(args)) => acl::run(&args).map(|()| ExitCode::SUCCESS),
        Some(Command::Quota(args)) => quota::run(&args).map(|()| ExitCode::SUCCESS),
        Some(Command::Produce(args)) => produce::run(&args).map(ExitCode::from),
        Some(Command::Consume(args)) => consume::run(&args).map(ExitCode::from),
        Some(Command::Migrate(args)) => migrate::run(&args).map(ExitCode::from),
        Some(Command::Health(args)) => health::run(&args).map(ExitCode::from),
        Some(Command::Clock(args)) => clock::run(&args).map(|()| ExitCode::SUCCESS),
        Some(Command::Log(args)) => log::run(args),
        Some(Command::Doctor(args)) => doctor::run(&args).map(ExitCode::from),
        Some(Command::Completions(args)) => reference::completions(&args).map(|()| ExitCode::SUCCESS),
        Some(Command::Man(args)) => reference::man(&args).map(|()| ExitCode::SUCCESS),
        Some(Command::Version) => {
            println!("ringlog {}", crate::BUILD);
            Ok(ExitCode::SUCCESS)
        }
    }
}
