//! Offset commits, lag and rebalances of consumer groups.

use super::table::{latencies, text};
use crate::report::json::RunReport;

/// Empty unless consumers joined groups.
pub(super) fn consumer_groups(document: &RunReport) -> String {
    let Some(groups) = &document.consumer_groups else { return String::new() };
    let rows = groups
        .rows()
        .map(|(key, name, figures, meaning)| (format!("consumer_groups.{key}"), name, figures, meaning));
    let lag = groups.lag_sentence().map(|lag| format!("<p class=\"lead below\">Consumer lag: {lag}.</p>\n"));
    format!(
        "<section>\n<h2>Consumer groups</h2>\n<p class=\"lead\">{}</p>\n{}{}</section>\n",
        text(&groups.sentence()),
        latencies(rows),
        lag.unwrap_or_default(),
    )
}
