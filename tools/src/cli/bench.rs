//! `ringlog bench`: the load generator's commands, plus the `capture` command, which uses the admin client.

use client::security::secrets;
use commands::capture::{self, CaptureArgs};
use metadata::config::{Support, broker as broker_settings, topic as topic_settings};
use perf::bench::{self, Bench, BrokerSettingChecks};
use server::config::{Config, ConfigSources};

/// `ringlog bench`
#[derive(clap::Args, Clone, Debug)]
#[command(args_conflicts_with_subcommands = true)]
pub struct BenchCommandLine {
    #[command(flatten)]
    generator: Bench,
    #[command(subcommand)]
    capture: Option<CaptureCommand>,
}

#[derive(clap::Subcommand, Clone, Debug)]
enum CaptureCommand {
    /// Watch a running cluster and write a workload file that imitates its load
    #[command(after_help = capture::AFTER_HELP)]
    Capture(Box<CaptureArgs>),
}

/// Runs the command and returns its exit code.
pub(super) fn run(line: &BenchCommandLine) -> anyhow::Result<u8> {
    match &line.capture {
        Some(CaptureCommand::Capture(args)) => capture::run(args),
        None => bench::run_command(&line.generator, SETTINGS),
    }
}

/// The hooks through which the benchmark commands validate settings for the embedded broker.
const SETTINGS: BrokerSettingChecks = BrokerSettingChecks {
    is_of_topics: |name| topic_settings::DEFS.iter().any(|def| def.name == name),
    has_no_effect: |name| {
        let def =
            broker_settings::def(name).or_else(|| topic_settings::DEFS.iter().find(|def| def.name == name));
        def.is_some_and(|def| def.support != Support::Works)
    },
    check: |sets| {
        let sources = ConfigSources {
            set: sets.iter().map(|set| secrets::as_typed(set)).collect(),
            ..ConfigSources::default()
        };
        Config::load(&sources).map(drop).map_err(Into::into)
    },
};
