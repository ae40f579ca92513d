//! Fault tests for broker processes that are killed, short of resources or on a failing disk. Each module covers one
//! kind of fault.

mod attribution;
mod backlog;
mod broken_disk;
mod crash_points;
mod disk_faults;
mod full_disk;
mod group_crash;
mod hardship;
#[path = "../../../server/tests/harness/mod.rs"]
mod harness;
mod lane;
mod lost_directory;
mod many_partitions;
mod process;
mod recompression;
mod relaxed;
mod rig;
mod salvage;
mod several_disks;
mod stored_before;
