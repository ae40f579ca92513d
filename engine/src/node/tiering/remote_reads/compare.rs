//! Finds the local records that are known to be in the bucket.
//!
//! Two logs are equal up to any record that has the same leader epoch in both.

use std::ops::Range;
use std::time::Duration;

use base::io::Runtime;
use base::{Offset, PartitionKey};
use storage::shard::FetchError;

use super::batches;
use super::state::{RemoteReads, read_error};

impl<R: Runtime> RemoteReads<R> {
    /// Returns the first of the local `offsets` that is not known to be uploaded. If the logs do not diverge, this takes
    /// one read.
    ///
    /// # Errors
    /// If the bucket is unavailable. A lost or corrupt object only counts as a difference.
    pub(in crate::node) async fn first_not_uploaded(
        &self,
        key: PartitionKey,
        offsets: Range<Offset>,
    ) -> Result<Offset, FetchError> {
        let remote = self.context.catalog().image().remote_partition(key);
        let Some((remote, reader)) = remote.zip(self.reader()) else { return Ok(offsets.start) };
        let mut first = offsets.start;
        let mut unknown = first.max(remote.offsets().start)..offsets.end.min(remote.log.end());
        let mut probe = unknown.end.plus(-1);
        while !unknown.is_empty() {
            let uploaded = match reader.read_block(&remote, probe).await {
                Ok(block) => {
                    let bytes = block.bytes();
                    let header = batches::split(&bytes).next().map(|(header, _)| *header);
                    header.map(|header| header.leader_epoch())
                }
                Err(error) if error.is_transient() => return Err(read_error(error)),
                Err(_) => None,
            };
            if uploaded == Some(self.shard.replica_log().epoch_before(key, probe.plus(1))) {
                first = probe.plus(1);
                unknown.start = first;
            } else {
                unknown.end = probe;
            }
            probe = unknown.start.plus((unknown.end.0 - unknown.start.0) / 2);
        }
        Ok(first)
    }

    /// Reads `offsets` from the bucket for about `duration`. Returns the offset at which to continue, or `None` if
    /// consumers cannot read some of them. It stops early at the end of the remote log, or if the bucket is unavailable.
    pub(in crate::node) async fn verify_uploaded(
        &self,
        key: PartitionKey,
        offsets: Range<Offset>,
        duration: Duration,
    ) -> Option<Offset> {
        let (mut next, began) = (offsets.start, self.context.monotonic());
        // Retention can release objects while this reads.
        while let Some((remote, reader)) =
            self.context.catalog().image().remote_partition(key).zip(self.reader())
        {
            next = next.max(remote.offsets().start);
            if next >= offsets.end.min(remote.log.end()) || self.context.monotonic().since(began) >= duration
            {
                break;
            }
            match reader.read_block(&remote, next).await {
                Ok(block) if !block.has_unknown_outcomes => next = block.next.max(next.plus(1)),
                Err(error) if error.is_transient() => break,
                _ => return None,
            }
        }
        Some(next)
    }
}
