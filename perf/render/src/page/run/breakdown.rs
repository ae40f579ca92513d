//! Load and latency per broker, and the slowest partitions.

use maud::{Markup, html};
use report::RunReport;
use report::traffic::tail::BrokerLoad;
use text::units;

use crate::page::common::html::figure;
use crate::page::common::table::{TableCell, cell, clipped, number, numeric, table, titled};

/// Renders the section on load per broker. It is empty with a single broker, whose figures are those of the run.
pub(crate) fn brokers(document: &RunReport) -> Markup {
    if document.per_broker.len() < 2 {
        return Markup::default();
    }
    let produces = document.throughput.records > 0 || document.produce.response_us.is_some();
    let lead = if produces {
        "Produce throughput and response time by partition leader. The wait during a failover counts for the former leader."
    } else {
        "Read throughput and fetch latency by partition leader."
    };
    let headings = ["records", "records/s", "MB/s", "p50", "p90", "p99", "p99.9", "max"];
    let rows =
        document.per_broker.iter().enumerate().map(|(index, broker)| broker_row(index, broker, produces));

    html! { section { h2 { "Latency per broker" } p.lead { (lead) } (table(&["broker"], &headings, rows)) } }
}

fn broker_row(index: usize, broker: &BrokerLoad, produces: bool) -> Vec<TableCell> {
    let (rates_key, rates, latency_key, figures) = if produces {
        ("throughput", Some(broker.throughput), "produce.response_us", broker.produce.response_us)
    } else {
        ("throughput_read", broker.throughput_read, "fetch_us", broker.fetch_us)
    };
    let key = |section: &str, name: &str| format!("per_broker.{index}.{section}.{name}");
    let rate = |name, value| figure(&key(rates_key, name), value, &units::count(value));
    let load = [
        rates.map(|rates| figure(&key(rates_key, "records"), rates.records, &units::grouped(rates.records))),
        rates.map(|rates| rate("records_per_s", rates.records_per_s)),
        rates.map(|rates| {
            figure(&key(rates_key, "mb_per_s"), rates.mb_per_s, &units::significant(rates.mb_per_s))
        }),
    ];
    let values = figures.map(|us| [us.p50, us.p90, us.p99, us.p999, Some(us.max)]).unwrap_or_default();
    let names = ["p50", "p90", "p99", "p999", "max"].into_iter();
    let latencies = names.zip(values).map(|(name, us)| Some(latency(&key(latency_key, name), us?)));

    let mut cells = vec![titled(&format!("broker {}", broker.id), &broker.address)];
    cells.extend(load.into_iter().chain(latencies).map(number));
    cells
}

/// Renders the section on the slowest partitions. It is empty unless several partitions have samples.
pub(crate) fn partitions(document: &RunReport) -> Markup {
    let Some(all) = document.produce.response_us.filter(|_| document.slowest_partitions.len() > 1) else {
        return Markup::default();
    };

    let rows = document.slowest_partitions.iter().enumerate().map(|(index, slow)| {
        let key = |name: &str| format!("slowest_partitions.{index}.{name}");
        vec![
            cell(format!("{}-{}", clipped(&slow.topic), slow.partition)),
            numeric(slow.broker),
            numeric(figure(&key("samples"), slow.samples, &units::grouped(slow.samples))),
            numeric(latency(&key("mean_us"), slow.mean_us)),
            numeric(latency(&key("max_us"), slow.max_us)),
        ]
    });

    html! {
        section {
            h2 { "Slowest partitions" }
            p.lead {
                "Ranked by mean response time, which is " (latency("produce.response_us.mean", all.mean))
                " over all partitions. The broker is the leader when the slowest record was scheduled."
            }
            (table(&["partition"], &["broker", "samples", "mean", "max"], rows))
        }
    }
}

fn latency(key: &str, us: f64) -> Markup {
    figure(key, us, &units::with_unit(us, "us"))
}
