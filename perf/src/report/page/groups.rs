//! Offset commits, lag and rebalances of consumer groups, deliveries of share groups, and fetch sessions.

use super::html::figure;
use super::table::{latencies, text};
use crate::report::groups::share_sentence;
use crate::report::json::RunReport;
use crate::report::units;

/// Renders the section on consumer groups. It is empty unless consumers joined groups.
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

/// Renders the section on fetch sessions. It is empty unless consumers asked for them.
pub(super) fn fetch_sessions(document: &RunReport) -> String {
    let Some(counts) = document.fetch_sessions else { return String::new() };
    let count = |key: &str, count| figure(&format!("fetch_sessions.{key}"), count, &units::grouped(count));
    format!(
        "<section>\n<h2>Fetch sessions</h2>\n<p class=\"lead\">{} incremental fetches · {} full · {} reset</p>\n<p \
         class=\"lead below\">A full fetch lists every partition. Many of them mean that the brokers refused or \
         evicted sessions.</p>\n</section>\n",
        count("incremental_fetches", counts.incremental_fetches),
        count("full_fetches", counts.full_fetches),
        count("resets", counts.resets),
    )
}

/// Renders the section on share groups. It is empty without any.
pub(super) fn share_groups(document: &RunReport) -> String {
    let Some(stats) = &document.share_groups else { return String::new() };
    format!(
        "<section>\n<h2>Share groups</h2>\n<p class=\"lead\">{}</p>\n<p class=\"lead below\">These counts cover \
         the whole run. Each share group must accept every record, in any order.</p>\n</section>\n",
        text(&share_sentence(stats)),
    )
}
