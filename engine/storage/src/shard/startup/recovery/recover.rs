//! Replays the journals into the segments, then writes checkpoints that supersede the journals.
//!
//! Recovery reads checkpoints, journals and directory listings. From segments it reads only the extents above the flush
//! mark, which amount to one or two frames. Its cost therefore depends on the journal size, not on the data or the
//! backlog.
//!
//! An extent that fails verification was never acknowledged, and neither was any later batch of its partition, so that
//! partition's log alone ends there. An unreadable extent is kept. Entries that the checkpoint already includes are
//! skipped, so repeating or interrupting recovery leads to the same state.
//!
//! Cores recover their own journals in parallel and keep the resulting shard. This requires every partition to be
//! stored with the core that owns it, which `ownership` checks. Otherwise all journals are first replayed together.

use std::sync::Arc;

use base::io::{Disk, DiskFault, DiskResult, FileName, IO_BYTES_MAX, WRITER_SHARE};
use base::{CoreId, Now, PartitionKey};
use futures_util::FutureExt;

use super::apply::FrameOrigin;
use super::error::{LossPolicy, RecoveryError};
use super::merge::JournalReader;
use super::missing_files::check_files;
use super::ownership::can_recover_independently;
use super::read_frame::ReadFrame;
use super::replay::{ReplayEnd, set_aside_name};
use super::replay_file::SkippedBlocks;
use super::report::RecoveryReport;
use super::state::Recovery;
use super::stray_filter::StrayFilter;
use crate::journal::{Lane, PerLane, file_number};
use crate::partition::assignment::HostedPartition;
use crate::shard::components::Shard;
use crate::shard::startup::inventory::replicas::IncompleteReplicas;
use crate::shard::write::checkpoint::format::file_name;
use crate::shard::write::checkpoint::newest::{NewestCheckpoint, newest, read_checkpoints};

/// Replayed batches are written to their segments once those batches and the read buffers together use more than 1/N
/// of the buffer pool.
const REPLAY_SHARE: usize = 4;

/// Proof that a core can recover from its own checkpoint and journal. Returned by [`prepare_recovery`].
pub struct CoreJournal {
    core: CoreId,
    /// The core's checkpoint, if it has already been read.
    newest: Option<NewestCheckpoint>,
    /// Whether corrupt frames were found when all journals were replayed together earlier in this startup.
    had_corrupt_frames: bool,
    policy: LossPolicy,
    strays: StrayFilter,
    kept_strays: Vec<PartitionKey>,
    incomplete: Arc<IncompleteReplicas>,
}

impl CoreJournal {
    /// The stray replicas that this core's shard will host, because their backlog does not fit on the disk. The caller
    /// must set them aside once the shard runs.
    #[must_use]
    pub fn kept_strays(&self) -> &[PartitionKey] {
        &self.kept_strays
    }

    /// The replicas in this core's log directory whose files are missing or too short.
    pub fn incomplete_replicas(&self) -> impl Iterator<Item = PartitionKey> {
        self.incomplete.keys().copied()
    }

    /// Whether an earlier replay during this startup found corrupt frames. This core may then have lost records even
    /// if its logs have no gaps.
    #[must_use]
    pub fn had_corrupt_frames(&self) -> bool {
        self.had_corrupt_frames
    }
}

/// Replays one core's journal into the partitions that it hosts, ignoring those of other cores. Call [`Shard::open`] on
/// the result.
///
/// # Errors
/// See [`RecoveryError`]. No data is lost, because the journal is kept until the new checkpoint is durable.
pub async fn recover<D: Disk>(
    disk: &D,
    hosted: impl Iterator<Item = HostedPartition>,
    journal: CoreJournal,
    now: Now,
) -> Result<(Shard<D>, RecoveryReport), RecoveryError> {
    let CoreJournal { core, newest: read, policy, strays, kept_strays, incomplete, .. } = journal;
    let mut read = match read {
        Some(read) => read,
        None => newest(disk, core, policy).await?,
    };
    read.make_durable(disk, core).await?;
    let own = hosted.filter(|partition| partition.core == core);
    let mut recovery =
        Recovery::assemble(disk, own, strays, [(core, read)].into(), [core], policy, now).await?;
    recovery.kept_strays = kept_strays.into_iter().map(|key| (key, core)).collect();
    recovery.run(policy, &incomplete).boxed_local().await?;
    let shard = recovery.shards.remove(&core).expect("recovery creates a shard for this core");
    assert!(recovery.shards.is_empty(), "core {} recovered another core's shard", core.0);
    Ok((shard, recovery.report))
}

