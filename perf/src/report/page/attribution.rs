//! The causes of the worst intervals, and the brokers' container limits.

use super::html::figure;
use super::table::{number, table, text};
use crate::report::attribution::AttributedInterval;
use crate::report::json::RunReport;
use crate::report::units;

/// Renders the section on the worst intervals. It is empty unless the brokers are Ringlog.
pub(super) fn worst_intervals(document: &RunReport) -> String {
    let Some(attribution) = &document.attribution else { return String::new() };
    let rows = attribution.intervals.iter().enumerate().map(|(index, interval)| {
        let AttributedInterval { peak, cause, broker, evidence } = interval;
        let key = format!("attribution.intervals.{index}.response_max_us");
        format!(
            "<td class=\"op flat peak\">{}<small>at {}</small></td><td><strong>{}</strong>{}<br>{}</td>",
            figure(&key, peak.response_max_us, &peak.response()),
            peak.period(),
            cause.name(),
            broker.map(|id| format!(" · broker {id}")).unwrap_or_default(),
            text(evidence),
        )
    });
    format!(
        "<section>\n<h2>Worst intervals</h2>\n<p class=\"lead\">The highest peaks of produce response time, and what \
         the brokers' metrics show at those times. A peak is unexplained if the metrics account for less than half \
         of it.</p>\n{}</section>\n",
        table(&["peak", "cause and evidence"], &[], rows)
    )
}

/// Renders the section on container limits. It is empty unless a broker has a limit.
pub(super) fn containers(document: &RunReport) -> String {
    if document.broker.containers.is_empty() {
        return String::new();
    }
    let rows = document.broker.containers.iter().map(|container| {
        let time =
            (container.throttled_periods > 0).then(|| units::latency((container.throttled_s * 1e9) as u64));
        let cells =
            [container.cpus(), container.memory_limit_bytes.map(units::bytes), container.throttling(), time];
        format!("<td>Broker {}</td>{}", container.broker, cells.map(number).concat())
    });
    format!(
        "<section>\n<h2>Container limits</h2>\n<p class=\"lead\">A broker that uses up its CPU quota is paused until \
         the next period, so it can be saturated while its cores look idle.</p>\n{}</section>\n",
        table(&["broker"], &["CPU limit", "memory limit", "throttled in", "throttled time"], rows)
    )
}
