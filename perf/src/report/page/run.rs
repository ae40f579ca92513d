//! Renders the HTML page of a single run.

use std::fmt::Write;

use load::interval::coarsened;

use super::attribution::{containers, worst_intervals};
use super::broker_events::Marks;
use super::curve::{Series, percentile_curve};
use super::heatmap::{HeatScale, heatmap};
use super::html::figure;
use super::{
    breakdown, cluster, disk, distribution, drain, events, facts, faults, floors, generator, groups, header,
    hosts, interval_values, listing, profile, remote, shell, stages, timeline, transactions, warm,
};
use crate::report::Run;
use crate::report::data::{Interval, LatencySet, SamplesOf};
use crate::report::json::{IntervalDocument, Percentiles, RunReport};
use crate::report::quantile::STANDARD_PERCENTILES;
use crate::report::units;

/// One kind of latency, with its key in the report, its colour and its labels.
struct Operation {
    key: &'static str,
    class: &'static str,
    name: &'static str,
    meaning: &'static str,
    figures: fn(&RunReport) -> Option<&Percentiles>,
    samples: SamplesOf,
}

const OPERATIONS: [Operation; 3] = [
    Operation {
        key: "end_to_end_us",
        class: "s3",
        name: "end to end",
        meaning: "scheduled send → received by consumer",
        figures: |document| document.end_to_end_us.as_ref(),
        samples: |set| set.end_to_end.as_ref(),
    },
    Operation {
        key: "produce.response_us",
        class: "s1",
        name: "produce response",
        meaning: "scheduled send → acknowledgement",
        figures: |document| document.produce.response_us.as_ref(),
        samples: |set| set.produce_response.as_ref(),
    },
    Operation {
        key: "produce.service_us",
        class: "s2",
        name: "produce service",
        meaning: "actual send → acknowledgement",
        figures: |document| document.produce.service_us.as_ref(),
        samples: |set| set.produce_service.as_ref(),
    },
];

/// Fetch latency. It includes the long-poll wait, so it is shown only for runs that produce nothing.
const FETCH: [Operation; 1] = [Operation {
    key: "fetch_us",
    class: "s2",
    name: "fetch",
    meaning: "fetch request → complete response",
    figures: |document| document.fetch_us.as_ref(),
    samples: |set| set.fetch.as_ref(),
}];

/// Renders a section, or nothing if the report lacks its data.
type Section = fn(&RunReport) -> String;

const CLIENT_SECTIONS: [Section; 5] = [
    transactions::transactions,
    groups::consumer_groups,
    groups::share_groups,
    groups::fetch_sessions,
    generator::generator,
];

const BROKER_SECTIONS: [Section; 8] = [
    hosts::hosts,
    cluster::cluster,
    remote::remote,
    containers,
    stages::stages,
    disk::disk,
    profile::profile,
    floors::floors,
];

/// Returns the operations to show for this run.
fn operations(document: &RunReport) -> &'static [Operation] {
    if OPERATIONS.iter().any(|operation| (operation.figures)(document).is_some()) {
        &OPERATIONS
    } else {
        &FETCH
    }
}

/// Returns the operations to plot over time. Service time is omitted because it closely follows response time.
fn over_time(document: &RunReport) -> impl Iterator<Item = &'static Operation> {
    const ORDER: [&str; 3] = ["produce.response_us", "end_to_end_us", "fetch_us"];
    ORDER.iter().filter_map(|key| operations(document).iter().find(|operation| operation.key == *key))
}

