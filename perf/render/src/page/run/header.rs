//! Renders the top of a run's page: the first screen, the caveats and the key results.

use std::collections::BTreeSet;

use maud::{Markup, Render, html};
use report::assess::badges::Severity;
use report::assess::validity::{self, InvalidRunAdvice};
use report::latency::figures::{Percentiles, Rates};
use report::run::data::{CheckVerdict, OTHERS_SHARE_MAX};
use report::traffic::drain::BacklogDrain;
use report::traffic::send_delay::SendDelay;
use report::{RunReport, identity};
use text::{calendar, units};

use super::facts::{self, shortened, term};
use super::named;
use crate::answer::{answer, bottleneck, capitalized};
use crate::page::common::html::{figure, join};
use crate::page::common::shell;
use crate::summary::repeated_reads_note;

/// Maximum characters of the workload's name.
const TITLE_SHOWN_MAX: usize = 200;
/// Maximum number of reasons to show for an invalid run.
const REASONS_SHOWN_MAX: usize = 20;
/// Maximum characters per reason.
const REASON_SHOWN_MAX: usize = 500;
/// Caveats beyond this many words are folded, so that the page shows at most 600.
const CAVEAT_WORDS_MAX: usize = 220;

/// Renders the part of the page that is not folded. `tables` are the figures behind the answer, if it has its own.
pub(crate) fn header(document: &RunReport, chart: &Markup, tables: &Markup) -> Markup {
    let badges = document.badges();
    let class = badges.iter().map(|(severity, _)| *severity).fold(Severity::Good, Ord::max).class();
    let badges = badges.iter().map(|(severity, label)| html! { span.badge.(severity.class()) { (label) } });
    let first_screen = shell::first_screen(
        &shortened(&identity::title(&document.workload, &document.broker), TITLE_SHOWN_MAX),
        &shell::load_line(document),
        &format!("{}.", result(document)),
        html! { div.status { (term("Validity", join(badges, " "))) } (named::groups(document)) (chart) },
    );

    html! {
        (first_screen)
        div.why.(class) { (caveat_list(&caveats(document))) }
        (tables)
        dl.tiles {
            @if let Some((drain, rates)) = document.drain.zip(document.catch_up) {
                (drain_tiles(&drain, &rates, &document.throughput))
            } @else {
                (tiles(document))
            }
        }
        (origin(document))
    }
}

/// States a run's answer and its bottleneck in plain text, without a full stop.
pub(crate) fn result(document: &RunReport) -> String {
    match bottleneck(document) {
        Some(bottleneck) => format!("{}. {}", answer(document), capitalized(&bottleneck)),
        None => answer(document),
    }
}

fn origin(document: &RunReport) -> Markup {
    html! {
        p.sub {
            "Target " strong { (shortened(&identity::target(&document.broker), TITLE_SHOWN_MAX)) }
            @if let Some(backend) = &document.broker.io_backend { " on " (backend) }
            " · generator " (shortened(&document.tool_version, TITLE_SHOWN_MAX))
            " · " (calendar::utc(document.started_unix_ms))
            " · " (units::significant_trimmed(document.throughput.wall_s)) " s measured after "
            (units::significant_trimmed(document.warm_up_s)) " s of warm-up"
        }
    }
}

/// Returns the data check's result and then the caveats, the most serious first.
fn caveats(document: &RunReport) -> Vec<Markup> {
    let validity = &document.validity;
    let text = |text: &str| shortened(text, REASON_SHOWN_MAX);
    let labelled = |label: &str, reason: &str| html! { strong { (label) } ": " (text(reason)) };

    let mut items = vec![check_sentence(document)];
    items.extend(document.partial_reason().map(|reason| labelled("The results are partial", &reason)));
    let noise = validity::noise_sentence(document);
    if let Some(noise) = &noise {
        items.push(labelled("Noisy", noise));
    } else {
        let reasons = validity::labelled_reasons(document).take(REASONS_SHOWN_MAX);
        items.extend(reasons.map(|(label, reason)| labelled(&capitalized(label), reason)));
    }
    items.extend(document.slo_lines().take(REASONS_SHOWN_MAX).map(|line| html! { "SLO " (text(&line)) }));

    if let Some(warning) = document.generator.bottleneck_warning() {
        items.push(labelled("Generator-bound", warning));
    } else if let Some(share) = validity.generator_ceiling_share.filter(|_| validity.generator_bound) {
        items.push(html! {
            strong { "Generator-bound" } ": the run reached "
            (figure("validity.generator_ceiling_share", share, &units::percent(share)))
            " of the load generator's maximum against a null broker"
        });
    }
    if noise.is_none() && validity.others_share.is_some_and(|others| others >= OTHERS_SHARE_MAX) {
        items.push(labelled("Note", "other processes competed for the CPUs"));
    }
    items.extend(document.caveats().iter().map(|caveat| labelled("Note", caveat)));
    items
}

