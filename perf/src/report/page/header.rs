//! Renders the top of a run's page: the first screen, the caveats and the key results.

use std::fmt::Write;

use super::facts::{self, shortened, term};
use super::html::{escaped, figure};
use super::{drain, shell};
use crate::judge::{LoadShape, Reason};
use crate::report::assessment::Severity;
use crate::report::data::{CheckVerdict, OTHERS_SHARE_MAX};
use crate::report::drain::BacklogDrain;
use crate::report::json::{Percentiles, Rates, RunReport};
use crate::report::send_delay::SendDelay;
use crate::report::summary::repeated_reads_note;
use crate::report::units;
use crate::report::validity::{self, InvalidRunAdvice};
use crate::report::{calendar, identity};

/// Maximum characters of the workload's name.
const TITLE_SHOWN_MAX: usize = 200;
/// Maximum number of reasons to show for an invalid run.
const REASONS_SHOWN_MAX: usize = 20;
/// Maximum characters per reason.
const REASON_SHOWN_MAX: usize = 500;
/// Caveats beyond this many words are folded, so that the page shows at most 600.
const CAVEAT_WORDS_MAX: usize = 220;

/// Renders the part of the page that is not folded. `chart` is HTML.
pub(super) fn header(document: &RunReport, chart: &str) -> String {
    let badges = document.badges();
    let class = badges.iter().map(|(severity, _)| *severity).fold(Severity::Good, Ord::max).class();
    let badges: Vec<String> = badges
        .iter()
        .map(|(severity, label)| format!("<span class=\"badge {}\">{label}</span>", severity.class()))
        .collect();
    let mut out = shell::first_screen(
        &shortened(&identity::title(&document.workload, &document.broker), TITLE_SHOWN_MAX),
        &shell::load_line(document),
        &format!("{}.", result(document)),
        &format!("<div class=\"status\">{}</div>\n{chart}", term("Validity", &badges.join(" "))),
    );

    let _ = writeln!(out, "<div class=\"why {class}\">{}</div>", caveat_list(&caveats(document)));
    match document.drain.zip(document.catch_up) {
        Some((drain, rates)) => drain_tiles(&mut out, &drain, &rates, &document.throughput),
        None => tiles(&mut out, document),
    }
    out + &origin(document)
}

/// States a run's throughput, latency and limit in plain text, without a full stop.
pub(super) fn result(document: &RunReport) -> String {
    if let Some((drain, rates)) = document.drain.zip(document.catch_up) {
        return drain::result(&drain, &rates);
    }

    let (verb, rates, operation, figures) = match &document.throughput_read {
        Some(read) if document.throughput.records == 0 && read.records > 0 => {
            ("read", read, "fetch", &document.fetch_us)
        }
        _ => ("produced", &document.throughput, "produce", &document.produce.response_us),
    };
    let tail = figures.as_ref().filter(|_| !measures_throughput(document)).map(|figures| {
        let (name, us) = figures.p99.map_or(("maximum", figures.max), |us| ("p99", us));
        format!(" with a {operation} {name} of {}", latency(us))
    });

    format!(
        "{} MB/s ({} records/s) {verb}{}, {}",
        units::significant(rates.mb_per_s),
        units::grouped(rates.records_per_s.round() as u64),
        tail.unwrap_or_default(),
        document.limited_by(),
    )
}

/// Returns whether the run is a closed loop whose latency reflects only its own queue of requests.
pub(super) fn measures_throughput(document: &RunReport) -> bool {
    let facts = document.facts();
    facts.load == LoadShape::ClosedLoop && facts.has(Reason::OwnRate)
}

fn origin(document: &RunReport) -> String {
    let backend = document.broker.io_backend.as_ref().map(|name| format!(" on {name}"));
    format!(
        "<p class=\"sub\">Target <strong>{}</strong>{} · generator {} · {} · {} s measured after {} s of warm-up</p>\n",
        escaped(&shortened(&identity::target(&document.broker), TITLE_SHOWN_MAX)),
        escaped(&backend.unwrap_or_default()),
        escaped(&shortened(&document.tool_version, TITLE_SHOWN_MAX)),
        calendar::utc(document.started_unix_ms),
        units::significant_trimmed(document.throughput.wall_s),
        units::significant_trimmed(document.warm_up_s),
    )
}

