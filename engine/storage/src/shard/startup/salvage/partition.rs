//! Rebuilds one partition's segments, indexes and state from the batches that remain.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use base::io::{Disk, DiskResult, FileName};
use base::record::{BatchHeader, EndMarker, HEADER_BYTES, gap_batch};
use base::{LeaderEpoch, Now, Offset, PartitionKey};

use super::compacted::compacted_end;
use super::evidence::PartitionEvidence;
use super::files::SalvageEntries;
use super::output::SegmentOutput;
use super::source::SegmentSource;
use crate::log::names::{CLEANED_SUFFIX, DELETED_SUFFIX, LEADER_EPOCH_CHECKPOINT, SegmentFile};
use crate::log::producers::SNAPSHOT_BYTES_MAX;
use crate::log::{IndexTail, LeaderEpochs, ProducerTable, Segment};
use crate::partition::stored::PartitionState;

const EPOCH_FILE_BYTES_MAX: usize = 64 << 20;

/// The result of salvaging one partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SalvagedPartition {
    /// The partition.
    pub key: PartitionKey,
    /// The partition's log start and end offsets.
    pub offsets: Range<Offset>,
    /// The offsets whose records were not found.
    pub lost: Vec<Range<Offset>>,
    /// Whether the log may have been longer, because a checkpoint or journal file is lost.
    pub is_end_unknown: bool,
    /// The number of transactions that were aborted because their markers may be lost.
    pub aborted_transactions: u64,
    /// Whether the broker will get the missing records from another replica.
    pub has_other_copy: bool,
}

/// The information about a partition that was recovered from the directory's other files.
pub(super) struct SalvageInput {
    pub(super) key: PartitionKey,
    pub(super) evidence: PartitionEvidence,
    pub(super) is_journal_incomplete: bool,
    /// Whether `evidence` may describe segments that compaction has replaced, because the checkpoints are lost.
    pub(super) may_predate_compaction: bool,
    /// The segment files that start below this offset are complete, whatever `evidence` says about them.
    pub(super) compacted_end: Offset,
    pub(super) is_compacted: bool,
    pub(super) has_other_copy: bool,
    pub(super) uploaded_end: Option<Offset>,
}

struct LogBuilder<'a, D: Disk> {
    disk: &'a D,
    set_aside: &'a SalvageEntries,
    input: &'a SalvageInput,
    dir: FileName,
    now: Now,
    /// The partition state built so far. Its segment list has only the finished segments, but its producer state and
    /// leader epochs also include the segment in progress.
    state: PartitionState,
    /// The report so far. Its end offset is that of the last salvaged batch.
    report: SalvagedPartition,
}

/// Salvages one partition and returns its new state. Also returns a report, unless the partition's files were intact.
pub(super) async fn salvage_partition<D: Disk>(
    disk: &D,
    set_aside: &SalvageEntries,
    mut input: SalvageInput,
    now: Now,
) -> DiskResult<(PartitionState, Option<SalvagedPartition>)> {
    let (key, dir) = (input.key, FileName::partition_dir(input.key));
    let files = survey(disk, set_aside, &mut input).await?;
    let evidence = &input.evidence;
    let empty =
        PartitionState { generation: evidence.generation + 1, ..PartitionState::new(key, LeaderEpoch(0)) };
    if let Some(state) = evidence.state.as_ref().filter(|state| is_intact(state, &input, &files)) {
        let (generation, log_start) = (empty.generation, evidence.log_start);
        return Ok((PartitionState { generation, log_start, ..state.clone() }, None));
    }
    let is_end_unknown =
        input.is_journal_incomplete || evidence.state.as_ref().is_some_and(|state| state.quarantined);
    let mut bases: BTreeSet<Offset> = files.keys().copied().collect();
    bases.extend(evidence.batches.values().map(|batch| batch.place.segment));
    bases.extend(evidence.state.iter().filter(|s| !s.open.is_empty()).map(|s| s.segments.active().base));
    let start = bases.range(..=evidence.log_start).next_back().copied().unwrap_or(evidence.log_start);
    let report = SalvagedPartition {
        key,
        offsets: evidence.log_start..start,
        lost: Vec::new(),
        is_end_unknown,
        aborted_transactions: 0,
        has_other_copy: input.has_other_copy,
    };
    let mut log =
        LogBuilder { disk, set_aside, input: &input, dir: dir.clone(), now, state: empty.clone(), report };
    log.state.segments.skip_to(start, now);

    // Without a stored partition state, only existing files mark segment boundaries, because the journal may name
    // segments that compaction has since merged. The exception is a journal from which `survey` has dropped those.
    let are_bases_current = evidence.state.is_some() || (input.may_predate_compaction && input.is_compacted);
    for &base in bases.range(start..) {
        let is_boundary = |next: &Offset| are_bases_current || files.contains_key(next);
        log.add_segment(base, bases.range(base.plus(1)..).copied().find(is_boundary)).await?;
    }
    let (state, mut report) = log.finish().await?;
    let may_have_holes = !report.lost.is_empty() || (evidence.state.is_none() && state.gaps);
    if input.has_other_copy && may_have_holes {
        // The leader would not notice missing records in the middle of a follower's log, so set all files aside and
        // let the replica start empty.
        for entry in disk.list(&dir).await? {
            set_aside.move_file(disk, &entry.name).await?;
        }
        report.offsets = Offset::ZERO..Offset::ZERO;
        return Ok((PartitionState { quarantined: true, ..empty }, Some(report)));
    }
    Ok((PartitionState { quarantined: input.has_other_copy && is_end_unknown, ..state }, Some(report)))
}

