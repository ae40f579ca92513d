//! `ringlog migrate`: prepares and verifies a migration with MirrorMaker 2. See also [`commands::migrate`].
//!
//! | File | Purpose |
//! |---|---|
//! | `verify` | Compares the topics, many partitions at a time |
//! | `workers` | Runs jobs on threads with their own connections |
//! | `partition` | Verifies one partition and its groups |
//! | `ordered` | Compares a log with its copy, record by record |
//! | `sorted` | Compares the latest value of each key, and counts differences |
//! | `fingerprints` | Sorts record hashes in bounded memory |
//! | `checkpoint` | How far a partition has been verified |
//! | `progress` | Keeps the checkpoints between runs |
//! | `log` | A log as a sequence of record hashes |
//! | `scan`, `batches` | Fetch and decode a partition |
//! | `report` | Sums the counts and prints the result |
//!
//! Offsets differ between the clusters, so records are matched by content and position.

mod batches;
mod checkpoint;
mod fingerprints;
mod log;
mod ordered;
mod partition;
mod progress;
mod report;
mod scan;
mod sorted;
#[cfg(test)]
mod test_log;
#[cfg(test)]
mod tests;
mod verify;
mod workers;

use clap::{Args, Subcommand};
use commands::migrate::prepare;
use commands::output::OutputArgs;

/// The arguments of `ringlog migrate`.
#[derive(Args, Clone, Debug)]
pub struct MigrateArgs {
    #[command(subcommand)]
    command: MigrateCommand,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Subcommand, Clone, Debug)]
enum MigrateCommand {
    /// Create the topics with the source's effective settings, and write MirrorMaker's properties
    Prepare(prepare::PrepareArgs),
    /// Compare settings, committed records and group positions; exit with 5 if consumers would see other data
    Verify(verify::VerifyArgs),
}

/// Runs `ringlog migrate`, and returns the exit code.
pub fn run(args: &MigrateArgs) -> anyhow::Result<u8> {
    let format = args.output.look();
    match &args.command {
        MigrateCommand::Prepare(args) => prepare::run(args, format).map(|()| 0),
        MigrateCommand::Verify(args) => verify::run(args, format),
    }
}
