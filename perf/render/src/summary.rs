//! Formats the summary that `ringlog bench` prints at the end of a run.

use std::fmt::Write;

use report::assess::validity;
use report::broker::observed::ObservedBroker;
use report::host::disk::per_s;
use report::latency::figures::Percentiles;
use report::latency::quantile::{STANDARD_PERCENTILES, reportable_percentile_ns};
use report::run::data::{CheckVerdict, LatencySet, OTHERS_SHARE_MAX};
use report::run::document::{Transactions, Validity};
use report::traffic::groups::{ConsumerGroups, share_sentence};
use report::{Run, RunReport};
use text::{terminal, units};

use crate::cluster::sentences;

/// The maximum number of brokers that the summary lists. The HTML page lists more.
const LISTED_MAX: usize = 5;

/// Prints [`summary`] to standard output.
pub fn print_summary(run: &Run) {
    terminal::print(&summary(run));
}

/// Formats the figures, the verdict and its caveats, and for an invalid run one command to try. Diagnostics and
/// further advice are on the page.
pub fn summary(run: &Run) -> String {
    let mut out = figures(run);
    let document = &run.document;
    brokers(&mut out, document);
    sentences(document).iter().for_each(|sentence| line(&mut out, sentence));
    shares(&mut out, document);
    generator_ceiling(&mut out, &document.validity);

    verdict(&mut out, document);
    document
        .broker_notes()
        .into_iter()
        .chain(document.caveats())
        .for_each(|note| line(&mut out, &format!("note: {note}")));

    // No command removes steal time, which most virtual machines have.
    let advice = validity::rest(document).filter(|_| !validity::is_only_steal(document));
    out.extend(advice.and_then(|advice| advice.next.first().map(validity::next_text)));
    out
}

/// The start of [`summary`]: latencies, throughput and the data check. A percentile with too few samples is shown as
/// `-`.
pub fn figures(run: &Run) -> String {
    let mut out = String::new();
    let document = &run.document;
    table(&mut out, &run.latency);
    one_replica(&mut out, document);
    slowest_brokers(&mut out, document);
    for (name, figures, meaning) in document.transactions.iter().flat_map(Transactions::rows) {
        row(&mut out, name, figures, meaning);
    }
    for (_, name, figures, meaning) in document.consumer_groups.iter().flat_map(ConsumerGroups::rows) {
        row(&mut out, name, figures, meaning);
    }
    faults(&mut out, document);
    drain(&mut out, document);
    throughput(&mut out, document);
    if let Some(ratio) = document.compression_ratio {
        line(&mut out, &format!("compression ratio {ratio:.2} (throughput counts uncompressed bytes)"));
    }
    if let Some(transactions) = &document.transactions {
        line(&mut out, &format!("txn {}", transactions.sentence()));
    }
    if let Some(groups) = &document.consumer_groups {
        line(&mut out, &format!("groups: {}", groups.sentence()));
        groups.lag_sentence().iter().for_each(|lag| line(&mut out, &format!("lag: {lag}")));
    }
    if let Some(counts) = document.fetch_sessions {
        let [incremental, full, resets] =
            [counts.incremental_fetches, counts.full_fetches, counts.resets].map(units::grouped);
        line(
            &mut out,
            &format!("fetch sessions: {incremental} incremental fetches · {full} full · {resets} reset"),
        );
    }
    if let Some(stats) = &document.share_groups {
        line(&mut out, &format!("queue: {}", share_sentence(stats)));
    }
    sent_bytes(&mut out, document);
    disk(&mut out, document);
    line(&mut out, &document.limited_by().to_string());
    check(&mut out, document);
    out
}

/// Appends a line with control characters replaced by spaces, so that text from another host cannot control the
/// terminal.
fn line(out: &mut String, text: &str) {
    let _ = writeln!(out, " {}", text.replace(char::is_control, " "));
}

/// Describes the cluster, unless it is the single local broker that the run's header has already described.
fn brokers(out: &mut String, document: &RunReport) {
    if document.remote.is_none() && document.brokers.len() < 2 {
        return;
    }

    line(out, &format!("cluster: {}", document.cluster_sentence()));
    let brokers = document.brokers.iter().filter_map(ObservedBroker::sentence);
    brokers.take(LISTED_MAX).for_each(|sentence| line(out, &sentence));
}

