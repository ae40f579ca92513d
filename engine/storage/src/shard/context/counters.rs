//! The counters and gauges of a shard.

use base::Offset;

/// The offsets and size of one partition's log, and its append counters since the shard was opened.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LogStats {
    /// The log start offset.
    pub start: Offset,
    /// The high watermark: the offset up to which consumers can read.
    pub end: Offset,
    /// The size of the log, including bytes not yet written to segments.
    pub bytes: u64,
    /// Bytes of batches appended.
    pub bytes_in: u64,
    /// Records appended.
    pub records_in: u64,
}

/// A shard's counters since it was opened, and its current resource usage.
#[derive(Clone, Debug, Default)]
pub struct ShardStats {
    /// Partitions hosted.
    pub partitions: u64,
    /// Batches appended.
    pub batches: u64,
    /// Records appended.
    pub records: u64,
    /// Bytes of batches appended.
    pub bytes_in: u64,
    /// Bytes of batches returned to fetches.
    pub bytes_out: u64,
    /// The part of `bytes_out` that was read from segments instead of memory.
    pub bytes_read_cold: u64,
    /// Bytes that reads found in the record cache's own memory.
    pub cache_bytes_hit: u64,
    /// Bytes that were read from disk because the record cache lacked them, including read-ahead.
    pub cache_bytes_missed: u64,
    /// Bytes that the record cache evicted for lack of memory.
    pub cache_bytes_evicted: u64,
    /// The memory of the key map of the compaction in progress.
    pub compaction_map_bytes: u64,
    /// The estimated memory of the producer state.
    pub producer_bytes: u64,
    /// The highest use of a limit on stored producer state, by the shard or by one of its partitions.
    pub producers_stored_percent: u64,
    /// Producers whose state was packed to free memory, counted once per partition.
    pub producers_evicted: u64,
    /// Producers that a replica dropped because it had more than a leader accepts.
    pub producers_evicted_early: u64,
    /// Batches that were refused for lack of capacity for producer state.
    pub producers_refused: u64,
    /// Batches that were admitted beyond that capacity, because their partition has few producers.
    pub producers_guaranteed: u64,
    /// Group commits.
    pub commits: u64,
    /// Journal frames submitted while an earlier frame was still in flight.
    pub commits_overlapped: u64,
    /// Group commits that were flushed.
    pub flushes: u64,
    /// Bytes written to the journal.
    pub journal_bytes: u64,
    /// Zeros written to journal files while the disk was idle.
    pub journal_fill_bytes: u64,
    /// Zeros that would still be written to journal files if the disk stayed idle.
    pub journal_unfilled_bytes: u64,
    /// Group commits in the journal's relaxed lane, which does not wait for a flush.
    pub relaxed_commits: u64,
    /// Bytes written to the journal's relaxed lane.
    pub relaxed_bytes: u64,
    /// Flushes of the journal's relaxed lane.
    pub relaxed_flushes: u64,
    /// Bytes that flushes of the journal's relaxed lane have made durable.
    pub relaxed_bytes_flushed: u64,
    /// Moves of a partition between the journal's durable and relaxed lanes.
    pub lane_changes: u64,
    /// Bytes of segments that are currently stored only in journal files.
    pub backlog_bytes: u64,
    /// The current size of the journal files that are retained only for the backlog, in addition to the journal's
    /// normal files.
    pub backlog_file_bytes: u64,
    /// Segment writes that would have been deferred, but were performed because the backlog had reached its nonzero
    /// size limit.
    pub backlog_limit_hits: u64,
    /// Bytes whose copy from the journal to a segment was deferred.
    pub backlog_bytes_deferred: u64,
    /// Bytes of deferred segment data that were read from journal files, excluding the reads that copy them to
    /// segments.
    pub backlog_bytes_read: u64,
    /// Bytes copied from the backlog to segments.
    pub backlog_bytes_backfilled: u64,
    /// 1 while backfill waits for a partition that cannot be copied, and otherwise 0.
    pub backfill_blocked: u64,
    /// Reads of journal files that backfill issued.
    pub backfill_reads: u64,
    /// The total size of those reads.
    pub backfill_bytes_read: u64,
    /// Bytes of the backlog that retention deleted before they were copied.
    pub backlog_bytes_skipped: u64,
    /// Journal maps, which locate the batches in a journal file, that were missing or corrupt and were rebuilt from
    /// that file.
    pub backlog_maps_rebuilt: u64,
    /// Batches whose full 4 KiB blocks were written directly to their segments instead of to the journal.
    pub extents: u64,
    /// Bytes written to segments.
    pub segment_bytes: u64,
    /// Segment files that are open now.
    pub files_open: u64,
    /// Segment files opened.
    pub files_opened: u64,
    /// Idle segment files closed to stay within the open file limit. They are reopened on demand.
    pub files_closed: u64,
    /// Milliseconds for which the disk scheduler delayed commits.
    pub paced_commit_ms: u64,
    /// Milliseconds for which the disk scheduler delayed segment writes, summed over concurrent writes.
    pub paced_write_ms: u64,
    /// Milliseconds for which the disk scheduler delayed reads, summed over concurrent reads.
    pub paced_read_ms: u64,
    /// Milliseconds for which the disk scheduler delayed compaction, backfill and scrubbing, summed over the three.
    pub paced_background_ms: u64,
    /// Checkpoints taken.
    pub checkpoints: u64,
    /// Appends that had to wait for memory, which applied backpressure to the connection.
    pub appends_waited: u64,
    /// Duplicate batches from idempotent producers that were acknowledged with their original offset.
    pub duplicates: u64,
    /// Compaction rounds completed.
    pub compactions: u64,
    /// Bytes of segments that compaction has read.
    pub compaction_bytes_read: u64,
    /// Bytes of segments that compaction has written.
    pub compaction_bytes_written: u64,
    /// Records removed by compaction.
    pub compaction_records_dropped: u64,
    /// Compaction rounds that failed.
    pub compaction_errors: u64,
    /// The highest dirty ratio of any compacted log at the cleaner's last check, in percent.
    pub compaction_dirty_percent_max: u64,
    /// Partitions that the cleaner skips because of a recent failure or corruption.
    pub compaction_uncleanable_partitions: u64,
    /// Segments rolled because of their size or age.
    pub segments_rolled: u64,
    /// Segments copied from a leader as whole files.
    pub segments_adopted: u64,
    /// Segments dropped by retention.
    pub segments_dropped: u64,
    /// Bytes of deleted files whose disk space has not been released yet.
    pub deleted_bytes: u64,
    /// Bytes of deleted segment files kept for reuse.
    pub reusable_bytes: u64,
    /// An upper bound on the space that active segment files hold beyond their records.
    pub preallocated_bytes: u64,
    /// Segments that were rolled early to release their preallocated space.
    pub segments_trimmed: u64,
    /// Operations on segments that failed.
    pub segment_errors: u64,
    /// Reads of segments that failed.
    pub read_errors: u64,
    /// Extra reads issued after a read error to find the unreadable blocks.
    pub read_probes: u64,
    /// Corrupt segment ranges that are currently quarantined.
    pub corrupt_ranges: u64,
    /// The total size of the quarantined ranges.
    pub corrupt_bytes: u64,
    /// The entries in `set-aside/`. Only the first shard of a log directory counts them.
    pub set_aside_entries: u64,
    /// The total size of the entries in `set-aside/`.
    pub set_aside_bytes: u64,
    /// Partitions that are read-only because journal recovery found records missing.
    pub partitions_quarantined: u64,
    /// 1 while the core's journal cannot be written, otherwise 0.
    pub offline: u64,
    /// Journal files that failed. Their in-flight frames were rewritten to other files.
    pub journals_failed: u64,
    /// Checkpoints that failed. Each is retried.
    pub checkpoints_failed: u64,
    /// Partitions that reject appends because an operation on one of their files failed.
    pub partitions_offline: u64,
    /// Corrupt ranges found by readers and the scrubber.
    pub corruptions_found: u64,
    /// Bytes of corrupt ranges repaired from another replica.
    pub repaired_bytes: u64,
    /// Appends rejected for lack of disk space.
    pub appends_no_space: u64,
    /// Disk operations that failed for lack of space.
    pub no_space_errors: u64,
    /// Free disk space at the last check.
    pub disk_bytes_free: u64,
    /// The free space below which produce requests are rejected.
    pub disk_bytes_floor: u64,
    /// The disk space level: 0 if there is enough space, 1 if produce requests are or were recently rejected, and 2
    /// if offset commits are rejected too.
    pub disk_level: u64,
    /// The size of the ballast file, which reserves space that can be freed when the disk is full. Only core 0
    /// reports it.
    pub ballast_bytes: u64,
    /// Bytes of journal not yet covered by a checkpoint.
    pub journal_bytes_used: u64,
    /// Bytes acknowledged and not yet in a segment.
    pub unwritten_bytes: u64,
    /// The size of the buffer pool.
    pub pool_bytes: u64,
    /// The free bytes in the buffer pool.
    pub pool_bytes_free: u64,
}
