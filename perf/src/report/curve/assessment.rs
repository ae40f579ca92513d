//! Decides whether a run's rate is sustainable: producers reach it, replicas and consumers keep up and
//! every limit holds.

use load::histogram_math;

use super::consumers::ConsumerProgress;
use super::document::{CurveLimit, latency_limits, limited_percentiles};
use super::point::{CurvePoint, LimitingFactor, PointLatency, rate_text};
use crate::report::data::{CheckVerdict, Interval, latency_histogram};
use crate::report::json::RunReport;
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
    use LimitingFactor::{
        Consumers, Data, Generator, Host, Incomplete, Latency, Rate, Refused, Samples, Slo,
    };
    let report = &run.document;
    if report.check.verdict == CheckVerdict::Failed {
        return Some((Data, Data.words().to_string()));
    }
    if let Some(reason) = report.partial_reason() {
        return Some((Incomplete, reason));
    }
    if refused {
        return Some((Refused, Refused.words().to_string()));
    }
    // A late or saturated generator cannot make followers fall behind, so it does not excuse this failure.
    if let Some(reason) = report.lagging_replicas() {
        return Some((LimitingFactor::Replicas, reason));
    }
    // Report a missed rate or lagging consumers first, because the resulting backlog also violates the latency
    // limits.
    let found =
        [missed_rate(report), lagging(report, consumers), limit.and_then(|limit| exceeded(run, limit))];
    let found =
        found.into_iter().flatten().chain(violated_slos(report)).min_by_key(|(factor, _)| *factor == Samples);
    let (late, steal) = (report.validity.late_share, report.validity.steal_share.unwrap_or(0.0));
    let Some((factor, text)) = found else {
        // Latency is measured from the scheduled send, so late sends and steal time can only make results worse. A
        // rate that passes despite them is sustainable. So is a rate that the cluster exceeded because it also
        // cleared a backlog from the warm-up.
        let cleared_backlog = !report.validity.kept_up();
        let excused: usize =
            [validity::generator_was_late(report), validity::is_steal_excessive(steal), cleared_backlog]
                .map(usize::from)
                .iter()
                .sum();
        return (report.validity.reasons.len() > excused)
            .then(|| (Incomplete, report.validity.reasons.join("; ")));
    };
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
    Some(match factor {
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
    })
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

fn missed_rate(report: &RunReport) -> Option<Objection> {
    let share = report.validity.achieved_share;
    let text = format!("producers reached {} of the rate", units::percent(share));
    (share < 1.0 && !report.validity.kept_up()).then_some((LimitingFactor::Rate, text))
}

fn lagging(report: &RunReport, consumers: Option<ConsumerProgress>) -> Option<Objection> {
    let consumed = rate_text(consumers.filter(|consumers| !consumers.kept_up)?.records_per_s);
    let produced = rate_text(report.throughput.records_per_s);
    Some((LimitingFactor::Consumers, format!("consumers fell behind, at {consumed} of {produced} records/s")))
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

fn violated_slos(report: &RunReport) -> impl Iterator<Item = Objection> {
    report.slo.iter().filter(|slo| !slo.held).map(|slo| {
        let Some(value) = slo.value else {
            return (LimitingFactor::Samples, format!("{} was not measured or has too few samples", slo.key));
        };
        let unit = if slo.key.contains("_us.") && !slo.key.ends_with(".count") { "us" } else { "" };
        let value = units::with_unit(value, unit);
        (LimitingFactor::Slo, format!("{} {} was missed with {}", slo.key, slo.limit, value.trim_end()))
    })
}
