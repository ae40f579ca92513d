//! The latency of transaction commits.

use super::html::escaped;
use super::table::latencies;
use crate::report::json::RunReport;

/// Renders the section on transactions. It is empty for a run without any.
pub(super) fn transactions(document: &RunReport) -> String {
    let Some(transactions) = &document.transactions else { return String::new() };
    let rows = transactions
        .rows()
        .map(|(name, figures, meaning)| (format!("transactions.{name}_us"), name, figures, meaning));
    format!(
        "<section>\n<h2>Transactions</h2>\n<p class=\"lead\">{}</p>\n{}</section>\n",
        escaped(&transactions.sentence()),
        latencies(rows),
    )
}
