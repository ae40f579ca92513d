//! The latency of transaction commits.

use maud::{Markup, html};

use super::table::latencies;
use crate::report::json::RunReport;

/// Renders the section on transactions. It is empty for a run without any.
pub(super) fn transactions(document: &RunReport) -> Markup {
    let Some(transactions) = &document.transactions else { return Markup::default() };
    let rows = transactions
        .rows()
        .map(|(name, figures, meaning)| (format!("transactions.{name}_us"), name, figures, meaning));

    html! { section { h2 { "Transactions" } p.lead { (transactions.sentence()) } (latencies(rows)) } }
}