/// Checks the directory against its inventory and ensures that every core can recover independently. Returns one
/// [`CoreJournal`] per core, in core order.
///
/// A partition may be stored with another core if the core count changed, the metadata moved it, or a checkpoint is
/// corrupt. In that case the journals of all current and former cores are replayed together and a report is returned.
///
/// `never_moved` returns whether a partition is certain to be on the core where it was created. It is called for
/// partitions that are in no checkpoint. `has_other_copy` returns whether another broker has every committed record.
/// That broker may have lost files too, so recovery drops no restorable records unless `are_copies_confirmed`.
///
/// # Errors
/// See [`RecoveryError`]. No data is lost, because the journals are kept until the new checkpoints are durable.
#[expect(clippy::too_many_arguments, reason = "each fact from the metadata is passed explicitly")]
pub async fn prepare_recovery<D: Disk>(
    disk: &D,
    hosted: &[HostedPartition],
    strays: &StrayFilter,
    cores: u16,
    never_moved: impl Fn(PartitionKey) -> bool,
    has_other_copy: impl Fn(PartitionKey) -> bool,
    are_copies_confirmed: bool,
    policy: LossPolicy,
    now: Now,
) -> Result<(Vec<CoreJournal>, Option<RecoveryReport>), RecoveryError> {
    let mut found = read_checkpoints(disk, policy).await?;
    let (incomplete, with_states) =
        Box::pin(check_files(disk, &mut found, hosted, has_other_copy, are_copies_confirmed, policy)).await?;
    let incomplete = Arc::new(incomplete);
    // Replay all journals together if there is a stray replica, which the metadata does not assign to this directory.
    // If it moved between cores before any checkpoint listed it, its records are in two journals.
    let has_strays =
        strays.matches_any(&found) || with_states.into_iter().any(|key| strays.image_if_stray(key).is_some());
    for (&core, newest) in &mut found {
        newest.make_durable(disk, core).await?;
    }
    let all = (0..cores).map(CoreId);
    if can_recover_independently(&found, hosted, cores, never_moved) && !has_strays {
        let own = |core| CoreJournal {
            core,
            newest: Some(found.remove(&core).unwrap_or_default()),
            had_corrupt_frames: false,
            policy,
            strays: strays.clone(),
            kept_strays: Vec::new(),
            incomplete: incomplete.clone(),
        };
        return Ok((all.map(own).collect(), None));
    }
    let mut recovery =
        Recovery::assemble(disk, hosted.iter().cloned(), strays.clone(), found, all.clone(), policy, now)
            .await?;
    recovery.run(policy, &incomplete).boxed_local().await?;
    let kept = &recovery.kept_strays;
    let is_damaged = recovery.report.frames_corrupt > 0;
    Ok((
        all.map(|core| CoreJournal {
            core,
            newest: None,
            had_corrupt_frames: is_damaged,
            policy,
            strays: if kept.is_empty() { StrayFilter::default() } else { strays.clone() },
            kept_strays: kept.iter().filter(|(_, on)| **on == core).map(|(key, _)| *key).collect(),
            incomplete: incomplete.clone(),
        })
        .collect(),
        Some(recovery.report),
    ))
}

impl<D: Disk> Recovery<D> {
    async fn run(
        &mut self,
        policy: LossPolicy,
        incomplete: &IncompleteReplicas,
    ) -> Result<(), RecoveryError> {
        for watermark in self
            .old_checkpoints
            .values_mut()
            .flat_map(|checkpoint| std::mem::take(&mut checkpoint.high_watermarks))
            .collect::<Vec<_>>()
        {
            self.restore_high_watermark(&watermark);
        }
        // Collect the state entries of all journals first, because a state entry supersedes its partition's earlier
        // entries in every journal.
        let mut readers = Vec::new();
        for core in self.old_checkpoints.keys().copied().collect::<Vec<_>>() {
            readers.push((core, self.open_journal(core, policy).await?));
        }
        self.mark_incomplete(incomplete);
        for (core, reader) in readers {
            self.replay(core, reader, policy).await?;
        }
        self.write_all().await?;
        if policy == LossPolicy::Preserve || self.has_missing_files {
            self.preserve_after_loss().await?;
        }
        self.quarantine_after_loss();
        self.roll_emptied_logs();
        self.remove_truncated_segments().await?;
        if !self.kept_strays.is_empty() || self.would_backlog_fill_disk().await? {
            self.keep_strays_with_backlog().await?;
        }
        self.restore_backlog().await?;
        self.set_aside_strays().await?;
        self.checkpoint().await?;
        Ok(())
    }