/// Returns the data check's result and then the caveats as HTML, the most serious first.
fn caveats(document: &RunReport) -> Vec<String> {
    let validity = &document.validity;
    let text = |text: &str| escaped(&shortened(text, REASON_SHOWN_MAX));
    let labelled = |label: &str, reason: &str| format!("<strong>{label}</strong>: {}", text(reason));

    let mut items = vec![check_sentence(document)];
    items.extend(document.partial_reason().map(|reason| labelled("The results are partial", &reason)));
    let noise = validity::noise_sentence(document);
    if let Some(noise) = &noise {
        items.push(labelled("Noisy", noise));
    } else {
        let reasons = validity::labelled_reasons(document).take(REASONS_SHOWN_MAX);
        items.extend(
            reasons.map(|(label, reason)| labelled(&(label[..1].to_uppercase() + &label[1..]), reason)),
        );
    }
    items.extend(document.slo_lines().take(REASONS_SHOWN_MAX).map(|line| format!("SLO {}", text(&line))));

    if let Some(warning) = document.generator.bottleneck_warning() {
        items.push(labelled("Generator-bound", warning));
    } else if let Some(share) = validity.generator_ceiling_share.filter(|_| validity.generator_bound) {
        items.push(format!(
            "<strong>Generator-bound</strong>: the run reached {} of the load generator's maximum against a null broker",
            figure("validity.generator_ceiling_share", share, &units::percent(share))
        ));
    }
    if noise.is_none() && validity.others_share.is_some_and(|others| others >= OTHERS_SHARE_MAX) {
        items.push(labelled("Disturbed", "other processes competed for the CPUs"));
    }
    items.extend(document.caveats().iter().map(|caveat| labelled("Note", caveat)));
    items
}

/// Lists each of the HTML `items` once, and folds those that exceed [`CAVEAT_WORDS_MAX`].
fn caveat_list(items: &[String]) -> String {
    let (mut shown, mut more, mut words) = (String::new(), String::new(), 0);
    for (_, item) in items.iter().enumerate().filter(|(at, item)| !items[..*at].contains(item)) {
        words += item.split_whitespace().count();
        let list = if words <= CAVEAT_WORDS_MAX { &mut shown } else { &mut more };
        let _ = write!(list, "<li>{item}</li>");
    }

    if !more.is_empty() {
        more = format!("<details><summary>More caveats</summary><ul>{more}</ul></details>");
    }
    format!("<ul>{shown}</ul>{more}")
}

/// Renders the folded measurements behind the verdict, with advice for a noisy or invalid run.
pub(super) fn validity_details(document: &RunReport) -> String {
    let validity = &document.validity;
    let mut items = vec![plan_sentence(document)];
    if let (Some(steal), Some(others)) = (validity.steal_share, validity.others_share) {
        items.push(format!(
            "Other processes and kernel threads used {} of the CPU time. CPU steal time was {}.",
            figure("validity.others_share", others, &share(others)),
            figure("validity.steal_share", steal, &share(steal)),
        ));
    }
    if document.is_noisy() {
        let reasons = validity.reasons.iter().take(REASONS_SHOWN_MAX);
        items.extend(reasons.map(|reason| escaped(&shortened(reason, REASON_SHOWN_MAX))));
    }
    let other_counts = document.check.other_counts();
    if !other_counts.is_empty() {
        items.push(format!("Other records: {}.", other_counts.join(", ")));
    }
    let delay = validity.send_delay.iter().flat_map(SendDelay::lines).take(REASONS_SHOWN_MAX);
    items.extend(delay.map(|line| escaped(&shortened(&line, REASON_SHOWN_MAX))));

    let mut out = format!("<ul class=\"notes\"><li>{}</li></ul>\n", items.join("</li><li>"));
    let Some(rest) = validity::rest(document) else { return shell::folded("Validity", &out) };
    rest_of(&mut out, &rest);
    shell::folded("Validity, usable results and next steps", &out)
}

