//! `ringlog migrate verify`: compares settings, committed records and group positions, one partition at a time.

use std::hash::{DefaultHasher, Hasher};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context;
use commands::cluster::Cluster;
use commands::migrate::clusters::{MigratedTopic, Migration, MigrationArgs};
use commands::migrate::positions::{GroupPosition, group_positions};
use commands::output::OutputFormat;
use commands::pattern::Pattern;
use perf::exit::DATA_CHECK;

use super::compare::PartitionComparison;
use super::fingerprints::{Fingerprint, FingerprintSorter, RUN_LENGTH};
use super::report::VerifyReport;
use super::scan::PartitionScanner;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

const SORT_FAILED: &str = "cannot use the temporary file; choose another directory with --temp-dir";

/// The arguments of `ringlog migrate verify`.
#[derive(clap::Args, Clone, Debug)]
pub(super) struct VerifyArgs {
    #[command(flatten)]
    migration: MigrationArgs,
    /// Group to leave out, such as an abandoned one: NAME, NAME* or ^REGEX; may be repeated
    #[arg(long, value_name = "GROUP")]
    ignore_group: Vec<Pattern>,
    /// Directory for a temporary file of 50 bytes per record of the largest partition
    #[arg(long, value_name = "DIR", default_value = ".")]
    temp_dir: PathBuf,
}

/// Runs the verification, and returns the exit code.
pub(super) fn run(args: &VerifyArgs, format: OutputFormat) -> anyhow::Result<u8> {
    let mut migration = Migration::connect(&args.migration)?;
    let mut positions = group_positions(&mut migration, &args.ignore_group)?;

    let Migration { source, target, mut topics } = migration;
    let partitions: usize = topics.iter().map(|topic| topic.source.partitions.len()).sum();
    let progress = Progress { partitions, done: 0, printed_at: None };
    let mut verifier =
        Verifier { source, target, temp_dir: &args.temp_dir, progress, report: VerifyReport::default() };

    let mut compared_ends = Vec::new();
    for topic in &mut topics {
        verifier.compare_settings(topic);

        let partitions: Vec<_> = topic.source.places().collect();
        let mut ends = Vec::new();
        for partition in partitions {
            let mut groups = positions.remove(&partition).unwrap_or_default();
            let (name, index) = partition;
            let end = verifier.compare_partition(topic, index, &mut groups);
            ends.push((index, end.with_context(|| format!("cannot compare {name}/{index}"))?));
        }
        compared_ends.push(ends);
    }
    eprintln!("{partitions} of {partitions} partitions compared");

    for (topic, ends) in topics.iter_mut().zip(&compared_ends) {
        verifier.check_source_is_idle(topic, ends)?;
    }
    Ok(if verifier.report.conclude(format) { 0 } else { DATA_CHECK })
}

struct Verifier<'a> {
    source: Cluster,
    target: Cluster,
    temp_dir: &'a Path,
    progress: Progress,
    report: VerifyReport,
}

/// The summary of reading a partition on one cluster.
#[derive(Default)]
struct ScannedLog {
    offsets: Range<i64>,
    /// The hash of all records in their order.
    sequence: u64,
}

