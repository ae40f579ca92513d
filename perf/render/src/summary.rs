//! Formats the summary that `ringlog bench` prints at the end of a run: the answer, the main figures, the verdict and
//! the warnings that call for action. The page has everything else.

use std::fmt::Write;

use report::assess::question::Question;
use report::assess::validity;
use report::broker::attribution::LatencyCause;
use report::run::data::{CheckVerdict, OTHERS_SHARE_MAX};
use report::run::document::Validity;
use report::{Run, RunReport};
use text::{terminal, units};

use crate::answer::{answer, bottleneck};
use crate::lines::{headings, line, row};
use crate::{cluster, faults, groups};

/// Prints [`summary`] to standard output.
pub fn print_summary(run: &Run) {
    terminal::print(&summary(run));
}

/// Formats the summary of a run.
pub fn summary(run: &Run) -> String {
    let document = &run.document;
    let mut out = String::new();
    line(&mut out, &format!("{}.", answer(document)));

    latencies(&mut out, document);
    drain(&mut out, document);
    groups::summary(&mut out, document);
    faults::summary(&mut out, document);
    throughput(&mut out, document);
    if let Some(transactions) = &document.transactions {
        line(&mut out, &format!("transactions: {}", transactions.sentence()));
    }

    causes(&mut out, document);
    shares(&mut out, document);
    generator_ceiling(&mut out, &document.validity);

    check(&mut out, document);
    verdict(&mut out, document);
    for note in document.broker_notes().into_iter().chain(document.caveats()) {
        line(&mut out, &format!("note: {note}"));
    }

    // No command removes steal time, which most virtual machines have.
    let advice = validity::rest(document).filter(|_| !validity::is_only_steal(document));
    out.extend(advice.and_then(|advice| advice.next.first().map(validity::next_text)));
    out
}

fn latencies(out: &mut String, document: &RunReport) {
    headings(out);

    let produce = document.produce.response_us;
    // Fetch latency includes the long-poll wait, so it is of interest only if nothing is produced.
    let fetch = document.fetch_us.filter(|_| produce.is_none());
    for (name, figures) in [("produce", produce), ("end_to_end", document.end_to_end_us), ("fetch", fetch)] {
        if let Some(figures) = figures {
            row(out, name, figures, "");
        }
    }
}

fn drain(out: &mut String, document: &RunReport) {
    let Some(drain) = document.drain else { return };

    for (period, figures) in drain.periods() {
        let Some(figures) = figures else { continue };
        row(out, &format!("{period}_drain"), figures, "");
    }
    if drain.time_s.is_none() && !document.partial {
        line(out, "note: raise --duration to let the drain finish");
    }
}

fn throughput(out: &mut String, document: &RunReport) {
    let catch_up = document.catch_up.filter(|_| document.drain.is_none());
    let directions =
        [("in", Some(document.throughput)), ("out", document.throughput_read), ("catch-up", catch_up)];
    let rates: Vec<String> = directions
        .into_iter()
        .filter_map(|(name, rates)| Some(format!("{} MB/s {name}", units::significant(rates?.mb_per_s))))
        .collect();
    let compressed = if document.compression_ratio.is_some() { " (uncompressed)" } else { "" };

    let seconds = document.throughput.wall_s;
    let durability = document.durability.displayed();
    line(out, &format!("throughput {}{compressed} over {seconds:.1} s · {durability}", rates.join(", ")));
}

/// Appends what explains the figures: the cluster, the bottleneck and the cause of the highest latency.
fn causes(out: &mut String, document: &RunReport) {
    // The run's header has already described local brokers.
    if document.remote.is_some() {
        line(out, &format!("cluster: {}", document.cluster_sentence()));
    }
    if let Some(bottleneck) = bottleneck(document) {
        line(out, &bottleneck);
    }
    if document.question() == Question::Fault {
        return;
    }

    let leader_change = document.failover.as_ref().map(cluster::failover);
    for sentence in cluster::replication(document).into_iter().chain(leader_change) {
        line(out, &sentence);
    }

    let worst = document.attribution.as_ref().and_then(|attribution| attribution.intervals.first());
    if let Some(worst) = worst.filter(|worst| worst.cause != LatencyCause::Unexplained) {
        let broker = worst.broker.map(|id| format!(" on broker {id}")).unwrap_or_default();
        let peak = format!("{} at {}", worst.peak.response(), worst.peak.period());
        line(out, &format!("slowest request: {peak}, from {}{broker}", worst.cause.name()));
    }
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
        (document.load.groups > 1 && document.per_group.is_empty(), "each consumer group reads every record"),
        (!document.per_group.is_empty(), "each group's reads count"),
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
            format!(" · other processes used {} of the CPU time", units::percent(others))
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
