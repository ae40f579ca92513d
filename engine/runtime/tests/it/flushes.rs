//! Tests of flushing many files without delaying journal flushes.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use base::io::{BLOCK, Disk, FileName, IO_BYTES_MAX, Open};
use runtime::executor::{sleep, spawn};
use runtime::{DiskSettings, RingDisk, SYNCFS_ABOVE, ops_in_flight};

use crate::common::{on_executor, real_dir};

/// io_uring has few flush threads. If `flush_all` occupied all of them, journal flushes would wait and stall every
/// producer.
#[test]
fn flush_all_limits_concurrent_flushes() {
    let dir = real_dir();
    on_executor(dir.path(), 8 * IO_BYTES_MAX, |dir| async move {
        let disk = RingDisk::open(dir, DiskSettings::default()).await.unwrap();
        let mut files = Vec::new();
        for number in 0..SYNCFS_ABOVE - 1 {
            let file = disk.open(&FileName::new(format!("f{number}")), Open::OrCreate).await.unwrap();
            let mut buf = disk.take(BLOCK).unwrap();
            buf.fill(1);
            disk.write(&file, 0, disk.seal(buf, BLOCK)).await.unwrap();
            files.push(file);
        }
        let done = Rc::new(Cell::new(false));
        let is_done = done.clone();
        let flush = spawn(async move {
            disk.flush_all(&files).await.unwrap();
            is_done.set(true);
        });
        let mut most = 0;
        while !done.get() {
            most = most.max(ops_in_flight());
            sleep(Duration::from_micros(20)).await;
        }
        flush.await;
        assert!((1..=4).contains(&most), "{most} at a time");
    });
}

/// ext4 reports which blocks of a file are written. A segment that reuses the file can overwrite those blocks without
/// flushing the file, because the journal's flush makes them durable too.
#[test]
fn bytes_in_place_covers_the_written_prefix_on_ext4() {
    const EXT4: i64 = 0xEF53;
    let dir = real_dir();
    let is_ext4 = rustix::fs::statfs(dir.path()).unwrap().f_type as i64 == EXT4;
    let in_place = on_executor(dir.path(), 8 * IO_BYTES_MAX, |dir| async move {
        let disk = RingDisk::open(dir, DiskSettings::default()).await.unwrap();
        let file = disk.open(&FileName::new("f"), Open::OrCreate).await.unwrap();
        disk.allocate(&file, 64 * BLOCK as u64).await.unwrap();
        for at in (0..40).chain([42, 44]) {
            let mut buf = disk.take(BLOCK).unwrap();
            buf.fill(1);
            disk.write(&file, at * BLOCK as u64, disk.seal(buf, BLOCK)).await.unwrap();
        }
        disk.bytes_in_place(&file).await.unwrap()
    });
    assert_eq!(in_place, if is_ext4 { 40 * BLOCK as u64 } else { 0 });
}
