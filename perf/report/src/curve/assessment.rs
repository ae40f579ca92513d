//! Decides whether a run's rate is sustainable: producers reach it, replicas and consumers keep up and
//! every limit holds.

use text::units;

use super::consumers::ConsumerProgress;
use super::document::limited_percentiles;
use super::point::{CurvePoint, LimitingFactor};
use crate::assess::judgement::RunProblem;
use crate::judge::{Figure, Limit, LimitVerdict, Measurement, Noise, Reason, RunFacts};
use crate::run::cause::InvalidCause;
use crate::run::data::{RATE_TOLERANCE, SloResult};
use crate::traffic::fault_outcome::FaultOutcome;
use crate::{Run, RunReport};

/// Why a rate does not pass, with the measured values as text.
type Objection = (LimitingFactor, String);

/// Assesses the run in subdirectory `name` and returns its point on the curve. `refused` says whether requests were
/// rejected or received no response.
pub fn assess(run: &Run, name: &str, planned: f64, refused: bool) -> CurvePoint {
    let report = &run.document;
    let consumers = ConsumerProgress::of(report);
    let (stopped_by, reason) = objection(run, consumers, refused).unzip();
    let (cpu_seconds, gb) = (report.broker_cpu_seconds(), report.throughput.bytes as f64 / 1e9);
    let mut point = CurvePoint {
        records_per_s: planned,
        achieved_records_per_s: report.throughput.records_per_s,
        mb_per_s: report.throughput.mb_per_s,
        achieved_share: report.validity.achieved_share,
        late_share: report.validity.late_share,
        invalid: !report.validity.reasons.is_empty(),
        held: stopped_by.is_none(),
        stopped_by,
        reason,
        response_us: report.produce.response_us,
        end_to_end_us: report.end_to_end_us,
        consumers,
        backlog: report.backlog_growth(),
        replicas_note: report.replicas_caveat(),
        throttling: report.quota_limit(),
        monitoring_notes: report.monitoring_notes.clone(),
        host_warnings: report.broker.host_warnings.clone(),
        faults: FaultOutcome::of(&[report]).filter(|_| report.has_timed_faults()),
        slo: report.slo.clone(),
        cpu_seconds,
        cpu_seconds_per_gb: cpu_seconds.filter(|_| gb > 0.0).map(|seconds| seconds / gb),
        run: name.to_string(),
        saturated: report.saturation().is_some(),
        requests: report.produce.service_us.map(|service| service.count),
        ..CurvePoint::default()
    };
    point.add_percentiles(&limited_percentiles(&report.slo), &run.latency);
    point
}

fn objection(run: &Run, consumers: Option<ConsumerProgress>, refused: bool) -> Option<Objection> {
    use LimitingFactor::{Consumers, Data, Incomplete, Rate, Refused, Replicas, Samples, Slo};
    let judgement = run.document.judgement();
    let found = |problem, factor| judgement.evidence(problem).map(|text| (factor, text.to_string()));

    // Neither the load generator nor steal time excuses these.
    let certain = found(RunProblem::DataCheckFailed, Data)
        .or_else(|| found(RunProblem::Partial, Incomplete))
        .or_else(|| refused.then(|| (Refused, Refused.words().to_string())))
        .or_else(|| found(RunProblem::ReplicasBehind, Replicas));

    // Report a missed rate or lagging consumers first, because the resulting backlog also violates the latency
    // limits.
    let slow = [
        found(RunProblem::MissedRate, Rate),
        found(RunProblem::ConsumersBehind, Consumers),
        found(RunProblem::SloViolated, Slo),
        found(RunProblem::SloNotAssessed, Samples),
    ];
    let slow = slow.into_iter().flatten().min_by_key(|(factor, _)| *factor == Samples);

    // A disturbance or an exceeded rate can only make results worse, so a rate that passes despite them is sustainable.
    certain
        .or_else(|| too_short_for_rate(&run.document, judgement.evidence(RunProblem::MissedRate)?))
        .or_else(|| slow.map(|slow| attributed(run, consumers, slow)))
        .or_else(|| found(RunProblem::Invalid, Incomplete))
}

/// A run that ends before the cluster has recovered may miss its rate only because it had no time to clear its backlog.
fn too_short_for_rate(report: &RunReport, missed_rate: &str) -> Option<Objection> {
    let causes = report.invalid_causes();
    let index = causes.iter().position(|cause| *cause == InvalidCause::TooShortAfterFault)?;
    Some((LimitingFactor::Incomplete, format!("{} ({missed_rate})", report.validity.reasons[index])))
}

/// Attributes an objection to the load generator or to steal time, if the bounds that they leave can explain it.
fn attributed(run: &Run, consumers: Option<ConsumerProgress>, (factor, text): Objection) -> Objection {
    use LimitingFactor::{Consumers, Generator, Host, Rate, Slo};
    let (report, mut facts) = (&run.document, run.document.facts());

    let kept_up = |share| {
        (Limit::AtLeast(1.0 - RATE_TOLERANCE), Measurement::at("validity.achieved_share", Some(share), 1.0))
    };
    let missed: Vec<(Limit, Measurement)> = match factor {
        Rate => vec![kept_up(report.validity.achieved_share)],
        Consumers => {
            // Late sends do not make consumers fall behind.
            facts.noise.late_share = 0.0;
            Vec::from_iter(
                consumers.map(|consumers| kept_up(consumers.records_per_s / report.throughput.records_per_s)),
            )
        }
        Slo => measured_slos(run),
        _ => return (factor, text),
    };
    let is_explained = |facts: &RunFacts| {
        missed
            .iter()
            .all(|(limit, measurement)| limit.judge(&Figure::of(facts, measurement)) != LimitVerdict::Unmet)
    };
    let without_steal = RunFacts { noise: Noise { stalled_share: 0.0, ..facts.noise }, ..facts.clone() };

    if facts.has(Reason::GeneratorLimited) && is_explained(&without_steal) {
        (Generator, format!("{text}, but the load generator was saturated"))
    } else if facts.noise.late_share > 0.0 && is_explained(&without_steal) {
        let late = units::percent(facts.noise.late_share);
        (Generator, format!("{text}, but the load generator was late for {late} of sends"))
    } else if facts.noise.stalled_share > 0.0 && is_explained(&facts) {
        let steal = units::percent(report.validity.steal_share.unwrap_or(0.0));
        (Host, format!("{text}, but CPU steal time was {steal}"))
    } else {
        (factor, text)
    }
}

/// The measured SLOs, each with its measurement.
fn measured_slos(run: &Run) -> Vec<(Limit, Measurement)> {
    let measure = |path: &str, value| run.document.measurement(path, Some(value), 1.0, Some(&run.latency));
    let of_slo =
        |slo: &SloResult| Some((Limit::parse(&slo.key, &slo.limit).ok()?, measure(&slo.key, slo.value?)));

    // The run itself knew each record's send delay, so an SLO that it found open needs no second look.
    let certain = run
        .document
        .slo
        .iter()
        .filter(|slo| slo.open != Some(true) || run.document.validity.stalled_share().is_some());
    certain.filter_map(of_slo).collect()
}
