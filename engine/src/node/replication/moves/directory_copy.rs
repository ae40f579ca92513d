//! Copies a replica's files from one core's log directory to another's, in incremental passes.

use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use base::io::{BLOCK, DiskError, DiskFault, FileName, Runtime};
use base::{CoreId, PartitionKey};
use storage::log::names::SegmentFile;
use storage::shard::{CopyPhase, FileCopyError, FileLengths, FilesVersion};
use uuid::Uuid;

use super::directory_queue::DirectoryMoveQueue;
use crate::node::context::core_context::CoreContext;

/// The most bytes per read, write and flush. This bounds the memory of a move.
const STEP_BYTES_MAX: u64 = 4 << 20;

/// How often a throttled copy checks for a new rate or a cancellation.
const THROTTLE_POLL_INTERVAL: Duration = Duration::from_millis(100);

const RATE_SETTING: &str = "replica.alter.log.dirs.io.max.bytes.per.second";

/// Why an attempt to move a replica ended. The replica is still in its source directory.
#[derive(Debug, thiserror::Error)]
pub(super) enum MoveError {
    /// The requested move, the partition or the destination directory changed during the attempt. This does not count
    /// as a failed attempt.
    #[error("the move was interrupted")]
    Interrupted,
    #[error("{0}")]
    Failed(String),
}

impl From<FileCopyError> for MoveError {
    fn from(error: FileCopyError) -> MoveError {
        match error {
            FileCopyError::Rewritten => MoveError::Interrupted,
            error => MoveError::Failed(error.to_string()),
        }
    }
}

impl From<DiskError> for MoveError {
    fn from(error: DiskError) -> MoveError {
        MoveError::Failed(error.to_string())
    }
}

/// The source and destination of a replica's move between log directories.
#[derive(Clone, Copy, Debug)]
pub(super) struct MoveRoute {
    pub(super) key: PartitionKey,
    pub(super) source: CoreId,
    pub(super) target: CoreId,
    /// The ID of the destination directory.
    pub(super) directory: Uuid,
}

/// The state of copying one replica's files to another log directory.
pub(super) struct ReplicaCopy<'a, R: Runtime> {
    context: &'a Rc<CoreContext<R>>,
    queue: &'a DirectoryMoveQueue<R::Disk>,
    route: MoveRoute,
    version: FilesVersion,
    copied: FileLengths,
}

impl<'a, R: Runtime> ReplicaCopy<'a, R> {
    pub(super) async fn begin(
        context: &'a Rc<CoreContext<R>>,
        queue: &'a DirectoryMoveQueue<R::Disk>,
        route: MoveRoute,
    ) -> Result<Self, FileCopyError> {
        let MoveRoute { key, source, target, .. } = route;
        let (version, bytes) =
            context.call_shard(source, move |shard| async move { shard.host().begin_copy_out(key) }).await?;
        context
            .call_shard(target, move |shard| async move { shard.host().begin_copy_in(key, bytes).await })
            .await?;
        Ok(ReplicaCopy { context, queue, route, version, copied: FileLengths::new() })
    }

    /// Durably copies the data that the destination directory still lacks. Returns the number of bytes copied.
    pub(super) async fn run_pass(&mut self, phase: CopyPhase) -> Result<u64, MoveError> {
        let (MoveRoute { key, source, target, .. }, version) = (self.route, self.version);
        self.check_requested()?;
        let files =
            self.context
                .call_shard(source, move |shard| async move {
                    shard.host().files_to_copy(key, version, phase).await
                })
                .await?;
        self.copied.retain(|name, _| files.contains_key(name));
        let (mut bytes, mut earlier_log_bytes) = (0, 0);
        for (name, &len) in &files {
            let is_log = matches!(SegmentFile::parse(name.base()), Some((_, SegmentFile::Log)));
            let copied = self.copied.get(name).copied();
            if copied != Some(len) {
                // A segment only grows, so its copy resumes where it stopped. An index may have been rebuilt, so it
                // is copied from the start.
                let start = copied.filter(|_| is_log).map_or(0, |copied| whole_blocks(copied.min(len)));
                self.copy_range(name, start..len, phase, earlier_log_bytes).await?;
                bytes += len - start;
            }
            earlier_log_bytes += if is_log { len } else { 0 };
        }
        let expected = if phase == CopyPhase::Quiesced { files } else { self.copied.clone() };
        self.context
            .call_shard(target, move |shard| async move { shard.host().sync_copy(key, expected).await })
            .await?;
        Ok(bytes)
    }

