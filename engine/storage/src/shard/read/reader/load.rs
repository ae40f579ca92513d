//! Reads a whole log once, so that a coordinator can rebuild its state from it.
//!
//! A corrupt range is never skipped, because that would revert the state that its records changed, such as committed
//! offsets.
//!
//! | Condition | Action |
//! |---|---|
//! | a corrupt range | stop before it until the caller retries |
//! | an unreadable range, a timeout or another disk error | retry [`RETRIES_MAX`] times, [`RETRY_DELAY`] apart, then fail |
//! | the log start offset has advanced | continue from there |
//!
//! No compaction round starts on a log while it is being loaded. Otherwise one round could remove a record that the
//! loader has read, and the next could remove its tombstone or transaction marker before the loader reaches it. The
//! deleted key would reappear, or the transaction would stay open forever.

use std::rc::Rc;
use std::time::Duration;

use base::io::Disk;
use base::record::BatchHeader;
use base::{Offset, PartitionKey};

use super::state::LogReader;
use crate::log::CorruptRange;
use crate::shard::read::fetched::FetchError;

/// The number of retries after a failed read.
const RETRIES_MAX: u32 = 3;

/// The delay between retries. It is longer than the time for which an unreadable range stays quarantined, so each
/// retry reads the disk again.
const RETRY_DELAY: Duration = Duration::from_secs(11);

/// The number of bytes to read at a time.
const LOAD_BYTES: usize = 1 << 20;

/// Reads a log from its start offset up to the high watermark at the time of the first read.
#[derive(Debug)]
pub struct LogLoader {
    key: PartitionKey,
    next: Offset,
    end: Option<Offset>,
    retries: u32,
    /// The shard holds a weak reference to this token to detect that the load is still in progress.
    token: Rc<()>,
}

impl LogLoader {
    /// Creates a loader for the partition.
    #[must_use]
    pub fn new(key: PartitionKey) -> LogLoader {
        LogLoader { key, next: Offset::ZERO, end: None, retries: 0, token: Rc::new(()) }
    }

    /// Returns the next batches, complete and in offset order, or `None` at the end. Retries after disk errors
    /// can take about 30 seconds.
    ///
    /// # Errors
    /// The shard no longer hosts the partition, the next batch is corrupt, or a disk error persists after all retries.
    /// The load can be continued after a repair.
    pub async fn next<D: Disk>(&mut self, reader: &LogReader<D>) -> Result<Option<Vec<u8>>, FetchError> {
        self.next_replicated(reader, |_| false).await
    }

    /// Like [`LogLoader::next`], but stops at once at any range for which `expects_repair` returns true.
    ///
    /// # Errors
    /// The errors of [`LogLoader::next`], and [`FetchError::Repairing`] at such a range.
    pub async fn next_replicated<D: Disk>(
        &mut self,
        reader: &LogReader<D>,
        expects_repair: impl Fn(&CorruptRange) -> bool,
    ) -> Result<Option<Vec<u8>>, FetchError> {
        loop {
            let bounds = reader.table.bounds(self.key)?;
            if self.end.is_none() {
                reader.loads.borrow_mut().begin(self.key, &self.token);
            }
            let end = *self.end.get_or_insert(bounds.high_watermark);
            self.next = self.next.max(bounds.log_start);
            if self.next >= end {
                return Ok(None);
            }
            let error = match reader.read(self.key, self.next, LOAD_BYTES, true).await {
                Ok(fetched) => {
                    let mut bytes = Vec::with_capacity(fetched.bytes);
                    fetched.slices.iter().for_each(|slice| bytes.extend_from_slice(slice));
                    let end_offset = end_offset_of(&bytes);
                    if let Some(next) = end_offset.filter(|next| *next > self.next) {
                        (self.next, self.retries) = (next, 0);
                        return Ok(Some(bytes));
                    }
                    // An empty read below the high watermark is unexpected, so retry it like an error.
                    FetchError::OutOfRange(bounds)
                }
                Err(FetchError::Quarantined(range)) if expects_repair(&range) => {
                    return Err(FetchError::Repairing(range));
                }
                Err(FetchError::Quarantined(range)) if range.cause.is_lasting() => {
                    return Err(FetchError::Quarantined(range));
                }
                Err(gone @ (FetchError::UnknownPartition | FetchError::Moved)) => return Err(gone),
                Err(error) => error,
            };
            if self.retries >= RETRIES_MAX {
                return Err(error);
            }
            self.retries += 1;
            tracing::warn!(topic = %reader.env.topic_name(self.key), partition = %self.key, %error, "failed to read the log while loading coordinator state; retrying");
            if !reader.sleep_unless_closing(RETRY_DELAY).await {
                return Err(error);
            }
        }
    }
}

/// Returns the offset after the last of these complete batches.
fn end_offset_of(mut bytes: &[u8]) -> Option<Offset> {
    let mut next = None;
    while let Some(header) = BatchHeader::peek(bytes) {
        next = Some(header.next_offset());
        bytes = header.total_bytes().and_then(|total| bytes.get(total..)).unwrap_or_default();
    }
    next
}

impl<D: Disk> LogReader<D> {
    /// Sleeps for `time` on the shard's clock. Returns false if the shard closes first.
    async fn sleep_unless_closing(&self, time: Duration) -> bool {
        let end = self.clock.now().mono.after(time);
        loop {
            let wait = self.env.signals.ticked.wait();
            if self.health.is_closing() {
                return false;
            }
            if self.clock.now().mono >= end {
                return true;
            }
            wait.await;
        }
    }
}
