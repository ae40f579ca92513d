//! `ringlog log`: offline tools for data directories.
//!
//! Only `seal` and `salvage` modify the directory. The other commands open files read-only and decode them with the engine's own
//! parsers. They exit with 5 if they find corruption.
//!
//! | File | Purpose |
//! |---|---|
//! | `dump` | Prints file contents in the style of `kafka-dump-log` |
//! | `verify` | Checks a data directory, or a Ringlog or Kafka partition directory |
//! | `damage` | Lists the corruption that a stopped or running broker has recorded |
//! | `seal` | Completes the segments after a crash, or after a shutdown that left a backlog |
//! | `salvage` | Rebuilds a directory that has lost files |
//! | `set_aside` | Lists the records that a broker has set aside |
//! | `export` | Prints the committed records of a set-aside entry for `produce` |
//! | `backlog` | Reads segments whose deferred ranges are still in journal files |
//! | `files` | Lists directories and reads small files |
//! | `batches`, `checkpoints`, `indexes`, `journals` | Readers for each file type |
//! | `lines` | Writes output as text or as one JSON object per line |

mod backlog;
mod batches;
mod checkpoints;
mod damage;
mod dump;
mod export;
mod files;
mod indexes;
mod journals;
mod lines;
mod salvage;
mod seal;
mod set_aside;
mod verify;

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use commands::output::OutputArgs;
pub(crate) use files::is_data_dir;
use lines::LinePrinter;
pub(crate) use verify::data_dir::missing_files;

/// The exit code when corruption is found.
pub const EXIT_DAMAGE: u8 = 5;

/// The arguments of `ringlog log`.
#[derive(clap::Args, Clone, Debug)]
pub struct LogArgs {
    #[command(subcommand)]
    command: LogCommand,
    /// With `--format json`, each line is one JSON object.
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(clap::Subcommand, Clone, Debug)]
enum LogCommand {
    /// Print the contents of segments, indexes, producer snapshots, leader epoch files, journals and checkpoints
    Dump(DumpArgs),
    /// Verify every checksum and index entry in a data or partition directory; exit with 5 if any is corrupt
    Verify(VerifyArgs),
    /// List the corrupt ranges and quarantined partitions that a broker has recorded; exit with 5 if there are any
    Damage(damage::DamageArgs),
    /// List the truncated records and stray replicas that a broker has kept; `log export` prints their records
    SetAside(set_aside::SetAsideArgs),
    /// Print the committed records of a set-aside entry as input for `produce -f json`; exit with 5 if any are unreadable
    Export(export::ExportArgs),
    /// Copy all records from a stopped broker's journals to its segments, after a crash or an incomplete stop
    Seal(seal::SealArgs),
    /// Accept the loss of missing or corrupt files, and rebuild a stopped broker's partitions from the records that remain
    Salvage(salvage::SalvageArgs),
}

/// The arguments of `ringlog log dump`.
#[derive(clap::Args, Clone, Debug)]
pub struct DumpArgs {
    /// Files or directories to dump
    #[arg(required = true)]
    paths: Vec<PathBuf>,
    /// Also print the metadata of each record
    #[arg(long, visible_alias = "deep-iteration")]
    records: bool,
    /// Also print keys and values, in hex unless they are printable (implies --records); to save records, use `log export`
    #[arg(long, visible_alias = "print-data-log")]
    data: bool,
}

/// The arguments of `ringlog log verify`.
#[derive(clap::Args, Clone, Debug)]
pub struct VerifyArgs {
    /// Data directories of a stopped broker (comma-separated), or the directory of one partition
    path: PathBuf,
}

/// Runs `ringlog log`, writing to standard output.
///
/// # Errors
/// If a file cannot be read or standard output is closed early.
pub fn run(args: LogArgs) -> anyhow::Result<ExitCode> {
    let damages = run_to(&args, std::io::stdout().lock())?;
    Ok(if damages == 0 { ExitCode::SUCCESS } else { ExitCode::from(EXIT_DAMAGE) })
}

/// Runs `ringlog log`, writing to `to`. Returns the number of corruptions found.
///
/// # Errors
/// See [`run`].
pub fn run_to(args: &LogArgs, to: impl Write) -> anyhow::Result<u64> {
    let json = args.output.look().is_json();
    match &args.command {
        LogCommand::Dump(args) => {
            let mut out = LinePrinter::new(to, json);
            let damages = dump::dump(args, &mut out)?;
            out.finish()?;
            Ok(damages)
        }
        LogCommand::Verify(args) => {
            let mut out = LinePrinter::new(to, json);
            let report = verify::verify(&args.path, &mut out)?;
            report.print(&mut out)?;
            out.finish()?;
            Ok(report.damages)
        }
        LogCommand::Damage(args) => {
            let mut out = LinePrinter::new(to, json);
            let damages = damage::damage(args, &mut out)?;
            out.finish()?;
            Ok(damages)
        }
        LogCommand::Salvage(args) => {
            let mut out = LinePrinter::new(to, json);
            salvage::salvage(args, &mut out)?;
            out.finish()?;
            Ok(0)
        }
        LogCommand::SetAside(args) => {
            let mut out = LinePrinter::new(to, json);
            set_aside::list(args, &mut out)?;
            out.finish()?;
            Ok(0)
        }
        LogCommand::Export(args) => export::export(args, to),
        LogCommand::Seal(args) => {
            let cores = seal::seal(args)?;
            let mut out = LinePrinter::new(to, json);
            out.line(
                "sealed",
                "sealed: all journals were replayed into segments;",
                &[("cores", cores.into())],
            )?;
            out.finish()?;
            Ok(0)
        }
    }
}
