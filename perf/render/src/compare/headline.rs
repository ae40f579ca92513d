//! Chooses the metric that a comparison of any number of variants leads with, and states it.

use report::assess::facts::deciding_between;
use report::compare::overlay::{charts, short_names};
use report::compare::source::{Operation, Source};
use report::compare::stats;
use report::judge::{Reason, is_usual};

use super::series::{MetricSeries, reports};

pub(crate) const DRAIN_RATE: &str = "catch_up";

/// The maximum characters of a variant's name in a sentence.
const NAME_MAX: usize = 60;

/// Returns the sources of a sweep, named as `parameter=value`.
pub(crate) fn named_by(parameter: &str, mut sources: Vec<Source>) -> Vec<Source> {
    for source in &mut sources {
        source.facts.name = format!("{parameter}={}", source.facts.name);
    }
    sources
}

/// The operation whose latency is shown unless a metric names another.
pub(crate) fn main_operation(sources: &[Source]) -> Operation {
    charts(sources).into_keys().next().unwrap_or(Operation::Unknown)
}

/// The metric that the comparison leads with: the first of `metrics`, or the one that the load chooses.
pub(crate) fn headline(sources: &[Source], metrics: &[String]) -> MetricSeries {
    // Imported results have only latencies.
    let names = match metrics {
        _ if sources.iter().any(|source| source.runs.is_none()) => Vec::new(),
        [] => deciding_between(sources.iter().map(reports)),
        chosen => chosen.to_vec(),
    };
    let has_latency = |series: &MetricSeries, source: &Source| {
        series.latency.is_some_and(|(operation, _)| source.latency.contains_key(&operation))
    };
    let is_complete = |series: &MetricSeries| {
        sources
            .iter()
            .zip(&series.values)
            .all(|(source, value)| value.is_some() || !has_latency(series, source))
    };
    let first = names.iter().find_map(|name| MetricSeries::named(sources, name).filter(is_complete));

    first.unwrap_or_else(|| {
        let [p50, p99] = [0, 2].map(|column| MetricSeries::column(sources, main_operation(sources), column));
        let lacks_p99 = p50.values.iter().zip(&p99.values).any(|(p50, p99)| p50.is_some() && p99.is_none());
        if lacks_p99 { p50 } else { p99 }
    })
}

/// The few words that qualify a source's value in `series`. Saturation qualifies only a latency.
pub(crate) fn marks(source: &Source, series: &MetricSeries) -> Vec<&'static str> {
    let facts: Vec<_> = reports(source).map(|report| report.facts()).collect();
    let has = |reason| is_usual(&facts, |run| run.has(reason));
    let marks = [
        (source.facts.saturated && series.unit == "us").then_some("saturated"),
        has(Reason::GeneratorLimited).then_some("generator saturated"),
        has(Reason::ColdJvm).then_some("cold JVM"),
        source.facts.caveat,
    ];
    marks.into_iter().flatten().collect()
}

/// States the metric that the comparison leads with. A drain's rate comes with what it did to the producers, and a fault's pause with the recovery.
pub(crate) fn result(sources: &[Source], metrics: &[String]) -> String {
    let is_about_drain =
        all_drain(sources) && (metrics.is_empty() || metrics.iter().any(|name| name == DRAIN_RATE));
    let Some(rate) = is_about_drain.then(|| MetricSeries::named(sources, DRAIN_RATE)).flatten() else {
        let headline = headline(sources, metrics);
        let answer = statement(sources, &headline, |source| marks(source, &headline));
        let recovery = MetricSeries::named(sources, "recovery_time")
            .filter(|recovery| headline.is_of_fault && recovery.title != headline.title);
        return match recovery {
            Some(recovery) => format!("{answer} {}", statement(sources, &recovery, |_| Vec::new())),
            None => answer,
        };
    };

    let unfinished = |source: &Source| drain_time(source).is_none().then_some("unfinished");
    let drained = statement(sources, &rate, |source| {
        marks(source, &rate).into_iter().chain(unfinished(source)).collect()
    });
    let Some(during) = MetricSeries::named(sources, "during_drain_p99") else { return drained };

    let during = MetricSeries { title: "Meanwhile, produce p99".to_string(), ..during };
    let saturated = |source: &Source| Vec::from_iter(source.facts.saturated.then_some("saturated"));
    format!("{drained} {}", statement(sources, &during, saturated))
}

/// States each value of `series` with its source, the best first, or the best and the worst of many.
fn statement(
    sources: &[Source],
    series: &MetricSeries,
    marks: impl Fn(&Source) -> Vec<&'static str>,
) -> String {
    let names = short_names(sources);
    let shown = |(index, value): (usize, f64)| {
        let marks: String = marks(&sources[index]).into_iter().flat_map(|mark| [", ", mark]).collect();
        format!("{} ({}{marks})", series.shown(value), elided(names[index], NAME_MAX))
    };

    let values = match series.ranked()[..] {
        [] => return "There are too few samples for a result.".to_string(),
        [only] => format!("is {}", shown(only)),
        [best, worst] => format!("is {} and {}", shown(best), shown(worst)),
        // `versus` has three variants, and a range would omit Ringlog whenever it lies between Kafka's two.
        [best, middle, worst] => format!("is {}, {} and {}", shown(best), shown(middle), shown(worst)),
        [best, .., worst] => format!("ranges from {} to {}", shown(best), shown(worst)),
    };
    format!("{} {values}.", series.title)
}

pub(crate) fn all_drain(sources: &[Source]) -> bool {
    !sources.is_empty() && sources.iter().all(|source| reports(source).any(|report| report.drain.is_some()))
}

/// The median drain time, or `None` unless every run finished its drain.
pub(crate) fn drain_time(source: &Source) -> Option<f64> {
    let times: Option<Vec<f64>> = reports(source).map(|report| report.drain?.time_s).collect();
    stats::median(times?)
}

/// Drops the middle of a long name, because names of runs often differ only at the end.
pub(crate) fn elided(name: &str, max: usize) -> String {
    let characters: Vec<char> = name.chars().collect();
    if characters.len() <= max {
        return name.to_string();
    }
    let head = max / 3;
    characters[..head]
        .iter()
        .chain(&['…'])
        .chain(&characters[characters.len() - (max - head - 1)..])
        .collect()
}
