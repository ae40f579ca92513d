//! Opens retained journal files, and reads around their bad blocks.

use std::ops::Range;

use base::io::{BLOCK, Disk, DiskError, DiskFault, DiskOp, DiskResult, FileName, Open};

use super::state::Backlog;
use crate::journal::file_name;
use crate::partition::deferred::DeferredRange;

/// The maximum number of retained files that stay open.
const OPEN_FILES_MAX: usize = 64;

/// Open retained journal files are also limited to 1/N of the descriptor limit for segment files.
const OPEN_FILES_DIVISOR: usize = 16;

/// The number of attempts to read a block before it counts as unreadable.
const READ_ATTEMPTS: usize = 5;

impl<D: Disk> Backlog<D> {
    /// Opens a retained file. Returns `None` if it was released or is missing.
    pub(super) async fn open_retained(&self, incarnation: u64) -> DiskResult<Option<D::File>> {
        if let Some(file) = self.cached_handle(incarnation) {
            return Ok(Some(file));
        }
        let Some(number) = self.state.borrow().files.get(&incarnation).map(|file| file.number) else {
            return Ok(None);
        };
        if let Some(file) = self.journal.files.open_handle(number) {
            return Ok(Some(file));
        }
        // Also try the name under which recovery sets a file aside when one of its frames is corrupt. The file's
        // other frames remain valid.
        for prefix in ["", "damaged-"] {
            let name = FileName::core_dir(self.env.core).join(format_args!("{prefix}{}", file_name(number)));
            match self.env.disk.open(&name, Open::Existing).await {
                Ok(file) => return Ok(Some(self.cache_handle(incarnation, file))),
                Err(error) if error.fault == DiskFault::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// Fails if a journal file that `range` spans is missing.
    pub(in crate::shard) async fn check_files_exist(&self, range: &DeferredRange) -> DiskResult<()> {
        let span = range.first.incarnation..=range.last.incarnation;
        let files: Vec<(u64, u32)> = self
            .state
            .borrow()
            .files
            .range(span)
            .map(|(incarnation, file)| (*incarnation, file.number))
            .collect();
        for (incarnation, number) in files {
            if self.open_retained(incarnation).await?.is_none()
                && self.state.borrow().files.contains_key(&incarnation)
            {
                let file = FileName::core_dir(self.env.core).join(file_name(number));
                return Err(DiskError { op: DiskOp::Open, file, fault: DiskFault::NotFound, errno: 0 });
            }
        }
        Ok(())
    }

    fn cached_handle(&self, incarnation: u64) -> Option<D::File> {
        self.handles.borrow().iter().find(|(open, _)| *open == incarnation).map(|(_, file)| file.clone())
    }

    fn cache_handle(&self, incarnation: u64, file: D::File) -> D::File {
        if self.cached_handle(incarnation).is_none() && self.state.borrow().files.contains_key(&incarnation) {
            let mut handles = self.handles.borrow_mut();
            if handles.len() >= OPEN_FILES_MAX.min(self.env.disk.files_max() / OPEN_FILES_DIVISOR) {
                handles.pop_front();
            }
            handles.push_back((incarnation, file.clone()));
        }
        file
    }

    /// Reads `blocks` of a retained file from disk for backfill, in one operation. Returns `None` unless all of them
    /// were read. The bytes of a batch are valid only if that batch is still deferred afterwards.
    pub(in crate::shard) async fn read_large(
        &self,
        incarnation: u64,
        blocks: &Range<u64>,
    ) -> Option<D::Chunk> {
        let file = self.open_retained(incarnation).await.ok()??;
        let len = (blocks.end - blocks.start) as usize;
        self.count_backfill_read(len);
        let read = self.env.disk.read_large(&file, blocks.start, len).await;
        read.inspect_err(|_| self.record_read_error(incarnation)).ok().filter(|chunk| chunk.len() == len)
    }

    pub(super) fn count_backfill_read(&self, bytes: usize) {
        let mut stats = self.env.stats();
        stats.backfill_reads += 1;
        stats.backfill_bytes_read += bytes as u64;
    }

    /// Keeps the journal from recycling a file that failed a read, and fetches from reading whole pages of it.
    pub(super) fn record_read_error(&self, incarnation: u64) {
        if let Some(file) = self.state.borrow_mut().files.get_mut(&incarnation) {
            (file.reusable, file.has_read_errors) = (false, true);
        }
    }

    /// Reads exactly `len` bytes, with zeros for unreadable blocks and beyond the end of the file. Also returns the
    /// error of an unreadable block, if there is one.
    pub(super) async fn salvage(
        &self,
        file: &D::File,
        at: u64,
        len: usize,
    ) -> DiskResult<(Vec<u8>, Option<DiskError>)> {
        let (mut bytes, mut unreadable) = (vec![0; len], None);
        if self.try_read(file, at, &mut bytes, 1).await?.is_some() {
            for (block, at) in bytes.chunks_mut(BLOCK).zip((at..).step_by(BLOCK)) {
                unreadable = self.try_read(file, at, block, READ_ATTEMPTS).await?.or(unreadable);
            }
        }
        Ok((bytes, unreadable))
    }

    /// Reads into `out`, with retries. If every attempt hits an I/O error, returns the last such error inside `Ok`.
    /// Any other disk error is returned as `Err`.
    async fn try_read(
        &self,
        file: &D::File,
        at: u64,
        out: &mut [u8],
        attempts: usize,
    ) -> DiskResult<Option<DiskError>> {
        let mut last = None;
        for _ in 0..attempts {
            match self.env.disk.read(file, at, out.len()).await {
                Ok(chunk) => {
                    out[..chunk.len()].copy_from_slice(&chunk);
                    return Ok(None);
                }
                Err(error) if error.fault == DiskFault::Io => last = Some(error),
                Err(error) => return Err(error),
            }
        }
        Ok(last)
    }
}
