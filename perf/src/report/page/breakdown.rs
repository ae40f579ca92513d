//! Load and latency per broker, and the slowest partitions.

use super::html::figure;
use super::table::{number, table, text, titled};
use crate::report::json::RunReport;
use crate::report::tail::BrokerLoad;
use crate::report::units;

/// Renders the section on load per broker. It is empty with a single broker, whose figures are those of the run.
pub(super) fn brokers(document: &RunReport) -> String {
    if document.per_broker.len() < 2 {
        return String::new();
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
    format!(
        "<section>\n<h2>Latency per broker</h2>\n<p class=\"lead\">{lead}</p>\n{}</section>\n",
        table(&["broker"], &headings, rows)
    )
}

fn broker_row(index: usize, broker: &BrokerLoad, produces: bool) -> String {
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
    let cells: String = load.into_iter().chain(latencies).map(number).collect();
    format!("{}{cells}", titled(&format!("broker {}", broker.id), &broker.address))
}

/// Renders the section on the slowest partitions. It is empty unless several partitions have samples.
pub(super) fn partitions(document: &RunReport) -> String {
    let Some(all) = document.produce.response_us.filter(|_| document.slowest_partitions.len() > 1) else {
        return String::new();
    };
    let rows = document.slowest_partitions.iter().enumerate().map(|(index, slow)| {
        let key = |name: &str| format!("slowest_partitions.{index}.{name}");
        let cells = [
            slow.broker.to_string(),
            figure(&key("samples"), slow.samples, &units::grouped(slow.samples)),
            latency(&key("mean_us"), slow.mean_us),
            latency(&key("max_us"), slow.max_us),
        ];
        format!("<td>{}-{}</td>{}", text(&slow.topic), slow.partition, cells.map(Some).map(number).concat())
    });
    format!(
        "<section>\n<h2>Slowest partitions</h2>\n<p class=\"lead\">Ranked by mean response time, which is {} over all \
         partitions. The broker is the leader when the slowest record was scheduled.</p>\n{}</section>\n",
        latency("produce.response_us.mean", all.mean),
        table(&["partition"], &["broker", "samples", "mean", "max"], rows)
    )
}

fn latency(key: &str, us: f64) -> String {
    figure(key, us, &units::with_unit(us, "us"))
}
