//! Measures how many small commits a disk sustains. Each writer commits as a shard does: it overwrites a block of its
//! own file with direct I/O, and makes it durable. The files have no names, so a crash leaves none behind.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, IoSlice};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use engine::shard_count::{
    CommitMeasurement, CommitTimes, LONE_COMMIT_MAX, ProbeFailure, ProbeResult, repeat_slow_probe,
};
use runtime::executor::raise_limit;
use rustix::fs::OFlags;
use rustix::io::ReadWriteFlags;
use rustix::process::{Pid, Resource};

use super::cpu_times;
use crate::start::disk_limits::BlockDevice;
use crate::start::log_dirs::run_each;

/// Until this time after the probe's start, a single writer finds the latency without a queue.
const LONE_UNTIL: Duration = Duration::from_millis(200);

/// Until this time, all writers use up the burst that a rested volume allows.
const BURST_UNTIL: Duration = Duration::from_millis(1_600);

/// How long commits are then counted. Some volumes grant their budget once a second.
const WINDOW: Duration = Duration::from_secs(1);

/// Until this time, a single writer commits again, to detect a load that began during the probe.
const LONE_AGAIN_UNTIL: Duration = Duration::from_millis(2_800);

/// At this time, the probe stops waiting for commits, so that a throttled volume still gives a result.
const WAIT_UNTIL: Duration = Duration::from_millis(2_850);

/// The longest that one attempt delays startup, even on a hung disk.
const DEADLINE: Duration = Duration::from_secs(3);

/// The pause before a slow probe is repeated. Two pauses outlast the probe of another broker.
const REPEAT_AFTER: Duration = Duration::from_millis(1_500);

const BLOCK_BYTES: usize = 4096;
const FILE_BLOCKS: usize = 8;

/// A disk to probe.
#[derive(Debug)]
pub(super) struct ProbeTarget {
    pub(super) device: BlockDevice,
    /// A log directory on the disk. It need not exist yet.
    pub(super) dir: PathBuf,
    pub(super) writers: usize,
}

/// The results so far, so that a startup that begins again probes no disk twice.
#[derive(Debug, Default)]
pub(in crate::start) struct DiskProbes(pub(super) BTreeMap<BlockDevice, ProbeResult>);

impl DiskProbes {
    /// Probes the disks that have no result yet, all at the same time.
    pub(super) fn run(&mut self, mut targets: Vec<ProbeTarget>) {
        targets.retain(|target| !self.0.contains_key(&target.device));
        targets.sort_by(|a, b| a.device.cmp(&b.device));
        targets.dedup_by(|a, b| a.device == b.device);

        // Each writer opens a file, and startup divides the descriptors only once it knows the number of shards.
        raise_limit(Resource::Nofile);

        let targets: Vec<_> = targets.into_iter().map(Arc::new).collect();
        // Each attempt has a deadline of its own.
        let results = run_each(targets.clone(), Duration::MAX, |target| probe_disk(&target));

        for (target, result) in targets.iter().zip(results) {
            let result = result.unwrap_or_else(|error| report_error(target, &error));
            self.0.insert(target.device.clone(), result);
        }
    }
}

fn probe_disk(target: &Arc<ProbeTarget>) -> ProbeResult {
    let result = repeat_slow_probe(|attempt| {
        if attempt > 0 {
            thread::sleep(REPEAT_AFTER);
        }
        measure_within_deadline(target)
    });

    if result == Err(ProbeFailure::SlowCommits) {
        tracing::warn!(
            data = %target.dir.display(),
            "failed to measure the disk, because a lone commit took over {LONE_COMMIT_MAX:?}; try again when no other \
             process writes to it, or state its limit with disk.max_iops"
        );
    }
    result
}

fn measure_within_deadline(target: &Arc<ProbeTarget>) -> ProbeResult {
    let began = Instant::now();
    let mut results =
        run_each(vec![target.clone()], DEADLINE, |target| measure(&target).map_err(|e| e.to_string()));

    match results.pop().expect("each input has a result") {
        // A disk that misses the deadline is busier than one that is merely slow.
        Err(_) if began.elapsed() >= DEADLINE => Err(ProbeFailure::SlowCommits),
        result => result.flatten().unwrap_or_else(|error| report_error(target, &error)),
    }
}

fn report_error(target: &ProbeTarget, error: &str) -> ProbeResult {
    tracing::warn!(data = %target.dir.display(), error, "failed to probe the disk; state its limit with disk.max_iops");
    Err(ProbeFailure::Io)
}

fn measure(target: &Arc<ProbeTarget>) -> io::Result<ProbeResult> {
    let began = Instant::now();
    let mut journal = ProbeJournal::create(target)?;
    let lone_before = median_lone_commit(&mut journal, began + LONE_UNTIL)?;

    // The rest of the probe could not change this result, and would only add to the disk's load.
    if lone_before > LONE_COMMIT_MAX {
        tracing::debug!(data = %target.dir.display(), ?lone_before, "the disk is too busy or slow to probe");
        return Ok(Err(ProbeFailure::SlowCommits));
    }

    let writers = ProbeWriters::start(target)?;
    let Some(burst_left) = BURST_UNTIL.checked_sub(began.elapsed()) else {
        return Ok(Err(ProbeFailure::SlowCommits));
    };
    thread::sleep(burst_left);

    let (cpu_before, commits_before, window) = (writers.cpu_s(), writers.commits(), Instant::now());
    thread::sleep(WINDOW);
    let (commits, window_s) = (writers.commits() - commits_before, window.elapsed().as_secs_f64());
    let cpu_share = (writers.cpu_s() - cpu_before) / window_s / target.writers as f64;

    writers.stop(began + WAIT_UNTIL)?;
    let times = CommitTimes { lone_before, lone_after: lone_commit_again(journal, began)? };

    let measurement =
        CommitMeasurement::from_probe(target.writers, (commits as f64 / window_s) as u64, times);
    tracing::debug!(data = %target.dir.display(), ?measurement, cpu_share, ?times, "probed the disk");
    Ok(measurement.and_then(|measurement| measurement.validate(cpu_share)))
}

