//! Recovery: what the journals hold is written to the segments, and a new checkpoint voids them.
//!
//! It reads checkpoints, journals and directory listings, and of segments only the blocks of extents
//! that no flush mark covers, a frame's worth or two: its cost is bounded by the journals, whatever
//! the size of the data. An extent that does not verify was never acknowledged, nor anything of its
//! partition behind it: it ends that partition's log there, and no other's; one that the disk cannot read
//! stands. Running it twice, or killing it and running it again, ends in the same state: an entry that the
//! checkpoint's state holds already is passed over.
//!
//! Each core recovers its own journal, beside the others, and goes on with the shard that this leaves. That is sound while
//! every partition lies with the core that owns it, which `places` finds out. Where one does not, all journals
//! are replayed together first.

use super::error::{LossPolicy, RecoveryError};
use super::places::{checkpoints, is_in_place};
use super::replay::{FrameReader, Included, ReadFrame, kept_aside};
use super::replay_file::PassedOver;
use super::report::RecoveryReport;
use super::state::Recovery;
use crate::base::{CoreId, Now, PartitionKey};
use crate::io::{Disk, DiskFault, DiskResult, FileName, IO_BYTES_MAX, WRITER_SHARE};
use crate::journal::file_number;
use crate::partition::assignment::HostedPartition;
use crate::shard::checkpoint::format::{CHECKPOINT_BYTES_MAX, file_name};
use crate::shard::checkpoint::newest::{Newest, newest};
use crate::shard::state::Shard;

/// Replayed batches are written out when they and what is read hold more than this share of the pool: one byte in
/// four.
const REPLAY_SHARE: usize = 4;

/// A core that finds all of its partitions in its own checkpoint and journal: see [`settle_places`].
pub struct OwnJournal {
    core: CoreId,
    /// Its checkpoint, if that was read already.
    newest: Option<Newest>,
    /// This start has replayed journals before, and frames of them were damaged.
    is_damaged: bool,
    policy: LossPolicy,
}

impl OwnJournal {
    /// Whether records may be missing that this core had, without any gap that shows it.
    #[must_use]
    pub fn is_damaged(&self) -> bool {
        self.is_damaged
    }
}

/// Replays the journal of one core into the partitions that it hosts; those of other cores are passed over.
/// [`Shard::open`] what it gives.
///
/// # Errors
/// See [`RecoveryError`]. Nothing is lost: the journal stays as it was until the new checkpoint stands.
pub async fn recover<D: Disk>(
    disk: &D,
    hosted: impl Iterator<Item = HostedPartition>,
    journal: OwnJournal,
    now: Now,
) -> Result<(Shard<D>, RecoveryReport), RecoveryError> {
    let OwnJournal { core, newest: read, policy, .. } = journal;
    let read = match read {
        Some(read) => read,
        None => newest(disk, core, policy).await?,
    };
    let own = hosted.filter(|partition| partition.core == core);
    let mut recovery = Recovery::assemble(disk, own, [(core, read)].into(), [core], policy, now).await?;
    recovery.run(policy).await?;
    let shard = recovery.shards.remove(&core).expect("it was assembled for this core");
    Ok((shard, recovery.report))
}

/// Makes sure that each of `cores` cores has what its partitions need, and gives them by number. Where a partition may lie with
/// another core than the one that owns it now (there were more cores or fewer, the cluster's metadata moved it, a
/// checkpoint does not verify), the journals of every core that ever ran here are replayed together; then there is a report.
///
/// `stayed` says whether a partition is certain to have been on its core ever since it was created. It is asked of those that no
/// checkpoint names.
///
/// # Errors
/// See [`RecoveryError`]. Nothing is lost: the journals stay as they were until the new checkpoints stand.
pub async fn settle_places<D: Disk>(
    disk: &D,
    hosted: &[HostedPartition],
    cores: u16,
    stayed: impl Fn(PartitionKey) -> bool,
    policy: LossPolicy,
    now: Now,
) -> Result<(Vec<OwnJournal>, Option<RecoveryReport>), RecoveryError> {
    let mut found = checkpoints(disk, policy).await?;
    let all = (0..cores).map(CoreId);
    if is_in_place(&found, hosted, cores, stayed) {
        let own = |core| OwnJournal {
            core,
            newest: Some(found.remove(&core).unwrap_or_default()),
            is_damaged: false,
            policy,
        };
        return Ok((all.map(own).collect(), None));
    }
    let mut recovery =
        Recovery::assemble(disk, hosted.iter().cloned(), found, all.clone(), policy, now).await?;
    recovery.run(policy).await?;
    let is_damaged = recovery.report.frames_damaged > 0;
    Ok((
        all.map(|core| OwnJournal { core, newest: None, is_damaged, policy }).collect(),
        Some(recovery.report),
    ))
}

