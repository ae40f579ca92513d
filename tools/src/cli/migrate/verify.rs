//! `ringlog migrate verify`: compares settings, committed records and group positions, many partitions at a time.

use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Context;
use commands::migrate::clusters::{MigratedTopic, Migration, MigrationArgs};
use commands::migrate::positions::{GroupPosition, are_groups_hidden, group_positions, source_groups};
use commands::migrate::start_offsets::StartOffsets;
use commands::output::OutputFormat;
use commands::pattern::Pattern;
use text::exit::DATA_CHECK;

use super::batches::CodecSet;
use super::partition::{PartitionResult, PartitionVerifier, RemovalRules};
use super::progress::{ProgressFile, SavedPartition};
use super::report::VerifyReport;
use super::scan::PartitionScanner;
use super::workers::{Worker, run_jobs};

/// How often the progress is printed and saved.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// How often a partition is compared if retention keeps deleting the records that are about to be read.
const ATTEMPTS: u32 = 3;

/// The arguments of `ringlog migrate verify`.
#[derive(clap::Args, Clone, Debug)]
pub(super) struct VerifyArgs {
    #[command(flatten)]
    migration: MigrationArgs,
    /// Group to leave out, such as an abandoned one: NAME, NAME* or ^REGEX; may be repeated
    #[arg(long, value_name = "GROUP")]
    ignore_group: Vec<Pattern>,
    /// Directory for the saved progress and for temporary files
    #[arg(long, value_name = "DIR", default_value = ".")]
    temp_dir: PathBuf,
    /// Partitions to read at once, from 1 to 256
    #[arg(long, value_name = "N", default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..=256))]
    parallel: u16,
    /// Ignore the saved progress, and read every record
    #[arg(long)]
    from_start: bool,
}

/// One partition to verify.
struct PartitionJob<'a> {
    topic: &'a MigratedTopic,
    index: i32,
    rules: RemovalRules,
    positions: Vec<GroupPosition>,
    /// See [`SavedPartition::scope`].
    scope: String,
    saved: Option<SavedPartition>,
}

/// Runs the verification, and returns the exit code.
pub(super) fn run(args: &VerifyArgs, format: OutputFormat) -> anyhow::Result<u8> {
    let mut migration = Migration::connect(&args.migration)?;
    let start_offsets = StartOffsets::read()?;
    let mut report = VerifyReport::default();

    let groups = source_groups(&mut migration, &args.ignore_group)?;
    let mut positions = group_positions(&mut migration, &groups)?;
    report.share_groups.extend(groups.into_iter().filter(|group| group.is_share).map(|group| group.name));

    // A user who sees some groups of these topics may be confined to them on purpose, as on a shared cluster.
    if positions.is_empty() {
        report.are_groups_hidden =
            are_groups_hidden(&mut migration.source, &args.ignore_group).context("source")?;
    }

    let mut file = ProgressFile::open(&args.temp_dir);
    let mut jobs = Vec::new();
    for topic in &migration.topics {
        report.add_settings(topic);

        // With another policy, the target may remove verified records from the middle of its log.
        let copy = topic.target.as_ref().map(|(copy, settings)| {
            (copy.id, settings.get("cleanup.policy"), settings.get("delete.retention.ms"))
        });
        for partition in topic.source.places() {
            let index = partition.1;
            let rules = rules(topic, start_offsets.get(&migration, &topic.source, index));
            let scope =
                format!("{:?}", (&migration.source.id, topic.source.id, &migration.target.id, copy, rules));
            let positions = positions.remove(&partition).unwrap_or_default();

            let mut job = PartitionJob { topic, index, rules, positions, scope, saved: None };
            job.saved = file.get(&job.name(), &job.scope).filter(|_| !args.from_start).cloned();
            jobs.push(job);
        }
    }

    let Migration { source, target, .. } = migration;
    let mut workers = Vec::new();
    for _ in 1..jobs.len().min(args.parallel.into()) {
        workers.push(Worker {
            source: source.connect_again().context("source")?,
            target: target.connect_again().context("target")?,
        });
    }
    workers.push(Worker { source, target });

    let results = compare_partitions(&mut workers, &jobs, &args.temp_dir, &mut file, &mut report);
    file.save();
    check_logs_are_idle(&mut workers, &jobs, &results?, &mut report)?;

    Ok(if report.conclude(format) { 0 } else { DATA_CHECK })
}

