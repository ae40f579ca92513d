//! The contents of `curve.json`, and the results that are derived from its tested rates.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use text::quantity::DurationArg;
use text::{exit, units};

use super::point::{CurvePoint, LimitingFactor, PointLatency, RateStatus, rate_text};
use super::trials::CapacityRange;
use crate::RunReport;
use crate::assess::validity;
use crate::broker::backlog::BacklogGrowth;
use crate::latency::percentile::Percentile;
use crate::latency::quantile::{P50, P99, STANDARD_PERCENTILES};
use crate::run::data::{BrokerFacts, MachineFingerprint, SloResult};
use crate::run::document::Durability;
use crate::traffic::faults::FaultAction;

/// Schema version of `curve.json`. It is incremented when a key is removed or changes its meaning.
pub const CURVE_SCHEMA_VERSION: u32 = 1;

/// Maximum number of rates in one search or curve.
pub const POINTS_MAX: usize = 64;

/// The maximum number of percentiles to plot because a latency limit names them. Further limits are checked but not
/// plotted.
const LIMITED_PERCENTILES_MAX: usize = 4;

/// The command that ran.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CurveKind {
    /// A search for the highest rate that meets a latency limit.
    Search,
    /// A measurement of latency at given rates.
    Curve,
}

/// The contents of `curve.json`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct CurveDocument {
    /// [`CURVE_SCHEMA_VERSION`] of the writer.
    pub schema_version: u32,
    /// Whether this is a search or a curve.
    pub kind: CurveKind,
    /// The name of the output directory. The run for each rate has the ID `RUN_ID-NN`.
    pub run_id: String,
    /// Version of the benchmark tool.
    pub tool_version: String,
    /// Name of the workload.
    pub workload: String,
    /// The values of `--label`, by name.
    pub labels: BTreeMap<String, String>,
    /// The planned duration of each trial's measurement.
    pub trial_s: Option<f64>,
    /// The built-in faults and repairs of each trial, if there were any.
    pub faults: Option<Vec<FaultAction>>,
    /// How a captured workload differs from its source.
    pub workload_approximations: Vec<String>,
    /// Start time, in milliseconds since the Unix epoch.
    pub started_unix_ms: u64,
    /// The command line that reproduces the measurement.
    pub command_line: String,
    /// The durability that an acknowledgement guaranteed.
    pub durability: Durability,
    /// The broker under test.
    pub broker: BrokerFacts,
    /// The machine that ran the benchmark.
    pub machine: MachineFingerprint,
    /// The maximum rate in records per second, from an initial closed loop of the same load. `None` if it was not
    /// measured.
    pub max_records_per_s: Option<f64>,
    /// Whether a client quota limited that maximum, and with it the rates that were tested.
    pub max_throttled: Option<bool>,
    /// The `--limit` of a search that an earlier release saved. Each point has the results of `--slo`.
    pub limit: Option<CurveLimit>,
    /// For a search, a copy of `sustainable`.
    pub found: Option<SearchResult>,
    /// The highest sustainable rate.
    pub sustainable: SearchResult,
    /// Whether the rates were assessed with their consumers and `--slo`.
    pub consumers_assessed: bool,
    /// What the module `upgrade` changed in a saved sweep.
    #[serde(skip)]
    pub upgrade_note: Option<&'static str>,
    /// The load's rate plan, which the sweep replaced with constant rates.
    pub ignored_rate_plan: Option<String>,
    /// Whether the sweep ended before testing its last rate.
    pub partial: bool,
    /// The result for each rate, in the order of measurement.
    pub points: Vec<CurvePoint>,
}

/// A limit on the produce response time, as earlier releases saved it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct CurveLimit {
    /// The percentile's key, such as `p999`.
    pub percentile: String,
    /// The limit as displayed, such as `p99.9 ≤ 5ms`.
    pub label: String,
    /// The limit in microseconds.
    pub us: f64,
}

/// The highest sustainable rate of a sweep.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct SearchResult {
    /// The highest planned rate that passed; 0 if none did.
    pub records_per_s: f64,
    /// The acknowledged throughput at that rate, in MB (10^6 bytes) of keys and values per second.
    pub mb_per_s: f64,
    /// The range in which the capacity lies.
    pub range: CapacityRange,
    /// The next higher rate that was tested.
    pub next_records_per_s: Option<f64>,
    /// Why the next higher rate did not pass.
    pub stopped_by: Option<LimitingFactor>,
    /// The result as printed.
    pub sentence: String,
}