    /// Opens the journal that `core` wrote before this startup, ensures that later startups read the same frames, and
    /// applies the journal's state entries.
    async fn open_journal(
        &mut self,
        core: CoreId,
        policy: LossPolicy,
    ) -> Result<JournalReader<D>, RecoveryError> {
        let mut reader = JournalReader::open(&self.disk, core, &self.coverage[&core], policy).await?;
        for lane in &reader.lanes.0 {
            lane.rewrite_headers().await?;
        }
        let states = reader.states().await?;
        if !states.is_empty() {
            reader.lanes[Lane::Durable].rewrite_unflushed_states().await?;
        }
        for lane in &mut reader.lanes.0 {
            for unreadable in lane.set_aside_unreadable().await? {
                self.report_skipped(&unreadable);
                self.cores_with_corrupt_files.insert(core);
                self.has_abandoned_frames = true;
            }
        }
        for state in &states {
            self.adopt_stray(core, state).await?;
        }
        self.apply_states(core, states);
        Ok(reader)
    }

    /// Replays the journal that `core` wrote before this startup.
    async fn replay(
        &mut self,
        core: CoreId,
        mut reader: JournalReader<D>,
        policy: LossPolicy,
    ) -> Result<(), RecoveryError> {
        let included = self.coverage[&core].up_to;
        self.lost_unflushed = PerLane::default();
        while let Some((lane, frame)) = reader.next().await? {
            match frame {
                ReadFrame::Frame { sequence, view, bytes, is_flushed: proven } => {
                    assert!(
                        sequence > included[lane],
                        "replayed frame {sequence}, which the checkpoint covers"
                    );
                    let origin = FrameOrigin { core, lane, sequence };
                    self.report.frames += 1;
                    let chunks = self.buffer_frame(bytes, proven).await?;
                    for entry in view.entries() {
                        // These log end offsets describe the previous frame. Skip them if the checkpoint covers that
                        // frame, because the checkpoint takes precedence: the partition may have moved to this core
                        // and away again.
                        if sequence > included[lane] + 1 {
                            entry.log_ends().iter().for_each(|end| self.check_log_end(origin, end));
                        }
                        entry
                            .high_watermarks()
                            .iter()
                            .for_each(|watermark| self.restore_high_watermark(watermark));
                        self.adopt_new_stray(core, &entry).await?;
                        self.check_extent_file(core, &entry, proven, policy).await?;
                        if proven || self.is_entry_complete(core, &entry).await? {
                            self.apply(origin, &entry, &chunks);
                        }
                    }
                }
                ReadFrame::Corrupt { sequence, file, .. } => {
                    self.report.frames_corrupt += 1;
                    tracing::error!(
                        core = core.0,
                        sequence,
                        %file,
                        "a flushed journal frame is corrupt; keeping the file and quarantining the affected partitions"
                    );
                    self.corrupt_files.insert(file);
                }
                ReadFrame::Unflushed { sequence } => {
                    self.report.frames_unflushed += 1;
                    self.lost_unflushed[lane] = true;
                    tracing::warn!(
                        core = core.0,
                        sequence,
                        "lost acknowledged records of relaxed topics that were not flushed before a power loss"
                    );
                }
            }
            // Free memory for reading the next frame.
            if self.unwritten_bytes() > 0 && self.pool_bytes_used() > self.disk.pool_size() / REPLAY_SHARE {
                self.write_all().await?;
            }
        }
        for (lane, end) in Lane::ALL.into_iter().zip(reader.end().0) {
            self.numbering[lane].record(&end);
            self.record_problems(core, end);
        }
        Ok(())
    }

    /// Reports what the replay of one lane found, and notes the files to set aside.
    fn record_problems(&mut self, core: CoreId, end: ReplayEnd) {
        self.report.journals += end.files;
        self.report.journals_set_aside += end.files_set_aside;
        if end.files_set_aside > 0 {
            self.cores_with_corrupt_files.insert(core);
        }
        self.corrupt_files.extend(end.to_set_aside);
        self.report.torn |= end.torn;
        self.has_abandoned_frames |= end.has_abandoned_frames;
        for file in end.headers_corrupt {
            tracing::error!(%file, "journal file header is corrupt; reconstructed it from the first frame");
        }
        for skipped in end.skipped {
            if end.loss.is_none() {
                self.report_skipped(&skipped);
            }
            self.corrupt_files.insert(skipped.file);
        }
        self.losses.extend(end.loss.map(|loss| (core, loss)));
    }

