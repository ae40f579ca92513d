//! The overlaid histograms of each rate on the capacity page. The fragment of the page's address selects the rate, so the
//! tabs work without JavaScript.

use std::path::Path;

use maud::{Markup, html};
use report::compare::capacity::{CapacityDocument, NEAREST_RATE_SHARE, SystemCapacity};
use report::compare::overlay::charts;
use report::compare::source::{Distribution, Operation, Source, SourceFacts};
use report::curve::rate_text;

use super::budget::ByteBudget;
use super::rate_table::{self, RateRow};
use crate::page::chart::overlay_chart::{self, classes, key};
use crate::page::common::listing::run_link;

/// One panel for each rate, and one with every system at its highest sustainable rate.
pub(crate) fn section(document: &CapacityDocument, here: &Path, budget: &mut ByteBudget) -> Markup {
    let systems = || document.systems.iter();
    let at_rate = |rate| (rate_text(rate), systems().map(|system| system.nearest(rate)).collect::<Vec<_>>());
    let mut choices: Vec<_> = document.rates().into_iter().map(at_rate).collect();
    // The page opens at the highest rate that the most systems sustain.
    let passed = |points: &[Option<usize>]| {
        systems().zip(points).filter(|(system, at)| at.is_some_and(|at| system.sweep.points[at].held)).count()
    };
    let Some(initial) = (0..choices.len()).max_by_key(|index| passed(&choices[*index].1)) else {
        return Markup::default();
    };
    let highest: Vec<_> = systems().map(SystemCapacity::highest_sustainable).collect();
    if highest.iter().flatten().count() > 1 {
        choices.push(("highest sustainable of each".to_string(), highest));
    }

    html! {
        style {
            ".histograms:not(:has(:target)) .at" (initial)
            @for index in 0..choices.len() { ",\n.histograms:has(#rate-" (index) ":target) .at" (index) }
            " { --panel: block; --tab: var(--ink); --tab-text: var(--sheet); }"
        }
        section.histograms {
            @for index in 0..choices.len() { span id={ "rate-" (index) } {} }
            p.lead {
                "Select a rate in records/s. A system that was not tested at it appears with its nearest \
                 rate within " (format!("{:.0} %.", NEAREST_RATE_SHARE * 100.0))
            }
            nav.tabs aria-label="Rate" {
                @for (index, (label, _)) in choices.iter().enumerate() {
                    a class={ "at" (index) } href={ "#rate-" (index) } { (label) }
                }
            }
            @for (index, (_, points)) in choices.iter().enumerate() {
                div class={ "panel at" (index) } { (budget.spend(|| panel(document, points, here))) }
            }
        }
    }
}

/// Renders one panel. `points` has the index of each system's point.
fn panel(document: &CapacityDocument, points: &[Option<usize>], here: &Path) -> Markup {
    let systems = || document.systems.iter().zip(points.iter().copied());
    let rows = systems().enumerate().filter_map(|(index, (system, at))| {
        let point = &system.sweep.points[at?];
        let run = run_link(
            here,
            &format!("{}/{}", system.path, point.run),
            &format!("{} records/s", rate_text(point.records_per_s)),
        );
        let label = html! { span class=(classes(index)) { (key(index, &system.name)) } small { (run) } };
        Some(RateRow { label, key: format!("systems.{index}.points.{}", at?), point })
    });
    let sources: Vec<_> = systems().map(|(system, at)| source(system, at)).collect();

    html! {
        (rate_table::table("", &rows.collect::<Vec<_>>(), document.main_percentile()))
        @for (operation, curves) in charts(&sources) {
            (overlay_chart::section(&sources, operation, &curves))
        }
    }
}

/// Converts a system's results at point `at` to a chart source. If `at` is `None`, the source has no curves but keeps
/// its letter and colour.
fn source(system: &SystemCapacity, at: Option<usize>) -> Source {
    let curve = |(_, operation): (&str, Operation)| {
        Some((operation, Distribution::Samples(operation.samples(&system.samples[at?])?.clone())))
    };
    let caveat = at.map(|at| &system.sweep.points[at]).and_then(|point| {
        point.saturated.then_some("saturated").or((!point.held).then_some(point.status().word()))
    });
    Source {
        facts: SourceFacts { name: system.name.clone(), caveat, ..SourceFacts::default() },
        latency: Operation::TAGGED.into_iter().filter_map(curve).collect(),
        runs: None,
    }
}