/// Lists each of `items` once, and folds those that exceed [`CAVEAT_WORDS_MAX`].
fn caveat_list(items: &[Markup]) -> Markup {
    let mut seen = BTreeSet::new();
    let mut shown = Vec::new();
    let mut more = Vec::new();
    let mut words = 0;
    for item in items.iter().filter(|item| seen.insert(&item.0)) {
        words += item.0.split_whitespace().count();
        let list = if words <= CAVEAT_WORDS_MAX { &mut shown } else { &mut more };
        list.push(item);
    }

    html! {
        ul { @for item in shown { li { (item) } } }
        @if !more.is_empty() {
            details { summary { "More caveats" } ul { @for item in more { li { (item) } } } }
        }
    }
}

/// Renders the folded measurements behind the verdict, with advice for a noisy or invalid run.
pub(crate) fn validity_details(document: &RunReport) -> Markup {
    let validity = &document.validity;
    let other_counts = document.check.other_counts();
    let advice = validity::rest(document);

    let body = html! {
        ul.notes {
            li { (plan_sentence(document)) }
            @if let (Some(steal), Some(others)) = (validity.steal_share, validity.others_share) {
                li {
                    "Other processes and kernel threads used "
                    (figure("validity.others_share", others, &share(others)))
                    " of the CPU time. CPU steal time was "
                    (figure("validity.steal_share", steal, &share(steal))) "."
                }
            }
            @if document.is_noisy() {
                @for reason in validity.reasons.iter().take(REASONS_SHOWN_MAX) {
                    li { (shortened(reason, REASON_SHOWN_MAX)) }
                }
            }
            @if !other_counts.is_empty() { li { "Other records: " (other_counts.join(", ")) "." } }
            @for line in validity.send_delay.iter().flat_map(SendDelay::lines).take(REASONS_SHOWN_MAX) {
                li { (shortened(&line, REASON_SHOWN_MAX)) }
            }
        }
        @if let Some(advice) = &advice { (rest_of(advice)) }
    };
    shell::folded(
        if advice.is_some() { "Validity, usable results and next steps" } else { "Validity" },
        &body,
    )
}

/// Renders the usable results of an invalid run and the suggested next steps.
fn rest_of(rest: &InvalidRunAdvice) -> Markup {
    html! {
        div.rest {
            @if !rest.holds.is_empty() {
                div { h3 { "Usable results" } ul { @for line in &rest.holds { li { (line) } } } }
            }
            div {
                h3 { "What to do next" }
                ul {
                    @for (why, command) in &rest.next {
                        li { (why) ":" br; code { (facts::command(command)) } }
                    }
                }
            }
        }
    }
}

fn plan_sentence(document: &RunReport) -> Markup {
    let validity = &document.validity;
    let late = figure("validity.late_share", validity.late_share, &share(validity.late_share));
    let achieved =
        figure("validity.achieved_share", validity.achieved_share, &share(validity.achieved_share));
    let opening = if validity.valid && validity::is_late(validity.late_share) {
        "The send delay was too short to change the result"
    } else if validity.valid {
        "The load generator stayed on schedule"
    } else {
        "Schedule"
    };

    html! {
        (opening) ": " (late) " of sends were late, " (achieved) " of the planned rate was reached"
        (validity.in_flight_note()) "."
    }
}

/// Formats a percentage with two decimals, because tenths of a percent matter for late sends.
fn share(share: f64) -> String {
    format!("{:.2} %", share * 100.0)
}

fn check_sentence(document: &RunReport) -> Markup {
    let check = &document.check;
    let count = |key: &str, value: u64| figure(&format!("check.{key}"), value, &units::grouped(value));
    let sent = count("sent", check.sent);
    let acked = count("acked", check.acked);
    let read = count("read", check.found.read);
    let lost = count("lost", check.found.lost);
    let other_faults = html! {
        (count("duplicate", check.found.duplicate)) " duplicate, "
        @if document.checks_order() {
            (count("reordered", check.found.reordered)) " reordered, "
        } @else {
            "order not checked, "
        }
        (count("corrupt", check.found.corrupt)) " corrupt."
    };

    match check.verdict {
        CheckVerdict::Passed => html! {
            (term("Data check", "Data check")) " passed: " (sent) " records sent, " (acked) " acknowledged, "
            (read) " " (document.verified_property()) (repeated_reads_note(document)) "; "
            (lost) " lost, " (other_faults)
        },
        CheckVerdict::Failed => html! {
            strong { "Data check failed" } ": of " (acked) " acknowledged records " (lost) " were lost, "
            (other_faults)
        },
        CheckVerdict::NotChecked if check.is_incomplete() => html! {
            strong { "Data check incomplete" } ": " (sent) " records sent and "
            (read) " read back without a fault"
            (repeated_reads_note(document)) ", but not every record could be verified."
        },
        CheckVerdict::NotChecked => html! { (sent) " records were sent, but the data was not verified." },
    }
}