fn table(out: &mut String, latency: &LatencySet) {
    let _ = write!(out, "{:10}", "");
    for rung in STANDARD_PERCENTILES {
        let _ = write!(out, "{:>9}", rung.label);
    }
    let _ = writeln!(out, "{:>9}  ms", "max");
    let rows = [
        ("response", &latency.produce_response, "planned→acked"),
        ("service", &latency.produce_service, "sent→acked"),
        ("end2end", &latency.end_to_end, "planned→read"),
    ];
    let fetch = ("fetch", &latency.fetch, "sent→received");
    let measured = rows.iter().any(|(_, histogram, _)| histogram.is_some());
    for (name, histogram, meaning) in rows.into_iter().chain((!measured).then_some(fetch)) {
        let Some(histogram) = histogram else { continue };
        let _ = write!(out, " {name:9}");
        for rung in STANDARD_PERCENTILES {
            let value = reportable_percentile_ns(histogram, rung)
                .map_or_else(|| "-".to_string(), units::milliseconds);
            let _ = write!(out, "{value:>9}");
        }
        let max = if histogram.is_empty() { "-".to_string() } else { units::milliseconds(histogram.max()) };
        let _ = writeln!(out, "{max:>9}  {meaning}");
    }
}

/// Appends the latency row of the single-replica baseline.
fn one_replica(out: &mut String, document: &RunReport) {
    let both = document.cluster.as_ref().and_then(|cluster| cluster.replication.as_ref());
    let Some(figures) = both.and_then(|both| both.without.response_us) else { return };
    row(out, "1 replica", figures, "planned→acked without replication");
}

fn slowest_brokers(out: &mut String, document: &RunReport) {
    if document.per_broker.len() < 2 {
        return;
    }
    let mut brokers: Vec<_> =
        document.per_broker.iter().filter_map(|b| Some((b, b.produce.response_us?))).collect();
    brokers.sort_by(|(_, a), (_, b)| b.mean.total_cmp(&a.mean));
    for (broker, response) in brokers.into_iter().take(LISTED_MAX) {
        let rate = units::significant(broker.throughput.mb_per_s);
        row(out, &format!("broker {}", broker.id), response, &format!("{rate} MB/s"));
    }
}

fn faults(out: &mut String, document: &RunReport) {
    let Some(faults) = &document.faults else { return };
    for (name, period) in faults.periods() {
        let rate = units::grouped(period.records_per_s.round() as u64);
        match period.response_us {
            Some(figures) => row(out, &name, figures, &format!("{} · {rate}/s", period.span())),
            None => line(out, &format!("{name:9} no records acknowledged in {}", period.span())),
        }
    }
    for (number, command) in (1..).zip(&faults.commands) {
        line(
            out,
            &format!("command {number} `{}` {} · {}", command.command, command.status(), command.recovery()),
        );
    }
}

fn drain(out: &mut String, document: &RunReport) {
    let Some((drain, rates)) = document.drain.zip(document.catch_up) else { return };

    for (period, figures) in drain.periods() {
        let Some(figures) = figures else { continue };
        row(out, period, figures, &format!("response {period} the drain"));
    }

    let advice = if drain.time_s.is_none() && !document.partial { "; raise --duration" } else { "" };
    line(out, &format!("{}{advice}", drain.sentence(&rates)));
}

fn row(out: &mut String, name: &str, figures: Percentiles, meaning: &str) {
    let cells = figures.ladder().into_iter().chain([Some(figures.max)]);
    let cell =
        |us: Option<f64>| us.map_or_else(|| "-".to_string(), |us| units::milliseconds((us * 1e3) as u64));
    let cells: String = cells.map(|us| format!("{:>9}", cell(us))).collect();
    let _ = writeln!(out, " {name:9}{cells}  {meaning}");
}

fn throughput(out: &mut String, document: &RunReport) {
    let durability = format!(" · {}", document.durability.displayed());
    let directions = [
        ("in", Some(document.throughput), durability.as_str()),
        ("out", document.throughput_read, ""),
        ("catch-up", document.catch_up.filter(|_| document.drain.is_none()), ""),
    ];

    for (name, rates, suffix) in directions {
        let Some(rates) = rates else { continue };
        let records = units::grouped(rates.records_per_s.round() as u64);
        let (mb, seconds) = (units::significant(rates.mb_per_s), rates.wall_s);
        line(out, &format!("{name:3} {mb} MB/s · {records} records/s over {seconds:.1} s{suffix}"));
    }
}

/// Appends how the brokers sent their bytes, unless they copied all of them.
fn sent_bytes(out: &mut String, document: &RunReport) {
    let sent = document.sent_bytes();
    if sent.sendmsg_zc > 0 || sent.spliced > 0 {
        line(out, &format!("broker sends: {}", sent.sentence()));
    }
}

fn disk(out: &mut String, document: &RunReport) {
    let Some(disk) = &document.disk else { return };
    let rate = |bytes| units::significant(per_s(bytes, disk.window_s) / 1e6);
    let times = disk
        .write_amplification
        .map_or_else(String::new, |times| format!(" · write amplification {}", units::significant(times)));
    let flush =
        disk.total.flush_us.map_or_else(String::new, |us| format!(", {} µs each", units::significant(us)));
    let _ = writeln!(
        out,
        " disk {} MB/s written, {} read · {} flushes/s{flush} · queue depth {}{times}",
        rate(disk.total.written_bytes),
        rate(disk.total.read_bytes),
        units::significant(per_s(disk.total.flushes, disk.window_s)),
        units::significant(disk.total.queue_depth),
    );
}

