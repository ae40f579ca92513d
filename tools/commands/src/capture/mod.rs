//! `ringlog bench capture`: watches a cluster and writes a workload file that imitates its load.
//!
//! | File | Purpose |
//! |---|---|
//! | `observer` | Polls end offsets and fetches samples within the read limit |
//! | `groups` | Finds the consumer groups that read the topics |
//! | `activity` | Rates from end offsets, and the choice of partitions to sample |
//! | `sample`, `histogram` | Statistics of the fetched batches |
//! | `model` | Turns observations into the settings of a workload |
//! | `approximations` | Lists how the replay differs from the source |
//! | `render` | The workload file, the table and the JSON output |
//!
//! Invariants:
//! - No request changes the cluster. Metadata requests name no topic, which could create it. FindCoordinator is not
//!   used, because it creates the offsets topic.
//! - Only sizes and counts outlive a fetch response.
//! - Topic names appear in the file only as comments, so a replay cannot write to the source's topics.

mod activity;
mod approximations;
mod groups;
mod histogram;
mod model;
mod observer;
mod render;
mod sample;

use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context, bail};
use model::Workload;
use observer::{Observer, TopicFilter};
use text::exit::{INTERRUPTED, PreconditionError, UsageError};
use text::quantity::{Bytes, DurationArg};

use super::cluster::Cluster;
use super::connect::ConnectionArgs;
use super::output::OutputArgs;
use super::pattern::Pattern;

/// The end of the command's help.
pub const AFTER_HELP: &str = "\
The command only reads. It joins no group and stores no keys or values. Ctrl-C ends it early and still writes the file.

Examples:
  ringlog bench capture -b kafka:9092 --topic 'orders*' --out orders.toml
  ringlog bench --workload orders.toml -b test-cluster:9092";

const DURATION_MIN: Duration = Duration::from_secs(1);
const DURATION_MAX: Duration = Duration::from_secs(7 * 24 * 3600);

/// `ringlog bench capture`
#[derive(clap::Args, Clone, Debug)]
// Global options would be copied to `ringlog bench`, which has its own `--profile` and `--json`.
#[command(mut_args(|arg| arg.global(false)))]
pub struct CaptureArgs {
    /// Topics to capture: NAME, NAME* or ^REGEX; may be repeated [default: all except those that begin with __]
    #[arg(long, short, value_name = "TOPIC")]
    topic: Vec<Pattern>,
    /// Topics to leave out, in the same syntax; may be repeated
    #[arg(long, value_name = "TOPIC")]
    exclude: Vec<Pattern>,
    /// How long to watch
    #[arg(long, value_name = "TIME", default_value = "60s")]
    duration: DurationArg,
    /// Limit on the record data fetched as samples; only the last batch can exceed it. 0 fetches no records
    #[arg(long, value_name = "SIZE", default_value = "64MiB")]
    max_bytes: Bytes,
    /// The workload file to write
    #[arg(long, short, value_name = "FILE", default_value = "captured.toml")]
    out: PathBuf,
    /// Replace the file if it exists
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Runs the command and returns its exit code.
pub fn run(args: &CaptureArgs) -> anyhow::Result<u8> {
    if !(DURATION_MIN..=DURATION_MAX).contains(&args.duration.0) {
        bail!(UsageError::new("--duration must be between 1s and 168h"));
    }
    check_writable(&args.out, args.force).map_err(UsageError::because)?;
    let filter = TopicFilter { include: &args.topic, exclude: &args.exclude };
    let observer = Observer::start(Cluster::connect(&args.connection)?, filter, args.max_bytes.0)?;
    let stop = text::stop::on_signal()?;
    eprintln!(
        "watching {} for {} with a read limit of {}; Ctrl-C ends early",
        text::units::counted(observer.topic_count() as u64, "topic"),
        args.duration,
        text::units::bytes(args.max_bytes.0)
    );
    let observation = observer.watch(args.duration.0, &stop);
    let Some(workload) = Workload::of(&observation) else {
        observation.problems.lines().iter().for_each(|line| eprintln!("warning: {line}"));
        bail!(PreconditionError::new(
            "saw no new records in the selected topics, so no file was written; capture while producers run, or \
             raise --duration"
        ));
    };
    let notes = approximations::list(&observation, &workload);
    std::fs::write(&args.out, render::file(&observation, &workload, &notes))
        .with_context(|| format!("cannot write {}", args.out.display()))?;
    if args.output.look().is_json() {
        render::print_json(&observation, &workload, &notes, &args.out);
    } else {
        render::print_text(&observation, &workload, &notes, &args.out);
    }
    Ok(if stop.load(Ordering::Relaxed) { INTERRUPTED } else { 0 })
}

/// Checks that the output file can be written. This runs first, so that a wrong path does not cost the user a whole
/// capture.
fn check_writable(path: &Path, force: bool) -> anyhow::Result<()> {
    let name = path.display();
    anyhow::ensure!(!text::input::is_yaml(path), "the workload is TOML, but {name} would be read as YAML");
    let opened = if path.exists() {
        anyhow::ensure!(force, "{name} already exists; choose another --out, or pass --force to replace it");
        std::fs::OpenOptions::new().write(true).open(path).map(drop)
    } else {
        std::fs::File::create_new(path).and_then(|_| std::fs::remove_file(path))
    };
    opened.with_context(|| format!("cannot write {name}"))
}
