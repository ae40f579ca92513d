//! Contract tests for [`base::io::Disk`], which keep the simulated disk faithful to the real one.
//!
//! Each rule is a named scenario that runs on any implementation. `engine/sim/tests/it/contract.rs` runs the
//! scenarios on the simulated disk, and `engine/runtime/tests/it/contract.rs` on a real disk. [`links`] holds the
//! equivalent tests for `base::io::Network`.

mod files;
pub mod links;
mod memory;
mod namespace;

use base::io::{BLOCK, Disk, FileName, IO_BYTES_MAX, Open};

/// The buffer pool size that the scenarios require, in bytes.
pub const POOL_BYTES: usize = 8 * IO_BYTES_MAX;

/// Calls a macro with the list of all scenarios.
#[macro_export]
macro_rules! for_each_scenario {
    ($then:ident $(, $extra:path)?) => {
        $then! { $($extra;)?
            written_blocks_are_read_back,
            an_overwrite_changes_only_its_own_blocks,
            a_read_past_the_end_is_short,
            writes_and_reads_in_flight_together_do_not_mix,
            allocated_bytes_read_as_zero_and_old_ones_stay,
            truncated_bytes_are_gone_and_read_as_zero_when_they_return,
            flushing_one_or_many_files_keeps_their_bytes,
            only_what_was_written_is_overwritten_in_place,
            a_chunk_that_was_read_can_be_written,
            the_systems_memory_and_direct_transfers_see_each_other,
            opening_what_is_missing_is_not_found,
            opening_twice_is_the_same_file,
            a_rename_replaces_and_open_files_follow,
            a_renamed_directory_takes_all_with_it,
            removing_is_deep_and_removing_nothing_succeeds,
            a_removed_file_stays_readable_while_open,
            directories_come_with_their_parents_and_list_sorted,
            a_replaced_file_holds_the_new_bytes,
            one_sync_takes_names_and_bytes,
            a_small_file_has_a_limit,
            syncing_a_missing_directory_is_not_found,
            a_buffer_costs_a_power_of_two,
            the_pool_runs_out_and_recovers,
            a_read_waits_for_memory,
            readers_leave_half_of_the_pool,
            a_read_that_is_dropped_gives_its_memory_back,
        }
    };
}

macro_rules! dispatch {
    ($($name:ident,)*) => {
        /// Runs the scenario called `name`. The disk must be empty and have a pool of [`POOL_BYTES`].
        ///
        /// # Panics
        /// If the disk violates the contract, or the scenario does not exist.
        pub async fn run<D: Disk>(name: &str, disk: D) {
            use {files::*, memory::*, namespace::*};
            match name {
                $(stringify!($name) => $name(&disk).await,)*
                other => panic!("no scenario {other}"),
            }
        }
    };
}

for_each_scenario!(dispatch);

/// Generates a `#[test]` for every scenario, which calls a `fn(&'static str)` with the scenario's name.
#[macro_export]
macro_rules! contract_tests {
    ($harness:path; $($name:ident,)*) => {
        $(#[test]
        fn $name() {
            $harness(stringify!($name));
        })*
    };
}

fn name(path: &str) -> FileName {
    FileName::new(path)
}

/// Returns a chunk of `blocks` blocks, filled with the bytes `first`, `first + 1` and so on.
fn blocks<D: Disk>(disk: &D, first: u8, blocks: usize) -> D::Chunk {
    let mut buf = disk.take(blocks * BLOCK).expect("the pool has room");
    for i in 0..blocks {
        buf[i * BLOCK..(i + 1) * BLOCK].fill(first.wrapping_add(i as u8));
    }
    disk.seal(buf, blocks * BLOCK)
}

async fn create<D: Disk>(disk: &D, path: &str) -> D::File {
    disk.open(&name(path), Open::OrCreate).await.expect("a file can be created")
}

/// Reads the range `from..from + len` of a file.
async fn bytes<D: Disk>(disk: &D, file: &D::File, from: u64, len: usize) -> Vec<u8> {
    disk.read(file, from, len).await.expect("a file can be read").to_vec()
}