/// Adds the information in the partition's own directory to `input`, and returns the length of each segment file.
async fn survey<D: Disk>(
    disk: &D,
    set_aside: &SalvageEntries,
    input: &mut SalvageInput,
) -> DiskResult<BTreeMap<Offset, u64>> {
    let (dir, evidence, mut files) =
        (FileName::partition_dir(input.key), &mut input.evidence, BTreeMap::new());
    for entry in disk.list(&dir).await? {
        match (SegmentFile::parse(entry.name.base()), entry.name.base()) {
            (Some((base, SegmentFile::Log)), _) => drop(files.insert(base, entry.len)),
            (Some((offset, _)), _) if input.is_journal_incomplete => {
                evidence.log_end = evidence.log_end.max(offset)
            }
            // The first epoch in this file starts at the log start offset of the last clean shutdown.
            (_, LEADER_EPOCH_CHECKPOINT) if evidence.state.is_none() => {
                let bytes = disk.read_small(&entry.name, EPOCH_FILE_BYTES_MAX).await?.unwrap_or_default();
                let start = LeaderEpochs::decode(&bytes)
                    .ok()
                    .and_then(|epochs| Some(epochs.as_slice().first()?.start));
                evidence.log_start = evidence.log_start.max(start.unwrap_or_default());
            }
            // These are the temporary files of a compaction whose `swap` file is lost. Set them aside, or the broker
            // would delete them.
            (_, name) if name.ends_with(DELETED_SUFFIX) || name.ends_with(CLEANED_SUFFIX) => {
                set_aside.move_file(disk, &entry.name).await?;
            }
            _ => {}
        }
    }
    input.is_compacted |= evidence.state.as_ref().is_some_and(|state| state.gaps);

    if input.may_predate_compaction {
        // Forget what the journal says about replaced segments. It would bring back deleted keys, and split merged
        // files at their former boundaries.
        let end = compacted_end(disk, &dir, evidence, &files).await?;
        evidence.batches.retain(|_, batch| batch.place.segment >= end);
        evidence.state.take_if(|state| state.segments.active().base < end);
        input.compacted_end = end;
        input.is_compacted |= end > Offset::ZERO;

        // Keep all later batches, because closed segments may not have been written yet.
        if evidence.state.is_none() {
            return Ok(files);
        }
    }

    if input.is_compacted {
        // Ignore journaled batches of closed segments, because the journal may still have records that compaction
        // removed.
        let active = evidence.state.as_ref().map(|state| state.segments.active().base);
        let deferred =
            evidence.state.as_ref().and_then(|state| Some(state.deferred.as_slice().first()?.segment));
        let first = deferred.or(active).or(files.keys().next_back().copied()).unwrap_or_default();
        evidence.batches = evidence.batches.split_off(&first);
    }
    Ok(files)
}

/// Whether `state` was stored by a clean shutdown, and the segment files still match it.
fn is_intact(state: &PartitionState, input: &SalvageInput, files: &BTreeMap<Offset, u64>) -> bool {
    let expected = state.segments.iter().map(|segment| (segment.base, u64::from(segment.bytes)));
    let found = files.iter().map(|(base, len)| (*base, *len));
    let has_faults = state.quarantined || !state.corrupt_ranges.is_empty() || input.is_journal_incomplete;
    !has_faults
        && state.sealed
        && state.deferred.is_empty()
        && state.segments.end() == input.evidence.log_end
        && expected.filter(|(_, len)| *len > 0).eq(found.filter(|(_, len)| *len > 0))
}

impl<'a, D: Disk> LogBuilder<'a, D> {
    fn end(&self) -> Offset {
        self.report.offsets.end
    }

