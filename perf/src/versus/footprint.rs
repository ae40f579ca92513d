//! Measures a broker's startup time and memory use. It starts a fresh broker with default settings, lets it idle,
//! puts it under load and stops it.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::peer::BrokerDefinition;
use super::process::{BrokerEnvironment, RunningBroker};
use super::slot::Load;

/// How long the broker idles before its idle memory use is read.
const REST: Duration = Duration::from_secs(10);

/// Measures a fresh broker's startup time and memory use. Returns the load's report with an added `footprint` object
/// that has `ready_ms`, `resident_idle_bytes` and `resident_loaded_bytes`.
pub(super) fn run<'a>(
    (peer, home): (&BrokerDefinition, &Path),
    place: &BrokerEnvironment,
    load: impl FnOnce(&RunningBroker) -> Load<'a>,
    out: &Path,
    stop: &AtomicBool,
) -> anyhow::Result<Value> {
    std::fs::create_dir_all(out)?;
    let place = BrokerEnvironment { logs: out.to_path_buf(), certificate: None, ..place.clone() };
    let running = RunningBroker::start(peer, home, &place, "footprint")?;
    let rested = Instant::now() + REST;
    while Instant::now() < rested && !stop.load(Ordering::Relaxed) {
        std::thread::sleep(Duration::from_millis(100));
    }
    let idle = running.resident();
    let mut report = load(&running).run(out, stop)?;
    report["footprint"] = json!({
        "ready_ms": running.ready.as_secs_f64() * 1e3,
        "resident_idle_bytes": idle,
        "resident_loaded_bytes": report["broker"]["rss_bytes_max"],
    });
    running.end();
    Ok(report)
}