    /// Preserves the old journal files and checkpoints after data loss. Intact journal files hold the records after a
    /// gap, and a corrupt checkpoint holds the last block of each partition. Both would otherwise be overwritten.
    async fn preserve_after_loss(&mut self) -> DiskResult<()> {
        for &core in self.old_checkpoints.keys() {
            if !self.has_missing_files && !self.losses.contains_key(&core) {
                continue;
            }
            let names = self.disk.list(&FileName::core_dir(core)).await?.into_iter().map(|entry| entry.name);
            let is_replayed = |number| !self.coverage[&core].retained.contains(&number);
            self.corrupt_files.extend(names.filter(|name| file_number(name.base()).is_some_and(is_replayed)));
            // Copy the checkpoints instead of renaming them, so that after a crash here the next startup detects the
            // same loss.
            for name in [file_name(core, 0), file_name(core, 1)] {
                match self.disk.read_small(&name, isize::MAX as usize).await {
                    Ok(Some(bytes)) => {
                        // The checksum in the name keeps a later recovery from overwriting this copy.
                        let copy = format!("{}.{:08x}", set_aside_name(&name), crc32c::crc32c(&bytes));
                        self.disk.replace(&FileName::new(copy), bytes).await?;
                    }
                    Ok(None) => {}
                    Err(error) if error.fault == DiskFault::Io => {
                        tracing::warn!(%error, "failed to keep a copy of an unreadable checkpoint");
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(())
    }

    /// Quarantines partitions after frames were lost, because those frames may have held records of any partition. The
    /// new checkpoints store the quarantine, so it survives a second crash before the cluster has learned of the loss.
    fn quarantine_after_loss(&mut self) {
        let Some((_, cause)) = self.losses.pop_first() else { return };
        self.has_abandoned_frames = true;
        for shard in self.shards.values() {
            for partition in shard.inner.table.borrow_mut().iter_mut() {
                if partition.health_mut().quarantine() {
                    self.report.partitions_quarantined.push(partition.key());
                }
            }
        }
        let cause = match cause {
            RecoveryError::NoCheckpoint(core) => format!("both checkpoints of core {} are corrupt", core.0),
            RecoveryError::JournalGap { core, .. } => {
                format!("core {} has lost a journal file or its newer checkpoint", core.0)
            }
            RecoveryError::JournalHeader(file) => format!("{file} is corrupt"),
            RecoveryError::Incomplete(discrepancy) => discrepancy.to_string(),
            error => error.to_string(),
        };
        let partitions = self.report.partitions_quarantined.len();
        tracing::error!(
            partitions,
            cause,
            "recovery is incomplete; replicated partitions will heal from other brokers, and the others stay offline"
        );
    }

    fn report_skipped(&mut self, SkippedBlocks { file, why }: &SkippedBlocks) {
        tracing::error!(%file, "journal file has unreadable blocks, but no durable records were lost: {why}; check the disk");
        self.report.unreadable_skipped += 1;
    }

    /// Copies a frame into pool buffers, where its batches wait for the segment writer. If the pool is too full,
    /// pending batches are written out first. If the frame still does not fit, it is allocated outside the pool, and
    /// only one such frame is in memory at a time. `is_flushed` says whether the frame is known to be durable. If it
    /// is not, one more buffer is kept free to verify its extents.
    async fn buffer_frame(&self, frame: &[u8], is_flushed: bool) -> DiskResult<Vec<D::Chunk>> {
        let disk = &self.disk;
        // Verifying extents needs one more buffer.
        let headroom = disk.pool_size() / WRITER_SHARE + if is_flushed { 0 } else { IO_BYTES_MAX };
        let needs = frame.len().next_multiple_of(IO_BYTES_MAX) + headroom;
        if needs > disk.pool_free() {
            self.write_all().await?;
        }
        let fits = needs <= disk.pool_free();
        let chunks = frame.chunks(IO_BYTES_MAX).map(|part| {
            let pooled = if fits { disk.take(part.len()) } else { None };
            let mut buffer = pooled.unwrap_or_else(|| disk.take_outside_pool(part.len()));
            buffer[..part.len()].copy_from_slice(part);
            disk.seal(buffer, part.len())
        });
        Ok(chunks.collect())
    }

    fn pool_bytes_used(&self) -> usize {
        self.disk.pool_size() - self.disk.pool_free()
    }

    fn unwritten_bytes(&self) -> usize {
        self.shards.values().map(|s| s.inner.buffer.unwritten_bytes()).sum()
    }

    /// Writes all replayed batches to their segments and releases their memory.
    async fn write_all(&self) -> DiskResult<()> {
        // Run the shards sequentially, because memory released by a shard wakes only its own workers.
        for shard in self.shards.values() {
            shard.inner.writer.write_everything().await?;
        }
        Ok(())
    }
}