/// Renders the usable results of an invalid run and the suggested next steps.
fn rest_of(out: &mut String, rest: &InvalidRunAdvice) {
    out.push_str("<div class=\"rest\">");
    if !rest.holds.is_empty() {
        let holds: String = rest.holds.iter().map(|line| format!("<li>{}</li>", escaped(line))).collect();
        let _ = write!(out, "<div><h3>Usable results</h3><ul>{holds}</ul></div>");
    }
    let next = |(why, command): &(String, String)| {
        format!("<li>{}:<br><code>{}</code></li>", escaped(why), facts::command(command))
    };
    let next: String = rest.next.iter().map(next).collect();
    let _ = writeln!(out, "<div><h3>What to do next</h3><ul>{next}</ul></div></div>");
}

fn plan_sentence(document: &RunReport) -> String {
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
    format!(
        "{opening}: {late} of sends were late, {achieved} of the planned rate was reached{}.",
        validity.in_flight_note()
    )
}

/// Formats a percentage with two decimals, because tenths of a percent matter for late sends.
fn share(share: f64) -> String {
    format!("{:.2} %", share * 100.0)
}

fn check_sentence(document: &RunReport) -> String {
    let check = &document.check;
    let count = |key: &str, value: u64| figure(&format!("check.{key}"), value, &units::grouped(value));
    match check.verdict {
        CheckVerdict::Passed => format!(
            "{} passed: {} records sent, {} acknowledged, {} {}{}; \
             {} lost, {} duplicate, {}, {} corrupt.",
            term("Data check", "Data check"),
            count("sent", check.sent),
            count("acked", check.acked),
            count("read", check.found.read),
            document.verified_property(),
            repeated_reads_note(document),
            count("lost", check.found.lost),
            count("duplicate", check.found.duplicate),
            document.order_result(&count("reordered", check.found.reordered)),
            count("corrupt", check.found.corrupt),
        ),
        CheckVerdict::Failed => format!(
            "<strong>Data check failed</strong>: of {} acknowledged records {} were lost, {} duplicate, {}, {} corrupt.",
            count("acked", check.acked),
            count("lost", check.found.lost),
            count("duplicate", check.found.duplicate),
            document.order_result(&count("reordered", check.found.reordered)),
            count("corrupt", check.found.corrupt),
        ),
        CheckVerdict::NotChecked if check.is_incomplete() => format!(
            "<strong>Data check incomplete</strong>: {} records sent and {} read back without a fault{}, but not every \
             record could be verified.",
            count("sent", check.sent),
            count("read", check.found.read),
            repeated_reads_note(document),
        ),
        CheckVerdict::NotChecked => {
            format!("{} records were sent, but the data was not verified.", count("sent", check.sent))
        }
    }
}

/// A percentile's label, its JSON key and its accessor.
type LatencyTile = (&'static str, &'static str, fn(&Percentiles) -> Option<f64>);

const LATENCY_TILES: [LatencyTile; 3] =
    [("p50", "p50", |p| p.p50), ("p99", "p99", |p| p.p99), ("p99.9", "p999", |p| p.p999)];

fn tiles(out: &mut String, document: &RunReport) {
    out.push_str("<dl class=\"tiles\">\n");
    rate_tile(out, "Throughput in", "throughput", Some(&document.throughput));
    let response = document.produce.response_us.as_ref();
    let service = document.produce.service_us.as_ref();
    for (name, suffix, of) in LATENCY_TILES {
        let service = service
            .and_then(|p| Some(figure(&format!("produce.service_us.{suffix}"), of(p)?, &latency(of(p)?))));
        let note = service
            .map_or_else(|| "from the scheduled send".to_string(), |shown| format!("service time {shown}"));
        latency_tile(
            out,
            &format!("Produce {name}"),
            &format!("produce.response_us.{suffix}"),
            response.map(of),
            &note,
        );
    }
    rate_tile(out, "Throughput out", "throughput_read", document.throughput_read.as_ref());
    for (name, suffix, of) in LATENCY_TILES {
        let figures = document.end_to_end_us.as_ref().map(of);
        latency_tile(
            out,
            &format!("End to end {name}"),
            &format!("end_to_end_us.{suffix}"),
            figures,
            "scheduled send to consumer",
        );
    }
    out.push_str("</dl>\n");
}

