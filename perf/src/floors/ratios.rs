//! Compares a run's results with the hardware limits (*floors*) that bound them.
//!
//! | Load | Metric | Floors |
//! |---|---|---|
//! | Closed loop, depth 1 | Produce p50, p99 | Durable echo; the sum of an overwrite with `fdatasync` and a round trip |
//! | Open loop | Produce p50, p99, p99.9 and p99.99 over p50 | Durable echo at the same rate |
//! | Closed loop, higher depth | MB/s | Direct write, stream to the server, saturated durable echo |
//! | Fetch | MB/s read | Stream from the server; for reads from disk, also direct read |
//!
//! Latency is bounded by the faster of two echo servers, one that sleeps and one that busy-polls. Both are trivial
//! programs. Throughput is bounded by the lowest limit.

use report::host::floors::rounded;
use report::latency::figures::Percentiles;
use report::run::data::{Arrivals, DurabilityMode, Floor, FloorRatio, FloorUnit, Floors};
use report::run::document::RunReport;

/// A hardware limit on one metric: its description, the IDs of the tests that it is derived from, and its value.
type Limit = (String, Vec<String>, f64);

/// Compares each of the run's metrics with the measured hardware limits that bound it. Flush limits apply only if the
/// run waited for flushes.
#[must_use]
pub fn shares(run: &RunReport, floors: &Floors) -> Vec<FloorRatio> {
    let flushed = matches!(run.durability.mode, DurabilityMode::Flushed { .. });
    let mut found = Vec::new();
    match (run.load.arrivals, &run.produce.response_us) {
        (_, None) => {}
        (Arrivals::Closed { depth: 1 }, Some(ours)) if run.load.producers == 1 => {
            if flushed {
                depth_one(ours, floors, &mut found);
            }
        }
        (Arrivals::Closed { .. }, Some(_)) => produced(run, floors, flushed, &mut found),
        (Arrivals::Fixed { .. } | Arrivals::Poisson { .. }, Some(ours)) => {
            if flushed {
                at_rate(ours, floors, &mut found);
            }
        }
    }
    consumed(run, floors, &mut found);
    found
}

/// Compares the run's value `ours` with each hardware limit, and appends the ratios to `found`. The smallest of
/// `limits` is marked as binding. The limits in `more` are only informational.
fn beside(
    figure: &str,
    unit: FloorUnit,
    ours: f64,
    limits: Vec<Limit>,
    more: Vec<Limit>,
    found: &mut Vec<FloorRatio>,
) {
    let binding = limits.iter().map(|(_, _, limit)| *limit).filter(|limit| *limit > 0.0).reduce(f64::min);
    for (floor, rows, limit) in
        limits.into_iter().chain(more).filter(|(_, _, limit)| *limit > 0.0 && ours > 0.0)
    {
        let ratio = ours / limit;
        found.push(FloorRatio {
            figure: figure.to_string(),
            floor,
            rows,
            unit,
            ours: rounded(ours),
            limit: rounded(limit),
            ratio: rounded(ratio),
            share: rounded(if unit == FloorUnit::MbPerS { ratio } else { 1.0 / ratio }),
            binding: binding == Some(limit),
        });
    }
}

/// Returns one limit per row in `ids`, taken from a percentile of that row's latency.
fn of_rows(floors: &Floors, ids: &[&str], percentile: impl Fn(&Percentiles) -> Option<f64>) -> Vec<Limit> {
    let limit =
        |row: &Floor| Some((row.label.clone(), vec![row.id.clone()], percentile(row.latency_us.as_ref()?)?));
    ids.iter().filter_map(|id| limit(floors.row(id)?)).collect()
}

fn depth_one(ours: &Percentiles, floors: &Floors, found: &mut Vec<FloorRatio>) {
    const ECHOES: [&str; 2] = ["echo_one_spin", "echo_one_sleep"];
    const FLUSH: &str = "overwrite_fdatasync_4k";
    if let Some(p50) = ours.p50 {
        let mut parts = Vec::new();
        for trip in ["round_trip_spin", "round_trip_server_sleeps"] {
            if let (Some(flush), Some(row)) = (floors.row(FLUSH), floors.row(trip)) {
                let label = format!("{} plus {}", flush.label, row.label);
                parts.push((label, vec![FLUSH.to_string(), trip.to_string()], flush.value + row.value));
            }
        }
        let limits = of_rows(floors, &ECHOES, |l| l.p50);
        beside("produce.response_us.p50", FloorUnit::P50Us, p50, limits, parts, found);
    }
    if let Some(p99) = ours.p99 {
        let limits = of_rows(floors, &ECHOES, |l| l.p99);
        beside("produce.response_us.p99", FloorUnit::P50Us, p99, limits, Vec::new(), found);
    }
}