impl CurveDocument {
    /// A curve without points, on the system and with the workload of `run`.
    pub fn new(run: &RunReport) -> Self {
        Self {
            schema_version: CURVE_SCHEMA_VERSION,
            kind: CurveKind::Curve,
            run_id: run.run_id.clone(),
            tool_version: run.tool_version.clone(),
            workload: run.workload.clone(),
            labels: run.labels.clone(),
            trial_s: Some(run.duration_s),
            faults: run
                .faults
                .as_ref()
                .map(|faults| faults.commands.iter().filter_map(|step| step.action).collect()),
            workload_approximations: run.workload_approximations.clone(),
            started_unix_ms: run.started_unix_ms,
            command_line: run.command_line.clone(),
            durability: run.durability.clone(),
            broker: run.broker.clone(),
            machine: run.machine.clone(),
            max_records_per_s: None,
            max_throttled: None,
            limit: None,
            found: None,
            sustainable: SearchResult::default(),
            consumers_assessed: true,
            upgrade_note: None,
            ignored_rate_plan: None,
            partial: false,
            points: Vec::new(),
        }
    }

    /// Derives the result from the points.
    pub fn conclude(&mut self) {
        let (best, next) = bracket(&self.points);
        let limits = self.limits().join(" and ");
        let meets = if limits.is_empty() { limits } else { format!("meets {limits} and ") };
        let start = match best {
            Some(best) => format!(
                "{} records/s ({} MB/s) {meets}is sustainable",
                rate_text(best.records_per_s),
                units::significant(best.mb_per_s)
            ),
            None if self.status() == RateStatus::Failed => format!("No tested rate {meets}is sustainable"),
            None => "No rate could be assessed".to_string(),
        };
        let faults = match self.faults.as_deref().unwrap_or_default() {
            [] => String::new(),
            [FaultAction::Down] => " with one broker down".to_string(),
            actions => {
                let names: Vec<&str> = actions.iter().map(|action| action.name()).collect();
                format!(" despite faults ({})", names.join(", "))
            }
        };
        let is_search = self.kind == CurveKind::Search;
        let early = if is_search && is_futile(&self.points) {
            "; the search ended early because the same interference would affect other rates"
        } else {
            ""
        };
        let condition =
            self.backlog_growth().map(|growth| format!(", but {}", growth.brief())).unwrap_or_default();
        let quota = match self.max_throttled {
            Some(true) => "; a client quota limited the maximum rate, so the brokers may sustain more",
            _ => "",
        };

        self.sustainable = SearchResult {
            records_per_s: best.map_or(0.0, |point| point.records_per_s),
            mb_per_s: best.map_or(0.0, |point| point.mb_per_s),
            range: CapacityRange::of(&self.points),
            next_records_per_s: next.map(|point| point.records_per_s),
            stopped_by: next.and_then(|point| point.stopped_by),
            sentence: format!("{start}{faults}{condition}; {}{early}{quota}", self.next_rate_verdict()),
        };
        self.found = is_search.then(|| self.sustainable.clone());
    }

    /// States the effect of the faults at the highest sustainable rate, or else at the lowest tested one.
    pub fn fault_sentence(&self) -> Option<String> {
        let (best, next) = bracket(&self.points);
        let point = best.or(next)?;
        Some(format!("At {} records/s, {}", rate_text(point.records_per_s), point.faults.as_ref()?.sentence))
    }

    /// The highest rate that passed.
    pub fn highest_sustainable(&self) -> Option<&CurvePoint> {
        bracket(&self.points).0
    }

    /// The growth of the journal backlog, if the highest sustainable rate depends on it.
    pub fn backlog_growth(&self) -> Option<BacklogGrowth> {
        self.highest_sustainable()?.backlog_growth()
    }

    /// Returns whether the result is only a lower bound on the sustainable rate, because the next higher rate was
    /// untested or inconclusive.
    pub fn is_lower_bound(&self) -> bool {
        bracket(&self.points).1.is_none_or(|next| next.status() != RateStatus::Failed)
    }

