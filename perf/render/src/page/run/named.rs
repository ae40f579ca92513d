//! The rows of named groups and named topics.

use maud::{Markup, html};
use report::RunReport;
use report::latency::figures::{Percentiles, Rates};
use report::traffic::groups::{GroupRow, TopicRow};
use report::traffic::tail::ConsumerLag;
use text::units;

use crate::page::common::html::figure;
use crate::page::common::table::{TableCell, clipped, number, numeric, table, titled};

/// Renders the table of named groups, which precedes the first chart. It is empty without any.
pub(crate) fn groups(document: &RunReport) -> Markup {
    if document.per_group.is_empty() {
        return Markup::default();
    }

    let headings = [
        "records/s",
        "p50",
        "p99",
        "max",
        "peak lag",
        "final lag",
        "in rebalances",
        "restarts",
        "redelivered",
        "lost",
    ];
    let rows = document.per_group.iter().enumerate().map(|(index, group)| group_cells(index, group));
    html! {
        (table(&["group"], &headings, rows))
        p.sub {
            "End-to-end latency runs from the scheduled send until a member begins to process the record. Lag is in \
             records."
            @if let Some(note) = document.calculated_note() {
                " The " (clipped(&note)) ". After the load, members read their backlog at full speed, and each \
                 record is timed as if it had waited for its turn. A topic's latency includes these samples."
            }
            @if let Some(note) = document.totals_note() { " Elsewhere on this page, " (clipped(&note)) "." }
        }
    }
}

fn group_cells(index: usize, group: &GroupRow) -> Vec<TableCell> {
    let key = |name: &str| format!("per_group.{index}.{name}");
    let latency = group.end_to_end_us;

    vec![
        titled(&group.name, &group.description()),
        rate(&key("throughput_read"), group.throughput_read),
        time(&key("end_to_end_us.p50"), latency.and_then(|us| us.p50)),
        time(&key("end_to_end_us.p99"), p99(latency)),
        time(&key("end_to_end_us.max"), latency.map(|us| us.max)),
        count(&key("lag.max_records"), peak(group.lag.as_ref())),
        count(&key("lag.end_records"), group.lag.as_ref().map(|lag| lag.end_records)),
        seconds(&key("rebalance_s"), Some(group.rebalance_s)),
        count(&key("restarts"), Some(group.restarts)),
        count(&key("redelivered"), Some(group.redelivered)),
        count(&key("lost"), group.lost),
    ]
}

/// Renders the section on named topics. It is empty without any.
pub(crate) fn topics(document: &RunReport) -> Markup {
    if document.per_topic.is_empty() {
        return Markup::default();
    }

    let headings = [
        "records/s",
        "produce p50",
        "produce p99",
        "end-to-end p50",
        "end-to-end p99",
        "peak lag",
        "in rebalances",
    ];
    let rows = document.per_topic.iter().enumerate().map(|(index, topic)| topic_cells(index, topic));
    html! {
        section {
            h2 { "Topics" }
            p.lead {
                "End-to-end latency covers all groups that read the topic. Lag and time in rebalances are the highest \
                 among those groups."
            }
            (table(&["topic"], &headings, rows))
        }
    }
}

fn topic_cells(index: usize, topic: &TopicRow) -> Vec<TableCell> {
    let key = |name: &str| format!("per_topic.{index}.{name}");

    vec![
        titled(&topic.name, &units::counted(topic.partitions.into(), "partition")),
        rate(&key("throughput"), topic.throughput),
        time(&key("produce.response_us.p50"), topic.produce.response_us.and_then(|us| us.p50)),
        time(&key("produce.response_us.p99"), p99(topic.produce.response_us)),
        time(&key("end_to_end_us.p50"), topic.end_to_end_us.and_then(|us| us.p50)),
        time(&key("end_to_end_us.p99"), p99(topic.end_to_end_us)),
        count(&key("lag.max_records"), peak(topic.lag.as_ref())),
        seconds(&key("rebalance_s"), topic.rebalance_s),
    ]
}

fn p99(latency: Option<Percentiles>) -> Option<f64> {
    latency?.p99
}

fn peak(lag: Option<&ConsumerLag>) -> Option<u64> {
    Some(lag?.max_records)
}

fn rate(key: &str, rates: Rates) -> TableCell {
    numeric(figure(&format!("{key}.records_per_s"), rates.records_per_s, &units::count(rates.records_per_s)))
}

fn time(key: &str, us: Option<f64>) -> TableCell {
    number(us.map(|us| figure(key, us, &units::with_unit(us, "us"))))
}

fn seconds(key: &str, seconds: Option<f64>) -> TableCell {
    number(seconds.map(|seconds| figure(key, seconds, &format!("{} s", units::significant_trimmed(seconds)))))
}

fn count(key: &str, count: Option<u64>) -> TableCell {
    number(count.map(|count| figure(key, count, &units::grouped(count))))
}