impl<D: Disk> Recovery<D> {
    async fn run(&mut self, policy: LossPolicy) -> Result<(), RecoveryError> {
        for shown in self
            .old
            .values_mut()
            .flat_map(|checkpoint| std::mem::take(&mut checkpoint.shown))
            .collect::<Vec<_>>()
        {
            self.hear_of_shown(&shown);
        }
        // A state voids what was written before it, wherever that lies: all of them are known before anything is replayed.
        let mut readers = Vec::new();
        for core in self.old.keys().copied().collect::<Vec<_>>() {
            let included = Included { up_to: self.old[&core].included, older: self.older.contains(&core) };
            let mut reader = FrameReader::open_with(&self.disk, core, included, policy).await?;
            reader.renew_headers().await?;
            let states = reader.states().await?;
            if !states.is_empty() {
                reader.renew_states().await?;
            }
            for unread in reader.put_unread_aside().await? {
                self.tell_passed_over(&unread);
                self.keeps_damaged.insert(core);
                self.has_void = true;
            }
            self.restate(core, states);
            readers.push((core, reader));
        }
        for (core, reader) in readers {
            self.replay(core, reader).await?;
        }
        self.write_all().await?;
        if policy == LossPolicy::Preserve {
            self.preserve_after_loss().await?;
        }
        self.quarantine_after_loss();
        self.leave_emptied();
        self.remove_cut().await?;
        self.checkpoint().await?;
        Ok(())
    }

    /// Replays one old core's journal in sequence order.
    async fn replay(&mut self, core: CoreId, mut reader: FrameReader<D>) -> Result<(), RecoveryError> {
        let included = self.old[&core].included;
        let mut reached = included;
        while let Some(frame) = reader.next().await? {
            match frame {
                ReadFrame::Frame { sequence, view, bytes, proven } => {
                    if sequence <= included {
                        continue;
                    }
                    reached = sequence;
                    self.report.frames += 1;
                    let chunks = self.hold(bytes, proven).await?;
                    for entry in view.entries() {
                        // They are of the frame before. A checkpoint that covers it knows better: a partition may have come and gone.
                        if sequence > included + 1 {
                            entry.ends().iter().for_each(|end| self.hear_of_end(core, sequence, end));
                        }
                        entry.shown().iter().for_each(|shown| self.hear_of_shown(shown));
                        if proven || self.is_whole(core, &entry).await? {
                            self.apply(core, sequence, &entry, &chunks);
                        }
                    }
                }
                ReadFrame::Damaged { sequence, file, .. } => {
                    self.report.frames_damaged += 1;
                    tracing::error!(
                        core = core.0,
                        sequence,
                        %file,
                        "a frame that was durable does not verify: its bytes are kept, what it held is fenced"
                    );
                    self.damaged.insert(file);
                }
                ReadFrame::Unflushed { sequence } => {
                    self.report.frames_unflushed += 1;
                    tracing::warn!(
                        core = core.0,
                        sequence,
                        "frames of relaxed topics, acknowledged without a flush before the journal moved, are gone"
                    );
                }
            }
            // The next frame is read into what is free.
            if self.pending() > 0 && self.used() > self.disk.pool_size() / REPLAY_SHARE {
                self.write_all().await?;
            }
        }
        let end = reader.end();
        self.report.journals += end.files;
        self.report.journals_kept += end.kept_aside;
        if end.kept_aside > 0 {
            self.keeps_damaged.insert(core);
        }
        self.damaged.extend(end.to_keep);
        self.report.torn |= end.torn;
        self.has_void |= end.has_void;
        self.sequence_max = self.sequence_max.max(end.sequence_max);
        self.sequence_reached = self.sequence_reached.min(reached);
        self.frames_max = self.frames_max.max(end.frames_max);
        self.incarnation_max = self.incarnation_max.max(end.incarnation_max);
        for file in end.headers_damaged {
            tracing::error!(%file, "the header of a journal file is damaged: its first frame stands in for it");
        }
        for passed in end.passed_over {
            if end.loss.is_none() {
                self.tell_passed_over(&passed);
            }
            self.damaged.insert(passed.file);
        }
        self.losses.extend(end.loss.map(|loss| (core, loss)));
        Ok(())
    }

