//! Tests the properties of the simulated disk on which the tests of deferred segment writes and of relaxed topics
//! rely.

use std::time::Duration;

use base::io::{BLOCK, Disk, DiskFault, FileName, IO_BYTES_MAX, Open};
use sim_machine::disk::{Chunk, File};
use sim_machine::{SimDisk, World, WriteCap};

async fn create(world: &World) -> (SimDisk, File, Chunk) {
    let disk = world.disk(4 * IO_BYTES_MAX);
    let file = disk.open(&FileName::new("file"), Open::OrCreate).await.unwrap();
    let chunk = disk.seal(disk.take(IO_BYTES_MAX).unwrap(), IO_BYTES_MAX);
    (disk, file, chunk)
}

#[test]
fn a_bandwidth_cap_limits_the_write_rate_even_after_idle_time() {
    const WRITES_PER_SECOND: u64 = 40;
    for cap in [WriteCap::steady, WriteCap::cgroup] {
        World::new(1).run(move |world| async move {
            world.faults(|faults| faults.write_cap = Some(cap(WRITES_PER_SECOND * IO_BYTES_MAX as u64)));
            let (disk, file, chunk) = create(&world).await;
            world.sleep(Duration::from_secs(10)).await;
            let start = world.now().mono;
            for _ in 0..5 * WRITES_PER_SECOND {
                disk.write(&file, 0, chunk.clone()).await.unwrap();
            }
            let elapsed = world.now().mono.since(start);
            assert!((4_900..5_200).contains(&elapsed.as_millis()), "{elapsed:?}");
        });
    }
}

#[test]
fn a_file_system_sync_writes_each_dirty_page_once() {
    World::new(1).run(|world| async move {
        let (disk, file, chunk) = create(&world).await;
        disk.write_cached(&file, 0, chunk.clone()).await.unwrap();
        disk.write_cached(&file, BLOCK as u64, chunk).await.unwrap();
        assert_eq!(world.counters().bytes_written_back, 0);
        for _ in 0..2 {
            disk.sync_all(&[]).await.unwrap();
            assert_eq!(world.counters().bytes_written_back, (IO_BYTES_MAX + BLOCK) as u64);
        }
    });
}

#[test]
#[should_panic(expected = "direct and buffered writes share file")]
fn mixing_direct_and_buffered_writes_fails_the_run() {
    World::new(1).run(|world| async move {
        let (disk, file, chunk) = create(&world).await;
        disk.write(&file, 0, chunk.clone()).await.unwrap();
        disk.write_cached(&file, 0, chunk).await.unwrap();
    });
}

#[test]
fn a_hole_in_a_sparse_file_needs_space_only_when_it_is_written() {
    World::new(1).run(|world| async move {
        let (disk, file, chunk) = create(&world).await;
        let bytes = IO_BYTES_MAX as u64;
        world.faults(|faults| faults.capacity = Some(bytes));
        disk.write(&file, bytes, chunk.clone()).await.unwrap();
        disk.truncate(&file, 4 * bytes).await.unwrap();
        assert_eq!(world.used(), bytes);
        assert_eq!(disk.write(&file, 0, chunk).await.unwrap_err().fault, DiskFault::NoSpace);
    });
}