/// Adds all partitions to the report. Returns their results in the order of the jobs.
fn compare_partitions(
    workers: &mut [Worker],
    jobs: &[PartitionJob<'_>],
    temp_dir: &Path,
    file: &mut ProgressFile,
    report: &mut VerifyReport,
) -> anyhow::Result<Vec<PartitionResult>> {
    let (bytes_read, started) = (AtomicU64::new(0), Instant::now());
    let (mut results, mut printed_at) = (Vec::new(), started);
    eprintln!("0 of {} partitions compared", jobs.len());

    let compare = |worker: &mut Worker, job: &PartitionJob<'_>| {
        job.compare(worker, temp_dir, &bytes_read).with_context(|| format!("cannot compare {}", job.name()))
    };
    run_jobs(workers, jobs, compare, |done| {
        if let Some((index, (mut result, codecs))) = done {
            let (job, checkpoint) = (&jobs[index], result.records.checkpoint.take());
            file.set(
                job.name(),
                checkpoint.map(|checkpoint| SavedPartition { scope: job.scope.clone(), checkpoint, codecs }),
            );
            results.push((index, result, codecs));
        }

        if printed_at.elapsed() >= PROGRESS_INTERVAL {
            let megabytes = bytes_read.load(Ordering::Relaxed) / 1_000_000;
            eprintln!("{} of {} partitions compared; {megabytes} MB read", results.len(), jobs.len());
            file.save();
            printed_at = Instant::now();
        }
    })?;
    eprintln!("{0} of {0} partitions compared", jobs.len());

    (report.bytes_read, report.elapsed) = (bytes_read.into_inner(), started.elapsed());
    results.sort_unstable_by_key(|(index, ..)| *index);
    for (job, (_, result, codecs)) in jobs.iter().zip(&results) {
        report.add_partition(&job.topic.source.name, job.index, result, *codecs);
    }
    Ok(results.into_iter().map(|(_, result, _)| result).collect())
}

/// Reports records after the compared offsets, because nothing is known about them. That includes open transactions.
fn check_logs_are_idle(
    workers: &mut [Worker],
    jobs: &[PartitionJob<'_>],
    results: &[PartitionResult],
    report: &mut VerifyReport,
) -> anyhow::Result<()> {
    let bytes_read = AtomicU64::new(0);
    let high_watermarks = |worker: &mut Worker, job: &PartitionJob<'_>| {
        let [source, target] =
            job.scanners(worker, &bytes_read).map(|log| log.map_or(Ok(0), |mut log| log.high_watermark()));
        anyhow::Ok((source?, target?))
    };

    run_jobs(workers, jobs, high_watermarks, |done| {
        let Some((index, (source_end, target_end))) = done else { return };

        let topic = &jobs[index].topic.source.name;
        if source_end != results[index].source_end {
            report.growing.insert(topic.clone());
        }
        if target_end != results[index].target_end {
            report.growing_copies.insert(topic.clone());
        }
    })
}

fn rules(topic: &MigratedTopic, initial_start: Option<i64>) -> RemovalRules {
    RemovalRules {
        cleanup: topic.plan.cleanup(),
        retention_ms: topic.plan.retention_ms(),
        delete_retention_ms: topic.plan.delete_retention_ms().unwrap_or(0),
        initial_start,
    }
}

impl PartitionJob<'_> {
    fn name(&self) -> String {
        format!("{}/{}", self.topic.source.name, self.index)
    }

    /// Returns the readers of the partition on the source and, if it exists there, on the target.
    fn scanners<'w>(
        &self,
        worker: &'w mut Worker,
        bytes_read: &'w AtomicU64,
    ) -> [Option<PartitionScanner<'w>>; 2] {
        let Worker { source, target } = worker;
        let mut original =
            PartitionScanner::new((source, "source"), &self.topic.source, self.index, bytes_read);
        if let Some(original) = &mut original {
            original.may_have_empty_tail = self.rules.cleanup.compacts();
        }

        let Some((copy, _)) = &self.topic.target else { return [original, None] };
        [original, PartitionScanner::new((target, "target"), copy, self.index, bytes_read)]
    }

    /// Returns the result, and the codecs on the source and on the target.
    fn compare(
        &self,
        worker: &mut Worker,
        temp_dir: &Path,
        bytes_read: &AtomicU64,
    ) -> anyhow::Result<(PartitionResult, [CodecSet; 2])> {
        let logs = self.scanners(worker, bytes_read).map(RefCell::new);

        let mut attempts = 0;
        let result = loop {
            let now_ms = server::runtime::clock::now().wall.0;
            let verifier = PartitionVerifier::new((&logs[0], &logs[1]), self.rules, now_ms, temp_dir)?;
            let result = verifier.run(&self.positions, self.saved.as_ref().map(|saved| &saved.checkpoint))?;

            let take_skipped = |log: &RefCell<Option<PartitionScanner<'_>>>| {
                log.borrow_mut().as_mut().is_some_and(|log| std::mem::take(&mut log.has_skipped))
            };
            let has_skipped = logs.each_ref().map(take_skipped).contains(&true);
            attempts += 1;
            if result.records.fault.is_none() || !has_skipped || attempts == ATTEMPTS {
                break result;
            }
        };

        let mut codecs = logs.map(|log| log.into_inner().map(|log| log.decoder.codecs).unwrap_or_default());
        if let Some(saved) = self.saved.as_ref().filter(|_| result.records.is_resumed) {
            codecs.iter_mut().zip(saved.codecs).for_each(|(codecs, earlier)| codecs.extend(earlier));
        }
        Ok((result, codecs))
    }
}
