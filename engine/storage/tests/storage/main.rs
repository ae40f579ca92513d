//! Scripted tests of a shard on a simulated machine, one module per subject.

// The simulated disk allocates and frees megabytes all the time, and the system allocator would return each to the kernel.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

mod backlog_operations;
mod broken_checkpoint;
mod broken_disk;
mod clean_stop;
mod clock;
mod cold_reads;
mod commit_waits;
mod compaction;
mod compaction_limits;
mod copied;
mod cut;
mod damage;
mod delete_records;
mod deletion;
mod extent;
mod found;
mod found_cores;
mod found_hidden;
mod found_older;
mod found_rough;
mod frames_in_flight;
mod inventory;
mod joined_extents;
mod journal_format;
mod lanes;
mod large_batches;
mod late_header;
mod late_writes;
mod many_partitions;
mod relaxed;
mod replay_memory;
mod reuse;
mod shard;
mod shard_edges;
mod shown;
mod unreadable;
mod void_frames;
