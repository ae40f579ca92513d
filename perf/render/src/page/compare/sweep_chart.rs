//! Plots the variants of a comparison page against the parameter that they vary.

use maud::html;
use report::compare::source::Source;
use report::curve::RateStatus;

use super::layout::{ComparisonPage, distinct};
use super::variant_table::PERCENTILES;
use crate::compare::headline::{DRAIN_RATE, all_drain, headline, main_operation, marks, result};
use crate::compare::series::{MetricSeries, reports};
use crate::page::chart::line_chart::{ChartLine, ChartPoint, HorizontalAxis, LineChart};
use crate::page::chart::overlay_chart;
use crate::page::common::html::concat;

/// Plots latency and throughput against `parameter`, with the metric of [`headline`] first. `places` has the system and
/// the parameter's value of each source.
pub(crate) fn plot_sweep(
    page: &mut ComparisonPage<'_>,
    (parameter, metrics): (&str, &[String]),
    sources: &[Source],
    places: &[(&str, &str)],
) {
    let systems = distinct(places.iter().map(|place| place.0));
    if systems.len() > 1 {
        page.result = result(&at_one_value(sources, places), metrics);
    }

    let (labels, order) = axis_labels(sources, places);
    let axis = HorizontalAxis::of_values(parameter, &order);
    let line = |style: usize, system: &str, name: &str, series: &MetricSeries| {
        let own = (0..places.len()).filter(|index| places[*index].0 == system);
        let points = own.filter_map(|index| {
            let (found, note) = (series.values[index]?, marks(&sources[index], series).first().copied());
            let status = if note.is_some() { RateStatus::NotAssessed } else { RateStatus::Passed };
            Some(ChartPoint { status, note, range: found.range, ..axis.point(labels[index], found.value) })
        });
        ChartLine::new(style, format!("{system} {name}").trim(), points.collect())
    };

    let headline = headline(sources, metrics);
    let leads_with_latency = headline.latency.is_some();
    let operation = headline.latency.map_or_else(|| main_operation(sources), |(operation, _)| operation);
    let mut percentiles =
        Vec::from(PERCENTILES.map(|column| MetricSeries::column(sources, operation, column)));
    let other = if leads_with_latency {
        if percentiles.iter().all(|series| series.latency != headline.latency) {
            percentiles[2] = headline;
        }
        let drain_rate = MetricSeries::named(sources, DRAIN_RATE).filter(|_| all_drain(sources));
        drain_rate.unwrap_or_else(|| MetricSeries::throughput(sources))
    } else {
        headline
    };

    let (mut latency_lines, mut other_lines) = (Vec::new(), Vec::new());
    for (colour, &system) in systems.iter().enumerate() {
        for (rank, series) in percentiles.iter().enumerate() {
            // With several systems, the colour shows the system and the dash pattern shows the percentile.
            let style = if systems.len() == 1 { rank } else { colour + rank * overlay_chart::COLOURS };
            let name = series.latency.map(|(_, percentile)| percentile.to_string()).unwrap_or_default();
            latency_lines.push(line(style, system, &name, series));
        }
        other_lines.push(line(colour, system, if system.is_empty() { "median" } else { "" }, &other));
    }

    let other_title = other.axis_title();
    let mut charts = [(operation.title(), "us", latency_lines), (&other_title, &other.unit, other_lines)];
    if !leads_with_latency {
        charts.reverse();
    }
    let has_runs = sources.iter().any(|source| source.facts.runs > Some(1));
    let markers =
        if has_runs { "●\u{a0}median\u{a0}of\u{a0}runs \u{2002} │\u{a0}their\u{a0}range" } else { "" };
    let plots = charts.into_iter().zip([240.0, 180.0]).map(|((title, unit, lines), height)| {
        LineChart { title, unit, axis: &axis, lines, limits: Vec::new() }.figure(height, markers)
    });
    let overview = std::mem::replace(&mut page.chart, concat(plots));
    if leads_with_latency {
        page.table = html! { (page.table) (overview) };
    }
    page.method.push((
        "Points",
        "A vertical line spans the values of single runs. A hollow point has a caveat; point at it for the reason.",
    ));
}

/// Returns each source's label on the axis, and the labels in order. A rate of 0 is the highest, because it has no limit.
fn axis_labels<'a>(sources: &[Source], places: &[(&str, &'a str)]) -> (Vec<&'a str>, Vec<&'a str>) {
    const UNLIMITED: &str = "0 (maximum)";
    let is_paced =
        |source: &Source| reports(source).any(|report| report.load.arrivals.records_per_s().is_some());
    let has_rates = sources.iter().any(is_paced);
    let label = |(source, place): (&Source, &(&str, &'a str))| {
        if has_rates && place.1 == "0" && !is_paced(source) { UNLIMITED } else { place.1 }
    };
    let labels: Vec<&str> = sources.iter().zip(places).map(label).collect();

    let mut order = distinct(labels.iter().copied());
    if order.contains(&UNLIMITED) {
        let rate = |label: &str| (label == UNLIMITED, label.parse::<u64>().ok());
        order.sort_by_key(|label| rate(label));
    }
    (labels, order)
}

/// The sources at the last value that the most systems have run. A range over all values would compare one system at
/// its easiest load with another at its hardest.
fn at_one_value(sources: &[Source], places: &[(&str, &str)]) -> Vec<Source> {
    let chosen = places.iter().max_by_key(|place| places.iter().filter(|other| other.1 == place.1).count());
    let value = chosen.map(|place| place.1);
    sources
        .iter()
        .zip(places)
        .filter(|(_, place)| Some(place.1) == value)
        .map(|(source, _)| source.clone())
        .collect()
}
