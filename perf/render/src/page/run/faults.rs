//! The commands of `--at`, and the load before, during and after each of them.

use maud::{Markup, html};
use report::RunReport;
use text::units;

use crate::page::common::table::{cell, clipped, code, number, table, titled};

/// Renders the section on `--at` commands. It is empty for a run without any.
pub(crate) fn faults(document: &RunReport) -> Markup {
    let Some(faults) = &document.faults else { return Markup::default() };
    let commands = (1..).zip(&faults.commands).map(|(position, command)| {
        let name = titled(&format!("command {position}"), &command.status());
        vec![name, cell(command.recovery()), code(clipped(&command.command))]
    });
    let periods = faults.periods().map(|(name, period)| {
        let latencies = [period.response_us, period.end_to_end_us]
            .into_iter()
            .flat_map(|figures| figures.map_or([None; 3], |us| [us.p50, us.p99, Some(us.max)]))
            .map(|us| us.map(|us| units::milliseconds((us * 1e3).round() as u64)));
        let rates = [period.records_per_s, period.records_read_per_s]
            .map(|rate| Some(units::grouped(rate.round() as u64)));
        [titled(&name, &period.span())].into_iter().chain(latencies.chain(rates).map(number)).collect()
    });
    let heads = ["response p50", "p99", "max", "end to end p50", "p99", "max", "acknowledged/s", "read/s"];

    html! {
        section {
            h2 { "Faults" }
            p.lead {
                "These commands were scheduled with " code { "--at" } "; the command that repeats this run \
                 omits them. A record counts in the period in which it completed."
            }
            (table(&["", "effect", "command line"], &[], commands))
            (table(&["milliseconds"], &heads, periods))
            @if let (Some(normal), Some(before)) = (faults.normal, faults.before) {
                p.lead.below { "A normal second has: " (normal.sentence(&before)) "." }
            }
        }
    }
}
