//! Tests of the buffer pool's limits and of operation deadlines, on a real disk.

use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use base::io::{BLOCK, Disk, DiskFault, FileName, IO_BYTES_MAX, Open};
use runtime::executor::{ExecutorSettings, RingKind, sleep, spawn};
use runtime::{DiskSettings, FaultPoints, RingDisk};

use crate::common::{on, real_dir};

const POOL: usize = 8 * IO_BYTES_MAX;

fn on_each_ring<F: Future<Output = ()> + 'static>(job: fn(PathBuf) -> F) {
    for ring in RingKind::available() {
        on(
            ExecutorSettings { pool_bytes: POOL, ring, ..ExecutorSettings::default() },
            real_dir().path(),
            job,
        );
    }
}

#[test]
fn buffer_allocation_fails_on_an_exhausted_pool_until_a_chunk_is_dropped() {
    on_each_ring(|dir| async move {
        let disk = RingDisk::open(dir, DiskSettings::default()).await.unwrap();
        assert_eq!(disk.pool_free(), POOL);
        let mut held: Vec<_> = std::iter::from_fn(|| disk.take(IO_BYTES_MAX)).collect();
        assert_eq!((held.len(), disk.pool_free()), (8, 0));
        assert!(disk.take(1).is_none());
        let chunk = disk.seal(held.pop().unwrap(), BLOCK);
        let copy = chunk.clone();
        drop(chunk);
        assert!(disk.take(1).is_none(), "a sealed chunk costs its whole buffer while a clone lives");
        drop(copy);
        assert!(disk.take(1).is_some());
        assert_eq!(disk.pool_stats().misses, 0, "a full pool of whole buffers lies in the region");
    });
}

#[test]
fn reads_wait_once_they_hold_half_of_the_pool() {
    on_each_ring(|dir| async move {
        let disk = RingDisk::open(dir, DiskSettings::default()).await.unwrap();
        let file = disk.open(&FileName::new("a"), Open::OrCreate).await.unwrap();
        let mut buf = disk.take(IO_BYTES_MAX).unwrap();
        buf.fill(7);
        disk.write(&file, 0, disk.seal(buf, IO_BYTES_MAX)).await.unwrap();

        let mut held = Vec::new();
        for _ in 0..4 {
            held.push(disk.read(&file, 0, IO_BYTES_MAX).await.unwrap());
        }
        assert_eq!(disk.pool_stats().readers, POOL / base::io::READERS_SHARE);
        let (other, open) = (disk.clone(), file.clone());
        let waiting = spawn(async move { other.read(&open, 0, BLOCK).await.unwrap() });
        sleep(Duration::from_millis(20)).await;
        assert_eq!(disk.pool_stats().readers, POOL / base::io::READERS_SHARE, "a fifth reader got in");
        assert!(disk.take(IO_BYTES_MAX).is_some(), "readers took a writer's memory");
        held.pop();
        assert_eq!(waiting.await[..], [7; BLOCK]);
    });
}

#[test]
fn reads_do_not_use_the_pool_memory_reserved_for_the_segment_writer() {
    on_each_ring(|dir| async move {
        let disk = RingDisk::open(dir, DiskSettings::default()).await.unwrap();
        let file = disk.open(&FileName::new("a"), Open::OrCreate).await.unwrap();
        disk.write(&file, 0, disk.seal(disk.take(BLOCK).unwrap(), BLOCK)).await.unwrap();
        let unwritten: Vec<_> = std::iter::from_fn(|| disk.take(IO_BYTES_MAX)).take(7).collect();
        let (other, open) = (disk.clone(), file.clone());
        let waiting = spawn(async move { other.read(&open, 0, BLOCK).await });
        sleep(Duration::from_millis(20)).await;
        assert!(disk.take(IO_BYTES_MAX).is_some(), "what fills the pool could never be written");
        drop(unwritten);
        assert!(waiting.await.is_ok());
    });
}

#[test]
fn hung_write_times_out_and_keeps_its_buffer_until_completion() {
    on_each_ring(|dir| async move {
        let faults = Rc::new(FaultPoints::default());
        let settings = DiskSettings { deadline: Duration::from_millis(200), ..DiskSettings::default() };
        let disk = RingDisk::open_faulty(dir, settings, faults.clone()).await.unwrap();
        let file = disk.open(&FileName::new("a"), Open::OrCreate).await.unwrap();
        let mut buf = disk.take(BLOCK).unwrap();
        buf.fill(9);
        faults.stall_writes.set(true);
        let error = disk.write(&file, 0, disk.seal(buf, BLOCK)).await.unwrap_err();
        assert_eq!(error.fault, DiskFault::Timeout);
        assert_eq!(disk.pool_free(), POOL - BLOCK, "the kernel may still read that buffer");
        faults.stall_writes.set(false);
        while disk.pool_free() < POOL {
            sleep(Duration::from_millis(1)).await;
        }
        assert_eq!(disk.read(&file, 0, BLOCK).await.unwrap()[..], [9; BLOCK], "the late write arrived");
    });
}