    /// Salvages the segment at `base`. `next` is the base offset of the following segment, if there is one.
    async fn add_segment(&mut self, base: Offset, next: Option<Offset>) -> DiskResult<()> {
        if base < self.end() {
            return Ok(());
        }
        self.add_filler_segments(base).await?;
        self.restore_producers().await?;
        let (disk, evidence) = (self.disk, &self.input.evidence);
        let listed = evidence.state.as_ref().and_then(|state| {
            let segment = state.segments.find(base).filter(|segment| segment.base == base)?;
            Some((segment.bytes, state.segments.after(base)?.base))
        });
        let is_closed = next.is_some() || listed.is_some();
        let allows_gaps = is_closed && (self.input.is_compacted || evidence.state.is_none());
        let known_end = (!self.report.is_end_unknown).then_some(evidence.log_end.max(base));
        let limit = next.or(known_end).unwrap_or(Offset(i64::MAX));
        let mut source = SegmentSource::open(disk, &self.dir, evidence, base..limit, allows_gaps).await?;
        let mut output = SegmentOutput::open(disk, self.dir.clone(), base).await?;
        let mut has_holes = false;
        while let Some(batch) = source.next().await? {
            let first = batch.header.base_offset();
            if first > self.end() && !(batch.is_adjacent && allows_gaps) {
                self.fill(&mut output, first).await?;
                has_holes = true;
            }
            self.state.gaps |= first > self.end() || batch.header.is_compacted();
            self.append(&mut output, &batch.bytes, batch.is_in_file.then_some(batch.position)).await?;
        }
        // Compaction may have removed the last offsets of a complete segment, so do not count those offsets as lost.
        let complete_end = match evidence.state {
            Some(_) if base >= self.input.compacted_end => {
                listed.filter(|(bytes, _)| *bytes == output.index.end()).map(|(_, end)| end.min(limit))
            }
            _ => next,
        };
        if let Some(end) = complete_end.filter(|_| self.input.is_compacted && output.is_unchanged()) {
            self.report.offsets.end = self.end().max(end);
        }
        if self.end() == base {
            let name = self.dir.join(SegmentFile::Log.name(base));
            for entry in disk.list(&self.dir).await? {
                if entry.name == name && entry.len > 0 {
                    self.set_aside.move_file(disk, &name).await?;
                }
            }
            return Ok(());
        }
        self.close(output, has_holes || self.end() < limit).await
    }

    /// Loads the `.snapshot` at the current offset if a tiered partition has no producer state yet. Consumers can still
    /// read the earlier batches, so a retry of one would be a duplicate. The open transactions are dropped, because
    /// their markers may be among the lost records.
    async fn restore_producers(&mut self) -> DiskResult<()> {
        if self.input.uploaded_end.is_none() || !self.state.producers.is_empty() {
            return Ok(());
        }

        let name = self.dir.join(SegmentFile::Snapshot.name(self.end()));
        let bytes = match self.disk.read_small(&name, SNAPSHOT_BYTES_MAX).await {
            Ok(Some(bytes)) => bytes,
            Err(error) if error.fault.is_environmental() => return Err(error),
            _ => return Ok(()),
        };
        let Ok(mut producers) = ProducerTable::decode_snapshot(&bytes) else { return Ok(()) };

        producers.forget_open();
        if producers.has_transactions() {
            producers.know_ends_from(self.end());
        }
        self.state.producers = producers;
        Ok(())
    }

    /// Moves the local log start offset past `offsets` as far as they are uploaded. The local batch there only takes
    /// the place of lost records, and would hide the uploaded ones from consumers.
    fn prefer_uploaded(&mut self, offsets: Range<Offset>) {
        let Some(uploaded_end) = self.input.uploaded_end else { return };
        if offsets.start < uploaded_end && !self.input.has_other_copy {
            self.state.log_start = self.state.log_start.max(offsets.end.min(uploaded_end));
        }
    }

    /// Adds new segments of empty filler batches in place of the lost offsets up to `end`.
    async fn add_filler_segments(&mut self, end: Offset) -> DiskResult<()> {
        while self.end() < end {
            let mut output = SegmentOutput::open(self.disk, self.dir.clone(), self.end()).await?;
            self.fill(&mut output, end.min(self.end().plus(i32::MAX.into()))).await?;
            self.close(output, true).await?;
        }
        Ok(())
    }

    /// Reports the offsets up to `end` as lost, aborts the open transactions, and appends an empty batch in place of
    /// the remaining offsets.
    async fn fill(&mut self, output: &mut SegmentOutput<'a, D>, end: Offset) -> DiskResult<()> {
        let first = self.end().max(self.report.offsets.start);
        match self.report.lost.last_mut() {
            Some(previous) if previous.end == first => previous.end = end,
            _ => self.report.lost.extend((first < end).then_some(first..end)),
        }
        self.abort_open_transactions(output, end).await?;
        if self.end() < end {
            self.append(output, &gap_batch(self.end(), end, self.leader_epoch()), None).await?;
        }
        Ok(())
    }

