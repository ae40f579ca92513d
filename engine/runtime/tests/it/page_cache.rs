//! Reads by way of the system's memory: who does the work, and who has the buffer meanwhile.

use std::path::{Path, PathBuf};
use std::time::Duration;

use base::io::{Disk, FileName, IO_BYTES_MAX, Open};
use futures_util::future::poll_immediate;
use runtime::executor::sleep;
use runtime::{DiskSettings, File, RingDisk, ops_in_flight};

use crate::common::{on_executor, real_dir};

const POOL: usize = 8 * IO_BYTES_MAX;

/// A file of one page of sevens, which the system's memory does not have.
async fn sevens(dir: PathBuf) -> (RingDisk, File) {
    let disk = RingDisk::open(dir, DiskSettings::default()).await.unwrap();
    let file = disk.open(&FileName::new("f"), Open::OrCreate).await.unwrap();
    let mut buf = disk.take(IO_BYTES_MAX).unwrap();
    buf.fill(7);
    disk.write(&file, 0, disk.seal(buf, IO_BYTES_MAX)).await.unwrap();
    (disk, file)
}

/// A number that the kernel tells of a thread; 0 of one that has ended.
fn told(thread: &Path, file: &str, key: &str) -> usize {
    let lines = std::fs::read_to_string(thread.join(file)).unwrap_or_default();
    let line = lines.lines().find(|line| line.starts_with(key));
    line.map_or(0, |line| line.rsplit(' ').next().unwrap().parse().unwrap())
}

/// The executor took the new pages itself, and producers waited for 25 ms where those come from the machine's host. With threads
/// that were only nice they still waited longer than beside a direct reader.
#[test]
fn the_page_cache_is_filled_by_a_thread_that_has_idle_time_only() {
    on_executor(real_dir().path(), POOL, |dir| async move {
        let (disk, file) = sevens(dir).await;
        let read_here = || told(Path::new("/proc/thread-self"), "io", "read_bytes");
        let before = read_here();
        let chunk = disk.read_cached(&file, 0, IO_BYTES_MAX).await.unwrap();
        assert!(chunk[..] == [7; IO_BYTES_MAX]);
        assert!(read_here() - before < IO_BYTES_MAX, "the executor has read it");

        let threads = std::fs::read_dir("/proc/self/task").unwrap().map(|thread| thread.unwrap().path());
        let is_idle = |thread: &PathBuf| {
            let stat = std::fs::read_to_string(thread.join("stat")).unwrap_or_default();
            // The policy is field 41 of proc_pid_stat(5), and the name field 2.
            let policy = stat.rsplit(") ").next().and_then(|fields| fields.split(' ').nth(41 - 3));
            policy.and_then(|policy| policy.parse().ok()) == Some(libc::SCHED_IDLE)
        };
        let read: usize = threads.filter(is_idle).map(|thread| told(&thread, "io", "read_bytes")).sum();
        assert!(read >= IO_BYTES_MAX, "such threads have read {read} bytes");
    });
}

#[test]
fn a_read_that_is_given_up_keeps_its_buffer_until_the_thread_is_through() {
    on_executor(real_dir().path(), POOL, |dir| async move {
        let (disk, file) = sevens(dir).await;
        assert!(poll_immediate(disk.read_cached(&file, 0, IO_BYTES_MAX)).await.is_none());
        drop(file);
        assert_eq!((disk.pool_free(), ops_in_flight()), (POOL - IO_BYTES_MAX, 1));
        while ops_in_flight() > 0 {
            sleep(Duration::from_millis(1)).await;
        }
        assert_eq!(disk.pool_free(), POOL);
    });
}
