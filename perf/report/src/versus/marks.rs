//! Summarizes the conditions of one side's runs as *marks*: a few words that stand next to the side's figure.

use text::units;

use super::document::{ENDED_EARLY, FAILED, SlotDocument};
use crate::judge::Reason;
use crate::run::data::DurabilityMode;

/// What a mark is rendered from.
#[derive(Clone, Copy)]
enum MarkedBy {
    /// A reason that also decides whether figures are comparable.
    Reason(Reason),
    /// A condition that only informs the reader.
    Condition(fn(&SlotDocument) -> bool),
}

/// A mark's text, the runs that get it, and its explanation.
type Mark = (&'static str, MarkedBy, &'static str);

const SATURATED: &str = "saturated";
const BACKLOG: &str = "growing backlog";

/// The only mark that depends on the figure, with its explanation.
const NO_VALUE: (&str, &str) = (
    "no value",
    "The figure omits runs that lack it, for example because they never recovered or were not fully checked.",
);

const MARKS: [Mark; 21] = [
    (FAILED, MarkedBy::Condition(|slot| slot.verdict == FAILED), "The run has no result."),
    (
        "retried",
        MarkedBy::Condition(|slot| slot.tries > 1 && slot.verdict != FAILED),
        "The first attempt gave no result, for example because a broker crashed.",
    ),
    (
        "DATA CHECK FAILED",
        MarkedBy::Reason(Reason::DataCheckFailed),
        "Records were lost, duplicated, reordered or corrupted.",
    ),
    (
        "durability unknown",
        MarkedBy::Condition(|slot| {
            matches!(slot.conditions.durability, Some(DurabilityMode::Unknown { .. }))
        }),
        "The broker did not report whether it flushes before it acknowledges, so the two sides may not have done the \
         same work.",
    ),
    (
        "throttled",
        MarkedBy::Condition(|slot| slot.conditions.throttled),
        "A client quota limited the run, so the figure does not show what the broker can do. Raise or remove the quota.",
    ),
    (
        SATURATED,
        MarkedBy::Reason(Reason::Saturated),
        "The broker missed the planned rate, kept or drained a queue from the warm-up, or used nearly all of its CPU \
         time. Its latency measures a queue, so it is not comparable.",
    ),
    (
        "disk limit",
        MarkedBy::Condition(|slot| slot.conditions.disk_limited),
        "A broker's disk limited the run. Choose a faster volume with --remote-dir or --data.",
    ),
    (
        "epoll",
        MarkedBy::Condition(|slot| slot.conditions.epoll),
        "Ringlog used epoll, its fallback where io_uring is not available. See ringlog doctor on the broker's host.",
    ),
    (
        "host warning",
        MarkedBy::Condition(|slot| slot.conditions.host_warning),
        "A broker host failed a check of ringlog doctor, or stores the data on its root volume.",
    ),
    (
        BACKLOG,
        MarkedBy::Condition(|slot| slot.conditions.backlog.is_some()),
        "Records were durable in the journal, but copying them to segments was postponed. Throughput can halve at \
         the backlog's limit, unless retention deletes the records first.",
    ),
    (
        "replicas behind",
        MarkedBy::Reason(Reason::ReplicasBehind),
        "Followers left the ISR or lagged increasingly, so latency and CPU time are not comparable.",
    ),
    (
        "consumers behind",
        MarkedBy::Reason(Reason::ConsumersBehind),
        "The consumers' backlog grew, so latency and CPU time are not comparable.",
    ),
    (
        ENDED_EARLY,
        MarkedBy::Condition(|slot| slot.conditions.ended_early),
        "The run reached its limit of written bytes, so its figures cover a shorter time.",
    ),
    (
        "not steady",
        MarkedBy::Condition(|slot| slot.conditions.not_steady),
        "Throughput differed by more than 20 % between the first and last third of the run.",
    ),
    (
        "generator saturated",
        MarkedBy::Reason(Reason::GeneratorLimited),
        "The load generator was the bottleneck, so the broker may be faster.",
    ),
    (
        "cold JVM",
        MarkedBy::Reason(Reason::ColdJvm),
        "The JVM may still have been compiling. Raise --broker-warmup.",
    ),
    (
        "records expired",
        MarkedBy::Condition(|slot| slot.conditions.records_expired),
        "Retention deleted some records before the consumers read them.",
    ),
    (
        "partly checked",
        MarkedBy::Condition(|slot| slot.conditions.check_incomplete),
        "The data check did not cover every record.",
    ),
    (
        "partly monitored",
        MarkedBy::Condition(|slot| !slot.conditions.monitoring_notes.is_empty()),
        "The ISR, the journal backlog or a host could not be observed, so another mark may be missing.",
    ),
    (
        "noisy",
        MarkedBy::Condition(|slot| slot.conditions.only_disturbed),
        "CPU steal time or late sends may have worsened the run's figure.",
    ),
    (
        "invalid",
        MarkedBy::Reason(Reason::Invalid),
        "The run's report gives the reason, such as a missed rate or failed requests.",
    ),
];

/// Returns the marks for one figure of one side's runs.
pub fn of(runs: &[&SlotDocument], is_latency: bool) -> Vec<String> {
    // Saturation is the purpose of a closed loop, and does not qualify its throughput.
    let expects_saturation = !is_latency && runs.iter().any(|slot| slot.conditions.closed_loop);
    let mark = |&(text, marked_by, _): &Mark| {
        let applies = |slot: &SlotDocument| match marked_by {
            MarkedBy::Reason(reason) => slot.facts().has(reason),
            MarkedBy::Condition(applies) => applies(slot),
        };
        let count = runs.iter().filter(|slot| applies(slot)).count();
        let share = if count < runs.len() { format!(" in {count} of {}", runs.len()) } else { String::new() };
        let duration = if text == BACKLOG { backlog_duration(runs) } else { String::new() };
        (count > 0 && !(text == SATURATED && expects_saturation)).then(|| format!("{text}{share}{duration}"))
    };
    MARKS.iter().filter_map(mark).collect()
}

/// Returns the mark for runs that have a result but lack the figure `name`.
pub(super) fn without_value(runs: &[&SlotDocument], name: &str) -> Option<String> {
    let finished = runs.iter().filter(|slot| slot.verdict != FAILED);
    let count = finished.filter(|slot| slot.values.get(name).copied().flatten().is_none()).count();
    (count > 0).then(|| format!("{} in {count} of {}", NO_VALUE.0, runs.len()))
}

fn backlog_duration(runs: &[&SlotDocument]) -> String {
    match runs.iter().filter_map(|slot| slot.conditions.backlog?.limit_in_s).min() {
        None => String::new(),
        Some(0) => " (at its limit)".to_string(),
        Some(seconds) => format!(" (lasts up to {})", units::about(seconds as f64)),
    }
}

/// Returns each kind of mark among `used` once, with its explanation.
pub fn legend(used: &[&str]) -> Vec<(&'static str, &'static str)> {
    let all = MARKS.iter().map(|&(text, _, meaning)| (text, meaning)).chain([NO_VALUE]);
    all.filter(|(text, _)| used.iter().any(|mark| mark.starts_with(*text))).collect()
}