/// Renders the page of a run.
pub(super) fn page(run: &Run) -> String {
    let Run { document, latency, intervals } = run;
    let title = facts::shortened(
        &format!(
            "{} · {} · ringlog bench",
            crate::report::identity::title(&document.workload, &document.broker),
            document.run_id
        ),
        300,
    );
    let intervals = coarsened(intervals);
    let series = series(latency, document);
    let chart = if series.is_empty() {
        "<p class=\"lead\">No latency was recorded.</p>\n".to_string()
    } else {
        format!("<figure>{}</figure>\n", percentile_curve(&series))
    };

    // Where a rate is the result, its chart takes the place of the percentile curve, which moves to its table.
    let (chart, folded_chart) = match document.drain.zip(document.catch_up) {
        Some((drain, rates)) if rates.wall_s > 0.0 => (drain::charts(&drain, &rates, &intervals), chart),
        _ if header::measures_throughput(document) && intervals.len() > 1 => {
            (format!("<figure>{}</figure>\n", timeline::throughput(&intervals, &[])), chart)
        }
        _ => (chart, String::new()),
    };

    let history = [timelines(&intervals, document), heat(&intervals, document), worst_intervals(document)];
    let latencies = [folded_chart, percentiles(document), distribution::section(&series)];
    let fold = |title: &str, sections: &[Section]| {
        shell::folded(title, &sections.iter().map(|section| section(document)).collect::<String>())
    };
    shell::html(
        &title,
        &[
            header::header(document, &chart),
            shell::folded(
                "How this load differs from the captured traffic",
                &listing::approximations(&document.workload_approximations),
            ),
            header::validity_details(document),
            shell::folded("Throughput and latency over time", &history.concat()),
            fold("Injected faults", &[faults::faults]),
            shell::folded("Percentiles and distribution", &latencies.concat()),
            fold("Latency by broker and partition", &[breakdown::brokers, breakdown::partitions]),
            fold("Clients", &CLIENT_SECTIONS),
            fold("Brokers, disks and hosts", &BROKER_SECTIONS),
            fold("Setup", &[warm::warm_up, facts::settings, facts::machine]),
            shell::folded("Command and data files", &facts::reproduce(document, latency)),
            fold("Method", &[facts::method]),
            facts::footer(document),
        ],
    )
}

/// Renders the page of a run that has no results yet.
pub(crate) fn starting(title: &str) -> String {
    let title = facts::shortened(title, 300);
    let screen =
        shell::first_screen(&title, "", "The first results follow the warm-up and one report interval.", "");
    shell::while_running(&shell::html(&title, &[screen]))
}

fn series<'a>(latency: &'a LatencySet, document: &RunReport) -> Vec<Series<'a>> {
    let measured = operations(document).iter().filter(|operation| (operation.figures)(document).is_some());
    let series = measured.filter_map(|&Operation { class, name, samples, .. }| {
        Some(Series { class, name, histogram: samples(latency)?, runs: Vec::new() })
    });
    series.collect()
}

fn percentiles(document: &RunReport) -> String {
    let mut rows = String::new();
    for operation in operations(document) {
        let Some(figures) = (operation.figures)(document) else { continue };
        table_row(&mut rows, operation, figures);
    }
    if rows.is_empty() {
        return rows;
    }

    let heads: String =
        STANDARD_PERCENTILES.iter().map(|rung| format!("<th class=\"num\">{}</th>", rung.label)).collect();
    format!(
        "<section>\n<h2>Latency by percentile</h2>\n<p class=\"lead\">In the percentile chart, each step to the right covers ten \
         times fewer samples. Filled points are the percentiles of the table; hollow points are the nine \
         slowest samples, too few for a reliable percentile.</p>\n<div \
         class=\"card\"><table>\n<thead><tr><th>milliseconds</th>{heads}<th class=\"num\">max</th><th \
         class=\"num\">mean</th><th class=\"num\">samples</th></tr></thead>\n<tbody>\n{rows}</tbody>\n\
         </table></div>\n</section>\n"
    )
}