    /// Intact journal files hold the records after a gap, and a corrupt checkpoint holds the last block of each partition. Both
    /// would be overwritten.
    async fn preserve_after_loss(&mut self) -> DiskResult<()> {
        for &core in self.losses.keys() {
            let names = self.disk.list(&FileName::core_dir(core)).await?.into_iter().map(|entry| entry.name);
            self.damaged.extend(names.filter(|name| file_number(name.base()).is_some()));
            // Copied, not renamed: after a crash here, the next start must detect the same loss.
            for name in [file_name(core, 0), file_name(core, 1)] {
                match self.disk.read_small(&name, CHECKPOINT_BYTES_MAX as usize).await {
                    Ok(Some(bytes)) => {
                        // The checksum in the name keeps a later recovery from overwriting this copy.
                        let copy = format!("{}.{:08x}", kept_aside(&name), crc32c::crc32c(&bytes));
                        self.disk.replace(&FileName::new(copy), bytes).await?;
                    }
                    Ok(None) => {}
                    Err(error) if matches!(error.fault, DiskFault::Io | DiskFault::TooLarge) => {
                        tracing::warn!(%error, "failed to keep a copy of an unreadable checkpoint");
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(())
    }

    /// The missing frames may have held records of any partition. The new checkpoints store the quarantine, so it survives a
    /// second crash before the cluster has learned of the loss.
    fn quarantine_after_loss(&mut self) {
        let Some((_, cause)) = self.losses.pop_first() else { return };
        self.has_void = true;
        for shard in self.shards.values() {
            for partition in shard.inner.state.borrow_mut().partitions.iter_mut().flatten() {
                if !std::mem::replace(&mut partition.fenced, true) {
                    self.report.partitions_damaged.push(partition.key);
                }
            }
        }
        let cause = match cause {
            RecoveryError::NoCheckpoint(core) => format!("both checkpoints of core {} are corrupt", core.0),
            RecoveryError::JournalGap { core, .. } => {
                format!("core {} has lost a journal file or its newer checkpoint", core.0)
            }
            RecoveryError::JournalHeader(file) => format!("{file} is corrupt"),
            error => error.to_string(),
        };
        let partitions = self.report.partitions_damaged.len();
        tracing::error!(
            partitions,
            cause,
            "recovery is incomplete; replicated partitions will heal from other brokers, and the others stay offline"
        );
    }

    fn tell_passed_over(&mut self, PassedOver { file, why }: &PassedOver) {
        tracing::error!(%file, "the disk cannot read all of a journal file, and nothing is missing: {why}");
        self.report.passed_over += 1;
    }

    /// Copies a frame into memory, where its batches wait for the writer: into the pool, once what waits there is
    /// written if it does not fit beside; or beside the pool, one frame at a time, if it never would.
    async fn hold(&self, frame: &[u8], proven: bool) -> DiskResult<Vec<D::Chunk>> {
        let disk = &self.disk;
        // To look for extents takes a buffer more.
        let beside = disk.pool_size() / WRITER_SHARE + if proven { 0 } else { IO_BYTES_MAX };
        let needs = frame.len().next_multiple_of(IO_BYTES_MAX) + beside;
        if needs > disk.pool_free() {
            self.write_all().await?;
        }
        let fits = needs <= disk.pool_free();
        let held = frame.chunks(IO_BYTES_MAX).map(|part| {
            let pooled = if fits { disk.take(part.len()) } else { None };
            let mut buffer = pooled.unwrap_or_else(|| disk.take_beside(part.len()));
            buffer[..part.len()].copy_from_slice(part);
            disk.seal(buffer, part.len())
        });
        Ok(held.collect())
    }

    fn used(&self) -> usize {
        self.disk.pool_size() - self.disk.pool_free()
    }

    fn pending(&self) -> usize {
        self.shards.values().map(|s| s.inner.state.borrow().tails.unwritten()).sum()
    }

    /// Writes everything replayed so far into segments and lets go of its memory.
    async fn write_all(&self) -> DiskResult<()> {
        // One after the other: memory that one gives back wakes only its own lanes.
        for shard in self.shards.values() {
            shard.write_everything().await?;
        }
        Ok(())
    }
}
