//! Fault tests for broker processes that are killed, short of resources or on a failing disk. Each module covers one
//! kind of fault.

mod attribution;
mod backlog;
mod broken_disk;
mod checked_producer;
mod crash_points;
mod disk_faults;
mod faulty_disk;
mod full_disk;
mod group_crash;
#[path = "../../../server/tests/harness/mod.rs"]
mod harness;
mod hung_shard;
mod lost_directory;
mod many_partitions;
mod old_data_formats;
mod process;
mod recompression;
mod relaxed;
mod resource_limits;
mod salvage;
mod several_disks;
#[path = "../../../engine/runtime/tests/common/splicing.rs"]
mod splicing;
