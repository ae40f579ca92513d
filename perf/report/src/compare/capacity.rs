//! Compares the results of `bench curve` and `bench search` on any number of systems.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use anyhow::{Context, ensure};
use serde::Serialize;
use text::units;

use super::common_rate::CommonRate;
use super::comparability::{self, Mismatches};
use super::overlay::{SOURCES_MAX, short_names, source_id};
use super::source::{Source, SourceFacts};
use crate::curve::{self, CurveDocument};
use crate::latency::percentile::Percentile;
use crate::run::data::{Arrivals, LatencySet};
use crate::upgrade;
use crate::{Run, RunReport, identity};

/// The maximum number of rates over all systems. Their histograms are held in memory.
const POINTS_MAX: usize = 1_024;
/// A system's nearest tested rate is used in place of a given rate if it differs by at most this fraction. Searches
/// on different systems never test exactly the same rates.
pub const NEAREST_RATE_SHARE: f64 = 0.1;

/// The directory of a search or curve.
#[derive(Debug, Clone)]
pub struct SweepInput {
    /// The directory, which contains `curve.json`.
    pub dir: PathBuf,
    /// The name given with `NAME=PATH`, if any.
    pub name: Option<String>,
}

/// A capacity comparison, as printed by `--json` and shown on the HTML page.
#[derive(Debug, Serialize)]
pub struct CapacityDocument {
    /// Version of this document.
    pub schema_version: u32,
    /// Always `capacity`.
    pub kind: &'static str,
    /// The systems, in command-line order.
    pub systems: Vec<SystemCapacity>,
    /// The rate at which latency and CPU time are compared; `None` if the systems share no sustainable rate.
    pub common_rate: Option<CommonRate>,
    /// Reasons why the systems are not directly comparable.
    pub warnings: Vec<String>,
    /// The command line that reproduces the comparison.
    pub command_line: String,
}

/// The results of one system.
#[derive(Debug, Serialize)]
pub struct SystemCapacity {
    /// The system's label: `A`, `B` and so on.
    pub id: String,
    /// The system's name in legends and tables.
    pub name: String,
    /// The directory of the system's results.
    pub path: String,
    /// The broker's product, build and address.
    pub target: String,
    /// Caveats about the system's results, and notes on missing data.
    pub notes: Vec<String>,
    /// The contents of the system's `curve.json`.
    #[serde(flatten)]
    pub sweep: CurveDocument,
    /// The histograms of each point; empty if its run cannot be read.
    #[serde(skip)]
    pub samples: Vec<LatencySet>,
    /// One of the system's runs, with the rate removed. It is used to describe the load and the cluster.
    #[serde(skip)]
    setup: Option<Run>,
}

impl CapacityDocument {
    /// Reads the sweeps and their runs. A missing run only causes a note.
    ///
    /// # Errors
    /// Too many inputs, or a `curve.json` that cannot be read.
    pub fn read(inputs: &[SweepInput], command_line: String) -> anyhow::Result<Self> {
        ensure!(inputs.len() <= SOURCES_MAX, "at most {SOURCES_MAX} curves and searches can be compared");
        let read = |input: &SweepInput| {
            curve::read(&input.dir)
                .with_context(|| format!("cannot read the curve in {}", input.dir.display()))
        };
        let sweeps = inputs.iter().map(read).collect::<anyhow::Result<Vec<_>>>()?;
        let points: usize = sweeps.iter().map(|sweep| sweep.points.len()).sum();
        ensure!(
            points <= POINTS_MAX,
            "these inputs have {points} rates; at most {POINTS_MAX} can be compared"
        );
        let limited: BTreeSet<_> = sweeps
            .iter()
            .flat_map(CurveDocument::latency_limits)
            .map(|(_, percentile, _)| percentile)
            .collect();
        let (limited, names) = (Vec::from_iter(limited), names(inputs));
        let system = |(index, sweep): (usize, _)| {
            SystemCapacity::read(source_id(index), &names[index], &inputs[index], sweep, &limited)
        };
        let systems: Vec<_> = sweeps.into_iter().enumerate().map(system).collect();
        let sweeps: Vec<_> = systems.iter().map(|system| &system.sweep).collect();
        let common_rate = CommonRate::of(&sweeps, NEAREST_RATE_SHARE);
        Ok(Self {
            schema_version: 1,
            kind: "capacity",
            common_rate,
            warnings: warnings(&systems),
            systems,
            command_line,
        })
    }