impl Verifier<'_> {
    fn compare_settings(&mut self, topic: &MigratedTopic) {
        let name = &topic.source.name;
        let Some((_, settings)) = &topic.target else {
            self.report.problems.push(format!("topic {name} does not exist on the target"));
            return;
        };

        for difference in topic.partition_difference().into_iter().chain(topic.plan.mismatches(settings)) {
            self.report.problems.push(format!("topic {name}: {difference}"));
        }
        if topic.plan.needs_last_step(settings) {
            self.report.unfinished.push(name.clone());
        }
    }

    /// Adds one partition to the report. Returns the source offset up to which it was compared.
    fn compare_partition(
        &mut self,
        topic: &mut MigratedTopic,
        index: i32,
        positions: &mut [GroupPosition],
    ) -> anyhow::Result<i64> {
        let mut sorter = FingerprintSorter::new(self.temp_dir, RUN_LENGTH);
        // The target is read first. A record that it had deleted by age is then seen as expired on the source.
        let copy = self.scan(topic, index, true, &mut sorter).context("target")?;
        let original = self.scan(topic, index, false, &mut sorter).context("source")?;

        // A consumer treats an offset that is out of range like a missing offset.
        let valid = copy.offsets.start..=copy.offsets.end;
        for position in positions.iter_mut() {
            position.target = position.target.filter(|offset| valid.contains(offset));
        }

        let (name, cleanup) = (&topic.source.name, topic.plan.cleanup());
        let mut comparison = PartitionComparison::new(cleanup, positions);
        sorter.finish(|fingerprint| comparison.add(fingerprint)).context(SORT_FAILED)?;
        let (records, groups) = comparison.finish();

        self.report.add_records(name, records);
        for (position, counts) in positions.iter().zip(groups) {
            self.report.add_group(name, index, position, counts);
        }

        if !cleanup.compacts() && records.records > 0 {
            if records.missing + records.expired + records.extra > 0 {
                self.report.order_unchecked.entry(name.clone()).or_default().push(index);
            } else if original.sequence != copy.sequence {
                self.report
                    .problems
                    .push(format!("partition {name}/{index}: the records are in another order"));
            }
        }

        self.progress.done += 1;
        Ok(original.offsets.end)
    }

    /// Adds a partition's committed records on one cluster to the sorter. An absent partition counts as empty.
    fn scan(
        &mut self,
        topic: &mut MigratedTopic,
        index: i32,
        is_on_target: bool,
        sorter: &mut FingerprintSorter<'_>,
    ) -> anyhow::Result<ScannedLog> {
        let label = format!(
            "{}/{index} on the {}",
            topic.source.name,
            if is_on_target { "target" } else { "source" }
        );
        let is_compacted = topic.plan.cleanup().compacts();
        let now = server::runtime::clock::now().wall.0;
        let expired = 0..topic.plan.retention_ms().map_or(0, |ms| now.saturating_sub(ms));

        let mut scanner = if !is_on_target {
            PartitionScanner::new(&mut self.source, &mut topic.source, index)
        } else if let Some((copy, _)) = &mut topic.target
            && copy.partitions.iter().any(|partition| partition.index == index)
        {
            PartitionScanner::new(&mut self.target, copy, index)
        } else {
            return Ok(ScannedLog::default());
        };
        scanner.may_have_empty_tail = is_compacted && !is_on_target;

        let offsets = scanner.committed_range()?;
        let (mut unread, mut sequence) = (offsets.clone(), DefaultHasher::new());
        while !unread.is_empty() {
            self.progress.print_if_due(&label, &unread);
            scanner.read(&mut unread, |record| {
                let is_expired = expired.contains(&record.timestamp);
                let fingerprint =
                    Fingerprint { is_on_target, is_expired, ..Fingerprint::of(record, is_compacted) };
                sequence.write_u64(fingerprint.content);
                sorter.push(fingerprint).context(SORT_FAILED)
            })?;
        }
        Ok(ScannedLog { offsets, sequence: sequence.finish() })
    }

    /// Reports records after the compared offsets, because nothing is known about their copies.
    fn check_source_is_idle(&mut self, topic: &mut MigratedTopic, ends: &[(i32, i64)]) -> anyhow::Result<()> {
        for &(index, end) in ends {
            let mut scanner = PartitionScanner::new(&mut self.source, &mut topic.source, index);
            if scanner.high_watermark().context("source")? != end {
                self.report.problems.push(format!(
                    "topic {}: the source has new records or an open transaction; stop its producers",
                    topic.source.name
                ));
                break;
            }
        }
        Ok(())
    }
}

/// Prints progress to standard error.
struct Progress {
    partitions: usize,
    done: usize,
    printed_at: Option<Instant>,
}

impl Progress {
    fn print_if_due(&mut self, label: &str, unread: &Range<i64>) {
        if self.printed_at.is_none_or(|at| at.elapsed() >= PROGRESS_INTERVAL) {
            self.printed_at = Some(Instant::now());
            eprintln!(
                "{} of {} partitions compared; reading {label}, at offset {} of {}",
                self.done, self.partitions, unread.start, unread.end
            );
        }
    }
}
