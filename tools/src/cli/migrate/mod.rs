//! `ringlog migrate`: prepares and verifies a migration with MirrorMaker 2. See also [`commands::migrate`].
//!
//! | File | Purpose |
//! |---|---|
//! | `verify` | Compares the topics, one partition at a time |
//! | `scan` | Reads the committed records of a partition |
//! | `fingerprints` | Hashes records, and sorts the hashes in bounded memory |
//! | `compare` | Counts missing records, and those that each group would miss or read again |
//! | `report` | Sums the counts and prints the result |
//!
//! Offsets differ between the clusters, and the copy can have gaps and duplicates anywhere. Records are therefore
//! matched by content: sorting the fingerprints of both sides puts each record next to its copies.

mod compare;
mod fingerprints;
mod report;
mod scan;
mod verify;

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
    /// Compare settings, committed records and group positions; exit with 5 if anything is missing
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