/// A percentile's label, its JSON key and its accessor.
type LatencyTile = (&'static str, &'static str, fn(&Percentiles) -> Option<f64>);

const LATENCY_TILES: [LatencyTile; 3] =
    [("p50", "p50", |p| p.p50), ("p99", "p99", |p| p.p99), ("p99.9", "p999", |p| p.p999)];

fn tiles(document: &RunReport) -> Markup {
    let produce = &document.produce;
    let service_note = |suffix: &str, us: Option<f64>| match us {
        Some(us) => {
            html! { "service time " (figure(&format!("produce.service_us.{suffix}"), us, &latency(us))) }
        }
        None => html! { "from the scheduled send" },
    };

    html! {
        (rate_tile("Throughput in", "throughput", Some(&document.throughput)))
        @for (name, suffix, of) in LATENCY_TILES {
            @let key = format!("produce.response_us.{suffix}");
            @let note = service_note(suffix, produce.service_us.as_ref().and_then(of));
            (latency_tile(&format!("Produce {name}"), &key, produce.response_us.as_ref().map(of), note))
        }
        (rate_tile("Throughput out", "throughput_read", document.throughput_read.as_ref()))
        @for (name, suffix, of) in LATENCY_TILES {
            @let key = format!("end_to_end_us.{suffix}");
            @let us = document.end_to_end_us.as_ref().map(of);
            (latency_tile(&format!("End to end {name}"), &key, us, "scheduled send to consumer"))
        }
    }
}

fn drain_tiles(drain: &BacklogDrain, drained: &Rates, produced: &Rates) -> Markup {
    html! {
        (rate_tile("Drain rate", "catch_up", Some(drained)))
        @if let Some(time_s) = drain.time_s {
            @let time = figure("drain.time_s", time_s, &units::significant(time_s));
            (tile("Drain time", with_unit(time, "s"), format!("for {}", units::bytes(drained.bytes))))
        } @else {
            (empty_tile("Drain time", "unfinished; needs a longer run"))
        }
        @if let (Some(source), Some(ratio)) = (drain.source, drain.disk_read_ratio) {
            @let ratio = figure("drain.disk_read_ratio", ratio, &format!("{ratio:.2}"));
            (tile("Read from", source.label(), html! { (ratio) " bytes of disk reads per byte" }))
        } @else {
            (empty_tile("Read from", "unknown"))
        }
        (rate_tile("Throughput in", "throughput", Some(produced)))

        @for (name, suffix, of) in &LATENCY_TILES[..2] {
            @for (period, figures) in drain.periods() {
                @let key = format!("drain.produce_{period}_us.{suffix}");
                @let note = format!("scheduled {period} the drain");
                (latency_tile(&format!("Produce {name} {period}"), &key, figures.as_ref().map(of), note))
            }
        }
    }
}

fn tile(name: impl Render, value: impl Render, note: impl Render) -> Markup {
    html! { div.tile { dt { (name) } dd { (value) } p { (note) } } }
}

fn with_unit(value: Markup, unit: &str) -> Markup {
    html! { (value) " " small { (unit) } }
}

fn rate_tile(name: &str, key: &str, rates: Option<&Rates>) -> Markup {
    let Some(&Rates { mb_per_s, records_per_s, .. }) = rates else {
        return empty_tile(name, "no consumers");
    };

    let bytes = figure(&format!("{key}.mb_per_s"), mb_per_s, &units::significant(mb_per_s));
    let records =
        figure(&format!("{key}.records_per_s"), records_per_s, &units::grouped(records_per_s.round() as u64));
    tile(term("Throughput", name), with_unit(bytes, "MB/s"), html! { (records) " records/s" })
}

/// Renders a latency tile. `figure_us` is `None` if the latency was not measured, and `Some(None)` if it has too few
/// samples.
fn latency_tile(name: &str, key: &str, figure_us: Option<Option<f64>>, note: impl Render) -> Markup {
    let us = match figure_us {
        None => return empty_tile(name, "not measured"),
        Some(None) => return empty_tile(name, "too few samples"),
        Some(Some(us)) => us,
    };

    let shown = latency(us);
    let (number, unit) = shown.split_once(' ').unwrap_or((&shown, ""));
    let name = term(if name.starts_with("End") { "End to end" } else { "Response time" }, name);
    tile(name, with_unit(figure(key, us, number), unit), note)
}

fn latency(us: f64) -> String {
    units::latency((us * 1e3).round() as u64)
}

fn empty_tile(name: &str, why: &str) -> Markup {
    html! { div.tile { dt { (name) } dd.none { "–" } p { (why) } } }
}
