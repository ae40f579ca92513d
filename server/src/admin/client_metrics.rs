//! The metrics that clients have pushed (KIP-714), as Prometheus text.

use std::fmt::Write;

use engine::telemetry::{Series, TelemetrySnapshot};

use super::core_metrics::family;

pub(super) fn render(out: &mut String, snapshot: &TelemetrySnapshot) {
    let mut total = |name: &str, kind: &str, value: u64, doc: &str| {
        family(out, name, kind, doc);
        let _ = writeln!(out, "ringlog_{name}{{}} {value}");
    };
    let doc = "Client instances whose metrics this broker exports.";
    total("telemetry_instances", "gauge", snapshot.instances.len() as u64, doc);
    total("telemetry_pushes_total", "counter", snapshot.accepted, "Client metric pushes stored.");
    let doc = "Client metric pushes that were early, invalid, over a limit or for an outdated subscription.";
    total("telemetry_pushes_rejected_total", "counter", snapshot.rejected, doc);
    let doc = "Series omitted from stored pushes because of a limit or an unsupported metric type.";
    total("telemetry_series_dropped_total", "counter", snapshot.dropped, doc);

    let mut all: Vec<&Series> = snapshot.instances.iter().flat_map(|series| series.iter()).collect();
    all.sort_by_key(|series| &series.name);
    for same_name in all.chunk_by(|a, b| a.name == b.name) {
        let name = &same_name[0].name;
        // Derive the metric's type from its name, so that clients cannot report conflicting types.
        let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
        let _ = writeln!(out, "# HELP {name} Reported by clients.\n# TYPE {name} {kind}");
        for Series { labels, value, .. } in same_name {
            // `Debug` uses an exponent where `Display` would print hundreds of digits.
            let _ = writeln!(out, "{name}{{{labels}}} {value:?}");
        }
    }
}