fn table_row(out: &mut String, operation: &Operation, figures: &Percentiles) {
    let _ = write!(
        out,
        "<tr><td class=\"op\"><span class=\"key {}\"></span>{}<small>{}</small></td>",
        operation.class, operation.name, operation.meaning
    );
    let keys = ["p50", "p90", "p99", "p999", "p9999"];
    for (key, value) in keys.iter().zip(figures.ladder()) {
        let _ = match value {
            Some(us) => write!(out, "<td class=\"num\">{}</td>", milliseconds(operation.key, key, us)),
            None => write!(out, "<td class=\"num none\" title=\"fewer than ten samples beyond it\">–</td>"),
        };
    }
    let _ = writeln!(
        out,
        "<td class=\"num\">{}</td><td class=\"num\">{}</td><td class=\"num\">{}</td></tr>",
        milliseconds(operation.key, "max", figures.max),
        milliseconds(operation.key, "mean", figures.mean),
        figure(&format!("{}.count", operation.key), figures.count, &units::grouped(figures.count)),
    );
}

fn milliseconds(operation: &str, key: &str, us: f64) -> String {
    figure(&format!("{operation}.{key}"), us, &units::milliseconds((us * 1e3).round() as u64))
}

fn timelines(intervals: &[Interval], document: &RunReport) -> String {
    let Some(first) = intervals.first() else { return String::new() };
    let samples: Vec<SamplesOf> = over_time(document).map(|operation| operation.samples).collect();
    let range = timeline::latency_range(intervals, &samples);
    let marks = marks(document);
    let latencies = over_time(document).map(|operation| {
        timeline::latency(intervals, operation.class, operation.name, range, operation.samples, marks)
    });
    let panels: String = std::iter::once(timeline::throughput(intervals, marks.events))
        .chain(latencies)
        .chain(document.consumer_lag.iter().map(|lag| timeline::lag(intervals, lag, marks.events)))
        .chain(document.replicas.iter().flat_map(|health| timeline::replicas(intervals, health)))
        .filter(|panel| !panel.is_empty())
        .map(|panel| format!("<figure>{panel}</figure>\n"))
        .collect();
    let late = if intervals.iter().any(|interval| interval.counts.late_sends > 0) {
        " Red marks show late sends."
    } else {
        ""
    };
    let did = match marks.background {
        [] => "",
        _ => {
            " The bars below show the broker's background work over time; a stronger colour means \
             more events. Rare events are also marked with a vertical line."
        }
    };
    let values: Vec<_> = intervals.iter().map(IntervalDocument::from).collect();
    let rows: Vec<_> = values.chunks(1).collect();
    let data = interval_values::embedded(&[(facts::shortened(&document.run_id, 300).as_str(), &rows[..])]);
    format!(
        "<section>\n<h2>Over time</h2>\n<p class=\"lead\">One point per {}. Latency panels share their scale: \
         p50 and p99 bound the shaded band, the faint line is the slowest request of the interval.{late}{did}</p>\n{panels}{data}{}</section>\n",
        interval_words(first.length.as_secs()),
        events::list(marks.events, timeline::time_scale(intervals).1),
    )
}

fn marks(document: &RunReport) -> Marks<'_> {
    let background = document.broker.stages.as_ref().map_or(&[][..], |stages| &stages.marks);
    Marks { background, events: &document.events }
}

fn interval_words(seconds: u64) -> String {
    if seconds <= 1 { "second".to_string() } else { format!("{seconds} seconds") }
}

fn heat(intervals: &[Interval], document: &RunReport) -> String {
    let maps: String = over_time(document)
        .filter_map(|operation| {
            let scale = HeatScale::of(&[intervals], operation.samples)?;
            Some(heatmap(intervals, marks(document), operation.name, operation.samples, scale))
        })
        .filter(|map| !map.is_empty())
        .map(|map| format!("<figure class=\"map\">{map}</figure>\n"))
        .collect();
    if maps.is_empty() {
        return String::new();
    }
    format!(
        "<section>\n<h2>Latency heat map</h2>\n<p class=\"lead\">Each cell counts the requests in one \
         time interval and latency range. A stronger colour means more requests, on a logarithmic scale. \
         A stall appears as a column, even if the percentiles hide it.</p>\n{maps}</section>\n"
    )
}
