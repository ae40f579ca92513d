//! Scripted tests of a shard on a simulated machine, one module per subject.

// The tests use mimalloc, because the simulated disk constantly allocates and frees megabytes, and the system
// allocator would return each freed buffer to the kernel.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

mod backlog_operations;
mod backlog_reads;
mod checkpoint_io_errors;
mod clean_shutdown;
mod clock;
mod cold_reads;
mod commit_waits;
mod compaction;
mod compaction_limits;
mod damage;
mod delete_records;
mod deletion;
mod disk_models;
mod erasure;
mod extent;
mod frames_in_flight;
mod idle_journal;
mod inventory;
mod io_errors;
mod joined_extents;
mod journal_format;
mod journal_header_flush;
mod journal_surplus;
mod lane_corruption;
mod lanes;
mod large_batches;
mod late_writes;
mod many_partitions;
mod misdirected_frames;
mod preallocation;
mod producer_budget;
mod record_cache;
mod regressions;
mod regressions_faulty_disk;
mod regressions_multi_core;
mod regressions_older_checkpoint;
mod regressions_unreadable_blocks;
mod relaxed;
mod replay_memory;
mod reuse;
mod rolls;
mod scheduling;
mod segment_copy;
mod set_aside;
mod shard;
mod shard_edges;
mod stored_high_watermark;
mod truncation;
mod unreadable;
mod void_frames;
mod write_behind;
mod write_pacing;
mod write_through;
mod zero_fill;
