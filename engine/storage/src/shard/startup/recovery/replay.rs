//! Reads the frames of one journal lane in sequence order.
//!
//! Only a later flush mark proves that a frame's extents reached their segments. Before such a frame is returned, a
//! second reader scans ahead until a flush mark covers that frame, usually within two frames, or until the journal
//! ends.
//!
//! An unreadable block prevents startup only if it may contain a frame that recovery needs:
//!
//! | Location of the block | Action |
//! |---|---|
//! | in a checkpointed frame, if the first frame above the checkpoint is found | skip it |
//! | at or above the first sequence number of a later file | ignore it |
//! | after the last frame, if no frame begins there | skip it |
//! | in frames left unflushed when the journal switched files, and not flushed later | skip it; durability was not promised |
//! | in a file header | use the first frame; zeros there mean that the file was never used |
//! | anywhere else | fail, as it may hold acknowledged records; [`LossPolicy::Replicate`] continues |

use std::collections::VecDeque;

use base::io::{BLOCK, Disk, DiskError, DiskResult, FileName, Open};
use base::{Bug, CoreId, PartitionKey, planted};
use rustc_hash::FxHashMap;

use super::coverage::CheckpointCoverage;
use super::error::{LossPolicy, RecoveryError};
use super::flushed_frames::FlushedFrames;
use super::headless::KnownFrames;
use super::read_frame::{ReadFrame, ScanStep};
use super::replay_file::{
    JournalHeaderState, JournalReadWindow, ReplayFile, SkippedBlocks, UNREADABLE_BLOCKS_MAX, open_journal,
};
use crate::journal::{
    EntryKind, FILE_HEADER_BYTES, FRAME_HEADER_BYTES, FileHeader, FrameHeader, FrameView, Lane, ScanEnd,
    ScanVerdict, classify_scan_end, file_number, next_incarnation,
};
use crate::partition::stored::PartitionState;
use crate::shard::write::checkpoint::format::decode_state;

/// The name prefix of a journal file that is set aside because it is corrupt or partly unreadable.
const SET_ASIDE_PREFIX: &str = "damaged-";

/// Returns the name under which a corrupt journal file is set aside. Recovery creates an empty file of this name
/// before it writes the checkpoints that cover the corrupt frames. A crash before the rename therefore cannot hide
/// the corruption.
pub(crate) fn set_aside_name(file: &FileName) -> FileName {
    file.parent()
        .expect("a journal file has a directory")
        .join(format_args!("{SET_ASIDE_PREFIX}{}", file.base()))
}

/// The result of replaying a lane. It is complete once the last frame has been read.
#[derive(Clone, Debug, Default)]
pub struct ReplayEnd {
    pub(crate) files: u64,
    /// The number of files that earlier starts set aside.
    pub(crate) files_set_aside: u64,
    /// Files that have yet to be set aside, including files for which an interrupted startup already created a marker
    /// file.
    pub(crate) to_set_aside: Vec<FileName>,
    /// The highest sequence number in any frame or file header, including abandoned frames.
    pub(crate) sequence_max: u64,
    /// The sequence number of the last frame that is valid or covered by the checkpoint.
    pub(crate) sequence_reached: u64,
    /// Whether a frame in the durable lane showed that acknowledged relaxed frames after `sequence_reached` are
    /// missing.
    has_lost_tail: bool,
    /// The maximum number of frames that fit in one file.
    pub(crate) frames_max: u64,
    pub(crate) incarnation_max: u64,
    /// Whether frames were found beyond the point where replay ended. They were never acknowledged as flushed.
    pub torn: bool,
    /// Whether the journal ends with an incomplete frame.
    pub has_partial_frame: bool,
    /// Whether a failed journal file still contains frames that must not be replayed, and only a later file's header
    /// shows that.
    pub(crate) has_abandoned_frames: bool,
    /// Files whose corrupt header was reconstructed from their first frame.
    pub headers_corrupt: Vec<FileName>,
    /// Files whose header was reconstructed from their first frame, because power failed before the header's
    /// background flush. This is not corruption.
    pub(super) headers_unflushed: Vec<FileName>,
    /// Files with unreadable blocks that recovery does not need.
    pub(crate) skipped: Vec<SkippedBlocks>,
    /// The highest sequence number known to be flushed, from flush marks or other evidence.
    pub(super) flush_mark: u64,
    /// The first error that the [`LossPolicy`] tolerated.
    pub(crate) loss: Option<RecoveryError>,
}

