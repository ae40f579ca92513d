//! The CPU, disk and network usage of each host, as a table and over time.

use maud::{Markup, html};
use report::RunReport;
use report::compare::overlay::source_id;
use report::host::usage::{HostRates, HostUsage, TIMELINE_POINTS_MAX};
use text::units;

use crate::page::chart::axis::{Scale, linear_ticks};
use crate::page::chart::frame::{self, Band, LEFT, RIGHT};
use crate::page::chart::overlay_chart::{classes, elided, highlight_rules, key};
use crate::page::common::table::{TableCell, number, table, titled};

/// The number of hosts in a chart, each with its own colour.
const CHARTED_MAX: usize = 10;
const END_LABEL_MAX: usize = 13;

type RateOf = fn(&HostRates) -> Option<f64>;

const CHARTS: [(&str, RateOf); 6] = [
    ("CPU, % of the host", |rates| Some(100.0 * rates.cpu_share)),
    ("CPU steal time, %", |rates| Some(100.0 * rates.steal_share)),
    ("MB/s written to disk", |rates| rates.disk_write_mb_per_s),
    ("MB/s read from disk", |rates| rates.disk_read_mb_per_s),
    ("MB/s received", |rates| rates.network_in_mb_per_s),
    ("MB/s sent", |rates| rates.network_out_mb_per_s),
];

/// Renders the section on the hosts. It is empty unless hosts were monitored.
pub(crate) fn hosts(document: &RunReport) -> Markup {
    let hosts = &document.hosts;
    if hosts.is_empty() {
        return Markup::default();
    }

    let charted = &hosts[..hosts.len().min(CHARTED_MAX)];
    html! {
        section {
            h2 { "Hosts" }
            p.lead {
                "Kernel counters of all processes during the measurement. An SSD serves requests in \
                 parallel, so it can be busy all the time and still have capacity."
                @if hosts.len() > CHARTED_MAX { " The charts show the first " (CHARTED_MAX) " hosts." }
            }
            (usage_table(hosts.iter().map(|host| (host.host.clone(), host))))
            (highlight_rules(charted.len()))
            div.overlay {
                div.keys.aim {
                    @for (index, host) in charted.iter().enumerate() {
                        label class=(classes(index)) { input type="checkbox"; (key(index, &host.host)) }
                    }
                }
                @for (name, rate) in CHARTS { (chart(charted, name, rate, document.throughput.wall_s)) }
            }
        }
    }
}

/// A table of mean usage. Each row has a label.
pub(crate) fn usage_table<'a>(rows: impl IntoIterator<Item = (String, &'a HostUsage)>) -> Markup {
    let heads = ["CPU", "steal", "broker process", "disk MB/s", "disk IOPS", "network MB/s"];
    table(&["host"], &heads, rows.into_iter().map(|(label, host)| row(&label, host)))
}

fn row(label: &str, host: &HostUsage) -> Vec<TableCell> {
    use units::{percent, significant};
    let mean = &host.mean;
    let cpus = units::counted(host.cpus as u64, "CPU");
    let details = [host.role.label().to_string(), cpus, host.disks.join(", "), host.interfaces.join(", ")];
    let details: Vec<_> =
        details.iter().filter(|text| !text.is_empty()).map(|text| elided(text, 40)).collect();

    let cells = [
        Some(html! { (percent(mean.cpu_share)) " " small { "busiest " (percent(mean.busiest_cpu_share)) } }),
        Some(html! { (percent(mean.steal_share)) }),
        host.broker_process.map(|process| {
            let cpus = significant(process.cpu_seconds / host.window_s);
            html! { (cpus) " CPUs " small { (units::bytes(process.rss_bytes)) } }
        }),
        mean.disk_write_mb_per_s.zip(mean.disk_read_mb_per_s).map(|(written, read)| {
            html! { (significant(written)) " written " small { (significant(read)) " read" } }
        }),
        mean.disk_iops.zip(mean.disk_busy_share).map(|(iops, busy)| {
            html! { (units::grouped(iops.round() as u64)) " " small { "busy " (percent(busy)) } }
        }),
        mean.network_in_mb_per_s.zip(mean.network_out_mb_per_s).map(|(received, sent)| {
            html! { (significant(received)) " in " small { (significant(sent)) " out" } }
        }),
    ];
    [titled(label, &details.join(" · "))].into_iter().chain(cells.map(number)).collect()
}

/// Draws one line per host up to `end` seconds. The chart is omitted if all values are zero.
fn chart(hosts: &[HostUsage], name: &str, rate: RateOf, end: f64) -> Markup {
    const HEIGHT: f64 = 210.0;
    const BAND: Band = Band { top: 34.0, bottom: 182.0 };
    /// Keeps the labels of idle hosts clear of the time axis.
    const LABELS: Band = Band { bottom: BAND.bottom - 8.0, ..BAND };
    let values = |host: &HostUsage| -> Vec<(f64, f64)> {
        let intervals = host.timeline.iter().take(TIMELINE_POINTS_MAX as usize);
        intervals.filter_map(|at| Some((at.start_s + at.length_s / 2.0, rate(&at.rates)?))).collect()
    };
    let largest = hosts.iter().flat_map(values).map(|(_, value)| value).fold(0.0, f64::max);
    if largest <= 0.0 || end <= 0.0 {
        return Markup::default();
    }
    let (top, ticks) = linear_ticks(largest.max(0.01), 4);
    let (across, upward) =
        (Scale::linear((0.0, end), (LEFT, RIGHT)), Scale::linear((0.0, top), BAND.upwards()));
    let lines = hosts.iter().enumerate().filter_map(|(index, host)| {
        let points: Vec<_> =
            values(host).iter().map(|(at, value)| (across.at(*at), upward.at(*value))).collect();
        Some((points.last()?.1, index, points))
    });
    let mut lines: Vec<_> = lines.collect();
    lines.sort_by(|a, b| a.0.total_cmp(&b.0));
    let positions = frame::spread_labels(LABELS, lines.iter().map(|line| line.0));

    let shapes = html! {
        (frame::value_axis(BAND, upward, &ticks, name, units::significant_trimmed))
        (frame::time_axis(BAND, across, end))
        @for ((_, index, points), y) in lines.iter().zip(positions) {
            @let label = format!("{} {}", source_id(*index), elided(&hosts[*index].host, END_LABEL_MAX));
            g class=(classes(*index)) {
                (frame::line("own", points))
                (frame::label("name own", RIGHT + 10.0, y, &label))
            }
        }
    };
    html! { figure { (frame::chart(HEIGHT, name, shapes)) } }
}