    /// Copies a byte range of one file. Stops early if retention deletes the source file; the next pass then removes
    /// the partial copy.
    async fn copy_range(
        &mut self,
        name: &FileName,
        Range { mut start, end }: Range<u64>,
        phase: CopyPhase,
        earlier_log_bytes: u64,
    ) -> Result<(), MoveError> {
        loop {
            let limit = match phase {
                CopyPhase::Online => self.wait_for_quota(end - start).await?,
                CopyPhase::Quiesced => STEP_BYTES_MAX,
            };
            let step = start..end.min(start + limit);
            start = step.end;
            if !self.copy_step(name, step).await? {
                return Ok(());
            }
            self.copied.insert(name.clone(), start);
            if let Some((base, SegmentFile::Log)) = SegmentFile::parse(name.base()) {
                self.queue.update(self.route.key, self.route.directory, |future| {
                    (future.bytes, future.end) = (earlier_log_bytes + start, base);
                });
            }
            if start == end {
                return Ok(());
            }
        }
    }

    /// Copies one chunk of a file to the destination. Returns false if the source file no longer contains `range`.
    async fn copy_step(&self, name: &FileName, range: Range<u64>) -> Result<bool, FileCopyError> {
        let (from, to, at, len) = (name.clone(), name.clone(), range.start, range.end - range.start);
        let read = self.context.call_shard(self.route.source, move |shard| async move {
            shard.host().read_for_copy(&from, range).await
        });
        let bytes = match read.await {
            Ok(bytes) if bytes.len() as u64 == len => bytes,
            Err(error) if error.fault != DiskFault::NotFound => return Err(error.into()),
            _ => return Ok(false),
        };
        self.context
            .call_shard(self.route.target, move |shard| async move {
                shard.host().write_copy(&to, at, &bytes).await
            })
            .await?;
        Ok(true)
    }

    /// Waits until the move's throttle allows more data to be copied. Returns the number of bytes to copy next.
    async fn wait_for_quota(&self, remaining: u64) -> Result<u64, MoveError> {
        let began = self.context.monotonic();
        loop {
            self.check_requested()?;
            let rate: Option<u64> = self
                .context
                .catalog()
                .broker()
                .given(RATE_SETTING)
                .and_then(|setting| setting.value.parse().ok());
            let Some(rate) = rate else { return Ok(STEP_BYTES_MAX) };
            let bytes = whole_blocks(rate).clamp(BLOCK as u64, STEP_BYTES_MAX).min(remaining);
            let cost = (bytes * 1_000_000).checked_div(rate).map_or(Duration::MAX, Duration::from_micros);
            let wait = cost.saturating_sub(self.context.monotonic().since(began));
            if wait.is_zero() {
                return Ok(bytes);
            }
            self.context.runtime.sleep(wait.min(THROTTLE_POLL_INTERVAL)).await;
        }
    }

    fn check_requested(&self) -> Result<(), MoveError> {
        let MoveRoute { key, source, directory, .. } = self.route;
        let (catalog, node) = (self.context.catalog(), &self.context.node);
        let is_at_source = catalog
            .image()
            .partition(key)
            .is_some_and(|state| node.has_replica(state) && node.core_of(state) == source);
        let is_requested = is_at_source && self.queue.contains(key, directory) && !self.context.is_stopping();
        if is_requested { Ok(()) } else { Err(MoveError::Interrupted) }
    }
}

fn whole_blocks(bytes: u64) -> u64 {
    bytes - bytes % BLOCK as u64
}
