//! Tests of page cache reads: which thread performs them, and how long they hold their buffer.

use std::path::{Path, PathBuf};
use std::time::Duration;

use base::io::{Disk, FileName, IO_BYTES_MAX, Open};
use futures_util::future::poll_immediate;
use runtime::executor::sleep;
use runtime::{DiskSettings, File, RingDisk, ops_in_flight};

use crate::common::{on_executor, real_dir};

const POOL: usize = 8 * IO_BYTES_MAX;

/// Creates a file of `IO_BYTES_MAX` bytes with the value 7. The direct write leaves it out of the page cache.
async fn sevens(dir: PathBuf) -> (RingDisk, File) {
    let disk = RingDisk::open(dir, DiskSettings::default()).await.unwrap();
    let file = disk.open(&FileName::new("f"), Open::OrCreate).await.unwrap();
    let mut buf = disk.take(IO_BYTES_MAX).unwrap();
    buf.fill(7);
    disk.write(&file, 0, disk.seal(buf, IO_BYTES_MAX)).await.unwrap();
    (disk, file)
}

/// Reads the counter `key` from one of a thread's `/proc` files. Returns 0 if the thread has exited.
fn told(thread: &Path, file: &str, key: &str) -> usize {
    let lines = std::fs::read_to_string(thread.join(file)).unwrap_or_default();
    let line = lines.lines().find(|line| line.starts_with(key));
    line.map_or(0, |line| line.rsplit(' ').next().unwrap().parse().unwrap())
}

/// Allocating page cache pages on the executor stalls producers for 25 ms on a VM that gets those pages from its
/// host. The filling thread needs idle priority, because even a niced thread delays producers more than direct reads
/// do.
#[test]
fn page_cache_is_filled_by_an_idle_priority_thread() {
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
            // In proc_pid_stat(5), the scheduling policy is field 41 and the thread name is field 2.
            let policy = stat.rsplit(") ").next().and_then(|fields| fields.split(' ').nth(41 - 3));
            policy.and_then(|policy| policy.parse().ok()) == Some(libc::SCHED_IDLE)
        };
        let read: usize = threads.filter(is_idle).map(|thread| told(&thread, "io", "read_bytes")).sum();
        assert!(read >= IO_BYTES_MAX, "such threads have read {read} bytes");
    });
}

#[test]
fn cancelled_read_keeps_its_buffer_until_the_worker_finishes() {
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
