//! Tests of time slicing between tasks and polls of the ring.

use std::cell::Cell;
use std::future::poll_fn;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::{Duration, Instant};

use base::io::{BLOCK, Disk, FileName, IO_BYTES_MAX, Open};
use futures_util::future::{Either, join_all, poll_immediate, select};
use runtime::executor::{ExecutorSettings, IoCounter, Readiness, RingKind, ring_kind, sleep, spawn, start};
use runtime::{DiskSettings, RingDisk, fairness};

use crate::common::{on_executor, real_dir};

/// Runs `job` on every available I/O backend.
fn on_core<F: Future<Output = ()> + 'static>(job: fn() -> F) {
    for ring in RingKind::available() {
        let settings = ExecutorSettings { ring, ..ExecutorSettings::default() };
        start(settings, job).expect("an executor").join().expect("it ends");
    }
}

#[test]
fn yielding_task_resumes_without_any_other_event() {
    on_core(|| async {
        for _ in 0..1000 {
            let work = fairness::begin();
            std::thread::sleep(Duration::from_micros(40));
            work.end().await;
        }
    });
}

/// Returns whether a task that works for longer than a normal time slice continues without yielding.
async fn goes_on_after_a_usual_turn() -> bool {
    let (work, began) = (fairness::begin(), Instant::now());
    while began.elapsed() < Duration::from_micros(35) {}
    poll_immediate(work.end()).await.is_some()
}

#[test]
fn first_time_slice_after_sleep_is_longer_unless_a_write_is_in_flight() {
    let dir = real_dir();
    on_executor(dir.path(), 8 * IO_BYTES_MAX, |dir| async move {
        let disk = RingDisk::open(dir, DiskSettings::default()).await.unwrap();
        let file = disk.open(&FileName::new("f"), Open::OrCreate).await.unwrap();
        let mut longer_turns = 0;
        // Retry many times, because the OS can preempt the thread during any time slice.
        for round in 0.. {
            assert!(round < 5000, "{longer_turns} longer turns");
            sleep(Duration::from_millis(1)).await;
            longer_turns += u32::from(goes_on_after_a_usual_turn().await);

            sleep(Duration::from_millis(1)).await;
            let mut write = pin!(disk.write(&file, 0, disk.seal(disk.take(BLOCK).unwrap(), BLOCK)));
            assert!(poll_immediate(&mut write).await.is_none());
            assert!(!goes_on_after_a_usual_turn().await);
            write.await.unwrap();
            if longer_turns == 50 {
                break;
            }
        }
    });
}

/// The timer's delay is measured in work steps of other tasks rather than in time, because the OS can preempt the
/// thread at any moment.
#[test]
fn expired_timer_waits_at_most_one_round_of_busy_tasks() {
    const WORKERS: u32 = 50;
    const WAIT: Duration = Duration::from_millis(3);
    on_core(|| async {
        let (due, steps_since) = (Rc::new(Cell::new(None)), Rc::new(Cell::new(0)));
        let work = |_| {
            let (due, steps_since) = (due.clone(), steps_since.clone());
            spawn(async move {
                loop {
                    let (work, began) = (fairness::begin(), Instant::now());
                    steps_since.set(steps_since.get() + u32::from(due.get().is_some_and(|at| at < began)));
                    while began.elapsed() < Duration::from_micros(20) {}
                    work.end().await;
                }
            })
        };
        // An upper bound on the number of 20 µs work steps per time slice. A slice lasts 30 µs, or 200 µs on
        // glommio's rings.
        let steps_of_a_turn = if ring_kind() == RingKind::Glommio { 10 } else { 2 };
        let _workers: Vec<_> = (0..WORKERS).map(work).collect();
        for _ in 0..50 {
            let mut timer = pin!(sleep(WAIT));
            // The timer's deadline is set by the first poll.
            let is_over = poll_immediate(&mut timer).await.is_some();
            due.set(Some(Instant::now() + WAIT));
            if !is_over {
                timer.await;
            }
            // Allow one round of the workers, plus the time slice in which the timer expired.
            assert!(steps_since.take() <= steps_of_a_turn * (WORKERS + 1));
        }
    });
}

#[test]
fn timers_fire_while_the_ring_waits_on_an_idle_socket() {
    on_core(|| async {
        let (silent, _other) = UnixStream::pair().unwrap();
        // The glommio backend needs no extra socket here, because its core already waits on a socket for cross-thread
        // wake-ups.
        let readiness = (ring_kind() != RingKind::Glommio).then(Readiness::to_receive);
        let mut word = pin!(poll_fn(|cx| readiness
            .as_ref()
            .map_or(Poll::Pending, |ready| ready.poll(silent.as_fd(), cx))));
        for micros in [0, 1, 30, 1000, 5000] {
            let time = pin!(sleep(Duration::from_micros(micros)));
            assert!(matches!(select(&mut word, time).await, Either::Right(_)));
        }
    });
}

/// When glommio's helper threads deliver results, glommio can preempt its tasks and then go to sleep while those
/// tasks are still runnable.
#[test]
fn otherwise_idle_core_misses_no_cross_thread_wakeups() {
    for ring in RingKind::available() {
        let settings = ExecutorSettings { ring, ..ExecutorSettings::default() };
        let dir = real_dir();
        let (tell, told) = std::sync::mpsc::channel();
        let job = move || async move {
            let disk = RingDisk::open(dir.path(), DiskSettings::default()).await.unwrap();
            let ask = async |n| {
                for _ in 0..2000 {
                    disk.space().await.unwrap();
                    assert_eq!(runtime::offload::run(move || n).await, n);
                }
            };
            join_all((0..4).map(ask)).await;
            tell.send(ring_kind()).unwrap();
        };
        let core = start(settings, job).expect("an executor");
        assert_eq!(told.recv_timeout(Duration::from_secs(120)), Ok(core.started().ring), "{ring:?} hangs");
        assert_eq!(core.started().ring == RingKind::Glommio, ring == RingKind::Glommio);
        core.join().expect("it ends");
    }
}

/// A fetch verifies sixteen partitions in one task. A producer's commit needs the executor several times, and must
/// not wait for all sixteen verifications each time.
#[test]
fn writes_progress_between_the_steps_of_one_task() {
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
            disk.yield_to_writes().await;
            std::thread::sleep(Duration::from_micros(200));
            written.get()
        };
        // Retry, because no write may complete during a round in which the disk is slow.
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

#[test]
fn a_busy_polling_core_sleeps_only_after_its_polling_time() {
    let sleeps = |ring, busy_poll| {
        let settings = ExecutorSettings { busy_poll, ring, ..ExecutorSettings::default() };
        let job = || async {
            for _ in 0..10 {
                sleep(Duration::from_millis(10)).await;
            }
            IoCounter::Wakeups.get() > 0
        };
        start(settings, job).expect("an executor").join().expect("it ends")
    };
    for ring in RingKind::available().into_iter().filter(|ring| *ring != RingKind::Glommio) {
        assert!(sleeps(ring, ExecutorSettings::default().busy_poll));
        assert!(sleeps(ring, Duration::from_micros(100)));
        assert!(!sleeps(ring, Duration::from_secs(60)));
    }
}