    /// Aborts the open transactions. A transaction whose marker is lost would block consumers, or be committed with
    /// its producer's next transaction.
    async fn abort_open_transactions(
        &mut self,
        output: &mut SegmentOutput<'a, D>,
        limit: Offset,
    ) -> DiskResult<()> {
        let open = self.state.producers.sorted().filter(|(_, entry)| entry.txn_first_offset.is_some());
        let markers = open.map(|(producer, entry)| {
            let marker = EndMarker { committed: false, coordinator_epoch: entry.coordinator_epoch.max(0) };
            marker.batch(producer, entry.epoch, self.now.wall)
        });
        for mut marker in markers.take((limit.0 - self.end().0) as usize).collect::<Vec<_>>() {
            BatchHeader::peek_mut(&mut marker)
                .expect("a marker is a batch")
                .stamp(self.end(), self.leader_epoch());
            self.prefer_uploaded(self.end()..self.end().plus(1));
            self.append(output, &marker, None).await?;
            self.report.aborted_transactions += 1;
        }
        Ok(())
    }

    fn leader_epoch(&self) -> LeaderEpoch {
        self.state.epochs.latest().unwrap_or(LeaderEpoch(0))
    }

    async fn append(
        &mut self,
        output: &mut SegmentOutput<'a, D>,
        batch: &[u8],
        original_position: Option<u64>,
    ) -> DiskResult<()> {
        let header = BatchHeader::peek(batch).expect("the batch was validated");
        output.append(header, batch, original_position).await?;
        // This includes the filler batches of an interrupted salvage.
        if header.record_count() == 0 {
            self.prefer_uploaded(header.base_offset()..header.next_offset());
        }
        let PartitionState { epochs, producers, .. } = &mut self.state;
        epochs.assign(header.leader_epoch(), header.base_offset());
        let is_marker = header.attributes().is_control();
        producers
            .apply_with(header, is_marker.then(|| EndMarker::read(header, &batch[HEADER_BYTES..])).flatten());
        if let Some(aborted) = producers.aborted_from(header.base_offset()).next() {
            output.index.on_aborted(aborted);
        }
        producers.settle(header.next_offset(), header.next_offset());
        self.report.offsets.end = header.next_offset();
        Ok(())
    }

    /// Finishes a segment. `may_drop_records` says whether the original file may hold parts of records that the
    /// output lacks.
    async fn close(&mut self, output: SegmentOutput<'a, D>, may_drop_records: bool) -> DiskResult<()> {
        let index = output.finish(may_drop_records.then_some(self.set_aside)).await?;
        let (base, end) = (index.base(), self.end());
        let mut segment =
            Segment { base, bytes: index.end(), max: index.max_timestamp(), last_append: self.now.wall };
        // Give a segment with only an empty filler batch the oldest possible append time. Retention stops at the
        // first unexpired segment, so a recent time would block it.
        if segment.bytes as usize <= HEADER_BYTES {
            segment.last_append = Now::default().wall;
        }
        self.state.segments.adopt(segment, end, self.now);
        self.state.aborted.close(base, index.aborted.whole());
        if !self.state.producers.is_empty() {
            let name = self.dir.join(SegmentFile::Snapshot.name(end));
            self.disk.replace(&name, self.state.producers.encode_snapshot()).await?;
        }
        Ok(())
    }

    async fn finish(mut self) -> DiskResult<(PartitionState, SalvagedPartition)> {
        let evidence = &self.input.evidence;
        self.add_filler_segments(evidence.log_end.max(evidence.log_start)).await?;
        self.restore_producers().await?;
        if self.report.is_end_unknown && !self.input.has_other_copy && self.state.producers.open_len() > 0 {
            let mut output = SegmentOutput::open(self.disk, self.dir.clone(), self.end()).await?;
            self.abort_open_transactions(&mut output, Offset(i64::MAX)).await?;
            self.close(output, true).await?;
        }
        let end = self.end();
        for kind in [SegmentFile::Index, SegmentFile::TimeIndex, SegmentFile::TxnIndex] {
            self.disk.remove(&self.dir.join(kind.name(end))).await?;
        }
        let start = evidence.log_start.max(self.state.log_start);
        if start > evidence.log_start {
            self.report.offsets.start = start;
            self.report.lost.retain_mut(|lost| {
                lost.start = lost.start.max(start);
                lost.start < lost.end
            });
        }
        let state = &mut self.state;
        (state.log_start, state.index) = (start, IndexTail::new(end));
        state.epochs.truncate_from_start(state.log_start);
        state.gaps |= self.input.is_compacted;
        state.cleaned = evidence.state.as_ref().map_or(Offset::ZERO, |old| old.cleaned.min(end));
        Ok((self.state, self.report))
    }
}
