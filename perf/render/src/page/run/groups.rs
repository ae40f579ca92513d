//! Offset commits, lag and rebalances of consumer groups, deliveries of share groups, and fetch sessions.

use maud::{Markup, html};
use report::RunReport;
use report::traffic::groups::share_sentence;
use text::units;

use crate::page::common::html::figure;
use crate::page::common::table::{clipped, latencies};

/// Renders the section on consumer groups. It is empty unless consumers joined groups.
pub(crate) fn consumer_groups(document: &RunReport) -> Markup {
    let Some(groups) = &document.consumer_groups else { return Markup::default() };
    let rows = groups
        .rows()
        .map(|(key, name, figures, meaning)| (format!("consumer_groups.{key}"), name, figures, meaning));

    html! {
        section {
            h2 { "Consumer groups" }
            p.lead { (clipped(&groups.sentence())) }
            (latencies(rows))
            @if let Some(lag) = groups.lag_sentence() { p.lead.below { "Consumer lag: " (lag) "." } }
        }
    }
}

/// Renders the section on fetch sessions. It is empty unless consumers asked for them.
pub(crate) fn fetch_sessions(document: &RunReport) -> Markup {
    let Some(counts) = document.fetch_sessions else { return Markup::default() };
    let count = |key: &str, count| figure(&format!("fetch_sessions.{key}"), count, &units::grouped(count));

    html! {
        section {
            h2 { "Fetch sessions" }
            p.lead {
                (count("incremental_fetches", counts.incremental_fetches)) " incremental fetches · "
                (count("full_fetches", counts.full_fetches)) " full · "
                (count("resets", counts.resets)) " reset"
            }
            p.lead.below {
                "A full fetch lists every partition. Many of them mean that the brokers refused or evicted \
                 sessions."
            }
        }
    }
}

/// Renders the section on share groups. It is empty without any.
pub(crate) fn share_groups(document: &RunReport) -> Markup {
    let Some(stats) = &document.share_groups else { return Markup::default() };
    html! {
        section {
            h2 { "Share groups" }
            p.lead { (clipped(&share_sentence(stats))) }
            p.lead.below {
                "These counts cover the whole run. Each share group must accept every record, in any order."
            }
        }
    }
}