impl ReplayEnd {
    /// Records that frames may be missing, or returns the error if the policy forbids continuing.
    pub(super) fn tolerate(&mut self, policy: LossPolicy, error: RecoveryError) -> Result<(), RecoveryError> {
        if !policy.tolerates(&error) {
            return Err(error);
        }
        self.loss.get_or_insert(error);
        Ok(())
    }

    /// Records a file whose latest header never reached the disk. `header` is reconstructed from its first frame.
    pub(super) fn record_lost_header(&mut self, file: &FileName, header: FileHeader) {
        let may_be_late = Lane::of_incarnation(header.incarnation()) == Lane::Relaxed
            || header.was_unflushed(header.first_sequence() - 1);
        let files = if may_be_late { &mut self.headers_unflushed } else { &mut self.headers_corrupt };
        files.push(file.clone());
    }

    /// The files whose header may have been reconstructed instead of read.
    pub(super) fn reconstructed_headers(&self) -> impl Iterator<Item = &FileName> {
        let skipped = self.skipped.iter().map(|skipped| &skipped.file);
        self.headers_corrupt.iter().chain(&self.headers_unflushed).chain(skipped)
    }
}

/// Iterates over the journal files of one lane in incarnation order, and over the frames of each file. It flushes the
/// files that it reads, but only the methods in `stabilize` write to them. The caller logs any problems.
pub(super) struct FrameReader<D: Disk> {
    pub(super) disk: D,
    pub(super) files: VecDeque<ReplayFile<D>>,
    /// Whether older journal files exist that did not need to be read.
    pub(super) skipped_older_files: bool,
    window: JournalReadWindow,
    scratch: Vec<u8>,
    /// The position of the next frame in the first of `files`.
    pub(super) position: u64,
    /// The sequence number of the next frame.
    expected: u64,
    pub(super) core: CoreId,
    pub(super) lane: Lane,
    /// The last frame that the checkpoint covers.
    included: u64,
    /// See [`CheckpointCoverage::may_be_older`].
    is_on_older_checkpoint: bool,
    policy: LossPolicy,
    /// Read when the first missing frame needs it.
    flushed_frames: Option<FlushedFrames>,
    pub(super) end: ReplayEnd,
}