    /// Describes the result of the next rate above the highest sustainable one.
    pub fn next_rate_verdict(&self) -> String {
        match bracket(&self.points).1 {
            Some(next) => format!("{} records/s {}", rate_text(next.records_per_s), next.verdict()),
            None => "no higher rate was tested".to_string(),
        }
    }

    /// Describes the trials of the highest sustainable rate and of the next rate.
    pub fn deciding_trials(&self) -> String {
        let (best, next) = bracket(&self.points);
        let describe = |point: &CurvePoint| {
            let tally = point.tally().unwrap_or_else(|| "a single trial".to_string());
            format!("{tally} at {}", rate_text(point.records_per_s))
        };
        best.into_iter().chain(next).map(describe).collect::<Vec<_>>().join("; ")
    }

    /// Returns whether the sweep found a sustainable rate. A failed data check at any rate fails the whole sweep.
    pub fn status(&self) -> RateStatus {
        if self.highest_sustainable().is_some() && !self.data_check_failed() {
            RateStatus::Passed
        } else if self.points.iter().any(|point| point.status() == RateStatus::Failed) {
            RateStatus::Failed
        } else {
            RateStatus::NotAssessed
        }
    }

    /// Whether any run lost, duplicated or corrupted records.
    pub fn data_check_failed(&self) -> bool {
        self.points.iter().any(|point| point.stopped_by == Some(LimitingFactor::Data))
    }

    /// Returns the exit code of a sweep that ended without an error. A curve without latency limits succeeds even if
    /// no rate was sustainable.
    pub fn exit_code(&self) -> u8 {
        let is_open = |point: &CurvePoint| {
            matches!(point.stopped_by, Some(LimitingFactor::Generator | LimitingFactor::Host))
        };
        match self.status() {
            _ if self.data_check_failed() => exit::DATA_CHECK,
            _ if self.partial => exit::INTERRUPTED,
            _ if self.limits().is_empty() => 0,
            RateStatus::Passed => 0,
            RateStatus::NotAssessed if self.points.iter().any(is_open) => exit::INVALID,
            RateStatus::Failed | RateStatus::NotAssessed => exit::SLO,
        }
    }

    /// Reasons to distrust the result.
    pub fn notes(&self) -> Vec<String> {
        let failed_below = |point: &CurvePoint| {
            point.status() == RateStatus::Failed && point.records_per_s <= self.sustainable.records_per_s
        };
        let notes = [
            (self.data_check_failed(), "a data check failed"),
            (self.partial, "the benchmark ended before its last rate"),
            (
                self.ignored_rate_plan.is_some(),
                "the rate plan was ignored, so these constant rates do not cover its peaks",
            ),
            (
                self.points.iter().any(failed_below),
                "a rate below the highest sustainable rate failed; repeat it with a longer --warmup and --duration",
            ),
            (
                self.points.iter().any(|point| point.held && validity::is_late(point.late_share)),
                "the load generator was late at rates that passed, so their latencies are upper bounds",
            ),
            (self.upgrade_note.is_some(), self.upgrade_note.unwrap_or_default()),
        ];
        let backlog =
            self.by_rate().into_iter().rev().filter(|(_, point)| point.held).find_map(|(_, point)| {
                Some(format!(
                    "{} records/s {}",
                    rate_text(point.records_per_s),
                    point.backlog_growth()?.sentence()
                ))
            });
        let replicas = self.highest_sustainable().and_then(|point| {
            let note = point.trials().find_map(|trial| trial.replicas_note.as_ref())?;
            Some(format!("at {} records/s, {note}", rate_text(point.records_per_s)))
        });
        let quota = self.by_rate().into_iter().find_map(|(_, point)| {
            let throttling = point.trials().find_map(|trial| trial.throttling.as_ref())?;
            let rate = rate_text(point.records_per_s);
            Some(format!("at {rate} records/s, {throttling}, so the brokers may sustain more without it"))
        });
        notes
            .iter()
            .filter(|(applies, _)| *applies)
            .map(|(_, note)| note.to_string())
            .chain(quota)
            .chain(backlog)
            .chain(replicas)
            .chain(self.points.iter().take(1).flat_map(|point| point.host_warnings.clone()))
            .chain(self.highest_sustainable().into_iter().flat_map(CurvePoint::monitoring_gaps))
            .collect()
    }

