//! Ensures that every later startup reads the same journal contents as the current startup.
//!
//! Recovery truncates and deletes segments before its checkpoints are durable. If recovery were interrupted and the
//! next startup found more or fewer frames, that startup would depend on data that no longer exists.

use std::ops::Range;

use base::io::{BLOCK, Disk, DiskError, DiskOp, DiskResult, FileName, IO_BYTES_MAX, rewrite_and_flush};
use zerocopy::IntoBytes;

use super::error::RecoveryError;
use super::read_frame::ReadFrame;
use super::replay::{FrameReader, set_aside_name};
use super::replay_file::{ReplayFile, SkippedBlocks};
use crate::journal::{EntryKind, Lane};

impl<D: Disk> FrameReader<D> {
    /// Rewrites the header of every journal file that follows another file. The header determines which frames of
    /// older files are abandoned. If the header's original flush had failed, those frames would reappear after a
    /// power loss.
    pub(super) async fn rewrite_headers(&self) -> DiskResult<()> {
        let has_own_header =
            |file: &&ReplayFile<D>| self.end.reconstructed_headers().all(|other| *other != file.name);
        let successors = self.files.iter().skip(usize::from(!self.skipped_older_files));
        for file in successors.filter(has_own_header) {
            let header = file.header.as_bytes();
            if self.lane == Lane::Durable {
                rewrite_and_flush(&self.disk, &file.handle, 0, header).await?;
                continue;
            }
            // Avoid direct I/O here. The relaxed lane is written through the page cache, and a file must not mix
            // direct and buffered writes.
            let mut block = self.disk.take(BLOCK).unwrap_or_else(|| self.disk.take_outside_pool(BLOCK));
            block[..BLOCK].fill(0);
            block[..header.len()].copy_from_slice(header);
            self.disk.write_durably(&file.handle, 0, self.disk.seal(block, BLOCK)).await?;
        }
        Ok(())
    }

    /// Rewrites and flushes the frames that are not known to be durable, up to the last frame with a partition state
    /// entry. A power loss then cannot undo a truncation that such an entry records.
    pub(super) async fn rewrite_unflushed_states(&self) -> Result<(), RecoveryError> {
        let Some((file, range)) = self.files.back().zip(self.unflushed_states_range().await?) else {
            return Ok(());
        };
        for at in range.clone().step_by(IO_BYTES_MAX) {
            let bytes = (range.end - at).min(IO_BYTES_MAX as u64) as usize;
            let chunk = self.disk.read(&file.handle, at, bytes).await?;
            if chunk.len() < bytes {
                return Err(DiskError::found(DiskOp::Read, file.name.clone()).into());
            }
            self.disk.write(&file.handle, at, chunk).await?;
        }
        Ok(self.disk.flush(&file.handle).await?)
    }

    /// Returns the byte range of the last file that must be rewritten: from the first frame that is not known to be
    /// flushed, to the last frame with a state entry. Earlier files need no rewrite, because the last file's header
    /// proves that they are durable.
    async fn unflushed_states_range(&self) -> Result<Option<Range<u64>>, RecoveryError> {
        let (mut ahead, mut frames, mut states_end) = (self.fork(), Vec::new(), 0);
        while let Some(frame) = ahead.next().await? {
            let ReadFrame::Frame { sequence, view, .. } = frame else { continue };
            let has_state = view.entries().any(|entry| entry.kind == EntryKind::State);
            let bytes = view.header.disk_bytes() as u64;
            if ahead.files.len() == 1 {
                frames.push((sequence, ahead.position - bytes));
                states_end = if has_state { ahead.position } else { states_end };
            }
        }
        let first = frames.into_iter().find(|(sequence, _)| *sequence > ahead.end.flush_mark);
        Ok(first.map(|(_, position)| position..states_end).filter(|bytes| !bytes.is_empty()))
    }

    /// Sets aside and returns the files that have an unreadable header and no frames to replay. Such a header may
    /// mark frames as abandoned that this startup replays. Replaying those frames can truncate segments, so no later
    /// startup may read the header and skip them.
    pub(super) async fn set_aside_unreadable(&mut self) -> DiskResult<Vec<SkippedBlocks>> {
        let has_no_frame =
            |skipped: &mut SkippedBlocks| self.files.iter().all(|file| file.name != skipped.file);
        let unreadable: Vec<SkippedBlocks> = self.end.skipped.extract_if(.., has_no_frame).collect();
        for SkippedBlocks { file, .. } in &unreadable {
            self.disk.rename(file, &set_aside_name(file)).await?;
            self.end.to_set_aside.retain(|other| other != file);
        }
        if !unreadable.is_empty() {
            self.disk.sync_dir(&FileName::core_dir(self.core)).await?;
        }
        Ok(unreadable)
    }
}
