//! Renders the broker's CPU profile.

use maud::{Markup, html};
use report::RunReport;
use report::broker::profile::HOT_MAX;
use text::units;

use super::facts::shortened;
use crate::page::common::html::{concat, encoded, figure};
use crate::page::common::table::{Table, cell, code, meter, numeric};

/// Maximum characters of a function name.
const SYMBOL_SHOWN_MAX: usize = 120;

/// Renders the profile section. Empty if the run was not profiled.
pub(crate) fn profile(document: &RunReport) -> Markup {
    let Some(profile) = &document.profile else { return Markup::default() };
    let largest = profile.hot.first().map_or(1.0, |hot| hot.share).max(1e-9);

    let table = Table::new(&[], &["share"]).texts(&["", "module", "function"]).class("hot");
    let rows = profile.hot.iter().enumerate().take(HOT_MAX).map(|(index, hot)| {
        table.row(vec![
            numeric(figure(&format!("profile.hot.{index}.share"), hot.share, &units::percent(hot.share))),
            meter(hot.share / largest),
            cell(shortened(&hot.module, SYMBOL_SHOWN_MAX)),
            code(shortened(&hot.symbol, SYMBOL_SHOWN_MAX)),
        ])
    });

    let file = shortened(&profile.file, SYMBOL_SHOWN_MAX);
    html! {
        section {
            h2 { "CPU profile" }
            p.lead {
                "The broker's threads were sampled " (profile.hertz) " times per second of CPU time. Shares \
                 are self time and exclude called functions. Profiling adds overhead, so do not use this \
                 run in comparisons. All samples: " a href=(encoded(file.as_bytes())) { (file) } ", for " code { "perf report \
                 -i" } "."
            }
            (table.card(concat(rows)))
        }
    }
}