/// Takes the second sample of the probe that `began` then. Returns `None` if the disk does not respond in time.
fn lone_commit_again(journal: ProbeJournal, began: Instant) -> io::Result<Option<Duration>> {
    let sample = move |mut journal| median_lone_commit(&mut journal, began + LONE_AGAIN_UNTIL);
    let mut samples = run_each(vec![journal], WAIT_UNTIL.saturating_sub(began.elapsed()), sample);
    samples.pop().and_then(Result::ok).transpose()
}

/// If another broker's probe saturates the disk for part of the time, most samples still come from the rest.
fn median_lone_commit(journal: &mut ProbeJournal, until: Instant) -> io::Result<Duration> {
    let mut times = vec![journal.commit()?];
    while Instant::now() < until {
        times.push(journal.commit()?);
    }

    times.sort_unstable();
    Ok(times[times.len() / 2])
}

/// Threads that commit until this handle is dropped.
struct ProbeWriters {
    threads: Vec<Pid>,
    commits: Arc<AtomicU64>,
    running: Arc<()>,
    outcomes: mpsc::Receiver<io::Result<()>>,
}

impl ProbeWriters {
    fn start(target: &Arc<ProbeTarget>) -> io::Result<ProbeWriters> {
        let (commits, running) = (Arc::new(AtomicU64::new(0)), Arc::new(()));
        let (started, threads) = mpsc::channel();
        let (ended, outcomes) = mpsc::channel();

        for _ in 0..target.writers {
            let (target, commits, running) = (target.clone(), commits.clone(), Arc::downgrade(&running));
            let (started, ended) = (started.clone(), ended.clone());
            thread::Builder::new().name("disk-probe".to_owned()).spawn(move || {
                let _ = started.send(rustix::thread::gettid());
                let _ = ended.send(keep_committing(&target, &commits, &running));
            })?;
        }

        Ok(ProbeWriters {
            threads: threads.iter().take(target.writers).collect(),
            commits,
            running,
            outcomes,
        })
    }

    fn commits(&self) -> u64 {
        self.commits.load(Ordering::Relaxed)
    }

    /// The seconds for which the writers have run or waited for a CPU.
    fn cpu_s(&self) -> f64 {
        self.threads.iter().map(|&thread| cpu_times::running_s(thread) + cpu_times::waiting_s(thread)).sum()
    }

    /// Stops the writers, and waits for their last commits until the `deadline`.
    fn stop(self, deadline: Instant) -> io::Result<()> {
        drop(self.running);

        while let Ok(outcome) = self.outcomes.recv_timeout(deadline.saturating_duration_since(Instant::now()))
        {
            outcome?;
        }
        Ok(())
    }
}

fn keep_committing(target: &ProbeTarget, commits: &AtomicU64, running: &Weak<()>) -> io::Result<()> {
    let mut journal = ProbeJournal::create(target)?;

    while running.strong_count() > 0 {
        journal.commit()?;
        commits.fetch_add(1, Ordering::Relaxed);
    }
    Ok(())
}

/// The contents of a writer's file, aligned for direct I/O.
#[repr(align(4096))]
struct AlignedBlocks([u8; FILE_BLOCKS * BLOCK_BYTES]);

/// The file of one writer.
struct ProbeJournal {
    file: File,
    contents: Box<AlignedBlocks>,
    is_write_through: bool,
    commits: usize,
}

impl ProbeJournal {
    /// Writes the whole file, so that commits allocate no blocks.
    fn create(target: &ProbeTarget) -> io::Result<ProbeJournal> {
        let dir = Path::new(".").join(&target.dir);
        let file = tempfile::tempfile_in(dir.ancestors().find(|dir| dir.exists()).unwrap_or(&dir))?;
        rustix::fs::fcntl_setfl(&file, OFlags::DIRECT)?;

        // Some volumes skip blocks of zeros.
        let contents = Box::new(AlignedBlocks([0x52; _]));
        file.write_all_at(&contents.0, 0)?;
        file.sync_data()?;

        Ok(ProbeJournal { file, contents, is_write_through: target.device.is_write_through(), commits: 0 })
    }

    /// Returns the time that the commit took.
    fn commit(&mut self) -> io::Result<Duration> {
        // The last block stays unused, so that the kernel cannot merge writes to adjacent files.
        let at = (self.commits % (FILE_BLOCKS - 1) * BLOCK_BYTES) as u64;
        let block = &self.contents.0[..BLOCK_BYTES];
        self.commits += 1;

        let began = Instant::now();
        if self.is_write_through {
            rustix::io::pwritev2(&self.file, &[IoSlice::new(block)], at, ReadWriteFlags::DSYNC)?;
        } else {
            self.file.write_all_at(block, at)?;
            self.file.sync_data()?;
        }
        Ok(began.elapsed())
    }
}