    /// The points with their indexes, by ascending rate.
    pub fn by_rate(&self) -> Vec<(usize, &CurvePoint)> {
        let mut points: Vec<_> = self.points.iter().enumerate().collect();
        points.sort_by(|(_, a), (_, b)| a.records_per_s.total_cmp(&b.records_per_s));
        points
    }

    fn slos(&self) -> &[SloResult] {
        self.points.iter().map(|point| &point.slo[..]).find(|slos| !slos.is_empty()).unwrap_or_default()
    }

    /// Every limit, as printed.
    pub fn limits(&self) -> Vec<String> {
        let slos = self.slos().iter().map(SloResult::text);
        self.limit.iter().map(|limit| limit.label.clone()).chain(slos).collect()
    }

    /// The limits on latency percentiles, in microseconds.
    pub fn latency_limits(&self) -> Vec<(PointLatency, Percentile, f64)> {
        latency_limits(self.limit.as_ref(), self.slos())
    }

    /// Returns the percentile to show in summaries of these sweeps. It is the percentile of the first latency limit,
    /// or else the highest up to p99 for which most rates have enough samples.
    pub fn main_percentile(sweeps: &[&Self]) -> Percentile {
        let points = || sweeps.iter().flat_map(|sweep| &sweep.points);
        let limited =
            sweeps.iter().flat_map(|sweep| sweep.latency_limits()).map(|(_, percentile, _)| percentile);
        let known = |percentile| {
            points().filter_map(|point| point.latency_us(PointLatency::Response, percentile)).count()
        };
        let usual = STANDARD_PERCENTILES
            .into_iter()
            .rev()
            .map(Percentile::from)
            .filter(|usual| *usual <= P99.into() && 2 * known(*usual) > points().count());
        limited.chain(usual).find(|percentile| known(*percentile) > 0).unwrap_or(P50.into())
    }
}

fn latency_limits(limit: Option<&CurveLimit>, slos: &[SloResult]) -> Vec<(PointLatency, Percentile, f64)> {
    let of_slo = |slo: &SloResult| {
        let (latency, percentile) = match slo.key.split_once("_us.")? {
            ("produce.response", percentile) => (PointLatency::Response, percentile),
            ("end_to_end", percentile) => (PointLatency::EndToEnd, percentile),
            _ => return None,
        };
        let time: DurationArg = slo.limit.strip_prefix('<')?.trim_start_matches('=').trim().parse().ok()?;
        Some((latency, percentile.parse().ok()?, time.0.as_secs_f64() * 1e6))
    };
    let of_search =
        limit.and_then(|limit| Some((PointLatency::Response, limit.percentile.parse().ok()?, limit.us)));
    of_search.into_iter().chain(slos.iter().filter_map(of_slo)).take(LIMITED_PERCENTILES_MAX).collect()
}

/// The latency percentiles that these limits name.
pub(super) fn limited_percentiles(slos: &[SloResult]) -> Vec<Percentile> {
    latency_limits(None, slos).into_iter().map(|(_, percentile, _)| percentile).collect()
}

/// The highest rate that passed, and the next higher rate that was tested.
pub fn bracket(points: &[CurvePoint]) -> (Option<&CurvePoint>, Option<&CurvePoint>) {
    let by_rate = |a: &&CurvePoint, b: &&CurvePoint| a.records_per_s.total_cmp(&b.records_per_s);
    let above = |rate: f64| points.iter().filter(move |point| point.records_per_s > rate);
    let best = above(0.0).filter(|point| point.held).max_by(by_rate);
    (best, above(best.map_or(0.0, |best| best.records_per_s)).min_by(by_rate))
}

/// Returns whether CPU steal time or the load generator invalidated every tested rate, so that testing further rates
/// is pointless.
pub fn is_futile(points: &[CurvePoint]) -> bool {
    let disturbed = |point: &CurvePoint| {
        matches!(point.stopped_by, Some(LimitingFactor::Host | LimitingFactor::Generator))
    };
    points.len() >= 2 && points.iter().all(disturbed)
}