fn drain_tiles(out: &mut String, drain: &BacklogDrain, drained: &Rates, produced: &Rates) {
    out.push_str("<dl class=\"tiles\">\n");
    rate_tile(out, "Drain rate", "catch_up", Some(drained));
    match drain.time_s {
        Some(time_s) => {
            let time = figure("drain.time_s", time_s, &units::significant(time_s));
            tile(
                out,
                "Drain time",
                &format!("{time} <small>s</small>"),
                &format!("for {}", units::bytes(drained.bytes)),
            );
        }
        None => empty_tile(out, "Drain time", "unfinished; needs a longer run"),
    }

    match drain.source.zip(drain.disk_read_ratio) {
        Some((source, ratio)) => {
            let ratio = figure("drain.disk_read_ratio", ratio, &format!("{ratio:.2}"));
            tile(out, "Read from", source.label(), &format!("{ratio} bytes of disk reads per byte"));
        }
        None => empty_tile(out, "Read from", "unknown"),
    }
    rate_tile(out, "Throughput in", "throughput", Some(produced));

    for (name, suffix, of) in &LATENCY_TILES[..2] {
        for (period, figures) in drain.periods() {
            let key = format!("drain.produce_{period}_us.{suffix}");
            let note = format!("scheduled {period} the drain");
            latency_tile(out, &format!("Produce {name} {period}"), &key, figures.as_ref().map(of), &note);
        }
    }
    out.push_str("</dl>\n");
}

/// Renders a tile from HTML.
fn tile(out: &mut String, name: &str, value: &str, note: &str) {
    let _ = writeln!(out, "<div class=\"tile\"><dt>{name}</dt><dd>{value}</dd><p>{note}</p></div>");
}

fn rate_tile(out: &mut String, name: &str, key: &str, rates: Option<&Rates>) {
    let Some(rates) = rates else {
        return empty_tile(out, name, "no consumers");
    };
    let _ = writeln!(
        out,
        "<div class=\"tile\"><dt>{}</dt><dd>{} <small>MB/s</small></dd><p>{} records/s</p></div>",
        term("Throughput", name),
        figure(&format!("{key}.mb_per_s"), rates.mb_per_s, &units::significant(rates.mb_per_s)),
        figure(
            &format!("{key}.records_per_s"),
            rates.records_per_s,
            &units::grouped(rates.records_per_s.round() as u64)
        ),
    );
}

/// Renders a latency tile. `figure_us` is `None` if the latency was not measured, and `Some(None)` if it has too few
/// samples.
fn latency_tile(out: &mut String, name: &str, key: &str, figure_us: Option<Option<f64>>, note: &str) {
    let us = match figure_us {
        None => return empty_tile(out, name, "not measured"),
        Some(None) => return empty_tile(out, name, "too few samples"),
        Some(Some(us)) => us,
    };
    let shown = latency(us);
    let (number, unit) = shown.split_once(' ').unwrap_or((&shown, ""));
    let name = term(if name.starts_with("End") { "End to end" } else { "Response time" }, name);
    tile(out, &name, &format!("{} <small>{unit}</small>", figure(key, us, number)), note);
}

fn latency(us: f64) -> String {
    units::latency((us * 1e3).round() as u64)
}

fn empty_tile(out: &mut String, name: &str, why: &str) {
    let _ = writeln!(out, "<div class=\"tile\"><dt>{name}</dt><dd class=\"none\">–</dd><p>{why}</p></div>");
}