/// Explains in parentheses why more records were read than sent. Empty if there is nothing to explain.
pub(crate) fn repeated_reads_note(document: &RunReport) -> String {
    let verified = document.failover.as_ref().map(|failover| failover.lost.is_some());
    // If the second read of all records after a failover was incomplete, only the record counts show that it
    // happened.
    let read_again = (document.catch_up.is_none() || document.drain.is_some())
        && document.throughput.records > 0
        && document.check.found.read > document.check.sent.saturating_mul(document.load.groups.max(1).into());
    let causes = [
        (document.load.groups > 1, "each consumer group reads every record"),
        (
            document.catch_up.is_some() && document.drain.is_none(),
            "catch-up consumers read the preload repeatedly",
        ),
        (document.throughput.records == 0, "consumers read the preload repeatedly"),
        (verified == Some(true), "a second pass verified every record after the failover"),
        (
            verified == Some(false) && read_again,
            "an incomplete second pass read some records again after the failover",
        ),
    ];
    let causes: Vec<&str> = causes.iter().filter(|(applies, _)| *applies).map(|(_, text)| *text).collect();
    if causes.is_empty() || document.check.found.read <= document.check.sent {
        return String::new();
    }
    format!(" ({})", causes.join("; "))
}

fn check(out: &mut String, document: &RunReport) {
    let check = &document.check;
    let others: String = check.other_counts().iter().map(|count| format!(" · {count}")).collect();
    let incomplete = if check.is_incomplete() { " · data check incomplete" } else { "" };
    let counts = match check.verdict {
        CheckVerdict::NotChecked if !check.is_incomplete() && document.throughput_read.is_some() => {
            "not verified".to_string()
        }
        CheckVerdict::NotChecked if !check.is_incomplete() => "not read back".to_string(),
        _ => format!(
            "{} read{}{others} · {} lost · {} duplicate · {} · {} corrupt{incomplete}",
            units::grouped(check.found.read),
            repeated_reads_note(document),
            units::grouped(check.found.lost),
            units::grouped(check.found.duplicate),
            document.order_result(&units::grouped(check.found.reordered)),
            units::grouped(check.found.corrupt),
        ),
    };
    let _ = writeln!(out, " {} sent · {counts}", units::grouped(check.sent));
}

fn verdict(out: &mut String, document: &RunReport) {
    let qualifier = |(_, label): (_, &str)| match document.partial_reason() {
        Some(reason) if label == "PARTIAL" => {
            format!(" ({label}: {})", reason.replace(char::is_control, " "))
        }
        _ => format!(" ({label})"),
    };
    let qualifiers: String = document.badges().into_iter().skip(1).map(qualifier).collect();
    let others = document.validity.others_share.filter(|others| *others >= OTHERS_SHARE_MAX);
    let interference = match (validity::noise_sentence(document), others) {
        (Some(noise), _) => format!(": {noise}"),
        (None, Some(others)) => {
            format!(" · DISTURBED: other processes used {} of the CPU time", units::percent(others))
        }
        (None, None) => String::new(),
    };
    line(out, &format!("{}{qualifiers}{interference}", document.verdict_word()));

    if !document.is_noisy() {
        validity::labelled_reasons(document)
            .for_each(|(label, reason)| line(out, &format!("{label}: {reason}")));
    }
    document.slo_lines().for_each(|slo| line(out, &format!("slo {slo}")));
}

/// Appends the run's ratio to the load generator's maximum, which only `--floors` measures.
fn generator_ceiling(out: &mut String, validity: &Validity) {
    let Some((ceiling, share)) = validity.generator_ceiling_mb_per_s.zip(validity.generator_ceiling_share)
    else {
        return;
    };

    let mark = if validity.generator_bound { " · GENERATOR-BOUND" } else { "" };
    let share = units::percent(share);
    line(out, &format!("{share} of the load generator's maximum ({ceiling:.1} MB/s on a null broker){mark}"));
}

/// Appends the run's ratios to the hardware limits. `*` marks the tightest limit.
fn shares(out: &mut String, document: &RunReport) {
    for share in &document.share_of_floor {
        let _ = writeln!(
            out,
            " {:26} {:>8} {:4} · {:>5.2} × {} ({}){}",
            share.figure,
            units::significant(share.ours),
            share.unit.word(),
            share.ratio,
            share.floor,
            units::significant(share.limit),
            if share.binding { " *" } else { "" },
        );
    }
    // A run cannot beat a true limit, so other activity must have disturbed the limit's measurement.
    if document.share_of_floor.iter().any(|share| share.binding && share.share > 1.0) {
        let _ = writeln!(
            out,
            " floors are unreliable: a result exceeds its measured hardware limit; repeat on an idle machine"
        );
    }
}
