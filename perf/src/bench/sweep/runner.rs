//! Runs the rates of a sweep and saves the results.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, bail};
use load::CALIBRATION;
use load::clock::wall_ms;
use load::plan::Pace;
use render::page::Banner;
use report::curve::{self, CurveDocument, CurveKind, CurvePoint, LimitingFactor};
use text::exit;
use text::quantity::{DurationArg, Fraction};
use text::terminal;

use super::bisection::{self, Trial};
use super::summary;
use crate::bench::experiment::{self, Experiment};
use crate::bench::load_options::LoadOptions;
use crate::bench::session::BenchSession;
use crate::bench::{BenchArgs, describe};

/// The default duration and warm-up of the run at each rate. They are shorter than for a single benchmark, because a
/// sweep has many runs.
const POINT_WINDOW: Duration = Duration::from_secs(10);
const POINT_WARM_UP: Duration = Duration::from_secs(3);

/// A search with share groups starts at no more than this multiple of the rate that their consumers can process. A
/// run lasts until all records are consumed, which could take hours at half of the producers' maximum rate.
const QUEUE_OVERLOAD_MAX: f64 = 3.0;

/// The rate of one run.
#[derive(Clone, Copy, Debug)]
pub(super) enum Rate {
    Records(f64),
    OfMax(f64),
}

const CLOSED_LOOP: Rate = Rate::Records(0.0);

pub(super) struct Sweep {
    experiment: Experiment,
    load_options: LoadOptions,
    json: bool,
    distributed: bool,
    kind: CurveKind,
    /// The records per second that the consumers of a share group can process.
    queue_capacity: Option<f64>,
    /// The rate of `--rate`, `--mb-rate` or `--rate-of-max`.
    flag_rate: Option<Rate>,
    /// The results so far. `None` until the first run has finished.
    document: Option<CurveDocument>,
    max_records_per_s: Option<f64>,
    is_maximum_throttled: bool,
    interrupted: bool,
    started_unix_ms: u64,
}

impl Sweep {
    /// Validates the load at its `largest` rate and starts local brokers. `default_slo` applies if the load has no SLO.
    pub(super) fn open(
        args: &BenchArgs,
        kind: CurveKind,
        default_slo: Option<&str>,
        largest: Rate,
    ) -> anyhow::Result<Sweep> {
        experiment::check_options_apply(args, &[args])?;
        let mut experiment = Experiment::open(vec![(String::new(), args.clone())], None)?;
        let session = &mut experiment.variants[0].session;
        let mut load_options = args.load_options.clone();
        session.default_times(&mut load_options, POINT_WINDOW, POINT_WARM_UP);

        let flag_rate = flag_rate(session, &load_options)?;
        let largest = match (largest, flag_rate) {
            (_, None) => largest,
            (Rate::Records(listed), Some(Rate::Records(flag))) if flag > 0.0 => {
                Rate::Records(listed.max(flag))
            }
            _ => Rate::OfMax(1.0),
        };
        let distributed = !args.ssh.hosts.is_empty();
        let largest = if distributed && matches!(largest, Rate::OfMax(_)) { CLOSED_LOOP } else { largest };
        let largest = session.resolve_load(&at(&load_options, largest), None)?;
        if !largest.plan.mode.produces() {
            bail!(exit::UsageError::new(
                "search and curve vary the produce rate; use --mode both or produce"
            ));
        }

        // Starting a broker would overwrite the earlier log.
        experiment::saved::move_earlier(session.out(), std::iter::empty())?;
        session.start(&largest)?;
        session.header(&largest);
        if let Some(plan) = session.rate_plan() {
            terminal::note(&format!(
                "note    the workload's rate plan \"{plan}\" is replaced, because search and curve test constant rates; \
                 run the plan with plain `ringlog bench`"
            ));
        }
        if let Some(slo) = default_slo.filter(|_| largest.slos.is_empty()) {
            terminal::note(&format!("note    the limit is {slo}; set another with --slo"));
            load_options.slo.push(slo.parse().map_err(anyhow::Error::msg)?);
        }

        let plan = &largest.plan;
        let processing_time = plan.queue.map(|queue| queue.processing_time).filter(|time| !time.is_zero());
        Ok(Sweep {
            queue_capacity: processing_time.map(|time| plan.consumers as f64 / time.as_secs_f64()),
            experiment,
            load_options,
            json: args.json,
            distributed,
            kind,
            flag_rate,
            document: None,
            max_records_per_s: None,
            is_maximum_throttled: false,
            interrupted: false,
            started_unix_ms: u64::try_from(wall_ms()).unwrap_or(0),
        })
    }

