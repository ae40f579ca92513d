//! The faults of `--fault` and the commands of `--at`, and the load before, during and after each of them.

use maud::{Markup, html};
use report::RunReport;
use text::units;

use crate::page::common::shell::folded;
use crate::page::common::table::{cell, clipped, code, number, table, titled};

/// Renders the section on faults and commands. It is empty for a run without any.
pub(crate) fn faults(document: &RunReport) -> Markup {
    let Some(faults) = &document.faults else { return Markup::default() };
    let commands = (1..).zip(&faults.commands).map(|(position, command)| {
        let name = titled(&format!("{} {position}", command.kind().name()), &command.status());
        let text = clipped(&command.command);
        vec![name, if command.action.is_some() { cell(text) } else { code(text) }, cell(command.recovery())]
    });
    let degraded =
        faults.degraded.map(|period| ("degraded".to_owned(), format!("{:.0} s", period.length_s), period));
    let periods = faults.periods().map(|(name, period)| (name, period.span(), period));
    let periods = degraded.into_iter().chain(periods).map(|(name, span, period)| {
        let latencies = [period.response_us, period.end_to_end_us]
            .into_iter()
            .flat_map(|figures| figures.map_or([None; 3], |us| [us.p50, us.p99, Some(us.max)]))
            .map(|us| us.map(|us| units::milliseconds((us * 1e3).round() as u64)));
        let rates = [period.records_per_s, period.records_read_per_s]
            .map(|rate| Some(units::grouped(rate.round() as u64)));
        [titled(&name, &span)].into_iter().chain(latencies.chain(rates).map(number)).collect()
    });
    let heads = ["response p50", "p99", "max", "end to end p50", "p99", "max", "acknowledged/s", "read/s"];

    let details = html! {
        (table(&["milliseconds"], &heads, periods))
        p.lead.below {
            "A record counts in the period in which it completed."
            @if let (Some(normal), Some(before)) = (faults.normal, faults.before) {
                " A normal second has: " (normal.sentence(&before)) "."
            }
        }
    };

    html! {
        section {
            h2 { "Faults" }
            (table(&["", "action", "effect"], &[], commands))
            @if !faults.timeouts.is_empty() {
                p.lead.below { "Timeouts that decide the failover: " (faults.timeouts.join(", ")) "." }
            }
            @if faults.commands.iter().any(|step| step.action.is_none()) {
                p.lead.below { "The command that repeats this run omits the commands of " code { "--at" } "." }
            }
            (folded("Latency and throughput around each fault", &details))
        }
    }
}
