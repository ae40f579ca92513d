//! Reads a leader's closed segments, and uploads them as objects.
//!
//! One task builds a partition's objects in order, because each index summarizes the objects before it. Every object
//! is then uploaded by a task of its own, and the verified objects are committed in order. A failed upload is retried.
//! If it is given up, the later objects are abandoned, because their indexes refer to it.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::rc::Rc;

use base::io::Runtime;
use base::record::BatchHeader;
use base::{Bug, Offset, Signal, WallMs, planted};
use futures_util::future::join;
use metadata::RemotePartition;
use storage::shard::{FetchError, UploadBacklog};
use tiering::{BuiltObject, ObjectBuilder, ObjectUpload, RemoteAborted, RemoteError, Spine, names};
use uuid::Uuid;

use super::aborted::to_remote;
use super::log_change::{LogChange, LogFence, UploadedObject};
use super::lost_range::RepairWait;
use super::state::{PartitionJobs, RemoteLogManager, VerifiedStore};
use crate::node::context::sync::permits::Permit;

/// The size of one read. Copying and checksumming it delays the core's other tasks by about 0.1 ms.
const READ_BYTES: usize = 256 * 1024;

/// The most uploads of one core at a time. It matters only for small objects, which use little memory.
const REQUESTS_MAX: usize = 32;

/// The most objects of one partition that await their commit. It limits the orphans that an outage of the metadata
/// quorum leaves.
const UNCOMMITTED_MAX: usize = 64;

/// The uploads of one partition, from the committed end of its remote log until it has caught up or fails.
struct UploadRun {
    store: VerifiedStore,
    fence: LogFence,
    /// See [`UploadBacklog::log_generation`].
    log_generation: u32,
    jobs: Rc<PartitionJobs>,
    /// The objects that are built but not committed, in order. Each has the outcome of its upload once that is known.
    uncommitted: RefCell<VecDeque<(UploadedObject, Option<bool>)>>,
    /// The objects that may need another PUT, or whose PUT awaits its response.
    unstored: RefCell<BTreeSet<Uuid>>,
    /// The latest offsets with lost transaction outcomes. They are logged once their end is known.
    unknown_outcomes: Cell<Option<Range<Offset>>>,
    is_building: Cell<bool>,
    /// Set once no further object can be committed.
    is_broken: Cell<bool>,
    changed: Signal,
}