fn at_rate(ours: &Percentiles, floors: &Floors, found: &mut Vec<FloorRatio>) {
    const ECHO: [&str; 1] = ["echo_rate"];
    type Pick = fn(&Percentiles) -> Option<f64>;
    let picks: [(&str, Pick); 3] = [
        ("produce.response_us.p50", |l| l.p50),
        ("produce.response_us.p99", |l| l.p99),
        ("produce.response_us.p999", |l| l.p999),
    ];
    for (figure, pick) in picks {
        if let Some(value) = pick(ours) {
            let limits = of_rows(floors, &ECHO, pick);
            beside(figure, FloorUnit::P50Us, value, limits, Vec::new(), found);
        }
    }
    let tail: Pick = |l| Some(l.p9999? / l.p50?);
    if let Some(ratio) = tail(ours) {
        let limits = of_rows(floors, &ECHO, tail);
        beside("produce.response_us.p9999/p50", FloorUnit::Ratio, ratio, limits, Vec::new(), found);
    }
}

/// Returns the highest result among the rows whose ID starts with `prefix`, because a limit is the best achievable
/// value.
fn best(floors: &Floors, prefix: &str) -> Option<Limit> {
    let rows = floors.rows.iter().filter(|row| row.id.starts_with(prefix));
    let best = rows.max_by(|a, b| a.value.total_cmp(&b.value))?;
    Some((best.label.clone(), vec![best.id.clone()], best.value))
}

fn produced(run: &RunReport, floors: &Floors, flushed: bool, found: &mut Vec<FloorRatio>) {
    let limits = ["write_recycled_", "stream_in_"].iter().filter_map(|prefix| best(floors, prefix)).collect();
    // The echo server's throughput is only informational, because a broker with several flushes in flight can exceed
    // it.
    let echo = best(floors, "echo_saturated_").filter(|_| flushed).into_iter().collect();
    beside("throughput.mb_per_s", FloorUnit::MbPerS, run.throughput.mb_per_s, limits, echo, found);
}

fn consumed(run: &RunReport, floors: &Floors, found: &mut Vec<FloorRatio>) {
    let limits = ["stream_out_", "read_"].iter().filter_map(|prefix| best(floors, prefix)).collect();
    if let Some(read) = run.throughput_read {
        beside("throughput_read.mb_per_s", FloorUnit::MbPerS, read.mb_per_s, limits, Vec::new(), found);
    }
}

#[cfg(test)]
mod tests {
    use report::sample;

    use super::*;

    fn row(id: &str, unit: FloorUnit, value: f64) -> Floor {
        let mut row = sample::run(1).document.floors.expect("sample floors").rows.remove(1);
        (row.id, row.unit, row.value) = (id.to_string(), unit, value);
        if let Some(latency) = &mut row.latency_us {
            (latency.p50, latency.p99) = (Some(value), Some(3.0 * value));
        }
        row
    }

    fn run(arrivals: Arrivals, rows: Vec<Floor>) -> Vec<FloorRatio> {
        let mut run = sample::run(1).document;
        let mut floors = run.floors.take().expect("sample floors");
        (run.load.arrivals, run.load.producers, floors.rows) = (arrivals, 1, rows);
        run.throughput_read = None;
        shares(&run, &floors)
    }

    #[test]
    fn throughput_limit_is_the_best_result_of_the_slowest_hardware_test() {
        use FloorUnit::MbPerS;
        let rows = vec![
            row("write_recycled_1m_d4", MbPerS, 100.0),
            row("write_recycled_256k_d4", MbPerS, 80.0),
            row("stream_in_1m", MbPerS, 40.96),
            row("echo_saturated_16384", MbPerS, 10.0),
        ];
        let found = run(Arrivals::Closed { depth: 5 }, rows);
        let seen: Vec<(&str, f64, bool)> =
            found.iter().map(|s| (s.rows[0].as_str(), s.share, s.binding)).collect();
        // The sample run acknowledges 20.48 MB/s.
        assert_eq!(
            seen,
            [
                ("write_recycled_1m_d4", 0.205, false),
                ("stream_in_1m", 0.5, true),
                ("echo_saturated_16384", 2.048, false)
            ]
        );
    }

    #[test]
    fn depth_one_latency_is_compared_with_the_faster_echo_and_with_flush_plus_round_trip() {
        use FloorUnit::P50Us;
        let rows = vec![
            row("echo_one_sleep", P50Us, 200.0),
            row("echo_one_spin", P50Us, 160.0),
            row("overwrite_fdatasync_4k", P50Us, 120.0),
            row("round_trip_spin", P50Us, 30.0),
        ];
        let found = run(Arrivals::Closed { depth: 1 }, rows);
        let p50: Vec<&FloorRatio> = found.iter().filter(|s| s.figure.ends_with("p50")).collect();
        let limits: Vec<(f64, bool)> = p50.iter().map(|s| (s.limit, s.binding)).collect();
        assert_eq!(limits, [(160.0, true), (200.0, false), (150.0, false)]);
        assert!((p50[0].ratio * p50[0].share - 1.0).abs() < 0.01, "{:?}", p50[0]);
        assert!(found.iter().any(|s| s.figure.ends_with("p99") && s.limit == 480.0 && s.binding));
    }
}
