//! Renders the HTML page of a single run.

use load::interval::coarsened;
use maud::{Markup, Render, html};
use report::assess::question::Question;
use report::broker::stages::BrokerEvent;
use report::latency::figures::Percentiles;
use report::run::data::{Interval, LatencySet, SamplesOf};
use report::run::document::IntervalDocument;
use report::{Run, RunReport};

use super::attribution::{containers, worst_intervals};
use super::{
    breakdown, brokers, cluster, disk, drain, events, facts, faults, floors, generator, groups, header,
    hosts, profile, stages, transactions, warm,
};
use crate::page::chart::broker_events::Marks;
use crate::page::chart::curve::{Series, percentile_curve};
use crate::page::chart::heatmap::{HeatScale, heatmap};
use crate::page::chart::{distribution, interval_values, timeline};
use crate::page::common::html::{concat, framed};
use crate::page::common::shell::Banner;
use crate::page::common::table::{
    TableCell, cell, mean_and_count, numeric, percentile_figures, percentile_headings, table,
};
use crate::page::common::{listing, shell};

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
type Section = fn(&RunReport) -> Markup;

/// The sections that are not folded, because only a user who asked for their figures has them.
const OPEN_SECTIONS: [Section; 2] = [faults::faults, super::named::topics];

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
    brokers::brokers,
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
pub(crate) fn page(run: &Run, banner: &Banner) -> String {
    let Run { document, latency, intervals } = run;
    let title = facts::shortened(
        &format!(
            "{} · {} · ringlog bench",
            report::identity::title(&document.workload, &document.broker),
            document.run_id
        ),
        300,
    );
    let intervals = coarsened(intervals);
    let series = series(latency, document);
    let chart = if series.is_empty() {
        html! { p.lead { "No latency was recorded." } }
    } else {
        html! { figure { (percentile_curve(&series)) } }
    };

    // The percentile curve moves to its table if another chart answers the question.
    let (chart, folded_chart) = match chart_over_time(document, &intervals) {
        Some(over_time) => (over_time, chart),
        None => (chart, Markup::default()),
    };

    let history = [timelines(&intervals, document), heat(&intervals, document), worst_intervals(document)];
    let latencies = [folded_chart, percentiles(document), distribution::section(&series)];
    let fold = |title: &str, sections: &[Section]| {
        shell::folded(title, &concat(sections.iter().map(|section| section(document))))
    };
    shell::html(
        &title,
        &[
            banner.render(),
            header::header(document, &chart, &concat(OPEN_SECTIONS.map(|section| section(document)))),
            shell::folded(
                "How this load differs from the captured traffic",
                &listing::approximations(&document.workload_approximations),
            ),
            header::validity_details(document),
            shell::folded("Throughput and latency over time", &concat(history)),
            shell::folded("Percentiles and distribution", &concat(latencies)),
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

/// Draws the timeline that answers the run's question, if one does.
fn chart_over_time(document: &RunReport, intervals: &[Interval]) -> Option<Markup> {
    let chart = match document.question() {
        Question::Drain => {
            let rates = document.catch_up.filter(|rates| rates.wall_s > 0.0)?;
            drain::charts(&document.drain?, &rates, intervals)
        }
        Question::Latency => return None,
        _ if intervals.len() < 2 => return None,
        Question::Throughput => framed(timeline::throughput(intervals, &[])),
        Question::Fault => {
            let Operation { class, name, samples, .. } = *over_time(document).next()?;
            let range = timeline::latency_range(intervals, &[samples]);
            let marks = Marks { background: &[], events: &document.events };
            framed(timeline::latency(intervals, class, name, range, samples, marks))
        }
    };
    Some(chart).filter(|chart| !chart.0.is_empty())
}

/// Renders the page of a run that has no results yet.
pub(crate) fn starting(title: &str) -> String {
    let title = facts::shortened(title, 300);
    let result = "The first results follow the warm-up and one report interval.";
    let screen = shell::first_screen(&title, "", result, Markup::default());
    shell::html(&title, &[Banner::Running.render(), screen])
}

fn series<'a>(latency: &'a LatencySet, document: &RunReport) -> Vec<Series<'a>> {
    let measured = operations(document).iter().filter(|operation| (operation.figures)(document).is_some());
    let series = measured.filter_map(|&Operation { class, name, samples, .. }| {
        Some(Series { class, name, histogram: samples(latency)? })
    });
    series.collect()
}

fn percentiles(document: &RunReport) -> Markup {
    let measured = |operation: &Operation| Some(table_row(operation, (operation.figures)(document)?));
    let rows: Vec<_> = operations(document).iter().filter_map(measured).collect();
    if rows.is_empty() {
        return Markup::default();
    }

    html! {
        section {
            h2 { "Latency by percentile" }
            p.lead {
                "In the percentile chart, each step to the right covers ten times fewer samples. Filled \
                 points are the percentiles of the table; hollow points are the nine slowest samples, too \
                 few for a reliable percentile."
            }
            (table(&["milliseconds"], &percentile_headings(&["max", "mean", "samples"]), rows.into_iter()))
        }
    }
}

fn table_row(operation: &Operation, figures: &Percentiles) -> Vec<TableCell> {
    let name = html! { span.key.(operation.class) {} (operation.name) small { (operation.meaning) } };
    let missing = || cell("–").class("num none").tooltip("fewer than ten samples beyond it");

    let mut cells = vec![cell(name).class("op")];
    cells.extend(percentile_figures(operation.key, figures).map(|value| value.map_or_else(missing, numeric)));
    cells.extend(mean_and_count(operation.key, figures));
    cells
}

fn timelines(intervals: &[Interval], document: &RunReport) -> Markup {
    let Some(first) = intervals.first() else { return Markup::default() };
    let samples: Vec<SamplesOf> = over_time(document).map(|operation| operation.samples).collect();
    let range = timeline::latency_range(intervals, &samples);
    let background = broker_events(document);
    let marks = Marks { background: &background, events: &document.events };
    let latencies = over_time(document).map(|operation| {
        timeline::latency(intervals, operation.class, operation.name, range, operation.samples, marks)
    });
    let panels = std::iter::once(timeline::throughput(intervals, marks.events))
        .chain(latencies)
        .chain(document.consumer_lag.iter().map(|lag| timeline::lag(intervals, lag, marks.events)))
        .chain(document.replicas.iter().flat_map(|health| timeline::replicas(intervals, health)));

    let values: Vec<_> = intervals.iter().map(IntervalDocument::from).collect();
    let rows: Vec<_> = values.chunks(1).collect();

    html! {
        section {
            h2 { "Over time" }
            p.lead {
                "One point per " (interval_words(first.length.as_secs())) ". Latency panels share their \
                 scale: p50 and p99 bound the shaded band, the faint line is the slowest request of the \
                 interval."
                @if intervals.iter().any(|interval| interval.counts.late_sends > 0) {
                    " Red marks show late sends."
                }
                @if !marks.background.is_empty() {
                    " The bars below show the brokers' background work over time; a stronger colour means \
                     more events. Rare events are also marked with a vertical line."
                }
            }
            @for panel in panels { (framed(panel)) }
            (interval_values::embedded(&[(facts::shortened(&document.run_id, 300).as_str(), &rows[..])]))
            (events::list(marks.events, timeline::time_scale(intervals).1))
        }
    }
}

/// Returns the events of all brokers. Those of one kind in the same second share a bar.
fn broker_events(document: &RunReport) -> Vec<BrokerEvent> {
    let stages = document.brokers.iter().filter_map(|broker| broker.stages.as_ref());
    let mut events: Vec<BrokerEvent> = stages.flat_map(|stages| stages.marks.iter().copied()).collect();

    let slot = |event: &BrokerEvent| (event.start_s.round() as u64, event.kind as u8);
    events.sort_by_key(slot);
    events.dedup_by(|later, kept| {
        let merges = slot(later) == slot(kept);
        if merges {
            kept.count = kept.count.saturating_add(later.count);
        }
        merges
    });
    events
}

fn interval_words(seconds: u64) -> String {
    if seconds <= 1 { "second".to_string() } else { format!("{seconds} seconds") }
}

fn heat(intervals: &[Interval], document: &RunReport) -> Markup {
    let background = broker_events(document);
    let marks = Marks { background: &background, events: &document.events };
    let maps: Vec<Markup> = over_time(document)
        .filter_map(|operation| {
            let scale = HeatScale::of(&[intervals], operation.samples)?;
            Some(heatmap(intervals, marks, operation.name, operation.samples, scale))
        })
        .collect();
    if maps.is_empty() {
        return Markup::default();
    }

    html! {
        section {
            h2 { "Latency heat map" }
            p.lead {
                "Each cell counts the requests in one time interval and latency range. A stronger colour \
                 means more requests, on a logarithmic scale. A stall appears as a column, even if the \
                 percentiles hide it."
            }
            @for map in maps { figure.map { (map) } }
        }
    }
}
