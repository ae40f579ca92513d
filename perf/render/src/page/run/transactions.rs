//! The latency of transaction commits.

use maud::{Markup, html};
use report::RunReport;

use crate::page::common::table::latencies;

/// Renders the section on transactions. It is empty for a run without any.
pub(crate) fn transactions(document: &RunReport) -> Markup {
    let Some(transactions) = &document.transactions else { return Markup::default() };
    let rows = transactions
        .rows()
        .map(|(name, figures, meaning)| (format!("transactions.{name}_us"), name, figures, meaning));

    html! { section { h2 { "Transactions" } p.lead { (transactions.sentence()) } (latencies(rows)) } }
}
