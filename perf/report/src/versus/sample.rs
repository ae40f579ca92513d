//! Generates a deterministic synthetic comparison of two brokers, for testing and previewing the page without an hour
//! of measurements (`cargo run -p perf --example sample_report -- DIR`).

use std::collections::BTreeMap;
use std::io;

use super::document::{
    BrokerDocument, HostDocument, HostHealth, ResultDocument, RowDocument, RuleDocument, RunConditions,
    SCHEMA_VERSION, Side, SideDocument, SlotDocument, SlotTime, VersusReport,
};
use super::result::result;
use crate::Run;
use crate::broker::backlog::BacklogGrowth;
use crate::compare::metric::MetricSpec;
use crate::compare::stats::BetterDirection;
use crate::compare::threshold::Thresholds;
use crate::host::health::DiskIdleWait;
use crate::run::data::{WarmEnd, WarmUpFacts, WarmWindowFacts};
use crate::sample::hosts;

/// Number of pairs per row.
const PAIRS: u32 = 5;
/// Milliseconds between the starts of consecutive runs.
const STEP_MS: u64 = 60_000;

/// Returns a report of identical runs without writing any files.
pub fn document() -> VersusReport {
    made_of(|_, _| crate::sample::run(7), |_, _| Ok(())).expect("nothing is written")
}

/// Builds the report. `run` creates each run from its position and its broker's slowdown factor, and `keep` receives
/// it with the name of its directory.
///
/// # Errors
/// If `keep` fails.
pub fn made_of(
    mut run: impl FnMut(u64, f64) -> Run,
    keep: impl Fn(&Run, &str) -> io::Result<()>,
) -> io::Result<VersusReport> {
    let mut slots = Vec::new();
    let mut machine = None;
    for pair in 1..=PAIRS {
        let order = if pair % 2 == 1 { [Side::Ours, Side::Theirs] } else { [Side::Theirs, Side::Ours] };
        for side in order {
            let position = slots.len() as u64;
            let slowness = if side == Side::Ours { 1.0 } else { 3.5 + 0.2 * f64::from(pair) };
            let mut made = run(position, slowness);
            made.document.started_unix_ms += position * STEP_MS;
            let folder = format!("durable-tail/pair-{pair}-{}", side.word());
            keep(&made, &folder)?;
            let p99 = made.document.produce.response_us.and_then(|p| p.p99);
            let mb_per_s = made.document.throughput.mb_per_s / slowness.sqrt();
            slots.push(slot(pair, side, folder, mb_per_s, p99));
            machine.get_or_insert(made.document.machine);
        }
    }
    let machine = machine.expect("a row has slots");
    let results = compared(&slots);
    let started_unix_ms = 1_795_331_550_000;
    let row = RowDocument {
        name: "durable-tail".to_string(),
        title: "Durable tail, open loop".to_string(),
        about: "Both brokers get 20,000 records of 1 KiB a second over 16 partitions, on a fixed schedule."
            .to_string(),
        command: "ringlog bench versus sample --row durable-tail".to_string(),
        ours: side("Ringlog 0.1.0", "flushed", true, "written and flushed before the acknowledgement"),
        theirs: Some(side("Sample 1.0", "page-cache", false, "acknowledged from memory, written later")),
        varied: None,
        setup: "3 brokers on 8 CPUs · linger 5ms".to_string(),
        not_measured: None,
        started_unix_ms,
        seconds: 640.0,
        duration_s: 30.0,
        ceiling_mb_per_s: Some(1_840.0),
        unpinned: [(Side::Ours, 1.3), (Side::Theirs, 1.7)]
            .into_iter()
            .map(|(side, times)| {
                let pinned = slots.iter().find(|slot| slot.side == side).expect("a slot of each side");
                let values =
                    pinned.values.iter().map(|(name, v)| (name.clone(), v.map(|v| v * times))).collect();
                SlotDocument { pair: 0, values, ..pinned.clone() }
            })
            .collect(),
        slots,
        results: results.to_vec(),
    };
    let skipped = RowDocument {
        name: "price".to_string(),
        title: "Price of durability".to_string(),
        about: "The other broker has no such mode.".to_string(),
        command: "ringlog bench versus sample --row price".to_string(),
        theirs: None,
        not_measured: Some("it has no mode that flushes".to_string()),
        slots: Vec::new(),
        unpinned: Vec::new(),
        results: Vec::new(),
        ..row.clone()
    };
    let overloaded = overloaded(&row);
    Ok(VersusReport {
        schema_version: SCHEMA_VERSION,
        tool_version: "0.1.0 (a1b2c3d)".to_string(),
        command_line: "ringlog bench versus sample --full".to_string(),
        started_unix_ms,
        hosts: ["broker-1", "broker-2", "broker-3"]
            .map(|host| HostDocument {
                host: host.to_string(),
                machine: machine.clone(),
                health: HostHealth::default(),
            })
            .to_vec(),
        machine,
        broker_cores: "all".to_string(),
        load_core: None,
        rule: RuleDocument { window_s: 5.0, tolerance: 0.05, warm_max_s: 90.0, quiet_max_s: 90.0 },
        brokers: vec![
            broker(Side::Ours, "Ringlog", "0.1.0", 61.0),
            broker(Side::Theirs, "Sample", "1.0", 2_710.0),
        ],
        rows: vec![row, skipped, overloaded],
    })
}

