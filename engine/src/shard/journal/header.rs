//! The header that opens a journal file, and who waits until it is durable.
//!
//! Its flush takes as long as the device needs for all that it has cached of segments: tens of milliseconds where nobody else
//! flushes. So between frames of relaxed topics it is *late*: written as they are, and flushed beside them. A power cut may then
//! take it, and with it those frames, which were not promised.
//!
//! | while it is late | why |
//! |---|---|
//! | no frame is flushed, and no further file begun | nothing that is promised lies behind a header that may be lost, and only one may be |
//! | the file before it is not used again ([`crate::journal::Ring::keep_last`]) | a start needs a header at or before the end of its checkpoint |
//! | every start leaves out one incarnation | frames may be on the disk without their header, and must never pass for those of a later use |

use std::cell::Cell;

use zerocopy::IntoBytes;

use super::state::Header;
use crate::io::{BLOCK, Disk, DiskResult, FileName, Open};
use crate::journal::{FileHeader, JournalFile, file_name, next_incarnation};
use crate::shard::health::offline_state::OfflineCause;
use crate::shard::state::Shard;

impl<D: Disk> Shard<D> {
    /// Makes a file the one that begins with the frame `first`: its header is durable when this returns.
    pub(super) async fn begin_journal(&self, file: JournalFile, first: u64) -> DiskResult<D::File> {
        let (handle, block) = self.new_header(file, first).await?;
        self.inner.disk.write_durably(&handle, 0, block).await?;
        self.note_begun();
        Ok(handle)
    }

    /// The same with a header that is only written.
    pub(super) async fn begin_journal_late(&self, file: JournalFile, first: u64) -> DiskResult<()> {
        let (handle, block) = self.new_header(file, first).await?;
        self.inner.disk.write_cached(&handle, 0, block.clone()).await?;
        self.inner.state.borrow_mut().journal.header = Header::Late(handle, block);
        self.inner.placed.notify();
        self.note_begun();
        Ok(())
    }

    /// Makes late headers durable, until the commits have `ended`.
    pub(super) async fn run_headers(&self, ended: &Cell<bool>) {
        loop {
            let wait = self.inner.placed.wait();
            let late = self.inner.state.borrow().journal.late_header();
            let Some((incarnation, file, block)) = late else {
                if ended.get() {
                    return;
                }
                wait.await;
                continue;
            };
            let written = self.inner.disk.write_durably(&file, 0, block).await;
            self.inner.state.borrow_mut().journal.settle_header(incarnation, written);
            self.inner.files.notify();
        }
    }

    async fn new_header(&self, file: JournalFile, first: u64) -> DiskResult<(D::File, D::Chunk)> {
        let header = {
            let journal = &mut self.inner.state.borrow_mut().journal;
            journal.incarnation = next_incarnation(journal.incarnation, self.inner.core.0);
            journal.header = Header::Durable;
            journal.starved = false;
            journal.takes_states = journal.last_state >= first;
            let flushed = journal.flush_mark.min(first - 1);
            let header = FileHeader::new(self.inner.core.0, journal.incarnation, first, flushed);
            if journal.takes_states { header.with_states() } else { header }
        };
        let handle = self.journal_handle(file).await?;
        let mut block = self.take_io(BLOCK).await;
        block[..BLOCK].fill(0);
        block[..header.as_bytes().len()].copy_from_slice(header.as_bytes());
        Ok((handle, self.inner.disk.seal(block, BLOCK)))
    }

    fn note_begun(&self) {
        // Whoever waited for a checkpoint to free one need not wait any more, and nobody may ask for one again.
        self.cause_over(OfflineCause::Checkpoint);
        // A new file may be the half that is used: the writer prepares the next.
        self.inner.written.notify();
    }

    async fn journal_handle(&self, file: JournalFile) -> DiskResult<D::File> {
        if let Some(handle) = self.inner.state.borrow().journal.files.get(&file.number) {
            return Ok(handle.clone());
        }
        let name = FileName::core_dir(self.inner.core).join(file_name(file.number));
        let handle = self.inner.disk.open(&name, Open::Existing).await?;
        self.inner.state.borrow_mut().journal.files.insert(file.number, handle.clone());
        Ok(handle)
    }
}
