//! Measures the startup time and memory use of local brokers that have just started.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::bench::child::ResourceUsage;
use crate::deploy::RunningCluster;

/// How long the brokers idle before their idle memory use is read.
pub(super) const IDLE: Duration = Duration::from_secs(10);

/// Lets `cluster` idle and then runs `load`. Returns the load's report with an added `footprint` object that has
/// `ready_ms`, `resident_idle_bytes` and `resident_loaded_bytes`.
pub(super) fn measure(
    cluster: &RunningCluster,
    stop: &AtomicBool,
    load: impl FnOnce() -> anyhow::Result<Value>,
) -> anyhow::Result<Value> {
    let deadline = Instant::now() + IDLE;
    while Instant::now() < deadline && !stop.load(Ordering::Relaxed) {
        std::thread::sleep(Duration::from_millis(100));
    }
    let idle: ResourceUsage = cluster.local_pids().into_iter().map(ResourceUsage::of).sum();
    let mut report = load()?;
    report["footprint"] = json!({
        "ready_ms": cluster.ready.as_secs_f64() * 1e3,
        "resident_idle_bytes": Some(idle.rss_bytes).filter(|bytes| *bytes > 0),
        "resident_loaded_bytes": report["broker"]["rss_bytes_max"],
    });
    Ok(report)
}
