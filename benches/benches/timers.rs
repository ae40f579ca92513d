//! Measures how late a core's timers fire, and why. Under each load, a task on the core and a real-time thread on the
//! same CPU wait for the same deadlines. If the real-time thread is late too, the core is not at fault, because
//! nothing on that CPU could have been on time. Needs `chrt` and permission to use it.

use std::os::unix::fs::FileExt;
use std::process::Command;
use std::time::{Duration, Instant};

use base::io::{BLOCK, Disk, IO_BYTES_MAX};
use benches::on_core::{self, chunk, commit, cpu_time, quantile_us, stay_on_one_cpu, written};
use benches::real_dir;
use runtime::executor::{RingKind, sleep, spawn};
use runtime::{File, RingDisk, fairness};

const PERIOD: Duration = Duration::from_millis(2);
const MOMENTS: u32 = 3000;

/// Timers that are at least this late are classified by cause.
const LATE: Duration = Duration::from_millis(1);

const FILE_BYTES: u64 = 64 << 20;

#[derive(Clone, Copy, Debug)]
enum Load {
    Idle,
    /// Small commits, one at a time.
    DepthOne,
    /// Large commits, eight at a time.
    Saturated,
    /// Large writes to the page cache, so that the core never sleeps.
    Relaxed,
    /// A hundred always-ready tasks that each do 20 µs of work at a time.
    Crowded,
}

impl Load {
    fn tasks(self) -> u64 {
        match self {
            Load::Idle => 0,
            Load::DepthOne | Load::Relaxed => 1,
            Load::Saturated => 8,
            Load::Crowded => 100,
        }
    }

    async fn work(self, disk: RingDisk, file: File, task: u64) {
        for step in 0.. {
            let at = (step * self.tasks() + task) * IO_BYTES_MAX as u64 % FILE_BYTES;
            match self {
                Load::Idle => return,
                Load::DepthOne => commit(&disk, &file, at, BLOCK).await,
                Load::Saturated => commit(&disk, &file, at, IO_BYTES_MAX).await,
                Load::Relaxed => {
                    disk.write_cached(&file, at, chunk(&disk, IO_BYTES_MAX)).await.expect("written")
                }
                Load::Crowded => {
                    let (work, began) = (fairness::begin(), Instant::now());
                    while began.elapsed() < Duration::from_micros(20) {}
                    work.end().await;
                }
            }
        }
    }
}

/// The measurements for one timer that the benchmark's task waited for.
struct Wake {
    moment: u32,
    late: Duration,
    /// Time during the wait for which the core's thread was runnable but other threads had the CPU.
    displaced: Duration,
    /// CPU time that the core's thread used during the wait.
    worked: Duration,
}

/// Returns the total time that a thread has spent runnable but not running, from its `schedstat`.
fn displaced(schedstat: &std::fs::File) -> Duration {
    let mut line = [0; 80];
    let len = schedstat.read_at(&mut line, 0).expect("the scheduler's counts");
    let nanos = str::from_utf8(&line[..len]).ok().and_then(|line| line.split(' ').nth(1)?.parse().ok());
    Duration::from_nanos(nanos.expect("three numbers"))
}

async fn wakes(first: Instant) -> Vec<Wake> {
    let schedstat = std::fs::File::open("/proc/thread-self/schedstat").expect("the scheduler's counts");
    let mut wakes = Vec::new();
    for moment in 0..MOMENTS {
        let (due, before) = (first + PERIOD * moment, (displaced(&schedstat), cpu_time()));
        // Skip a deadline that has already passed. That delay was already counted as the lateness of the previous
        // timer.
        let Some(time) = due.checked_duration_since(Instant::now()) else { continue };
        sleep(time).await;
        let late = due.elapsed();
        wakes.push(Wake {
            moment,
            late,
            displaced: displaced(&schedstat) - before.0,
            worked: cpu_time() - before.1,
        });
    }
    wakes
}

/// Runs the calling thread at real-time priority, and returns how late it wakes at each deadline and again shortly
/// afterwards. The second sample detects that the CPU became unavailable just before the core's task could run.
fn witness(first: Instant) -> Vec<[Duration; 2]> {
    let thread = rustix::thread::gettid().as_raw_nonzero().to_string();
    let raised = Command::new("chrt").args(["--fifo", "--pid", "1", &thread]).status();
    assert!(raised.is_ok_and(|status| status.success()), "`chrt --fifo` is needed");
    let wait_for = |due: Instant| {
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
        due.elapsed()
    };
    (0..MOMENTS)
        .map(|moment| [Duration::ZERO, LATE / 2].map(|behind| wait_for(first + PERIOD * moment + behind)))
        .collect()
}

fn report(name: &str, wakes: &[Wake], witness: &[[Duration; 2]]) {
    let beside = |wake: &Wake| witness[wake.moment as usize];
    let mut reasons = [0; 4];
    for wake in wakes.iter().filter(|wake| wake.late >= LATE) {
        let away = beside(wake)[0].max(beside(wake)[1]);
        let first = [away, wake.displaced, wake.worked].iter().position(|time| *time >= wake.late / 2);
        reasons[first.unwrap_or(3)] += 1;
    }
    let ours = [0.5, 0.99, 1.0].map(|share| quantile_us(wakes.iter().map(|wake| wake.late), share));
    let its = [0.5, 0.99, 1.0].map(|share| quantile_us(wakes.iter().map(|wake| beside(wake)[0]), share));
    let [away, displaced, worked, slept] = reasons;
    println!(
        "{name}: p50, p99, most {ours:.0?} µs late; the real-time thread {its:.0?}; ratio of p99 {:.2}",
        ours[1] / its[1]
    );
    println!(
        "  of {} timers, {LATE:?} late or more: {away} with that thread, {displaced} behind other threads, {worked} behind the core's work, {slept} otherwise",
        wakes.len()
    );
}

fn main() {
    let (cpu, dir) = (stay_on_one_cpu(), real_dir());
    for load in [Load::Idle, Load::DepthOne, Load::Saturated, Load::Relaxed, Load::Crowded] {
        for (ring, kind) in [("this kernel's ring", RingKind::Own), ("a plain ring", RingKind::Plain)] {
            let (wakes, witness) = on_core::run(cpu, kind, dir.path(), move |disk| async move {
                let file = written(&disk, "journal", FILE_BYTES).await;
                // Delay the first deadline, so that the real-time thread has time to raise its priority with `chrt`.
                let first = Instant::now() + Duration::from_millis(200);
                let witness = std::thread::spawn(move || witness(first));
                let tasks: Vec<_> = (0..load.tasks())
                    .map(|task| spawn(load.work(disk.clone(), file.clone(), task)))
                    .collect();
                let wakes = wakes(first).await;
                drop(tasks);
                (wakes, witness)
            });
            report(&format!("{load:?}, {ring}"), &wakes, &witness.join().expect("a real-time thread"));
        }
    }
}