impl<D: Disk> FrameReader<D> {
    /// Opens one lane of the journal of `core`. Files whose frames are all covered by the checkpoint are skipped.
    pub(super) async fn open(
        disk: &D,
        core: CoreId,
        lane: Lane,
        coverage: &CheckpointCoverage,
        policy: LossPolicy,
    ) -> Result<FrameReader<D>, RecoveryError> {
        let (mut files, mut reconstructed) = (Vec::new(), Vec::new());
        let up_to = coverage.up_to[lane];
        let mut end = ReplayEnd {
            sequence_max: up_to,
            sequence_reached: up_to,
            incarnation_max: lane.incarnation_base(),
            flush_mark: up_to,
            ..ReplayEnd::default()
        };
        let entries = disk.list(&FileName::core_dir(core)).await?;
        let number_in_lane = |name: &str| file_number(name).filter(|number| Lane::of_file(*number) == lane);
        for entry in &entries {
            let name = entry.name.base();
            if let Some(aside) =
                name.strip_prefix(SET_ASIDE_PREFIX).filter(|name| number_in_lane(name).is_some())
            {
                end.files_set_aside += 1;
                end.to_set_aside.extend(entries.iter().map(|e| &e.name).find(|n| aside == n.base()).cloned());
            }
            if number_in_lane(name).is_none_or(|number| coverage.retained.contains(&number)) {
                continue;
            }
            end.frames_max = end.frames_max.max(entry.len / BLOCK as u64);
            let handle = disk.open(&entry.name, Open::Existing).await?;
            let opened = match open_journal(disk, core, lane, &entry.name, &handle, policy).await {
                Ok(opened) => opened,
                Err(error) => {
                    end.tolerate(policy, error)?;
                    end.to_set_aside.push(entry.name.clone());
                    continue;
                }
            };

            let file = |header| ReplayFile { name: entry.name.clone(), handle, header, bytes: entry.len };
            match opened {
                JournalHeaderState::Valid(header) => files.push(file(header)),
                JournalHeaderState::OlderThanFrame { frame, .. }
                | JournalHeaderState::Corrupt(frame)
                | JournalHeaderState::Zeroed(frame)
                | JournalHeaderState::Unreadable(frame) => reconstructed.push((file(frame), opened)),
                JournalHeaderState::Unidentified => {
                    let placeholder = FileHeader::new(core.0, 0, 1, 0);
                    reconstructed.push((file(placeholder), opened));
                }
                JournalHeaderState::UnreadableUnused => {
                    end.skipped
                        .push(SkippedBlocks { file: entry.name.clone(), why: "the file was never used" });
                }
                // The file was preallocated but never used, or its reuse never began.
                JournalHeaderState::Unused => {}
            }
        }

        let all = files.iter().chain(reconstructed.iter().map(|(file, _)| file));
        let incarnation_max = all.map(|file| file.header.incarnation()).max().unwrap_or(0);
        let known = KnownFrames { core, lane, incarnation_max, included: up_to };
        let reconstructed = end.remove_headless(disk, reconstructed, &known, policy).await?;
        end.add_reconstructed(&mut files, reconstructed, policy)?;

        for ReplayFile { header, .. } in &files {
            end.incarnation_max = end.incarnation_max.max(header.incarnation());
            end.sequence_max = end.sequence_max.max(header.first_sequence().saturating_sub(1));
        }
        files.sort_by_key(|f| f.header.incarnation());
        // Flush the files, because a killed broker may not have done so. If a header were lost later, the abandoned
        // frames of earlier files would be replayed. Records that become visible now would also depend on the new
        // checkpoint alone.
        if !files.is_empty() {
            let handles: Vec<D::File> = files.iter().map(|f: &ReplayFile<D>| f.handle.clone()).collect();
            disk.flush_all(&handles).await?;
        }
        let mut files = VecDeque::from(files);
        let found = files.len();
        while files.get(1).is_some_and(|next| next.header.first_sequence() <= up_to + 1) {
            // If the next file starts at the same sequence number as this file, this file must have failed, and its
            // frames are abandoned.
            end.has_abandoned_frames |= files[0].header.first_sequence() == up_to + 1;
            files.pop_front();
        }
        let passed_older = files.len() < found || !coverage.retained.is_empty();
        if let Some(first) = files.front().map(|f| f.header.first_sequence()).filter(|f| *f > up_to + 1) {
            end.tolerate(policy, RecoveryError::JournalGap { core, lane, included: up_to, first })?;
        }
        end.files = files.len() as u64;
        let expected = files.front().map_or(up_to + 1, |f| f.header.first_sequence());
        Ok(FrameReader {
            disk: disk.clone(),
            files,
            skipped_older_files: passed_older,
            window: JournalReadWindow::default(),
            scratch: Vec::new(),
            position: FILE_HEADER_BYTES,
            expected,
            core,
            lane,
            included: up_to,
            is_on_older_checkpoint: coverage.may_be_older,
            policy,
            flushed_frames: None,
            end,
        })
    }

    /// Returns each partition's newest state entry after the checkpoint, without advancing the reader. A state entry
    /// supersedes all of its partition's entries with a lower generation, in any journal.
    pub(super) async fn states(&self) -> Result<Vec<PartitionState>, RecoveryError> {
        let mut newest: FxHashMap<PartitionKey, PartitionState> = FxHashMap::default();
        // A reconstructed header does not say whether the file contains state entries, so such a file must be
        // scanned.
        let has_reconstructed_header = self.end.reconstructed_headers().next().is_some();
        if !has_reconstructed_header && !self.files.iter().any(|file| file.header.may_hold_states()) {
            return Ok(Vec::new());
        }
        let mut ahead = self.fork();
        while let Some(frame) = ahead.next().await? {
            let ReadFrame::Frame { sequence, view, .. } = frame else { continue };
            if sequence <= self.included {
                continue;
            }
            let mut is_known = true;
            for entry in view.entries().filter(|entry| entry.kind == EntryKind::State) {
                let place = &entry.place;
                let known = newest.get(&place.key).map_or(0, |state| state.generation);
                match decode_state(entry.payload) {
                    Some(state) if known < place.generation => drop(newest.insert(place.key, state)),
                    Some(_) => {}
                    None => is_known = false,
                }
            }
            // The frame's checksum is valid, so a state that cannot be decoded must use a newer format.
            if let Some(file) = ahead.files.front().filter(|_| !is_known) {
                return Err(RecoveryError::NewerFormat(file.name.clone()));
            }
        }
        let mut states: Vec<PartitionState> = newest.into_values().collect();
        states.sort_unstable_by_key(|state| state.key);
        Ok(states)
    }

