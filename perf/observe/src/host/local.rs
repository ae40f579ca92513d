//! Samples what the kernel of this machine knows about the brokers on it, which does not disturb them.

use std::path::PathBuf;
use std::time::Duration;

use deploy::{BrokerHost, Cluster};
use report::RunReport;
use report::host::disk::DiskUse;

use super::cpu::{CpuInterference, CpuSnapshot, RunnableSnapshot};
use super::disk::{DiskSampler, MonitoredDisk};
use super::process::ResourceUsage;

/// Observes this machine during one load. It has no results unless a broker's process is known to run here.
#[derive(Debug)]
pub(crate) struct LocalHostProbe {
    pids: Vec<u32>,
    data_dirs: Vec<PathBuf>,
    rss_bytes_max: Option<u64>,
    /// Present during the measurement.
    start: Option<Baseline>,
    /// Present after the measurement.
    end: Option<HostFigures>,
}

/// The counters at the start of the measurement.
#[derive(Debug)]
struct Baseline {
    cpu_seconds: f64,
    cpus: Option<CpuSnapshot>,
    runnable: Option<RunnableSnapshot>,
    disk: Option<DiskSampler>,
}

#[derive(Debug, Clone)]
struct HostFigures {
    cpu_seconds: f64,
    interference: Option<CpuInterference>,
    runnable_share: Option<f64>,
    disk: Option<DiskUse>,
}

impl LocalHostProbe {
    pub(crate) fn new(cluster: &Cluster) -> LocalHostProbe {
        let mut data_dirs = Vec::new();
        for host in cluster.hosts() {
            if let BrokerHost::Local { data_dirs: dirs, .. } = host {
                data_dirs.extend_from_slice(dirs);
            }
        }
        LocalHostProbe { pids: cluster.local_pids(), data_dirs, rss_bytes_max: None, start: None, end: None }
    }

    /// The brokers' total use so far, or `None` without a process.
    fn usage(&self) -> Option<ResourceUsage> {
        (!self.pids.is_empty()).then(|| self.pids.iter().copied().map(ResourceUsage::of).sum())
    }

    pub(crate) fn window_started(&mut self, length: Duration) {
        let Some(usage) = self.usage() else { return };
        let disk = MonitoredDisk::below(self.data_dirs.iter().map(PathBuf::as_path), self.pids.clone());

        self.start = Some(Baseline {
            cpu_seconds: usage.cpu_seconds,
            cpus: CpuSnapshot::now().map(|cpus| cpus.on_cpus_in_use(&self.pids)),
            runnable: RunnableSnapshot::of(&self.pids),
            disk: disk.and_then(|disk| disk.watch(length)),
        });
    }

    pub(crate) fn tick(&mut self) {
        if let Some(disk) = self.start.as_mut().and_then(|start| start.disk.as_mut()) {
            disk.tick();
        }
        self.rss_bytes_max = self.usage().map(|usage| usage.rss_bytes).max(self.rss_bytes_max);
    }

    pub(crate) fn window_ended(&mut self) {
        self.end = self.read();
        self.start = None;
    }

    /// Returns the figures from the start of the measurement until now.
    fn read(&self) -> Option<HostFigures> {
        let start = self.start.as_ref()?;
        let cpu_seconds = (self.usage()?.cpu_seconds - start.cpu_seconds).max(0.0);

        Some(HostFigures {
            cpu_seconds,
            interference: start.cpus.as_ref().and_then(|cpus| CpuSnapshot::now()?.since(cpus, cpu_seconds)),
            runnable_share: start
                .runnable
                .as_ref()
                .and_then(|start| RunnableSnapshot::of(&self.pids)?.share_since(start)),
            disk: start.disk.clone().map(DiskSampler::finish),
        })
    }

    pub(crate) fn annotate(&self, report: &mut RunReport) {
        report.broker.rss_bytes_max = self.rss_bytes_max;
        let Some(figures) = self.end.clone().or_else(|| self.read()) else { return };

        report.broker.cpu_seconds = Some(figures.cpu_seconds);
        report.broker.runnable_share = figures.runnable_share;
        report.disk = figures.disk;
        report.validity.steal_share = figures.interference.map(|shares| shares.steal);
        report.validity.others_share = figures.interference.map(|shares| shares.others);
    }
}
