//! Renders the disk section from the kernel's counters and the broker's flush timings.

use std::fmt::Write;

use super::html::{escaped, figure};
use super::spread::latency;
use super::timeline::{self, TimeSeries};
use crate::report::data::INTERVALS_MAX;
use crate::report::disk::{DiskInterval, DiskUse, per_s};
use crate::report::json::RunReport;
use crate::report::stages::BrokerStages;
use crate::report::units;

/// The API and stage that measure the broker's flush latency.
const FLUSH: (&str, &str) = ("produce", "flush");

/// Renders the disk section. Empty if no disk was monitored.
pub(super) fn disk(document: &RunReport) -> String {
    let Some(disk) = &document.disk else { return String::new() };
    format!(
        "<section>\n<h2>Disk</h2>\n<p class=\"lead\">Kernel I/O counters for <code>{}</code> during the \
         measurement. They cover all processes; the broker's part is shown separately. Times are means \
         from submission to completion.</p>\n{}{}</section>\n",
        escaped(&disk.device),
        panels(&disk.intervals),
        table("disk", disk, flush_stage("broker", document.broker.stages.as_ref())),
    )
}

fn panels(intervals: &[DiskInterval]) -> String {
    let shown = &intervals[..intervals.len().min(INTERVALS_MAX)];
    let line = |class, name, of: &dyn Fn(&DiskInterval) -> f64| TimeSeries {
        class,
        name,
        points: shown.iter().map(|i| (i.start_s + i.length_s / 2.0, of(i))).collect(),
    };
    let bytes = [
        line("s1", "written", &DiskInterval::written_mb_per_s),
        line("s3 dashed", "read", &DiskInterval::read_mb_per_s),
    ];
    let requests = [
        line("s1", "writes", &|i| per_s(i.work.writes, i.length_s)),
        line("s2", "flushes", &|i| per_s(i.work.flushes, i.length_s)),
        line("s3 dashed", "reads", &|i| per_s(i.work.reads, i.length_s)),
    ];
    let queue = [line("s1", "in flight", &|i| i.work.queue_depth)];
    let end = shown.last().map_or(0.0, |last| last.start_s + last.length_s);
    [("MB/s on the disk", &bytes[..]), ("requests per second", &requests), ("queue depth, mean", &queue)]
        .iter()
        .map(|(name, lines)| timeline::plain(name, lines, end))
        .filter(|panel| !panel.is_empty())
        .map(|panel| format!("<figure>{panel}</figure>\n"))
        .collect()
}

/// The totals of the disk whose key in `report.json` is `path`.
pub(super) fn table(path: &str, disk: &DiskUse, flush_stage: String) -> String {
    let (work, s) = (&disk.total, disk.window_s);
    let bytes = |key: &str, bytes: u64| {
        let rate = units::significant(per_s(bytes, s) / 1e6);
        format!(
            "{} <small>{rate} MB/s</small>",
            figure(&format!("{path}.{key}"), bytes, &units::bytes(bytes))
        )
    };
    let count = |key: &str, count: u64| {
        let rate = units::significant(per_s(count, s));
        format!(
            "{} <small>{rate} per second</small>",
            figure(&format!("{path}.{key}"), count, &units::grouped(count))
        )
    };
    let mean = |key: &str, us: Option<f64>| {
        us.map_or_else(|| "–".to_string(), |us| figure(&format!("{path}.{key}"), us, &latency(us)))
    };
    let own = |key: &str, all: Option<u64>| all.map_or_else(|| "–".to_string(), |all| bytes(key, all));
    let rows = [
        (
            "Written",
            bytes("written_bytes", work.written_bytes),
            count("writes", work.writes),
            mean("write_us", work.write_us),
            own("broker_written_bytes", disk.broker_written_bytes),
        ),
        (
            "Read",
            bytes("read_bytes", work.read_bytes),
            count("reads", work.reads),
            mean("read_us", work.read_us),
            own("broker_read_bytes", disk.broker_read_bytes),
        ),
        (
            "Cache flushes",
            "–".to_string(),
            count("flushes", work.flushes),
            mean("flush_us", work.flush_us),
            flush_stage,
        ),
    ];
    let mut cells = String::new();
    for (name, bytes, count, mean, broker) in rows {
        let _ = writeln!(
            cells,
            "<tr><td>{name}</td><td class=\"num\">{bytes}</td><td class=\"num\">{count}</td><td class=\"num\">{mean}</td>\
             <td class=\"num\">{broker}</td></tr>"
        );
    }
    let amplification = disk.write_amplification.map_or_else(String::new, |times| {
        format!(
            " The broker wrote {} bytes for each byte of keys and values that it acknowledged.",
            figure(&format!("{path}.write_amplification"), times, &units::significant(times))
        )
    });
    format!(
        "<div class=\"card\"><table>\n<thead><tr><th>{} s</th><th class=\"num\">bytes</th><th \
         class=\"num\">requests</th><th class=\"num\">mean time</th><th class=\"num\">broker \
         only</th></tr></thead>\n<tbody>\n{cells}</tbody>\n</table></div>\n<p class=\"lead below\">The \
         mean queue depth was {}, and the disk was busy {} of the time.{amplification}</p>\n",
        units::significant_trimmed(s),
        figure(&format!("{path}.queue_depth"), work.queue_depth, &units::significant(work.queue_depth)),
        figure(&format!("{path}.busy_share"), work.busy_share, &units::percent(work.busy_share)),
    )
}

/// Formats the percentiles of the broker's flush stage.
pub(super) fn flush_stage(broker: &str, stages: Option<&BrokerStages>) -> String {
    let stages = stages.map_or(&[][..], |stages| &stages.time_us);
    let Some(index) = stages.iter().position(|time| (time.api.as_str(), time.stage.as_str()) == FLUSH) else {
        return "–".to_string();
    };
    let figures = &stages[index].figures;
    let named = [("p50", figures.p50), ("p99", figures.p99), ("max", Some(figures.max))];
    let shown: Vec<String> = named
        .iter()
        .filter_map(|(name, us)| {
            let key = format!("{broker}.stages.time_us.{index}.{name}");
            us.map(|us| format!("{name} {}", figure(&key, us, &latency(us))))
        })
        .collect();
    format!("<small>flush stage</small>{}", shown.join(" · "))
}
