//! What a start has read of a journal, every later one must read too.
//!
//! Recovery cuts and removes segments before its checkpoints stand. A start that came behind it and found less in the
//! journal, or more, would count on bytes that are gone.

use std::ops::Range;

use zerocopy::IntoBytes;

use super::error::RecoveryError;
use super::replay::{FrameReader, ReadFrame, kept_aside};
use super::replay_file::{File, PassedOver};
use crate::io::{Disk, DiskError, DiskOp, DiskResult, FileName, IO_BYTES_MAX, write_again};
use crate::journal::EntryKind;

impl<D: Disk> FrameReader<D> {
    /// Writes the headers again of files that have older ones beside them: each says which frames of those are void. Where
    /// its own flush failed, they would return with the next power cut.
    pub(super) async fn renew_headers(&self) -> DiskResult<()> {
        let doubtful = |file: &&File<D>| self.end.stood_in_for().all(|other| *other != file.name);
        let voids = self.files.iter().skip(usize::from(!self.passed_older));
        for file in voids.filter(doubtful) {
            write_again(&self.disk, &file.handle, 0, file.header.as_bytes()).await?;
        }
        Ok(())
    }

    /// The same for states that no flush mark covers, and the frames before them: a log that is cut by one must stay cut.
    pub(super) async fn renew_states(&self) -> Result<(), RecoveryError> {
        let Some((file, doubted)) = self.files.back().zip(self.states_in_doubt().await?) else {
            return Ok(());
        };
        for at in doubted.clone().step_by(IO_BYTES_MAX) {
            let bytes = (doubted.end - at).min(IO_BYTES_MAX as u64) as usize;
            let chunk = self.disk.read(&file.handle, at, bytes).await?;
            if chunk.len() < bytes {
                return Err(DiskError::found(DiskOp::Read, file.name.clone()).into());
            }
            self.disk.write(&file.handle, at, chunk).await?;
        }
        Ok(self.disk.flush(&file.handle).await?)
    }

    /// The bytes of the last file from its first frame above every flush mark to its last one with a state. Its header vouches
    /// for the files before it.
    async fn states_in_doubt(&self) -> Result<Option<Range<u64>>, RecoveryError> {
        let (mut ahead, mut frames, mut stated_to) = (self.ahead(), Vec::new(), 0);
        while let Some(frame) = ahead.next().await? {
            let ReadFrame::Frame { sequence, view, .. } = frame else { continue };
            let has_state = view.entries().any(|entry| entry.kind == EntryKind::State);
            let bytes = view.header.disk_bytes() as u64;
            if ahead.files.len() == 1 {
                frames.push((sequence, ahead.position - bytes));
                stated_to = if has_state { ahead.position } else { stated_to };
            }
        }
        let first = frames.into_iter().find(|(sequence, _)| *sequence > ahead.end.flush_mark);
        Ok(first.map(|(_, position)| position..stated_to).filter(|bytes| !bytes.is_empty()))
    }

    /// Keeps the files aside at once whose header cannot be read and that have no frame to replay; gives them. Such a header
    /// may call frames void that count now. Once segments are cut by what those say, no later start may read it.
    pub(super) async fn put_unread_aside(&mut self) -> DiskResult<Vec<PassedOver>> {
        let has_no_frame = |passed: &mut PassedOver| self.files.iter().all(|file| file.name != passed.file);
        let unread: Vec<PassedOver> = self.end.passed_over.extract_if(.., has_no_frame).collect();
        for PassedOver { file, .. } in &unread {
            self.disk.rename(file, &kept_aside(file)).await?;
            self.end.to_keep.retain(|other| other != file);
        }
        if !unread.is_empty() {
            self.disk.sync_dir(&FileName::core_dir(self.core)).await?;
        }
        Ok(unread)
    }
}
