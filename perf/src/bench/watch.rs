//! Samples the CPU, memory, disk and stage latencies of brokers on this machine during a run.

use std::path::Path;
use std::time::Duration;

use super::backlog::{BacklogSettings, LocalBacklogs};
use super::broker_events::BrokerEventSampler;
use super::cpu_stats::{CpuInterference, CpuSnapshot, RunnableSnapshot};
use super::disk_stats::{DiskSampler, MonitoredDisk};
use super::profile::{Profiler, RunningProfiler};
use super::stages::BrokerMetricsSnapshot;
use super::target::Target;
use crate::report::backlog::JournalBacklog;
use crate::report::data::{DiskUse, Profile};
use crate::report::iops::IopsShortage;
use crate::report::json::RunReport;
use crate::report::stages::{BrokerStages, NodeCores};

/// The observations of local broker processes so far.
#[derive(Debug, Default)]
pub(super) struct LocalObserver {
    /// Present during the measurement window.
    samplers: Option<WindowSamplers>,
    cpu_seconds: Option<f64>,
    runnable_share: Option<f64>,
    rss_bytes_max: Option<u64>,
    pool_bytes: Option<u64>,
    stages: Option<BrokerStages>,
    nodes: Vec<NodeCores>,
    backlog: Option<JournalBacklog>,
    /// The number of brokers that `backlog` omits.
    pub(super) unread_backlogs: usize,
    iops_shortage: Option<IopsShortage>,
    disk: Option<DiskUse>,
    profile: Option<Profile>,
    interference: Option<CpuInterference>,
}

#[derive(Debug)]
struct WindowSamplers {
    cpu_seconds_at_start: Option<f64>,
    disk: Option<DiskSampler>,
    metrics_at_start: Option<BrokerMetricsSnapshot>,
    cluster_at_start: Vec<Option<(u32, BrokerMetricsSnapshot)>>,
    backlogs: LocalBacklogs,
    events: Option<BrokerEventSampler>,
    host_at_start: Option<CpuSnapshot>,
    runnable_at_start: Option<RunnableSnapshot>,
    profiler: Option<RunningProfiler>,
}

impl LocalObserver {
    pub(super) fn window_started(
        &mut self,
        target: &Target,
        data: &Path,
        length: Duration,
        profiler: Option<&Profiler>,
    ) {
        let pids = target.pids();
        let samplers = WindowSamplers {
            cpu_seconds_at_start: target.usage().map(|usage| usage.cpu_seconds),
            // Start this before reading the broker's metrics, which can take half a second, so that the disk counters
            // cover the whole window.
            disk: MonitoredDisk::below(data, pids.clone()).and_then(|device| device.watch(length)),
            metrics_at_start: target.metrics(),
            cluster_at_start: target.cluster_metrics(),
            backlogs: LocalBacklogs::start(target.backlogs(), length),
            events: target.sample_events(),
            host_at_start: CpuSnapshot::now().map(|host| host.on_cpus_in_use(&pids)),
            runnable_at_start: RunnableSnapshot::of(&pids),
            profiler: profiler.filter(|_| !pids.is_empty()).and_then(|profiler| profiler.start(&pids)),
        };
        self.pool_bytes =
            samplers.metrics_at_start.as_ref().map(|metrics| metrics.pool_bytes).filter(|bytes| *bytes > 0);
        self.samplers = Some(samplers);
    }

    pub(super) fn tick(&mut self, target: &Target) {
        if let Some(samplers) = &mut self.samplers {
            samplers.disk.iter_mut().for_each(DiskSampler::tick);
            samplers.events.iter_mut().for_each(BrokerEventSampler::tick);
            samplers.backlogs.tick(|| target.backlogs());
        }
        self.rss_bytes_max = target.usage().map(|usage| usage.rss_bytes).max(self.rss_bytes_max);
    }

    /// Updates the figures that come from the kernel, which does not disturb the broker.
    pub(super) fn read_kernel_counters(&mut self, target: &Target) {
        let Some(samplers) = &self.samplers else { return };
        let cpu = target.usage().zip(samplers.cpu_seconds_at_start);
        self.cpu_seconds = cpu.map(|(now, start)| (now.cpu_seconds - start).max(0.0));
        self.disk = samplers.disk.clone().map(DiskSampler::finish);
        let host = CpuSnapshot::now().zip(samplers.host_at_start.as_ref());
        self.interference = host.and_then(|(now, start)| now.since(start, self.cpu_seconds?));

        let runnable = samplers.runnable_at_start.as_ref();
        self.runnable_share =
            runnable.and_then(|start| RunnableSnapshot::of(&target.pids())?.share_since(start));
    }

    pub(super) fn window_ended(&mut self, target: &Target, settings: BacklogSettings) {
        self.read_kernel_counters(target);
        let Some(samplers) = self.samplers.take() else { return };
        // Read the journal backlogs first, because a broker starts to copy its backlog to segments as soon as it is
        // idle.
        let backlogs = samplers.backlogs.finish(target.backlogs(), settings);
        self.unread_backlogs = backlogs.iter().filter(|backlog| backlog.is_none()).count();
        self.backlog = JournalBacklog::total(backlogs.into_iter().flatten());
        self.stages = samplers.metrics_at_start.and_then(|start| target.metrics()?.since(&start).ok());
        if let Some((stages, events)) = self.stages.as_mut().zip(samplers.events) {
            stages.marks = events.finish();
        }
        self.iops_shortage = target.iops_shortage();
        let readings = (1..).zip(samplers.cluster_at_start.into_iter().zip(target.cluster_metrics()));
        let nodes = readings.filter_map(|(id, (start, end))| {
            // The counters of a restarted broker do not cover the measurement.
            let ((_, start), (_, end)) = start.zip(end).filter(|(start, end)| start.0 == end.0)?;
            let BrokerStages { cores, held_us, sent_bytes, .. } = end.since(&start).ok()?;
            Some(NodeCores {
                id,
                cores,
                held_us,
                sent_bytes,
                acknowledge_us: end.stage_us(&start, "acknowledge"),
                commit_wait_us: end.commit_wait_us(&start),
            })
        });
        self.nodes = nodes.collect();
        // Stop the profiler last, because that is slow.
        self.profile = samplers.profiler.and_then(RunningProfiler::finish);
    }

    pub(super) fn annotate(&self, report: &mut RunReport) {
        report.broker.cpu_seconds = self.cpu_seconds;
        report.broker.runnable_share = self.runnable_share;
        report.broker.rss_bytes_max = self.rss_bytes_max;
        report.broker.pool_bytes = self.pool_bytes;
        report.broker.stages.clone_from(&self.stages);
        report.broker.nodes.clone_from(&self.nodes);
        report.broker.backlog = self.backlog;
        report.broker.iops_shortage = self.iops_shortage;
        report.disk.clone_from(&self.disk);
        report.profile.clone_from(&self.profile);
        report.validity.steal_share = self.interference.map(|shares| shares.steal);
        report.validity.others_share = self.interference.map(|shares| shares.others);
    }
}
