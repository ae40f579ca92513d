//! Tasks and the ring have their turns.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use engine::io::{BLOCK, Disk, FileName, IO_BYTES_MAX, Open};
use futures_util::future::join_all;
use store::runtime::{ExecutorSettings, sleep, spawn, start};
use store::{DiskSettings, RingDisk, fairness};

use crate::common::{on_executor, real_dir};

fn on_core<F: Future<Output = ()> + 'static>(job: impl FnOnce() -> F + Send + 'static) {
    start(ExecutorSettings::default(), job).expect("an executor").join().expect("it ends");
}

#[test]
fn who_lets_the_ring_have_its_turn_goes_on_though_nothing_else_happens() {
    on_core(|| async {
        for _ in 0..1000 {
            let work = fairness::begin();
            std::thread::sleep(Duration::from_micros(40));
            work.end().await;
        }
    });
}

#[test]
fn one_that_always_works_keeps_no_timer_from_its_time() {
    on_core(|| async {
        let works = spawn(async {
            loop {
                fairness::begin().end().await;
            }
        });
        sleep(Duration::from_millis(5)).await;
        works.cancel().await;
    });
}

/// A fetch checks sixteen partitions in one task. Producers waited for all of them, at each step of their commit.
#[test]
fn writes_go_on_between_the_steps_of_one_task() {
    let dir = real_dir();
    on_executor(dir.path(), 8 * IO_BYTES_MAX, |dir| async move {
        let disk = RingDisk::open(dir, DiskSettings::default()).await.unwrap();
        let file = disk.open(&FileName::new("f"), Open::OrCreate).await.unwrap();
        let written = Rc::new(Cell::new(0));
        let (writer, count) = (disk.clone(), written.clone());
        let writes = spawn(async move {
            loop {
                let buf = writer.take(BLOCK).unwrap();
                writer.write(&file, 0, writer.seal(buf, BLOCK)).await.unwrap();
                count.set(count.get() + 1);
            }
        });
        let step = async |_| {
            disk.give_way().await;
            std::thread::sleep(Duration::from_micros(200));
            written.get()
        };
        // A round in which the disk was slow shows nothing.
        for rounds in 0.. {
            assert!(rounds < 5000, "no write ended between two steps");
            sleep(Duration::from_micros(100)).await;
            let seen = join_all((0..16).map(step)).await;
            if seen.iter().min() < seen.iter().max() {
                break;
            }
        }
        writes.cancel().await;
    });
}

/// Bytes that this thread has asked a device for.
fn read_by_this_thread() -> usize {
    let counts = std::fs::read_to_string("/proc/thread-self/io").unwrap();
    counts.lines().find_map(|line| line.strip_prefix("read_bytes: ")).unwrap().parse().unwrap()
}

/// The executor took the new pages itself, and producers waited for 25 ms where those come from the machine's host.
#[test]
fn the_page_cache_is_filled_by_another_thread() {
    let dir = real_dir();
    on_executor(dir.path(), 8 * IO_BYTES_MAX, |dir| async move {
        let disk = RingDisk::open(dir, DiskSettings::default()).await.unwrap();
        let file = disk.open(&FileName::new("f"), Open::OrCreate).await.unwrap();
        let mut buf = disk.take(IO_BYTES_MAX).unwrap();
        buf.fill(7);
        disk.write(&file, 0, disk.seal(buf, IO_BYTES_MAX)).await.unwrap();
        let before = read_by_this_thread();
        let chunk = disk.read_cached(&file, 0, IO_BYTES_MAX).await.unwrap();
        let here = read_by_this_thread() - before;
        assert!(chunk[..] == [7; IO_BYTES_MAX]);
        assert!(here < IO_BYTES_MAX, "{here} bytes were read by the executor");
    });
}