    /// Runs the rates of a search.
    pub(super) fn bisect(&mut self, steps: usize, tolerance: f64, trials: usize) -> anyhow::Result<()> {
        let first = match self.queue_capacity {
            Some(capacity) => Rate::Records((self.maximum()? / 2.0).min(QUEUE_OVERLOAD_MAX * capacity)),
            None => Rate::OfMax(0.5),
        };
        self.walk(std::iter::once(first), trials, Some((steps, tolerance)))
    }

    /// Runs `rates`, then bisects within the steps and tolerance of a `search`. Each deciding rate gets `trials` runs.
    pub(super) fn walk(
        &mut self,
        mut rates: impl Iterator<Item = Rate>,
        trials: usize,
        search: Option<(usize, f64)>,
    ) -> anyhow::Result<()> {
        let mut extra_rate = self.extra_rate()?;
        let run_next = |this: &mut Self| {
            if let Some(rate) = rates.next() {
                return this.run(rate, None);
            }

            let mut new_rate = None;
            if let Some((_, tolerance)) = search.filter(|(steps, _)| this.points().len() < *steps) {
                let max = this.maximum()?;
                new_rate = bisection::next_rate(this.points(), max, tolerance);
            }
            // The extra rate comes last, because one with too few samples would end a search.
            let is_new =
                |rate: &f64| this.points().iter().all(|point| (point.records_per_s - rate).abs() > 1e-6);
            if let Some(rate) = extra_rate.take_if(|_| new_rate.is_none()).filter(is_new) {
                return this.run(Rate::Records(rate), None);
            }

            match bisection::next_trial(this.points(), new_rate, trials) {
                Some(Trial::New(rate)) => this.run(Rate::Records(rate), None),
                Some(Trial::Repeat(at)) => this.run(Rate::Records(this.points()[at].records_per_s), Some(at)),
                None => Ok(false),
            }
        };

        // The sweep is saved as partial, so that a killed process leaves its results.
        experiment::run_all(self, run_next, |this, banner| {
            let Some(document) = &this.document else { return Ok(()) };
            let out = this.experiment.variants[0].session.out();
            save(out, document, banner)
        })
    }

    /// The records per second of the point that a rate flag adds. A closed loop measures the maximum instead.
    fn extra_rate(&mut self) -> anyhow::Result<Option<f64>> {
        match self.flag_rate {
            None => Ok(None),
            Some(Rate::Records(rate)) if rate > 0.0 => Ok(Some(rate)),
            Some(Rate::OfMax(share)) if share > 0.0 => Ok(Some(share * self.maximum()?)),
            Some(_) => self.maximum().map(|_| None),
        }
    }

    fn points(&self) -> &[CurvePoint] {
        self.document.as_ref().map_or(&[], |document| &document.points)
    }

    /// The producers' maximum rate. Unless a run has already determined it, a separate closed-loop run measures it.
    fn maximum(&mut self) -> anyhow::Result<f64> {
        if let Some(maximum) = self.max_records_per_s {
            return Ok(maximum);
        }
        // Disable the simulated processing time, or the share consumers would take far too long to consume the
        // records of a closed loop.
        let processing_time = self.queue_capacity.map(|_| DurationArg(Duration::ZERO));
        let session = &mut self.experiment.variants[0].session;
        let mut load_options = LoadOptions {
            processing_time,
            duration: Some(DurationArg(CALIBRATION)),
            ..at(&self.load_options, CLOSED_LOOP)
        };

        // The run is too short for timed faults, but it needs the defaults that they imply.
        let trial = session.resolve_load(&at(&self.load_options, CLOSED_LOOP), None)?;
        if trial.faults.list.has_timed() {
            load_options.fault = Some(trial.faults.list.without_timed());
            load_options.keys = Some(trial.plan.keys);
            load_options.idempotence = Some(trial.plan.idempotence);
        }
        let resolved_load = session.resolve_load(&load_options, Some(0))?;
        let (run, outcome) = session.measure(&load_options, resolved_load, Some("maximum"))?;

        let failed =
            || format!("cannot measure the maximum rate; see {}", session.out().join("maximum").display());
        experiment::check_run(&run.document, outcome).with_context(failed)?;
        self.is_maximum_throttled = run.document.quota_limit().is_some();

        let maximum = run.document.throughput.records_per_s;
        if maximum == 0.0 {
            bail!(exit::RunFailed {
                message: failed(),
                code: run.document.verdict.exit_code().max(exit::FAILED)
            });
        }
        Ok(*self.max_records_per_s.insert(maximum))
    }

