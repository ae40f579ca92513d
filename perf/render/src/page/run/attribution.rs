//! The causes of the worst intervals, and the brokers' container limits.

use maud::{Markup, html};
use report::RunReport;
use report::broker::attribution::AttributedInterval;
use text::units;

use crate::page::common::html::figure;
use crate::page::common::table::{cell, clipped, number, table};

/// Renders the section on the worst intervals. It is empty unless the brokers are Ringlog.
pub(crate) fn worst_intervals(document: &RunReport) -> Markup {
    let Some(attribution) = &document.attribution else { return Markup::default() };
    let rows = attribution.intervals.iter().enumerate().map(|(index, interval)| {
        let AttributedInterval { peak, cause, broker, evidence } = interval;
        let key = format!("attribution.intervals.{index}.response_max_us");
        let peak =
            html! { (figure(&key, peak.response_max_us, &peak.response())) small { "at " (peak.period()) } };
        let cause = html! {
            strong { (cause.name()) }
            @if let Some(id) = broker { " · broker " (id) }
            br;
            (clipped(evidence))
        };
        vec![cell(peak).class("op flat peak"), cell(cause)]
    });

    html! {
        section {
            h2 { "Worst intervals" }
            p.lead {
                "The highest peaks of produce response time, and what the brokers' metrics show at those \
                 times. A peak is unexplained if the metrics account for less than half of it."
            }
            (table(&["peak", "cause and evidence"], &[], rows))
        }
    }
}

/// Renders the section on container limits. It is empty unless a broker has a limit.
pub(crate) fn containers(document: &RunReport) -> Markup {
    if document.broker.containers.is_empty() {
        return Markup::default();
    }

    let rows = document.broker.containers.iter().map(|container| {
        let time =
            (container.throttled_periods > 0).then(|| units::latency((container.throttled_s * 1e9) as u64));
        vec![
            cell(format!("Broker {}", container.broker)),
            number(container.cpus()),
            number(container.memory_limit_bytes.map(units::bytes)),
            number(container.throttling()),
            number(time),
        ]
    });

    html! {
        section {
            h2 { "Container limits" }
            p.lead {
                "A broker that uses up its CPU quota is paused until the next period, so it can be saturated \
                 while its cores look idle."
            }
            (table(&["broker"], &["CPU limit", "memory limit", "throttled in", "throttled time"], rows))
        }
    }
}
