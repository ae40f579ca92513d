//! Renders the disk section from the kernel's counters and the broker's flush timings.

use maud::{Markup, html};
use report::RunReport;
use report::broker::stages::BrokerStages;
use report::host::disk::{DiskInterval, DiskUse, per_s};
use report::run::data::INTERVALS_MAX;
use text::units;

use crate::page::chart::spread::latency;
use crate::page::chart::timeline::{self, TimeSeries};
use crate::page::common::html::{concat, figure, framed, join};
use crate::page::common::table::{self, cell, numeric, or_dash};

/// The API and stage that measure the broker's flush latency.
const FLUSH: (&str, &str) = ("produce", "flush");

/// Renders the disk section. Empty if no disk was monitored.
pub(crate) fn disk(document: &RunReport) -> Markup {
    let Some(disk) = &document.disk else { return Markup::default() };
    let single = if let [only] = &document.brokers[..] { only.stages.as_ref() } else { None };

    html! {
        section {
            h2 { "Disk" }
            p.lead {
                "Kernel I/O counters for " code { (disk.device) } " during the measurement. They cover all \
                 processes; the broker's part is shown separately. Times are means from submission to \
                 completion."
            }
            (panels(&disk.intervals))
            (table("disk", disk, flush_stage("brokers.0", single)))
        }
    }
}

fn panels(intervals: &[DiskInterval]) -> Markup {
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

    let panels =
        [("MB/s on the disk", &bytes[..]), ("requests per second", &requests), ("queue depth, mean", &queue)];
    concat(panels.map(|(name, lines)| framed(timeline::plain(name, lines, end))))
}

/// The totals of the disk whose key in `report.json` is `path`.
pub(crate) fn table(path: &str, disk: &DiskUse, flush_stage: Markup) -> Markup {
    let work = &disk.total;
    let key = |name: &str| format!("{path}.{name}");
    let bytes = |name: &str, bytes: u64| {
        let rate = units::significant(per_s(bytes, disk.window_s) / 1e6);
        html! { (figure(&key(name), bytes, &units::bytes(bytes))) " " small { (rate) " MB/s" } }
    };
    let count = |name: &str, count: u64| {
        let rate = units::significant(per_s(count, disk.window_s));
        numeric(
            html! { (figure(&key(name), count, &units::grouped(count))) " " small { (rate) " per second" } },
        )
    };
    let mean =
        |name: &str, us: Option<f64>| numeric(or_dash(us.map(|us| figure(&key(name), us, &latency(us)))));
    let own = |name: &str, all: Option<u64>| numeric(or_dash(all.map(|all| bytes(name, all))));

    let rows = [
        vec![
            cell("Written"),
            numeric(bytes("written_bytes", work.written_bytes)),
            count("writes", work.writes),
            mean("write_us", work.write_us),
            own("broker_written_bytes", disk.broker_written_bytes),
        ],
        vec![
            cell("Read"),
            numeric(bytes("read_bytes", work.read_bytes)),
            count("reads", work.reads),
            mean("read_us", work.read_us),
            own("broker_read_bytes", disk.broker_read_bytes),
        ],
        vec![
            cell("Cache flushes"),
            numeric("–"),
            count("flushes", work.flushes),
            mean("flush_us", work.flush_us),
            numeric(flush_stage),
        ],
    ];

    let window = format!("{} s", units::significant_trimmed(disk.window_s));
    html! {
        (table::table(&[&window], &["bytes", "requests", "mean time", "broker only"], rows.into_iter()))
        p.lead.below {
            "The mean queue depth was "
            (figure(&key("queue_depth"), work.queue_depth, &units::significant(work.queue_depth)))
            ", and the disk was busy "
            (figure(&key("busy_share"), work.busy_share, &units::percent(work.busy_share)))
            " of the time."
            @if let Some(times) = disk.write_amplification {
                " The broker wrote " (figure(&key("write_amplification"), times, &units::significant(times)))
                " bytes for each byte of keys and values that it acknowledged."
            }
        }
    }
}

/// Formats the percentiles of the broker's flush stage.
pub(crate) fn flush_stage(broker: &str, stages: Option<&BrokerStages>) -> Markup {
    let stages = stages.map_or(&[][..], |stages| &stages.time_us);
    let Some(index) = stages.iter().position(|time| (time.api.as_str(), time.stage.as_str()) == FLUSH) else {
        return html! { "–" };
    };

    let figures = &stages[index].figures;
    let named = [("p50", figures.p50), ("p99", figures.p99), ("max", Some(figures.max))];
    let shown = named.into_iter().filter_map(|(name, us)| {
        let key = format!("{broker}.stages.time_us.{index}.{name}");
        us.map(|us| html! { (name) " " (figure(&key, us, &latency(us))) })
    });
    html! { small { "flush stage" } (join(shown, " · ")) }
}
