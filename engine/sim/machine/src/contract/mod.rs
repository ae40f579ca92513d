//! Contract tests for [`base::io::Disk`], which keep the simulated disk faithful to the real one.
//!
//! Each rule is a named scenario that runs on any implementation. `engine/sim/tests/scenarios/contract.rs` runs the
//! scenarios on the simulated disk, and `engine/runtime/tests/it/contract.rs` on a real disk. [`links`] holds the
//! equivalent tests for `base::io::Network`.

mod cache;
mod files;
pub mod links;
mod memory;
mod namespace;

use base::io::{BLOCK, Disk, FileName, IO_BYTES_MAX, Open};

/// The buffer pool size that the scenarios require, in bytes.
pub const POOL_BYTES: usize = 8 * IO_BYTES_MAX;

/// The limit of cache memory that the scenarios require, in bytes.
pub const CACHE_BYTES: usize = 3 * base::io::SLAB_BYTES;

/// Calls a macro with the list of all scenarios.
#[macro_export]
macro_rules! for_each_scenario {
    ($then:ident $(, $extra:path)?) => {
        $then! { $($extra;)?
            written_blocks_are_read_back,
            an_overwrite_changes_only_its_own_blocks,
            a_read_past_the_end_is_short,
            a_large_read_needs_no_pool_memory,
            concurrent_writes_and_reads_do_not_interfere,
            allocation_adds_zeros_and_keeps_existing_bytes,
            truncated_bytes_read_as_zero_after_the_file_grows,
            flushing_one_or_many_files_keeps_their_bytes,
            bytes_in_place_counts_only_the_written_prefix,
            a_chunk_that_was_read_can_be_written,
            a_synced_write_extends_or_overwrites_a_file,
            page_cache_and_direct_io_are_coherent,
            opening_a_missing_file_returns_not_found,
            opening_a_path_twice_returns_the_same_file,
            rename_replaces_the_target_and_keeps_open_handles_valid,
            renaming_a_directory_moves_its_contents,
            remove_is_recursive_and_ignores_missing_paths,
            only_an_empty_directory_is_removed_if_empty,
            a_small_file_holds_exactly_the_last_bytes_written,
            a_removed_file_stays_readable_while_open,
            make_dir_creates_parents_and_listings_are_sorted,
            a_replaced_file_holds_the_new_bytes,
            sync_all_keeps_new_directories_and_file_data,
            read_small_rejects_a_file_above_the_limit,
            syncing_a_missing_directory_returns_not_found,
            pool_usage_is_rounded_up_to_a_power_of_two,
            the_pool_runs_out_and_recovers,
            a_read_waits_for_memory,
            reads_use_at_most_half_of_the_pool,
            cancelled_read_releases_its_buffer,
            cache_memory_is_limited_and_separate_from_the_pool,
            cache_memory_is_freed_by_slab,
            cache_memory_can_be_written_and_read_into,
        }
    };
}

macro_rules! dispatch {
    ($($name:ident,)*) => {
        /// Runs the scenario called `name`. The disk must be empty and have a pool of [`POOL_BYTES`] and a
        /// cache limit of [`CACHE_BYTES`].
        ///
        /// # Panics
        /// If the disk violates the contract, or the scenario does not exist.
        pub async fn run<D: Disk>(name: &str, disk: D) {
            use {cache::*, files::*, memory::*, namespace::*};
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

/// Returns a chunk of `blocks` blocks. The first block is filled with the byte `first`, the second with `first + 1`,
/// and so on.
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