    /// Runs one rate, and returns whether the sweep may continue.
    /// `repeated` is the index of the rate's point, if the rate has run before.
    fn run(&mut self, rate: Rate, repeated: Option<usize>) -> anyhow::Result<bool> {
        let rate = match rate {
            // Use an absolute rate if the maximum is already known, or if the load is distributed, because workers on
            // several hosts cannot measure the maximum within a run.
            Rate::OfMax(share) if self.distributed || self.max_records_per_s.is_some() => {
                Rate::Records(share * self.maximum()?)
            }
            rate => rate,
        };
        let (name, run, outcome) = self.experiment.measure(0, &at(&self.load_options, rate))?;
        let session = &self.experiment.variants[0].session;
        self.max_records_per_s = self.max_records_per_s.or(outcome.max_records_per_s);
        self.is_maximum_throttled |= outcome.is_maximum_throttled;
        self.interrupted |= outcome.interrupted;
        let planned = match outcome.pace {
            Pace::Open { records_per_s, .. } => records_per_s,
            Pace::Closed | Pace::OfMax { .. } => 0.0,
        };
        let refused = !outcome.errors.is_empty() || outcome.unanswered > 0;
        let mut point = curve::assess(&run, &name, planned, refused);
        // In `curve.json`, an interrupted run has no limiting factor.
        point.stopped_by.take_if(|factor| outcome.interrupted && *factor == LimitingFactor::Incomplete);
        let document = self.document.get_or_insert_with(|| CurveDocument {
            kind: self.kind,
            run_id: session.run_id().to_string(),
            started_unix_ms: self.started_unix_ms,
            command_line: describe::as_typed(),
            max_records_per_s: self.max_records_per_s,
            ignored_rate_plan: session.rate_plan().map(ToString::to_string),
            partial: true,
            ..CurveDocument::new(&run.document)
        });
        match repeated {
            Some(at) => document.points[at].add_trial(point.clone()),
            None => document.points.push(point.clone()),
        }
        document.max_throttled = document.max_records_per_s.map(|_| self.is_maximum_throttled);
        document.conclude();
        terminal::note(&summary::line(document, &point));
        terminal::note(&format!("   {}", run.document.limited_by()));
        outcome.failure.map_or(Ok(!self.interrupted), |failure| Err(failure.into()))
    }

    /// Stops local brokers and reports the results, even if a run failed. Returns the exit code.
    pub(super) fn close(mut self, result: anyhow::Result<()>) -> anyhow::Result<u8> {
        let stopped = self.experiment.stop();
        let out = self.experiment.variants[0].session.out();
        let Some(mut document) = self.document else { return result.and(stopped).map(|()| 0) };
        document.partial = self.interrupted || result.is_err();
        save(out, &document, &Banner::None)?;
        if self.json {
            println!("{}", serde_json::to_string_pretty(&document)?);
        } else {
            terminal::print(&summary::summary(&document));
            println!("report  {}", out.join("index.html").display());
        }
        match result.and(stopped) {
            // As in a single run, a failed data check takes precedence.
            Err(error) if document.data_check_failed() => eprintln!("ringlog: {}", exit::sentence(&error)),
            result => result?,
        }
        Ok(document.exit_code())
    }
}

/// Returns the rate that the flags in `load_options` request. A workload's rate does not count, because the sweep replaces it.
fn flag_rate(session: &BenchSession, load_options: &LoadOptions) -> anyhow::Result<Option<Rate>> {
    if load_options.rate_plan.is_some() {
        bail!(exit::UsageError::new(
            "search and curve test constant rates; drop --rate-plan, or use it with plain `ringlog bench`"
        ));
    }
    if load_options.rate.is_none() && load_options.mb_rate.is_none() {
        return Ok(load_options.rate_of_max.as_ref().map(|share| Rate::OfMax(share.0)));
    }

    Ok(Some(match session.resolve_load(load_options, None)?.plan.pace {
        Pace::Open { records_per_s, .. } => Rate::Records(records_per_s),
        Pace::Closed | Pace::OfMax { .. } => CLOSED_LOOP,
    }))
}

fn save(out: &Path, document: &CurveDocument, banner: &Banner) -> anyhow::Result<()> {
    render::save::curve(out, document, banner)
        .with_context(|| format!("cannot write curve.json to {}", out.display()))
}

/// Returns `load_options` with all rate options replaced by `rate`.
fn at(load_options: &LoadOptions, rate: Rate) -> LoadOptions {
    let mut load_options = load_options.clone().unpaced();
    match rate {
        Rate::Records(records_per_s) => load_options.rate = Some(records_per_s),
        Rate::OfMax(share) => load_options.rate_of_max = Some(Fraction(share)),
    }
    load_options
}
