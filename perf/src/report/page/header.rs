//! Renders the page header: the workload, the verdict and the key results.

use std::fmt::Write;

use super::facts::{self, shortened, term};
use super::html::{escaped, figure};
use crate::report::assessment::Severity;
use crate::report::data::{CheckVerdict, OTHERS_SHARE_MAX};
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

/// Renders the title, the verdict with its reasons, and the key results.
pub(super) fn header(document: &RunReport) -> String {
    let mut out = String::new();
    let badge = |(severity, label): (Severity, &str)| {
        format!("<span class=\"badge {}\">{label}</span>", severity.class())
    };
    let badges: Vec<String> = document.badges().into_iter().map(badge).collect();
    let _ = write!(
        out,
        "<header>\n<div>\n<p class=\"over\">Ringlog bench</p>\n<h1>{}</h1>\n\
         <p class=\"sub\">Target <strong>{}</strong> · generator {}</p>\n<p class=\"sub\">{} · {} s measured after {} s of \
         warm-up · machine <code>{}</code></p>\n<p class=\"sub\">{}</p>\n<p class=\"sub\"><strong>{}</strong> · {}</p>\n\
         </div>\n<div>{}</div>\n</header>\n",
        escaped(&shortened(&identity::title(&document.workload, &document.broker), TITLE_SHOWN_MAX)),
        escaped(&shortened(&identity::target(&document.broker), TITLE_SHOWN_MAX)),
        escaped(&shortened(&document.tool_version, TITLE_SHOWN_MAX)),
        calendar::utc(document.started_unix_ms),
        units::significant_trimmed(document.throughput.wall_s),
        units::significant_trimmed(document.warm_up_s),
        escaped(&document.machine.hardware_id),
        escaped(&load_words(document)),
        term("Durability", &escaped(document.durability.displayed())),
        escaped(&broker_words(document)),
        term("Validity", &badges.join(" ")),
    );
    verdict(&mut out, document);
    tiles(&mut out, document);
    out
}

fn broker_words(document: &RunReport) -> String {
    let Some(cluster) = &document.remote else {
        let backend =
            document.broker.io_backend.as_ref().map(|name| format!("{name} · ")).unwrap_or_default();
        return format!("{backend}buffers {}", document.broker.buffers_text());
    };
    let [replicas, in_sync, ..] = cluster.topic.rows().map(|(name, value)| format!("{name} {value}"));
    format!("{replicas} · {in_sync}")
}

fn consumers(document: &RunReport) -> String {
    let consumers = units::counted(document.load.consumers.into(), "consumer");
    match document.consumer_groups {
        Some(_) => {
            format!("{} of {consumers}", units::counted(document.load.groups.into(), "committing group"))
        }
        None if document.share_groups.is_some() => {
            format!("{} of {consumers}", units::counted(document.load.groups.into(), "share group"))
        }
        None => consumers,
    }
}

fn load_words(document: &RunReport) -> String {
    let load = &document.load;
    format!(
        "{} · {} records in {} batches, {} · {} · {} · {}{}{}",
        load.arrivals.label(),
        units::bytes(load.record_bytes),
        units::bytes(load.batch_bytes),
        if load.compression == "none" { "uncompressed" } else { &load.compression },
        load.layout(),
        units::counted(load.producers.into(), "producer"),
        consumers(document),
        load.extras(),
        if load.rtt_ms > 0.0 {
            format!(" · {} ms added to each round trip", load.rtt_ms)
        } else {
            String::new()
        },
    )
}

fn verdict(out: &mut String, document: &RunReport) {
    let validity = &document.validity;
    let class =
        document.badges().iter().map(|(severity, _)| *severity).fold(Severity::Good, Ord::max).class();
    let _ =
        write!(out, "<div class=\"why {class}\">{} {}", plan_sentence(document), check_sentence(document));
    let other_counts = document.check.other_counts();
    if !other_counts.is_empty() {
        let _ = write!(out, " Other records: {}.", other_counts.join(", "));
    }
    if let Some(share) = validity.generator_ceiling_share.filter(|_| validity.generator_bound) {
        let _ = write!(
            out,
            " <strong>Generator-bound</strong>: the run reached {} of the load generator's maximum \
             against a null broker, so the generator may be limiting the results.",
            figure("validity.generator_ceiling_share", share, &units::percent(share))
        );
    }
    if let (Some(steal), Some(others)) = (validity.steal_share, validity.others_share) {
        let _ = write!(
            out,
            " {}Other processes and kernel threads used {} of the CPU time. CPU steal time was {}.",
            if others >= OTHERS_SHARE_MAX { "<strong>Disturbed</strong>: " } else { "" },
            figure("validity.others_share", others, &share(others)),
            figure("validity.steal_share", steal, &share(steal)),
        );
    }
    if let Some(warning) = document.generator.bottleneck_warning() {
        let _ = write!(out, " <strong>Generator-bound</strong>: {warning}.");
    }
    if let Some(reason) = document.partial_reason() {
        let _ = write!(
            out,
            " <strong>The results are partial</strong>: {}.",
            escaped(&shortened(&reason, REASON_SHOWN_MAX))
        );
    }
    let caveats = document.caveats().into_iter().map(|caveat| format!("Note: {caveat}"));
    let slos = document.slo_lines().take(REASONS_SHOWN_MAX).map(|line| format!("SLO {line}"));
    let delay = validity.send_delay.iter().flat_map(SendDelay::lines).take(REASONS_SHOWN_MAX);
    let items =
        validity.reasons.iter().take(REASONS_SHOWN_MAX).cloned().chain(slos).chain(delay).chain(caveats);
    let items: String =
        items.map(|item| format!("<li>{}</li>", escaped(&shortened(&item, REASON_SHOWN_MAX)))).collect();
    if !items.is_empty() {
        let _ = write!(out, "<ul>{items}</ul>");
    }
    out.push_str("</div>\n");
    if let Some(rest) = validity::rest(document) {
        rest_of(out, &rest);
    }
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
        "<strong>This run is invalid</strong>"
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
    let mark = document
        .saturation()
        .map(|evidence| format!("<strong title=\"{evidence}\">broker saturated</strong> · "))
        .unwrap_or_default();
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
            &format!("{mark}{note}"),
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
            &format!("{mark}scheduled send to consumer"),
        );
    }
    out.push_str("</dl>\n");
}

fn rate_tile(out: &mut String, name: &str, key: &str, rates: Option<&Rates>) {
    let Some(rates) = rates else {
        return empty_tile(out, name, "no consumers");
    };
    let _ = writeln!(
        out,
        "<div class=\"tile\"><dt>{}</dt><dd>{} <small>MB/s</small></dd><p>{} records/s · {} MiB/s</p></div>",
        term("Throughput", name),
        figure(&format!("{key}.mb_per_s"), rates.mb_per_s, &units::significant(rates.mb_per_s)),
        figure(
            &format!("{key}.records_per_s"),
            rates.records_per_s,
            &units::grouped(rates.records_per_s.round() as u64)
        ),
        figure(&format!("{key}.mib_per_s"), rates.mib_per_s, &units::significant(rates.mib_per_s)),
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
    let _ = writeln!(
        out,
        "<div class=\"tile\"><dt>{name}</dt><dd>{} <small>{unit}</small></dd><p>{note}</p></div>",
        figure(key, us, number)
    );
}

fn latency(us: f64) -> String {
    units::latency((us * 1e3).round() as u64)
}

fn empty_tile(out: &mut String, name: &str, why: &str) {
    let _ = writeln!(out, "<div class=\"tile\"><dt>{name}</dt><dd class=\"none\">–</dd><p>{why}</p></div>");
}
