//! While the load runs: the live line, the broker's CPU and memory, and what the disk does.

use std::path::Path;
use std::sync::mpsc::Receiver;
use std::time::Duration;

use super::broker_events::BrokerEventSampler;
use super::cluster::Killer;
use super::cpu_stats;
use super::disk_stats::{DiskSampler, MonitoredDisk};
use super::profile::{Profiler, RunningProfiler};
use super::target::Target;
use crate::load::{Phase, Progress};
use crate::report::data::{DiskUse, Profile};
use crate::report::stages::BrokerStages;
use crate::report::{LiveSample, ProgressLine, quantile};

/// Rates over less than this are noise: a phase that has just begun shows none.
const SAMPLE_MIN: Duration = Duration::from_millis(100);

/// What was seen of the broker.
#[derive(Debug, Default)]
pub(super) struct BrokerObservations {
    /// CPU seconds within the window.
    pub(super) cpu_seconds: Option<f64>,
    /// Highest resident memory.
    pub(super) rss_bytes_max: Option<u64>,
    /// Its memory for I/O, bytes.
    pub(super) pool_bytes: Option<u64>,
    /// What its clocks said of the window.
    pub(super) stages: Option<BrokerStages>,
    /// What the disk did in the window.
    pub(super) disk: Option<DiskUse>,
    /// Where the broker's went.
    pub(super) profile: Option<Profile>,
    /// Whose CPU time the window's was, beside broker and generator.
    pub(super) others: Option<cpu_stats::CpuInterference>,
}

/// What is to be watched beside the broker, and how.
#[derive(Debug)]
pub(super) struct WatchOptions<'a, 'b> {
    /// Lies on the disk that is watched.
    pub(super) data: &'a Path,
    /// Where the CPU time goes, if that was asked for.
    pub(super) profiler: Option<&'a Profiler>,
    /// Nothing is shown meanwhile.
    pub(super) quiet: bool,
    /// Kills one of several brokers, if that was asked for.
    pub(super) killer: Option<&'a mut Killer<'b>>,
}

/// Shows progress until the sender is gone.
pub(super) fn watch(
    progress: &Receiver<Progress>,
    target: &mut Target,
    mut wanted: WatchOptions<'_, '_>,
) -> BrokerObservations {
    let mut seen = BrokerObservations::default();
    let mut live: Option<(Phase, ProgressLine)> = None;
    let (mut sends, mut late) = (0, 0);
    let mut cpu_at_start = None;
    let mut look_at_start = None;
    let mut disk: Option<DiskSampler> = None;
    let mut marking: Option<BrokerEventSampler> = None;
    let mut host_at_start = None;
    let mut profiling: Option<RunningProfiler> = None;
    for progress in progress {
        if live.as_ref().is_none_or(|(phase, _)| *phase != progress.phase) {
            let usage = target.usage();
            if progress.phase == Phase::Measure {
                cpu_at_start = usage.map(|u| u.cpu_seconds);
                // Before the broker is asked, which takes half a second: these bytes are held against those of the whole window.
                let pids = target.pids();
                disk = MonitoredDisk::below(wanted.data, pids.clone())
                    .and_then(|device| device.watch(progress.length));
                look_at_start = target.look();
                seen.pool_bytes =
                    look_at_start.as_ref().map(|look| look.pool_bytes).filter(|bytes| *bytes > 0);
                marking = target.mark();
                host_at_start = cpu_stats::CpuSnapshot::now();
                let profiler = wanted.profiler.filter(|_| !pids.is_empty());
                profiling = profiler.and_then(|profiler| profiler.start(&pids));
                (sends, late) = (0, 0);
            } else if live.as_ref().is_some_and(|(phase, _)| *phase == Phase::Measure) {
                seen.disk = disk.take().map(DiskSampler::finish);
                seen.stages = look_at_start.take().zip(target.look()).and_then(|(s, e)| e.since(&s).ok());
                let marks = marking.take().map(BrokerEventSampler::finish).unwrap_or_default();
                seen.stages.iter_mut().for_each(|stages| stages.marks.clone_from(&marks));
                seen.cpu_seconds = usage.zip(cpu_at_start).map(|(end, start)| end.cpu_seconds - start);
                let host = cpu_stats::CpuSnapshot::now().zip(host_at_start.take());
                seen.others = host.and_then(|(end, start)| end.since(&start, seen.cpu_seconds?));
                // Last: it takes a while.
                seen.profile = profiling.take().and_then(RunningProfiler::finish);
            }
            if let Some((_, line)) = live.take() {
                line.finish();
            }
            let line = if wanted.quiet {
                ProgressLine::quiet()
            } else {
                ProgressLine::start(name(progress.phase), length(&progress))
            };
            live = Some((progress.phase, line));
        }
        if let Some(killer) = &mut wanted.killer {
            killer.look(&progress, target);
        }
        disk.iter_mut().for_each(DiskSampler::tick);
        marking.iter_mut().for_each(BrokerEventSampler::tick);
        sends += progress.counts.sends;
        late += progress.counts.late_sends;
        if let Some((_, line)) = &live
            && progress.since >= SAMPLE_MIN
        {
            line.update(&sample(&progress, sends, late));
        }
        seen.rss_bytes_max = target.usage().map(|u| u.rss_bytes).max(seen.rss_bytes_max);
    }
    // A run that broke off ends within its window.
    seen.disk = seen.disk.or_else(|| disk.map(DiskSampler::finish));
    if let Some((_, line)) = live {
        line.finish();
    }
    seen
}

fn name(phase: Phase) -> &'static str {
    match phase {
        Phase::Touch => "prepare",
        Phase::Preload => "preload",
        Phase::Calibrate => "maximum",
        Phase::WarmUp => "warm-up",
        Phase::Measure => "measure",
        Phase::Drain => "drain",
        Phase::ReadBack => "verify",
    }
}

fn length(progress: &Progress) -> Duration {
    progress.length.max(Duration::from_millis(1))
}

fn sample(progress: &Progress, sends: u64, late: u64) -> LiveSample {
    let seconds = progress.since.as_secs_f64().max(1e-9);
    let response = &progress.response;
    LiveSample {
        elapsed: progress.elapsed,
        bytes_in_per_s: progress.counts.bytes_in as f64 / seconds,
        records_in_per_s: progress.counts.records_in as f64 / seconds,
        records_out_per_s: progress.counts.records_out as f64 / seconds,
        lag_records: progress.lag_records,
        p99_ns: quantile::is_carried(response.len(), 100).then(|| quantile::value_ns(response, 0.99)),
        late_share: if sends == 0 { 0.0 } else { late as f64 / sends as f64 },
    }
}