    /// Whether any run lost, duplicated or corrupted records.
    pub fn data_check_failed(&self) -> bool {
        self.systems.iter().any(|system| system.sweep.data_check_failed())
    }

    /// Returns the percentile that summaries and tables show.
    pub fn main_percentile(&self) -> Percentile {
        CurveDocument::main_percentile(&self.systems.iter().map(|system| &system.sweep).collect::<Vec<_>>())
    }

    /// Returns the index of a system's point at the common rate.
    pub fn common_point(&self, system: usize) -> Option<usize> {
        self.common_rate.as_ref()?.points[system]
    }

    /// Every rate that any system tested, ascending.
    pub fn rates(&self) -> Vec<f64> {
        let points = self.systems.iter().flat_map(|system| &system.sweep.points);
        let mut rates: Vec<f64> = points.map(|point| point.records_per_s).collect();
        rates.sort_by(f64::total_cmp);
        rates.dedup();
        rates
    }

    /// The warnings, followed by the notes of each system.
    pub fn notes(&self) -> Vec<String> {
        let warnings = self.warnings.iter().map(|warning| format!("Not directly comparable: {warning}."));
        let notes = self
            .systems
            .iter()
            .flat_map(|system| system.notes.iter().map(move |note| format!("{}: {note}.", system.id)));
        let highest = self.systems.iter().filter_map(|system| system.sweep.highest_sustainable());
        let lowest = highest.map(|point| point.records_per_s).reduce(f64::min);
        let advice = lowest.filter(|_| self.common_rate.is_none()).map(|rate| {
            format!(
                "Latency and CPU are not compared, because the systems passed no common rate. Run `ringlog bench \
                 curve --rates {rate:.0} --repeats 3` on each."
            )
        });
        warnings.chain(advice).chain(notes).collect()
    }
}

impl SystemCapacity {
    fn read(
        id: String,
        name: &str,
        input: &SweepInput,
        mut sweep: CurveDocument,
        percentiles: &[Percentile],
    ) -> Self {
        let (mut samples, mut setup, mut errors) = (Vec::new(), None, Vec::new());
        for index in 0..sweep.points.len() {
            let mut kept = LatencySet::default();
            match curve::read_run(&input.dir, &sweep, &sweep.points[index]) {
                Ok(Run { document, latency, .. }) => {
                    sweep.points[index].add_percentiles(percentiles, &latency);
                    upgrade::complete_point(&mut sweep.points[index], &document);
                    (kept.produce_response, kept.end_to_end) = (latency.produce_response, latency.end_to_end);
                    setup.get_or_insert_with(|| without_rate(document));
                }
                Err(error) => errors.push(error),
            }
            samples.push(kept);
        }
        let mut notes = sweep.notes();
        notes.extend(errors.first().map(|error| {
            format!("no histograms for {}: {error}", units::counted(errors.len() as u64, "rate"))
        }));
        notes.extend(setup.as_ref().and_then(|run| cpu_note(&sweep, &run.document)).map(str::to_string));
        let (path, target) = (input.dir.display().to_string(), identity::target(&sweep.broker));
        Self { id, name: name.to_string(), path, target, notes, sweep, samples, setup }
    }

    /// The index of the point at the highest sustainable rate.
    pub fn highest_sustainable(&self) -> Option<usize> {
        let best = self.sweep.highest_sustainable()?;
        self.sweep.points.iter().position(|point| std::ptr::eq(point, best))
    }

    /// Returns the index of the point nearest to `rate`, within [`NEAREST_RATE_SHARE`]. If that rate was tested
    /// several times, the last run is used.
    pub fn nearest(&self, rate: f64) -> Option<usize> {
        let distances = self.sweep.points.iter().map(|point| (point.records_per_s - rate).abs()).enumerate();
        let (index, distance) = distances.rev().min_by(|a, b| a.1.total_cmp(&b.1))?;
        (distance <= NEAREST_RATE_SHARE * rate).then_some(index)
    }