#[derive(Debug, thiserror::Error)]
enum UploadError {
    #[error("failed to read the local log at offset {0}: {1}")]
    Read(Offset, FetchError),
    #[error("the local log returned no valid batch at offset {0}")]
    NoBatch(Offset),
    #[error(transparent)]
    Corrupt(#[from] RepairWait),
    #[error(transparent)]
    Remote(#[from] RemoteError),
}

impl<R: Runtime> RemoteLogManager<R> {
    /// Starts uploading a partition if it has stable closed segments.
    pub(super) fn poll_upload(
        self: &Rc<Self>,
        store: &VerifiedStore,
        fence: LogFence,
        backlog: &UploadBacklog,
        jobs: &Rc<PartitionJobs>,
    ) {
        if backlog.start >= backlog.stable_end || !jobs.upload.try_begin(self.context.monotonic()) {
            return;
        }
        let run = UploadRun {
            store: store.clone(),
            fence,
            log_generation: backlog.log_generation,
            jobs: jobs.clone(),
            uncommitted: RefCell::default(),
            unstored: RefCell::default(),
            unknown_outcomes: Cell::new(None),
            is_building: Cell::new(true),
            is_broken: Cell::new(false),
            changed: Signal::new(),
        };
        self.context.runtime.spawn(self.clone().run_upload(Rc::new(run)));
    }

    async fn run_upload(self: Rc<Self>, run: Rc<UploadRun>) {
        let remote = self.context.catalog().image().remote_partition(run.fence.key);
        let build = async {
            let built = self.build_objects(&run, remote).await;
            self.log_unknown_outcomes(run.fence.key, run.unknown_outcomes.take());
            run.is_building.set(false);
            run.changed.notify();
            built.inspect_err(|error| self.log_upload_error(&run, error)).is_ok()
        };
        let (is_built, ()) =
            join(build, self.commit_objects(&run, remote.map(|remote| remote.log.last.id))).await;
        self.end_job(&run.jobs.upload, is_built && !run.is_broken.get());
    }

    /// Builds the objects that follow `remote`, and starts their uploads.
    async fn build_objects(
        self: &Rc<Self>,
        run: &Rc<UploadRun>,
        remote: Option<RemotePartition>,
    ) -> Result<(), UploadError> {
        let (mut end, mut position) =
            remote.map_or((Offset::ZERO, 0), |r| (r.log.end(), r.log.last.end_position()));
        let mut retained = remote.filter(|remote| !remote.offsets().is_empty());
        let mut start = retained.map(|remote| remote.offsets().start);
        let mut spine = Spine::default();
        loop {
            run.until_next_object_is_allowed().await;
            let Some(backlog) = self.stable_backlog(run, end) else { return Ok(()) };
            let object_bytes = backlog.closed_bytes_max.min(self.sizes.object_bytes as u64) as usize;
            let reserved = object_bytes.max(self.sizes.upload_bytes / REQUESTS_MAX);
            let mut permit = self.upload_memory.acquire(reserved).await;
            if let Some(remote) = retained.take() {
                spine = run.store.reader.spine(&remote, self.upload_time()).await?;
            }
            let Some(current) = self.stable_backlog(run, end) else { return Ok(()) };
            self.report_gap(run, end..current.start);
            let mut builder = ObjectBuilder::new(current.start, position, &self.sizes);
            // Use the end from before the wait, because later segments have no reserved memory.
            let filled = self.fill_object(run, &mut builder, backlog.stable_end, &mut permit).await;
            if builder.is_empty() {
                return filled;
            }
            let work = self.context.begin_work();
            let start = start.get_or_insert(current.start);
            if let Some(log) = self.context.catalog().image().remote().log(run.fence.key) {
                *start = log.start.max(*start);
                spine.prune(log.start);
            }
            let positions = position..position + builder.bytes() as u64;
            if let Some(snapshot) =
                self.shard.retention().producers_for_upload(run.fence.key, current.start, positions)
            {
                permit.grow_to(builder.bytes() + snapshot.len());
                builder.set_producers(snapshot);
            }
            let built = builder.finish(self.new_object_id(&run.fence), self.upload_time(), &mut spine);
            assert!(end <= built.object.base, "{}: an object overlaps the one before it", run.fence.key);
            assert!(run.uncommitted.borrow().len() < UNCOMMITTED_MAX, "too many objects await their commit");
            (end, position) = (built.object.end, built.object.end_position());
            let max_timestamp = Some(spine.max_timestamp(*start));
            let uploaded =
                UploadedObject { object: built.object, last_epoch: built.last_epoch, max_timestamp };
            run.uncommitted.borrow_mut().push_back((uploaded, None));
            run.unstored.borrow_mut().insert(built.object.id);
            self.context.runtime.spawn(self.clone().put_object(run.clone(), built, permit));
            self.context.end_work(work).await;
            filled?;
        }
    }

    /// An upload time that is too early would expire records without timestamps too soon.
    pub(super) fn upload_time(&self) -> WallMs {
        self.context.now().wall.max(self.trusted_time())
    }

    /// Returns the log from `from` on, if it has stable closed segments and the run may continue.
    fn stable_backlog(&self, run: &UploadRun, from: Offset) -> Option<UploadBacklog> {
        self.current_backlog(run, from).filter(|backlog| backlog.start < backlog.stable_end)
    }

    /// Like [`Self::current_backlog`], but takes constant time however many segments await their upload.
    fn may_continue(&self, run: &UploadRun) -> bool {
        self.current_backlog(run, Offset(i64::MAX)).is_some()
    }

    /// Returns the log from `from` on, unless the run must end. Any record that was read before this call returned
    /// `Some` belongs to the log that the fence names, because truncation changes the log's generation.
    fn current_backlog(&self, run: &UploadRun, from: Offset) -> Option<UploadBacklog> {
        let (key, catalog) = (run.fence.key, self.context.catalog());
        let is_enabled = !catalog.topic_by_id(key.topic)?.settings.tiered?.copy_disabled;
        let backlog = self.shard.retention().upload_backlog(key, from)?;
        let is_same_log =
            (backlog.leader_epoch, backlog.log_generation) == (run.fence.leader_epoch, run.log_generation);
        let may_upload = is_enabled && self.may_act(catalog.image()) && run.fence.holds(catalog.image());
        (is_same_log && may_upload && !run.is_broken.get()).then_some(backlog)
    }

    /// Logs an error if `skipped` is in neither tier although older records are retained.
    fn report_gap(&self, run: &UploadRun, skipped: Range<Offset>) {
        let (key, catalog) = (run.fence.key, self.context.catalog());
        let remote = catalog.image().remote_partition(key);
        if !skipped.is_empty()
            && remote.is_some_and(|remote| !remote.offsets().is_empty())
            && let Some(suppressed) = self.admit_log_line()
        {
            tracing::error!(
                topic = self.context.topic_name(key),
                partition = %key,
                from = skipped.start.0,
                to = skipped.end.0,
                suppressed,
                "offsets are in neither the local log nor the remote log, so reading them fails; the metadata may have \
                 been restored from a backup. Uploads continue after them. To skip them, delete the records below `to`"
            );
        }
    }

    /// Adds batches below `end` until the object is full. After an error, the batches added so far are still valid.
    async fn fill_object(
        &self,
        run: &UploadRun,
        builder: &mut ObjectBuilder,
        end: Offset,
        permit: &mut Permit,
    ) -> Result<(), UploadError> {
        let key = run.fence.key;
        while !builder.is_full() && builder.end() < end {
            let (from, bytes_max) = (builder.end(), builder.remaining_bytes().min(READ_BYTES));
            let is_unstable = planted(Bug::UploadUnstable)
                && self.shard.bounds(key).is_ok_and(|log| log.last_stable <= from);
            let mut read = match is_unstable {
                true => self.shard.read(key, from, bytes_max, true).await,
                false => self.shard.read_committed(key, from, bytes_max, true).await,
            };
            // The error may instead be about another range, which hides the outcome of a transaction.
            let (mut batch_error, mut hiding_range) = (None, None);
            if let Err(FetchError::Quarantined(range)) = read {
                batch_error = self.shard.read(key, from, 0, true).await.err();
                if batch_error.is_none() {
                    hiding_range = Some(range);
                    read = self.shard.read(key, from, bytes_max, true).await;
                }
            }
            // A later start means that DeleteRecords has overtaken the upload.
            let ends = self.shard.replica_log().replica_offsets(key);
            if !self.may_continue(run) || ends.is_none_or(|ends| ends.log_start > from) {
                return Ok(());
            }
            if let Some(FetchError::Quarantined(range)) = batch_error
                && from < range.end
            {
                self.pass_lost_range(key, &range, end, builder)?;
                continue;
            }
            let fetched = read.map_err(|error| UploadError::Read(from, error))?;
            let is_uncommitted = is_unstable || hiding_range.is_some();
            assert!(
                fetched.bytes == 0 || fetched.next <= fetched.bounds.last_stable || is_uncommitted,
                "{key}: uploading records above the last stable offset"
            );
            let mut work = self.context.begin_work();
            // The copy frees the pool's buffers before the upload waits for the bucket.
            let mut batches = Vec::with_capacity(fetched.bytes);
            fetched.slices.into_iter().for_each(|slice| batches.extend_from_slice(&slice));
            let next = truncate_batches(&mut batches, end);
            let aborted = if let Some((range, next)) = hiding_range.zip(next) {
                self.context.end_work(work).await;
                let recovered =
                    Box::pin(self.recover_outcomes(&run.fence, range, from..next, &batches)).await?;
                work = self.context.begin_work();
                recovered
            } else {
                let overlapping = (fetched.aborted.iter())
                    .filter(|aborted| Some(aborted.first) < next && !planted(Bug::UploadWithoutAborted));
                Some(overlapping.map(to_remote).collect())
            };
            let is_added = next.is_some() && self.push_batches(run, builder, batches, aborted);
            permit.grow_to(builder.bytes());
            self.context.end_work(work).await;
            if !is_added {
                return Err(UploadError::NoBatch(from));
            }
        }
        Ok(())
    }

    /// Returns whether the batches were valid. `aborted` is `None` if their transaction outcomes are lost.
    fn push_batches(
        &self,
        run: &UploadRun,
        builder: &mut ObjectBuilder,
        batches: Vec<u8>,
        aborted: Option<Vec<RemoteAborted>>,
    ) -> bool {
        let unknown = run.unknown_outcomes.take();
        if let Some(aborted) = aborted {
            self.log_unknown_outcomes(run.fence.key, unknown);
            return builder.push(batches, aborted).is_ok();
        }
        let first = unknown.map_or(builder.end(), |offsets| offsets.start);
        let is_added = builder.push_with_unknown_outcomes(batches).is_ok();
        run.unknown_outcomes.set(Some(first..builder.end()));
        is_added
    }

    async fn put_object(self: Rc<Self>, run: Rc<UploadRun>, built: BuiltObject, _permit: Permit) {
        let (fence, object) = (&run.fence, built.object);
        let name = names::object(fence.store, fence.generation, fence.key, &object);
        let upload = ObjectUpload::new(fence.store, name, built);
        let is_verified = self.put_with_retries(&run, object.id, upload).await;
        run.unstored.borrow_mut().remove(&object.id);
        if let Some(entry) =
            run.uncommitted.borrow_mut().iter_mut().find(|entry| entry.0.object.id == object.id)
        {
            entry.1 = Some(is_verified);
        }
        if is_verified {
            run.jobs.upload.forget_failures();
        } else {
            run.is_broken.set(true);
        }
        run.changed.notify();
    }

    /// Returns whether the object is stored and verified.
    async fn put_with_retries(&self, run: &UploadRun, id: Uuid, mut upload: ObjectUpload) -> bool {
        let on_stored = || {
            run.unstored.borrow_mut().remove(&id);
            run.changed.notify();
        };
        while self.may_continue(run) {
            match upload.attempt(&run.store.bucket, &on_stored).await {
                Ok(()) => return true,
                Err(error) => self.log_upload_error(run, &error.into()),
            }
            run.unstored.borrow_mut().insert(id);
            // After a failed run, no object depends on this one, so the partition backs off without holding memory.
            let Some(delay) = upload.next_retry().filter(|_| !run.jobs.upload.has_failed()) else { break };
            self.context.runtime.sleep(delay).await;
        }
        false
    }

    /// Commits the verified objects as they become ready, until the run has no more. `previous` is the last object of
    /// the committed log.
    async fn commit_objects(self: &Rc<Self>, run: &UploadRun, mut previous: Option<Uuid>) {
        loop {
            let changed = run.changed.wait();
            let Some(objects) = committable(&run.uncommitted.borrow(), run.is_building.get()) else { break };
            let Some(last) = objects.last().map(|uploaded| uploaded.object.id) else {
                changed.await;
                continue;
            };
            let count = objects.len();
            let committed = match self.leads_under(&run.fence) {
                true => self.commit(run.fence, LogChange::Extend { previous, objects }).await,
                false => Ok(false),
            };
            match committed {
                Ok(true) => {
                    previous = Some(last);
                    let newest = run.uncommitted.borrow_mut().drain(..count).next_back();
                    assert!(
                        newest.is_some_and(
                            |(uploaded, outcome)| uploaded.object.id == last && outcome == Some(true)
                        ),
                        "{}: the committed objects are not the oldest verified ones",
                        run.fence.key
                    );
                    run.changed.notify();
                }
                Ok(false) => {
                    run.is_broken.set(true);
                    return run.changed.notify();
                }
                // The retry finds out from the image whether this attempt was committed.
                Err(error) => {
                    if let Some(suppressed) = self.admit_log_line() {
                        let (key, topic) = (run.fence.key, self.context.topic_name(run.fence.key));
                        tracing::warn!(topic, partition = %key, %error, suppressed, "failed to commit uploaded objects; retrying");
                    }
                    self.context.runtime.sleep(self.task_interval()).await;
                }
            }
        }
    }

    fn log_upload_error(&self, run: &UploadRun, error: &UploadError) {
        let (key, now) = (run.fence.key, self.context.monotonic());
        // An outage of the bucket must not hide a local fault.
        let tier = if matches!(error, UploadError::Remote(_)) { "remote" } else { "local" };
        if let Some(suppressed) = self.context.log_limiter.admit_reason(tier.to_owned(), now) {
            let topic = self.context.topic_name(key);
            tracing::warn!(topic, partition = %key, %error, suppressed, "failed to upload the partition; its segments stay on the disk until a retry succeeds");
        }
    }
}

impl UploadRun {
    /// Waits while too many objects are uncommitted. After a failure, one object probes the bucket, so that a failing
    /// partition neither takes the memory of the others nor leaves many orphans.
    ///
    /// If the store may ignore checksums, an object whose PUT gets no response needs a new name. No index may refer to
    /// it by then, so the next object also waits for that response, although not for the verification.
    async fn until_next_object_is_allowed(&self) {
        loop {
            let changed = self.changed.wait();
            let limit = if self.jobs.upload.has_failed() { 1 } else { UNCOMMITTED_MAX };
            let are_names_final =
                self.store.bucket.is_known_to_verify_checksums() || self.unstored.borrow().is_empty();
            if self.is_broken.get() || (are_names_final && self.uncommitted.borrow().len() < limit) {
                return;
            }
            changed.await;
        }
    }
}

/// Returns the verified objects that no unverified object precedes, or `None` if there will never be any more.
fn committable<T: Copy>(uncommitted: &VecDeque<(T, Option<bool>)>, is_building: bool) -> Option<Vec<T>> {
    let may_continue = uncommitted.front().map_or(is_building, |(_, outcome)| *outcome != Some(false));
    let verified = uncommitted.iter().take_while(|(_, outcome)| *outcome == Some(true));
    may_continue.then(|| verified.map(|(object, _)| *object).collect())
}

/// Removes the batches at and above `end`, which a read from memory can include, and returns the offset after the
/// remaining ones. The first batch always stays, so that a gap at the end of a compacted segment gets covered.
fn truncate_batches(batches: &mut Vec<u8>, end: Offset) -> Option<Offset> {
    let (mut length, mut next) = (0, None);
    while let Some(header) = batches.get(length..).and_then(BatchHeader::peek)
        && (length == 0 || header.base_offset() < end)
    {
        length += header.total_bytes()?;
        next = Some(header.next_offset());
    }
    batches.truncate(length);
    next
}

#[cfg(test)]
mod tests {
    use base::LeaderEpoch;
    use base::record::{BatchBuilder, Codec};

    use super::*;

    #[test]
    fn objects_after_a_pending_or_failed_upload_are_not_committed() {
        let ready = |outcomes: &[Option<bool>], is_building| {
            committable(&outcomes.iter().copied().enumerate().collect(), is_building)
        };
        assert_eq!(ready(&[Some(true), Some(true), None, Some(true)], false), Some(vec![0, 1]));
        assert_eq!(ready(&[Some(true), Some(false), Some(true)], false), Some(vec![0]));
        assert_eq!(ready(&[None, Some(true)], false), Some(vec![]));
        assert_eq!(ready(&[Some(false), Some(true)], true), None);
        assert_eq!((ready(&[], true), ready(&[], false)), (Some(vec![]), None));
    }

    #[test]
    fn batches_of_the_active_segment_are_removed_unless_they_follow_a_gap() {
        let log = |offsets: &[i64]| -> Vec<u8> {
            let batch = |&offset| {
                let mut builder = BatchBuilder::new(Codec::None);
                builder.push(0, None, Some(b"value"), &[]);
                let mut batch = builder.finish();
                BatchHeader::peek_mut(&mut batch).expect("a batch").stamp(Offset(offset), LeaderEpoch(0));
                batch
            };
            offsets.iter().flat_map(batch).collect()
        };
        let cases: [(&[i64], &[i64]); 4] =
            [(&[3, 4], &[3, 4]), (&[4, 5, 6], &[4]), (&[7, 8], &[7]), (&[], &[])];
        for (read, kept) in cases {
            let mut batches = log(read);
            assert_eq!(truncate_batches(&mut batches, Offset(5)), kept.last().map(|last| Offset(last + 1)));
            assert_eq!(batches, log(kept));
        }
    }
}
