//! Offset commits, lag and rebalances of consumer groups, and deliveries of share groups.

use super::table::{latencies, text};
use crate::report::groups::share_sentence;
use crate::report::json::RunReport;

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

/// Renders the section on share groups. It is empty without any.
pub(super) fn share_groups(document: &RunReport) -> String {
    let Some(stats) = &document.share_groups else { return String::new() };
    format!(
        "<section>\n<h2>Share groups</h2>\n<p class=\"lead\">{}</p>\n<p class=\"lead below\">These counts cover \
         the whole run. Each share group must accept every record, in any order.</p>\n</section>\n",
        text(&share_sentence(stats)),
    )
}
