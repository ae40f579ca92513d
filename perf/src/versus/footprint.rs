//! Measures the startup time and memory use of local brokers that have just started.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use deploy::RunningCluster;
use observe::ResourceUsage;
use report::RunReport;
use serde::Serialize;

/// How long the brokers idle before their idle memory use is read.
pub(super) const IDLE: Duration = Duration::from_secs(10);

/// The figures that a suite finds under the path `footprint`.
#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct Footprint {
    ready_ms: f64,
    resident_idle_bytes: Option<u64>,
    resident_loaded_bytes: Option<u64>,
}

impl Footprint {
    /// Lets `cluster` idle, and then reads its memory use.
    pub(super) fn when_idle(cluster: &RunningCluster, stop: &AtomicBool) -> Footprint {
        let deadline = Instant::now() + IDLE;
        while Instant::now() < deadline && !stop.load(Ordering::Relaxed) {
            std::thread::sleep(Duration::from_millis(100));
        }

        let idle: ResourceUsage = cluster.local_pids().into_iter().map(ResourceUsage::of).sum();
        Footprint {
            ready_ms: cluster.ready.as_secs_f64() * 1e3,
            resident_idle_bytes: Some(idle.rss_bytes).filter(|bytes| *bytes > 0),
            resident_loaded_bytes: None,
        }
    }

    /// Adds the peak memory use during a run.
    pub(super) fn with_load(self, report: &RunReport) -> Footprint {
        Footprint { resident_loaded_bytes: report.broker.rss_bytes_max, ..self }
    }
}