    /// The load apart from its rate, in one line.
    pub fn load(&self) -> Option<String> {
        let document = &self.setup.as_ref()?.document;
        let RunReport { load, throughput_read, duration_s, .. } = document;
        let consumers = throughput_read.map_or(0, |_| document.total_consumers());
        Some(format!(
            "{} records · {} · {} · {}{} · {duration_s} s per rate",
            units::bytes(load.record_bytes),
            load.layout(),
            units::counted(load.producers.into(), "producer"),
            units::counted(consumers, "consumer"),
            load.extras()
        ))
    }

    /// The cluster's size, if it is known, and what an acknowledgement guaranteed.
    pub fn durability(&self) -> String {
        let fields =
            self.setup.as_ref().map(|run| comparability::setup_fields(&run.document)).unwrap_or_default();
        let count = |name: &str, noun| Some(units::counted(fields.get(name)?.parse().ok()?, noun));
        let parts = [
            count("brokers", "broker"),
            count("replication factor", "replica"),
            Some(self.sweep.durability.displayed().to_string()),
        ];
        parts.into_iter().flatten().collect::<Vec<_>>().join(" · ")
    }
}

fn names(inputs: &[SweepInput]) -> Vec<String> {
    let source = |input: &SweepInput| {
        let path = input.dir.components().as_path().display().to_string();
        let facts = SourceFacts {
            name: input.name.clone().unwrap_or_else(|| path.clone()),
            path,
            ..SourceFacts::default()
        };
        Source { facts, latency: BTreeMap::new(), runs: None }
    };
    short_names(&inputs.iter().map(source).collect::<Vec<_>>()).into_iter().map(str::to_string).collect()
}

fn without_rate(mut document: RunReport) -> Run {
    if let Arrivals::Fixed { records_per_s } | Arrivals::Poisson { records_per_s } =
        &mut document.load.arrivals
    {
        *records_per_s = 0.0;
    }
    document.load.max_records_per_s = None;
    Run { document, latency: LatencySet::default(), intervals: Vec::new() }
}

fn cpu_note(sweep: &CurveDocument, report: &RunReport) -> Option<&'static str> {
    if sweep.points.iter().all(|point| point.cpu_seconds.is_none()) {
        return Some(
            "broker CPU was not measured; it needs --broker-pid for brokers on the same machine, --monitor-hosts HOST=PID, or Ringlog's admin endpoint",
        );
    }
    (report.broker.pid.is_some() && report.brokers.len() > 1)
        .then_some("broker CPU covers only one broker of the cluster; list all of them in --broker-pid")
}

/// Returns a property that must be equal for systems to be comparable, or `None` if it is unknown.
type Property = fn(&SystemCapacity) -> Option<String>;

fn warnings(systems: &[SystemCapacity]) -> Vec<String> {
    let runs: Vec<&Run> = systems.iter().filter_map(|system| system.setup.as_ref()).collect();
    let Mismatches { blocking, tolerated } = comparability::mismatches(&runs);
    // Leave out the durability mismatch here. It is checked below from `curve.json`, which also works for a system
    // without readable runs.
    let durability = comparability::unlike_durability(&runs);
    let mismatches =
        blocking.into_iter().chain(tolerated).filter(|phrase| Some(phrase) != durability.as_ref());
    let properties: [(&str, Property); 4] = [
        ("durability modes", |system| Some(system.sweep.durability.displayed().to_string())),
        ("limits", |system| {
            Some(
                system
                    .sweep
                    .limits()
                    .into_iter()
                    .reduce(|a, b| format!("{a} and {b}"))
                    .unwrap_or_else(|| "none".to_string()),
            )
        }),
        ("load modes", |system| system.setup.as_ref()?.document.setting("load.mode").map(str::to_string)),
        ("durations", |system| Some(format!("{} s", system.setup.as_ref()?.document.duration_s))),
    ];
    let differing = properties.into_iter().filter_map(|(name, property)| {
        let mut ids: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for (value, id) in systems.iter().filter_map(|system| Some((property(system)?, &system.id))) {
            ids.entry(value).or_default().push(id);
        }
        let mut values: Vec<_> =
            ids.iter().map(|(value, ids)| format!("{}: {value}", ids.join(", "))).collect();
        values.sort();
        (values.len() > 1).then(|| format!("the {name} differ ({})", values.join(" | ")))
    });
    let unknown = systems.iter().filter(|system| system.setup.is_none() && systems.len() > 1);
    differing
        .chain(mismatches)
        .chain(unknown.map(|system| format!("the load of {} is unknown", system.id)))
        .collect()
}
