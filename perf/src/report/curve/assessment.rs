//! Decides whether a run's rate is sustainable: producers reach it, replicas and consumers keep up and
//! every limit holds.

use load::histogram_math;

use super::consumers::ConsumerProgress;
use super::document::{CurveLimit, latency_limits, limited_percentiles};
use super::point::{CurvePoint, LimitingFactor, PointLatency};
use crate::report::data::{Interval, latency_histogram};
use crate::report::judgement::RunProblem;
use crate::report::percentile::Percentile;
use crate::report::replicas::ReplicaHealth;
use crate::report::{Run, units, validity};

/// Why a rate does not pass, with the measured values as text.
type Objection = (LimitingFactor, String);

/// Assesses the run in subdirectory `name` and returns its point on the curve. `refused` says whether requests were
/// rejected or received no response.
pub fn assess(run: &Run, name: &str, planned: f64, limit: Option<&CurveLimit>, refused: bool) -> CurvePoint {
    let report = &run.document;
    let consumers = ConsumerProgress::of(report);
    let (stopped_by, reason) = objection(run, consumers, limit, refused).unzip();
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
        replicas_note: report.replicas.as_ref().and_then(ReplicaHealth::caveat),
        monitoring_notes: report.monitoring_notes.clone(),
        host_warnings: report.broker.host_warnings.clone(),
        slo: report.slo.clone(),
        cpu_seconds,
        cpu_seconds_per_gb: cpu_seconds.filter(|_| gb > 0.0).map(|seconds| seconds / gb),
        run: name.to_string(),
        saturated: report.saturation().is_some(),
        requests: report.produce.service_us.map(|service| service.count),
        ..CurvePoint::default()
    };
    point.add_percentiles(&limited_percentiles(limit, &report.slo), &run.latency);
    point
}

fn objection(
    run: &Run,
    consumers: Option<ConsumerProgress>,
    limit: Option<&CurveLimit>,
    refused: bool,
) -> Option<Objection> {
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
        limit.and_then(|limit| exceeded(run, limit)),
        found(RunProblem::SloViolated, Slo),
        found(RunProblem::SloNotAssessed, Samples),
    ];
    let slow = slow.into_iter().flatten().min_by_key(|(factor, _)| *factor == Samples);

    // A disturbance or an exceeded rate can only make results worse, so a rate that passes despite them is sustainable.
    certain
        .or_else(|| slow.map(|slow| attributed(run, consumers, limit, slow)))
        .or_else(|| found(RunProblem::Invalid, Incomplete))
}

/// Attributes an objection to the load generator or to steal time, if either can explain it.
fn attributed(
    run: &Run,
    consumers: Option<ConsumerProgress>,
    limit: Option<&CurveLimit>,
    (factor, text): Objection,
) -> Objection {
    use LimitingFactor::{Consumers, Generator, Host, Latency, Rate, Slo};
    let report = &run.document;
    let (late, steal) = (report.validity.late_share, report.validity.steal_share.unwrap_or(0.0));

    // The run's own verdict already says whether its send delay can explain a violated SLO.
    let delay_explains = (factor != Slo || validity::generator_was_late(report))
        && !exceeded_without(run, limit, late, 0.0)
        && !exceeded_without(run, limit, 0.0, report.validity.send_delay_us_max());
    let blames_lateness = report.validity.suspects_generator(report.generator.bottleneck)
        && (factor == Rate || report.generator.bottleneck || delay_explains);
    let blames_steal = report.validity.stalled_share().is_some_and(|stalled| match factor {
        Rate => report.validity.shortfall_is_within(stalled + late),
        Consumers => consumers.is_some_and(|consumers| {
            consumers.records_per_s / report.throughput.records_per_s + stalled
                >= 1.0 - validity::RATE_TOLERANCE
        }),
        // Blame steal time only if it can explain the excess latency. A stall delays only the records in flight
        // during it, and by no more than the total stall time.
        _ => {
            !exceeded_without(run, limit, stalled + late, 0.0)
                && !exceeded_without(run, limit, late, stalled * report.throughput.wall_s * 1e6)
        }
    });

    match factor {
        Rate | Consumers if report.generator.bottleneck => {
            (Generator, format!("{text}, but the load generator was saturated"))
        }
        // Late sends do not make consumers fall behind.
        Rate | Latency | Slo if blames_lateness => (
            Generator,
            format!("{text}, but the load generator was late for {} of sends", units::percent(late)),
        ),
        Rate | Consumers | Latency | Slo if blames_steal => {
            (Host, format!("{text}, but CPU steal time was {}", units::percent(steal)))
        }
        _ => (factor, text),
    }
}

/// Whether a latency limit is exceeded by more than `margin_us` even without the `slowest_share` of the samples.
fn exceeded_without(run: &Run, limit: Option<&CurveLimit>, slowest_share: f64, margin_us: f64) -> bool {
    let exceeded = |(latency, percentile, us): (PointLatency, Percentile, f64)| {
        let samples = match latency {
            PointLatency::Response => &run.latency.produce_response,
            PointLatency::EndToEnd => &run.latency.end_to_end,
        };
        let quantile = percentile.quantile() - slowest_share;
        quantile > 0.0
            && samples.as_ref().is_some_and(|samples| {
                histogram_math::value_at_quantile(samples, quantile) as f64 / 1e3 > us + margin_us
            })
    };
    latency_limits(limit, &run.document.slo).into_iter().any(exceeded)
}

/// Checks the latency limit over the whole run and over each half. Checking the halves catches latency that grows
/// steadily.
fn exceeded(run: &Run, limit: &CurveLimit) -> Option<Objection> {
    let (first, second) = run.intervals.split_at(run.intervals.len() / 2);
    let parts = [(&run.intervals[..], ""), (first, " in the first half"), (second, " in the second half")];
    parts.into_iter().find_map(|(intervals, part)| {
        let percentile = limit.percentile.parse().ok();
        let Some(us) = percentile.and_then(|percentile| response_us(intervals, percentile)) else {
            let text = format!("too few samples{part} for {}; raise --duration", limit.label);
            return Some((LimitingFactor::Samples, text));
        };
        let text = format!("{} was missed with {}{part}", limit.label, units::with_unit(us, "us"));
        (us > limit.us).then_some((LimitingFactor::Latency, text))
    })
}

fn response_us(intervals: &[Interval], percentile: Percentile) -> Option<f64> {
    let mut sum = latency_histogram();
    for histogram in intervals.iter().filter_map(|interval| interval.latency.produce_response.as_ref()) {
        histogram_math::add(&mut sum, histogram).ok()?;
    }
    percentile.us(&sum)
}