fn compared(slots: &[SlotDocument]) -> [ResultDocument; 2] {
    let metrics = [
        ("p99", "µs", BetterDirection::Lower, "produce.response_us.p99"),
        ("throughput", "MB/s", BetterDirection::Higher, "throughput.mb_per_s"),
    ];
    metrics.map(|(name, unit, better, path)| {
        let (label, unit) = (name.to_string(), unit.to_string());
        let figure = MetricSpec { label, unit, better, path: path.to_string(), over: None, scale: 1.0 };
        result(name, &figure, slots, &Thresholds::default())
    })
}

/// Returns the first three pairs of `row`, as if the load had been too high for both brokers.
fn overloaded(row: &RowDocument) -> RowDocument {
    let mut slots = row.slots[..6].to_vec();
    for SlotDocument { side, conditions, .. } in &mut slots {
        match side {
            Side::Ours => conditions.backlog = Some(BacklogGrowth { mb_per_s: 12.0, limit_in_s: Some(840) }),
            Side::Theirs => conditions.saturation = Some("the broker used 97.0 % of 8 CPUs".to_string()),
        }
    }
    RowDocument {
        name: "overload".to_string(),
        title: "Overload, three pairs".to_string(),
        command: "ringlog bench versus sample --row overload --pairs 3".to_string(),
        results: compared(&slots).to_vec(),
        slots,
        unpinned: Vec::new(),
        ..row.clone()
    }
}

fn slot(pair: u32, side: Side, folder: String, mb_per_s: f64, p99: Option<f64>) -> SlotDocument {
    let settled = side == Side::Ours || pair != 2;
    let windows = if side == Side::Ours { 2 } else { 6 };
    let window = |i: u32| {
        let share = if side == Side::Ours { 1.0 } else { 1.0 - 0.6 / f64::from(i + 1).powi(2) };
        WarmWindowFacts {
            start_s: 5.0 * f64::from(i),
            length_s: 5.0,
            records: 100_000,
            mb_per_s: mb_per_s * share,
            p50_us: Some(400.0 / share),
        }
    };
    SlotDocument {
        pair,
        side,
        folder,
        tries: if settled { 1 } else { 2 },
        verdict: "valid".to_string(),
        notes: if settled { Vec::new() } else { vec!["the disk was not idle".to_string()] },
        disturbed: Some(false),
        conditions: RunConditions { hosts: hosts::hosts(2, mb_per_s), ..RunConditions::default() },
        warm_up: Some(WarmUpFacts {
            end: WarmEnd::Agreed,
            untouched: 0,
            before: None,
            windows: (0..windows).map(window).collect(),
        }),
        quiet: Some(DiskIdleWait {
            seconds: 1.2,
            reached: true,
            dirty_bytes: 0,
            written_bytes: 0,
            free_bytes: 1 << 34,
            space_back: true,
        }),
        time: SlotTime {
            start_s: 0.0,
            settle_s: 1.2,
            warm_s: 5.0 * f64::from(windows),
            measured_s: 30.0,
            other_s: 2.1,
        },
        bytes_max: 1 << 30,
        values: BTreeMap::from([("throughput".to_string(), Some(mb_per_s)), ("p99".to_string(), p99)]),
    }
}

fn side(broker: &str, mode: &str, flushed: bool, meaning: &str) -> SideDocument {
    SideDocument {
        broker: broker.to_string(),
        mode: mode.to_string(),
        flushed: Some(flushed),
        meaning: meaning.to_string(),
        workload: "tail-20k".to_string(),
        flags: Vec::new(),
        topic: BTreeMap::new(),
        settings: vec!["log.retention.check.interval.ms=500".to_string()],
        nodes: Some(3),
    }
}

fn broker(side: Side, title: &str, version: &str, ready_ms: f64) -> BrokerDocument {
    BrokerDocument {
        side,
        peer: title.to_lowercase(),
        title: title.to_string(),
        version: version.to_string(),
        about: "A made-up broker.".to_string(),
        command: vec!["broker".to_string(), "--data".to_string(), "{data}".to_string()],
        ready_ms,
        warm_runs_mb_per_s: vec![310.0, 402.0, 411.0],
        warm_s: 45.0,
        warm_agreed: true,
    }
}