    /// Returns an independent reader at the same position.
    pub(super) fn fork(&self) -> FrameReader<D> {
        FrameReader {
            disk: self.disk.clone(),
            files: self.files.clone(),
            skipped_older_files: self.skipped_older_files,
            window: JournalReadWindow::default(),
            scratch: Vec::new(),
            position: self.position,
            expected: self.expected,
            core: self.core,
            lane: self.lane,
            included: self.included,
            is_on_older_checkpoint: self.is_on_older_checkpoint,
            policy: self.policy,
            flushed_frames: self.flushed_frames.clone(),
            end: self.end.clone(),
        }
    }

    /// Returns the next frame, which may be corrupt or lost, or `None` at the end of the lane.
    pub(super) async fn next(&mut self) -> Result<Option<ReadFrame<'_>>, RecoveryError> {
        let Some(step) = self.advance().await? else { return Ok(None) };
        self.frame_of(step).await.map(Some)
    }

    /// Advances to the next frame that the checkpoint does not cover.
    pub(super) async fn advance_past_checkpoint(&mut self) -> Result<Option<ScanStep>, RecoveryError> {
        loop {
            let step = self.advance().await?;
            if step.as_ref().is_none_or(|step| step.sequence() > self.included) {
                return Ok(step);
            }
        }
    }

    /// Returns the relaxed mark of the frame that was read last: the last relaxed frame that was acknowledged before
    /// that frame was sealed.
    pub(super) fn relaxed_mark(&self) -> u64 {
        FrameHeader::peek(&self.scratch).map_or(0, |header| header.relaxed_mark())
    }

    /// Records, once the lane has been read to its end, that frames up to `sequence` had been acknowledged. If some
    /// of them are missing, the first such call returns a step that reports the loss.
    pub(super) fn lost_up_to(&mut self, sequence: u64) -> Option<ScanStep> {
        let end = &mut self.end;
        end.sequence_max = end.sequence_max.max(sequence);
        let is_new = sequence > end.sequence_reached && !std::mem::replace(&mut end.has_lost_tail, true);
        is_new.then(|| ScanStep::Unflushed(end.sequence_reached + 1))
    }

    /// Converts `step`, which must be the result of the latest advance, into its frame.
    pub(super) async fn frame_of(&mut self, step: ScanStep) -> Result<ReadFrame<'_>, RecoveryError> {
        let sequence = match step {
            ScanStep::Corrupt { sequence, file, position } => {
                return Ok(ReadFrame::Corrupt { sequence, file, position });
            }
            ScanStep::Unflushed(sequence) => return Ok(ReadFrame::Unflushed { sequence }),
            ScanStep::Frame(sequence) => sequence,
        };
        assert!(sequence <= self.end.sequence_reached, "returned frame {sequence} before reading it");
        let incarnation = self.files.front().expect("the first file contains the frame").header.incarnation();
        let view =
            FrameView::verify(&self.scratch, incarnation, sequence).expect("advance verified the frame");
        if view.entries().any(|e| e.kind == EntryKind::Extent) && self.end.flush_mark < sequence {
            self.end.flush_mark = self.find_flush_mark(sequence).await?;
        }
        let view =
            FrameView::verify(&self.scratch, incarnation, sequence).expect("advance verified the frame");
        Ok(ReadFrame::Frame {
            sequence,
            view,
            bytes: &self.scratch[..FRAME_HEADER_BYTES + view.header.payload_bytes()],
            is_flushed: sequence <= self.end.flush_mark,
        })
    }

    /// Scans ahead until a flush mark covers `sequence` or the journal ends. Returns the highest mark found.
    async fn find_flush_mark(&self, sequence: u64) -> Result<u64, RecoveryError> {
        let mut ahead = self.fork();
        while ahead.end.flush_mark < sequence && ahead.advance().await?.is_some() {}
        Ok(ahead.end.flush_mark)
    }

    /// Advances past the next frame or corrupt region.
    async fn advance(&mut self) -> Result<Option<ScanStep>, RecoveryError> {
        loop {
            let Some(file) = self.files.front() else { return Ok(None) };
            let (incarnation, expected) = (file.header.incarnation(), self.expected);
            // A later file continues from this sequence number. Any further frames in the current file were abandoned
            // when that file failed.
            if self.files.iter().skip(1).any(|later| later.header.first_sequence() <= expected) {
                self.check_for_abandoned_frames(incarnation).await;
                self.next_file("a later file supersedes those blocks");
                continue;
            }
            let unreadable = self.load(self.position).await?;
            if unreadable.is_none()
                && let Ok(view) = FrameView::verify(&self.scratch, incarnation, expected)
            {
                self.position += view.header.disk_bytes() as u64;
                self.expected += 1;
                self.end.sequence_reached = self.end.sequence_reached.max(expected);
                self.end.sequence_max = self.end.sequence_max.max(expected);
                self.end.flush_mark = self.end.flush_mark.max(view.header.flush_mark());
                return Ok(Some(ScanStep::Frame(expected)));
            }
            let claimed = FrameHeader::peek(&self.scratch)
                .is_some_and(|h| h.incarnation() == incarnation && h.sequence() == expected);
            // No valid frame starts here, so either the file's frames have ended or this frame is corrupt. Scan the
            // later frames and files to find out which.
            let later = self.look_ahead().await?;
            self.end.flush_mark = self.end.flush_mark.max(later.flush_mark);
            // The first missing frame that the checkpoint does not cover.
            let missing = expected.max(self.included + 1);
            if let Some((position, sequence)) = later.next.filter(|(_, sequence)| *sequence <= missing) {
                (self.position, self.expected) = (position, sequence);
                continue;
            }
            if let Some(next) = self.files.get(1).filter(|_| later.is_reused && self.is_on_older_checkpoint) {
                self.end.tolerate(self.policy, self.gap_before(next))?;
            }
            let promised = self.is_promised(missing).await?;
            let verdict = classify_scan_end(ScanEnd { missing, flush_mark: later.flush_mark });
            let is_before = |at: u64| later.next.is_none_or(|(next, _)| at < next);
            let needed_block_error = match verdict {
                _ if !promised => None,
                ScanVerdict::Corrupt => {
                    unreadable.or(later.unreadable.filter(|(at, _)| is_before(*at)).map(|u| u.1))
                }
                // The frame may have been durable, and the flush mark that proves it may be in an unreadable block.
                ScanVerdict::Torn if claimed => unreadable.or(later.unreadable.map(|(_, error)| error)),
                ScanVerdict::Torn => unreadable,
            };
            if let Some(error) = needed_block_error {
                self.end.tolerate(self.policy, error.into())?;
            }
            let file = self.files.front().expect("the current file has not changed");
            let corrupt =
                ScanStep::Corrupt { sequence: missing, file: file.name.clone(), position: self.position };
            match (verdict, later.next) {
                (_, next) if !promised => {
                    match next {
                        Some((position, sequence)) => (self.position, self.expected) = (position, sequence),
                        None => self.next_file("those blocks held only unflushed records of relaxed topics"),
                    }
                    return Ok(Some(ScanStep::Unflushed(missing)));
                }
                (ScanVerdict::Torn, Some((position, sequence))) if planted(Bug::ContinueBehindTear) => {
                    self.position = position;
                    self.expected = sequence;
                }
                (ScanVerdict::Corrupt, Some((position, sequence))) => {
                    self.position = position;
                    self.expected = sequence;
                    // A frame in the gap was never durable, so the journal ends before it.
                    if sequence > self.end.flush_mark + 1 {
                        self.end.torn = true;
                        self.files.clear();
                    }
                    return Ok(Some(corrupt));
                }
                (ScanVerdict::Corrupt, None) => {
                    // Recovery is using the older checkpoint. The lost newer checkpoint had released the file with
                    // the missing frame for reuse.
                    if self.is_on_older_checkpoint && self.files.len() > 1 {
                        self.end.tolerate(self.policy, self.gap_before(&self.files[1]))?;
                    }
                    self.next_file("a later file supersedes those blocks");
                    return Ok(Some(corrupt));
                }
                (ScanVerdict::Torn, _) => {
                    self.end.torn |= later.has_frames;
                    self.end.has_partial_frame = claimed;
                    self.record_skipped("the journal ends before those blocks");
                    self.files.clear();
                    return Ok(None);
                }
            }
        }
    }

    /// Returns false if frame `sequence` was unflushed when the journal switched files, and no later flush is on record.
    async fn is_promised(&mut self, sequence: u64) -> DiskResult<bool> {
        if !self.files.iter().skip(1).any(|later| later.header.was_unflushed(sequence)) {
            return Ok(true);
        }

        if self.flushed_frames.is_none() {
            self.flushed_frames = Some(FlushedFrames::read(&self.disk, &self.files).await?);
        }
        Ok(self.flushed_frames.as_ref().is_some_and(|flushed| flushed.contains(sequence)))
    }

    fn gap_before(&self, file: &ReplayFile<D>) -> RecoveryError {
        let (core, included, first) = (self.core, self.included, file.header.first_sequence());
        RecoveryError::JournalGap { core, lane: self.lane, included, first }
    }

    /// Records whether an abandoned frame follows the last frame that recovery needs from this file. A read error is
    /// ignored, because that frame is not needed.
    async fn check_for_abandoned_frames(&mut self, incarnation: u64) {
        let saw_unreadable = self.window.saw_unreadable;
        let is_read = matches!(self.load(self.position).await, Ok(None));
        self.window.saw_unreadable = saw_unreadable;
        let is_frame =
            FrameHeader::peek(&self.scratch).is_some_and(|header| header.incarnation() == incarnation);
        self.end.has_abandoned_frames |= is_frame || !is_read;
    }

    fn next_file(&mut self, why: &'static str) {
        self.record_skipped(why);
        self.files.pop_front();
        self.position = FILE_HEADER_BYTES;
        self.window = JournalReadWindow::default();
        if let Some(file) = self.files.front() {
            self.expected = file.header.first_sequence();
        }
    }

    /// Records why the unreadable blocks of the current file, if any, can be skipped.
    fn record_skipped(&mut self, why: &'static str) {
        if let Some(file) = self.files.front().filter(|_| self.window.saw_unreadable) {
            self.end.skipped.push(SkippedBlocks { file: file.name.clone(), why });
        }
    }

    /// Scans past the current file's last valid frame to find out which frames were flushed. The evidence is the
    /// flush marks in later frames, and later files, because a file is started only after all earlier frames were
    /// flushed.
    async fn look_ahead(&mut self) -> Result<Lookahead, RecoveryError> {
        let mut later = Lookahead::default();
        for file in self.files.iter().skip(1) {
            later.flush_mark = later.flush_mark.max(file.header.first_sequence().saturating_sub(1));
        }
        let file = self.files.front().expect("the reader has a current file");
        let (incarnation, bytes) = (file.header.incarnation(), file.bytes);
        let (mut position, mut unreadable) = (self.position + BLOCK as u64, 0);
        let lost = next_incarnation(self.end.incarnation_max, self.core.0);
        let has_lost_incarnation =
            |block: &[u8]| FrameHeader::peek(block).is_some_and(|h| h.incarnation() == lost);
        later.is_reused = has_lost_incarnation(&self.scratch);
        while position < bytes {
            if let Some(error) = self.load(position).await? {
                unreadable += 1;
                if unreadable > UNREADABLE_BLOCKS_MAX {
                    self.end.tolerate(self.policy, error.into())?;
                    break;
                }
                later.unreadable.get_or_insert((position, error));
                position += BLOCK as u64;
                continue;
            }
            later.is_reused |= has_lost_incarnation(&self.scratch);
            let header = FrameHeader::peek(&self.scratch)
                .filter(|h| h.incarnation() == incarnation && h.sequence() >= self.expected);
            let valid =
                header.filter(|h| FrameView::verify(&self.scratch, incarnation, h.sequence()).is_ok());
            let Some(header) = valid else {
                position += BLOCK as u64;
                continue;
            };
            later.has_frames = true;
            later.flush_mark = later.flush_mark.max(header.flush_mark());
            self.end.sequence_max = self.end.sequence_max.max(header.sequence());
            // A misdirected write may have put a later frame first, so take the lowest sequence number.
            if later.next.is_none_or(|(_, lowest)| header.sequence() < lowest) {
                later.next = Some((position, header.sequence()));
            }
            position += header.disk_bytes() as u64;
        }
        Ok(later)
    }

    /// Loads the frame at `position` of the first file into the scratch buffer. See [`JournalReadWindow::load`].
    async fn load(&mut self, position: u64) -> DiskResult<Option<DiskError>> {
        let file = self.files.front().expect("the reader has a current file");
        self.window.load(&self.disk, file, position, &mut self.scratch).await
    }
}

/// The result of scanning past the last valid frame.
#[derive(Default)]
struct Lookahead {
    flush_mark: u64,
    has_frames: bool,
    /// Whether the file was reused after a checkpoint released it, and power failed before its new header was
    /// flushed.
    is_reused: bool,
    /// The position and sequence number of the next valid frame in this file.
    next: Option<(u64, u64)>,
    /// The position and error of the first unreadable block.
    unreadable: Option<(u64, DiskError)>,
}
