//! What is known about a run, and which figures decide for its load.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// A condition that qualifies a figure. The most serious comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reason {
    /// Records were lost, duplicated, reordered or corrupted.
    DataCheckFailed,
    /// The run has too few samples for the percentile.
    TooFewSamples,
    /// The broker was saturated, so its latency measures a queue.
    Saturated,
    /// The rate depended on the broker's own speed.
    OwnRate,
    /// The acknowledged rate differed from the planned rate.
    MissedRate,
    /// Followers left the ISR, or their lag grew.
    ReplicasBehind,
    /// The consumers' backlog grew.
    ConsumersBehind,
    /// The latency is no larger than the error between the workers' clocks.
    WithinClockError,
    /// The run is invalid for another cause than noise, such as failed requests.
    Invalid,
    /// The broker is a JVM that may still have been compiling its hot code.
    ColdJvm,
    /// The load generator was the bottleneck.
    GeneratorLimited,
    /// A run of the candidate lacks a value that its baseline has, for example because it never recovered.
    MissingValue,
}

impl Reason {
    /// States the condition as a clause.
    pub fn words(self) -> &'static str {
        match self {
            Reason::DataCheckFailed => "a data check failed",
            Reason::TooFewSamples => "the runs have too few samples",
            Reason::Saturated => "a broker was saturated",
            Reason::OwnRate => "each side ran at its own rate",
            Reason::MissedRate => "a side missed the planned rate",
            Reason::ReplicasBehind => "replicas fell behind",
            Reason::ConsumersBehind => "consumers fell behind",
            Reason::WithinClockError => "the latency is within the clock error",
            Reason::Invalid => "too many runs were invalid",
            Reason::ColdJvm => "a JVM was still warming up",
            Reason::GeneratorLimited => "the load generator was the bottleneck",
            Reason::MissingValue => "a run of the candidate has no value",
        }
    }
}

/// How the load chose its rate.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum LoadShape {
    /// An open loop at a given rate.
    #[default]
    FixedRate,
    /// An open loop at a share of the broker's own maximum.
    ShareOfMax,
    /// Producers send as fast as the broker responds.
    ClosedLoop,
    /// The load has no producers.
    ReadOnly,
}

/// The interference that a run suffered. Amounts that are too small to matter are zero.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub struct Noise {
    /// The share of the sends that were late.
    pub late_share: f64,
    /// The longest send delay, if it was measured.
    pub delay_max_us: Option<f64>,
    /// The largest share of the measurement for which steal time may have stopped the broker.
    pub stalled_share: f64,
    /// The length of the measurement.
    pub wall_s: f64,
}

impl Noise {
    /// Whether the run had neither late sends nor steal time.
    pub fn is_none(&self) -> bool {
        self.late_share == 0.0 && self.stalled_share == 0.0
    }
}

/// The facts about one run that verdicts depend on.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct RunFacts {
    /// How the load chose its rate.
    pub load: LoadShape,
    /// Whether the run has a p99 of its end-to-end latency.
    pub has_end_to_end: bool,
    /// Whether consumers drained a backlog during the run.
    pub drains: bool,
    /// Whether faults were injected during the measurement, and their effect was measured.
    pub has_timed_faults: bool,
    /// The conditions of the whole run. Each qualifies only some kinds of figures.
    pub conditions: BTreeSet<Reason>,
    /// The interference that the run suffered.
    pub noise: Noise,
    /// The bound on the error of end-to-end latency, if several hosts generated the load.
    pub clock_error_us: Option<f64>,
}

impl RunFacts {
    /// Whether the run has this condition.
    pub fn has(&self, condition: Reason) -> bool {
        self.conditions.contains(&condition)
    }
}

/// Whether most of these runs or pairs have a condition. One odd run among several never makes it usual.
pub fn is_usual<T>(all: &[T], applies: impl Fn(&T) -> bool) -> bool {
    2 * all.iter().filter(|one| applies(one)).count() > all.len()
}

/// Returns the names of the metrics that decide between these sides, each given by its runs. The first is the one to
/// show. A condition counts only if most runs of a side have it.
///
/// At a fixed rate that every side reaches, throughput mostly reflects the schedule, so it comes last. In a closed
/// loop, latency reflects only the queue that the load itself keeps.
pub fn deciding_metrics(sides: &[Vec<RunFacts>]) -> Vec<&'static str> {
    let any = |applies: &dyn Fn(&RunFacts) -> bool| sides.iter().any(|runs| is_usual(runs, applies));
    let all = |applies: &dyn Fn(&RunFacts) -> bool| !any(&|run| !applies(run));
    if all(&|run| run.load == LoadShape::ReadOnly) {
        return vec!["throughput_read"];
    }

    // Faster producers are no gain if the consumers do not read their records.
    let consumers_lag = any(&|run| run.has(Reason::ConsumersBehind));
    let delivered = if consumers_lag { "throughput_read" } else { "throughput" };
    let is_open_loop = !any(&|run| run.load == LoadShape::ClosedLoop);

    // The percentiles of a whole run depend on how much of it the outage took.
    if all(&|run| run.has_timed_faults) {
        return vec!["pause", if is_open_loop { "degraded_p99" } else { delivered }];
    }

    let is_rate_fixed =
        all(&|run| run.load == LoadShape::FixedRate && !run.has(Reason::MissedRate)) && !consumers_lag;
    let has_end_to_end = is_open_loop && all(&|run| run.has_end_to_end);

    let metrics = [
        (delivered, !is_rate_fixed),
        ("produce_p99", is_open_loop),
        ("produce_p50", is_open_loop),
        ("end_to_end_p99", has_end_to_end),
        ("end_to_end_p50", has_end_to_end),
        ("catch_up", all(&|run| run.drains)),
        (delivered, is_rate_fixed),
    ];
    metrics.into_iter().filter_map(|(name, decides)| decides.then_some(name)).collect()
}
