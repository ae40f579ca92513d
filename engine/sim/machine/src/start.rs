//! Recovers a node's storage without starting a broker. It makes the same calls as a broker, for one core at a time.

use base::io::Disk;
use base::{CoreId, Now, Offset, PartitionKey};
use storage::partition::HostedPartition;
use storage::shard::{RecoveryError, RecoveryReport, Shard};

use crate::disk::SimDisk;

/// The result of recovery.
pub struct Recovered<D: Disk = SimDisk> {
    /// The recovered shards, indexed by core. Call [`Shard::open`] on each before using it.
    pub cores: Vec<Shard<D>>,
    /// The combined recovery report of all cores.
    pub report: RecoveryReport,
}

impl<D: Disk> Recovered<D> {
    /// Returns the partition's high watermark, or `None` if no core hosts it.
    #[must_use]
    pub fn end_of(&self, key: PartitionKey) -> Option<Offset> {
        self.cores.iter().find_map(|shard| shard.bounds(key).ok()).map(|bounds| bounds.high_watermark)
    }
}

/// Recovers `cores` cores that share the buffer pool of `disk`. A partition assigned to a core that does not exist
/// moves to another core.
///
/// # Errors
/// See [`RecoveryError`].
pub async fn recover<D: Disk>(
    disk: &D,
    hosted: &[HostedPartition],
    cores: u16,
    now: Now,
) -> Result<Recovered<D>, RecoveryError> {
    recover_each(&vec![disk.clone(); usize::from(cores)], hosted, now).await
}

/// Like [`recover`], but each core has its own disk handle and buffer pool.
///
/// # Errors
/// See [`RecoveryError`].
pub async fn recover_each<D: Disk>(
    disks: &[D],
    hosted: &[HostedPartition],
    now: Now,
) -> Result<Recovered<D>, RecoveryError> {
    let cores = disks.len() as u16;
    let on_core = |p: &HostedPartition| HostedPartition { core: CoreId(p.core.0 % cores), ..p.clone() };
    let hosted: Vec<HostedPartition> = hosted.iter().map(on_core).collect();
    // Without cluster metadata, it is unknown whether a partition that is in no checkpoint has moved between cores,
    // so assume that it may have.
    let (journals, moved) = storage::shard::prepare_recovery(
        &disks[0],
        &hosted,
        &storage::shard::StrayFilter::default(),
        cores,
        |_| false,
        |_| false,
        false,
        storage::shard::LossPolicy::Refuse,
        now,
    )
    .await?;
    let mut recovered = Recovered { cores: Vec::new(), report: RecoveryReport::default() };
    for (journal, disk) in journals.into_iter().zip(disks) {
        let (shard, report) = storage::shard::recover(disk, hosted.iter().cloned(), journal, now).await?;
        recovered.cores.push(shard);
        add(&mut recovered.report, report);
    }
    // If `prepare_recovery` replayed the journals of all cores together, use its report instead of the per-core
    // reports, so that nothing is counted twice.
    recovered.report = moved.unwrap_or(recovered.report);
    Ok(recovered)
}

fn add(sum: &mut RecoveryReport, report: RecoveryReport) {
    sum.journals += report.journals;
    sum.frames += report.frames;
    sum.batches += report.batches;
    sum.bytes += report.bytes;
    sum.states += report.states;
    sum.extents += report.extents;
    sum.extents_read += report.extents_read;
    sum.extents_torn += report.extents_torn;
    sum.frames_corrupt += report.frames_corrupt;
    sum.journals_set_aside += report.journals_set_aside;
    sum.partitions_quarantined.extend(report.partitions_quarantined);
    sum.torn |= report.torn;
    sum.frames_unflushed += report.frames_unflushed;
    sum.unreadable_skipped += report.unreadable_skipped;
}
