//! `ringlog bench`: the load generator's commands, plus the `capture` command, which uses the admin client.

use perf::bench::{self, Bench, BrokerSettingChecks};

use super::capture::{self, CaptureArgs};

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
pub fn run(line: &BenchCommandLine, settings: BrokerSettingChecks) -> anyhow::Result<u8> {
    match &line.capture {
        Some(CaptureCommand::Capture(args)) => capture::run(args),
        None => bench::answer(&line.generator, settings),
    }
}
