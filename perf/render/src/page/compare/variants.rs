//! Fills the comparison page from the runs of its variants, for `compare`, overlays, sweeps and `versus`.

use std::path::Path;

use maud::{Markup, html};
use report::RunReport;
use report::assess::facts::deciding;
use report::compare::overlay::{charts, short_names};
use report::compare::source::{LatencySummary, Operation, Source};
use report::compare::stats;
use report::curve::{RateStatus, rate_text};
use report::judge::Reason;
use report::traffic::drain::{BacklogDrain, BacklogSource};
use text::units;

use super::layout::{ComparisonPage, common_load, distinct, paragraph};
use super::series::{MetricSeries, reports};
use crate::compare::overlay::{FACT_HEADINGS, fact_cells};
use crate::page::chart::line_chart::{ChartLine, ChartPoint, HorizontalAxis, LineChart};
use crate::page::chart::overlay_chart::{self, elided, name_cell};
use crate::page::chart::{bars, overlay_timeline};
use crate::page::common::html::{address, concat};
use crate::page::common::shell;
use crate::page::common::table::{self, TableCell, cell, clipped, number, numeric, titled};
use crate::page::run::facts;

/// The columns of [`LatencySummary`] in the table and in a sweep's chart: p50, p99 and p99.9.
const PERCENTILES: [usize; 3] = [0, 2, 3];
const EVIDENCE_ROWS_MAX: usize = 3;
const RUN_LINKS_MAX: usize = 60;
pub(crate) const DRAIN_RATE: &str = "catch_up";

const METHOD: [(&str, &str); 3] = [
    (
        "Percentiles",
        "Each curve and the first table come from one histogram of all samples of a variant's runs, unless the table says otherwise. Percentiles are never averaged. A dash means that the value is unknown, or that fewer than ten samples lie beyond it. An OMB curve joins the percentiles in its file.",
    ),
    (
        "Response and service time",
        "Response time starts when a record was scheduled, so it includes any wait in the client. Service time starts when the request was sent.",
    ),
    (
        "Significance",
        "A difference between single runs may be noise. A verdict needs at least five pairs of comparable runs.",
    ),
];

/// The page of `sources`, which the caller adapts. The first of `metrics` chooses its sentence and chart. Links are
/// relative to the directory `here`.
pub(crate) fn page<'a>(
    sources: &[Source],
    metrics: &[String],
    here: &Path,
    command: &'a str,
) -> ComparisonPage<'a> {
    let (headline, mut curves) = (headline(sources, metrics), charts(sources));
    let main = headline.latency.and_then(|(operation, _)| curves.remove_entry(&operation));
    let (chart, distributions) = match main {
        Some((operation, main)) => (
            overlay_chart::percentiles(sources, operation, &main),
            overlay_chart::distributions(sources, &main),
        ),
        None => (bars::figure(&headline, &short_names(sources)), Markup::default()),
    };
    let histograms = html! {
        (distributions)
        @for (operation, curves) in &curves { (overlay_chart::section(sources, *operation, curves)) }
    };

    ComparisonPage {
        title: match short_names(sources)[..] {
            [a, b] => format!("{} and {}", elided(a, 32), elided(b, 32)),
            _ => format!("Comparison of {}", units::counted(sources.len() as u64, "result")),
        },
        load: common_load(&sources.iter().filter_map(load).collect::<Vec<_>>()),
        result: result(sources, metrics),
        chart,
        table: if all_drain(sources) { drain_table(sources) } else { summary_table(sources) },
        badge: None,
        caveats: Vec::new(),
        details: vec![
            ("More histograms", histograms),
            ("Over time", overlay_timeline::sections(sources)),
            ("What was compared", setups(sources, here)),
        ],
        method: METHOD.to_vec(),
        command,
    }
}

fn load(source: &Source) -> Option<String> {
    reports(source).next().map(shell::load_line)
}

/// The median produce rate, or the consume rate of a load that only reads.
fn rate(source: &Source) -> Option<f64> {
    let read =
        stats::median(reports(source).filter_map(|report| Some(report.throughput_read?.records_per_s)));
    source.facts.records_per_s.filter(|rate| *rate > 0.0).or(read)
}

/// The operation of the main chart, and each source's percentiles in it.
fn main_latency(sources: &[Source]) -> (Operation, Vec<LatencySummary>) {
    let (operation, curves) = charts(sources).pop_first().unwrap_or((Operation::Unknown, Vec::new()));
    let mut summaries = vec![LatencySummary::default(); sources.len()];
    for (index, distribution) in curves {
        summaries[index] = distribution.summary();
    }
    (operation, summaries)
}

/// The metric that the page leads with: the first of `metrics`, or the one that the load chooses.
fn headline(sources: &[Source], metrics: &[String]) -> MetricSeries {
    // Imported results have only latencies.
    let names = match metrics {
        _ if sources.iter().any(|source| source.runs.is_none()) => Vec::new(),
        [] => deciding(sources.iter().flat_map(reports)),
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
        let (operation, summaries) = main_latency(sources);
        let lacks_p99 = summaries.iter().any(|summary| summary.p50.is_some() && summary.p99.is_none());
        column_series(sources, operation, if lacks_p99 { 0 } else { 2 })
    })
}

/// The percentile in a column of [`LatencySummary`].
fn column_series(sources: &[Source], operation: Operation, column: usize) -> MetricSeries {
    let percentile = LatencySummary::COLUMNS[column].0.parse().expect("the column is a percentile");
    MetricSeries::percentile(sources, operation, percentile)
}

/// The few words that qualify a source's value in `series`. Saturation qualifies only a latency.
fn marks(source: &Source, series: &MetricSeries) -> Vec<&'static str> {
    let has = |reason| reports(source).any(|report| report.facts().has(reason));
    let marks = [
        (source.facts.saturated && series.unit == "us").then_some("saturated"),
        has(Reason::GeneratorLimited).then_some("generator saturated"),
        has(Reason::ColdJvm).then_some("cold JVM"),
        source.facts.caveat,
    ];
    marks.into_iter().flatten().collect()
}

/// States the metric that the page leads with. A drain's rate comes with what it did to the producers.
pub(crate) fn result(sources: &[Source], metrics: &[String]) -> String {
    let is_about_drain =
        all_drain(sources) && (metrics.is_empty() || metrics.iter().any(|name| name == DRAIN_RATE));
    let Some(rate) = is_about_drain.then(|| MetricSeries::named(sources, DRAIN_RATE)).flatten() else {
        let headline = headline(sources, metrics);
        return statement(sources, &headline, |source| marks(source, &headline));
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
        format!("{} ({}{marks})", series.shown(value), elided(names[index], 60))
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

fn all_drain(sources: &[Source]) -> bool {
    !sources.is_empty() && sources.iter().all(|source| reports(source).any(|report| report.drain.is_some()))
}

fn drain_rate(source: &Source) -> f64 {
    stats::median(reports(source).filter_map(|report| Some(report.catch_up?.mb_per_s))).unwrap_or(0.0)
}

/// The median drain time, or `None` unless every run finished its drain.
fn drain_time(source: &Source) -> Option<f64> {
    let times: Option<Vec<f64>> = reports(source).map(|report| report.drain?.time_s).collect();
    stats::median(times?)
}

/// Shows the medians of each variant's drains.
fn drain_table(sources: &[Source]) -> Markup {
    let names = short_names(sources);
    let rows = sources.iter().enumerate().map(|(index, source)| {
        let drains = || reports(source).filter_map(|report| report.drain);
        let read_from = distinct(drains().map(|drain| drain.source.map_or("unknown", BacklogSource::label)));
        let bound = if drains().any(|drain| drain.caveat().is_some()) { "at least " } else { "" };
        let latency = |of: fn(BacklogDrain) -> Option<f64>| {
            number(stats::median(drains().filter_map(of)).map(|us| units::with_unit(us, "us")))
        };

        vec![
            name_cell(index, names[index]),
            cell(read_from.join("; ")),
            numeric(format!("{bound}{}", units::with_unit(drain_rate(source), "MB/s"))),
            number(drain_time(source).map(|seconds| units::with_unit(seconds, "s"))),
            latency(|drain| drain.produce_before_us?.p50),
            latency(|drain| drain.produce_during_us?.p50),
            latency(|drain| drain.produce_before_us?.p99),
            latency(|drain| drain.produce_during_us?.p99),
        ]
    });

    let figures = ["drain rate", "time", "p50 before", "p50 during", "p99 before", "p99 during"];
    table::table(&["median of runs", "read from"], &figures, rows)
}

/// A table cell with the part that limited most of these runs. The evidence is folded if the table has many `rows`.
pub(crate) fn limit_cell<'a>(reports: impl Iterator<Item = &'a RunReport>, rows: usize) -> TableCell {
    let limits: Vec<_> = reports.map(RunReport::limited_by).collect();
    let counted =
        limits.iter().map(|limit| (limits.iter().filter(|other| other.part == limit.part).count(), limit));
    let Some((count, limit)) = counted.max_by_key(|(count, _)| *count) else {
        return cell("unknown").class("none");
    };

    let share =
        if count == limits.len() { String::new() } else { format!(" in {count} of {} runs", limits.len()) };
    let part = format!("{}{share}", limit.part);
    if rows <= EVIDENCE_ROWS_MAX {
        return titled(&part, &limit.evidence);
    }
    cell(html! { details { summary { (clipped(&part)) } " " (clipped(&limit.evidence)) } })
}

fn summary_table(sources: &[Source]) -> Markup {
    let ((_, summaries), names) = (main_latency(sources), short_names(sources));
    let throughput = MetricSeries::throughput(sources);
    let rows = sources.iter().enumerate().map(|(index, source)| {
        let mb_per_s = throughput.values[index].map(|found| {
            let range = found.range.map(|ends| <[f64; 2]>::from(ends).map(units::significant).join(" … "));
            html! { (units::significant(found.value)) @if let Some(range) = range { small { (range) } } }
        });
        let end_to_end = source.latency.get(&Operation::EndToEnd).and_then(|samples| samples.summary().p99);
        let latencies =
            PERCENTILES.map(|column| summaries[index].values()[column]).into_iter().chain([end_to_end]);

        let mut cells = vec![
            name_cell(index, names[index]),
            limit_cell(reports(source), sources.len()),
            number(mb_per_s),
            number(rate(source).map(rate_text)),
        ];
        cells.extend(latencies.map(|us| number(us.map(|us| units::with_unit(us, "us")))));
        cells
    });
    table::table(&["", "limited by"], &["MB/s", "records/s", "p50", "p99", "p99.9", "end-to-end p99"], rows)
}

fn setups(sources: &[Source], here: &Path) -> Markup {
    let names = short_names(sources);
    let rows = sources.iter().enumerate().map(|(index, source)| {
        let dirs = source.runs.iter().flat_map(|set| &set.dirs).take(RUN_LINKS_MAX);
        let links = html! {
            @for (run, dir) in dirs.enumerate() {
                a href=(address(here, &dir.join("index.html"))) { (run + 1) } " "
            }
        };
        let durability = source.facts.durability.as_deref().unwrap_or("unknown");

        let mut cells = vec![name_cell(index, names[index])];
        cells.extend(fact_cells(&source.facts).map(|fact| cell(clipped(&fact))));
        cells.push(titled(durability, &load(source).unwrap_or_default()));
        cells.push(if links.0.is_empty() { cell(source.facts.format) } else { cell(links) });
        cells
    });

    let headings = [&[""][..], &FACT_HEADINGS, &["durability and load", "runs"]].concat();
    let tuning = sources
        .iter()
        .flat_map(reports)
        .filter_map(|report| Some(format!("{}: {}", report.broker.name, report.broker.tuning.as_ref()?)));
    html! {
        div.sources { (table::table(&headings, &[], rows)) }
        @for tuning in distinct(tuning) { (paragraph(&tuning)) }
        @if let Some(first) = sources.iter().flat_map(reports).next() {
            (facts::machine_table(&first.machine))
        }
    }
}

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
    let operation = headline.latency.map_or_else(|| main_latency(sources).0, |(operation, _)| operation);
    let mut percentiles = Vec::from(PERCENTILES.map(|column| column_series(sources, operation, column)));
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
    let plots = charts.into_iter().zip([240.0, 180.0]).map(|((title, unit, lines), height)| {
        LineChart { title, unit, axis: &axis, lines, limits: Vec::new() }.figure(height, "")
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

#[cfg(test)]
mod tests {
    use super::*;
    use report::compare::runs::{self, RunSet};
    use report::run::data::{Arrivals, SloResult};
    use report::sample;
    use report::sample::sweep::SampleSystem;

    #[test]
    fn the_result_names_each_system_at_the_same_value() {
        let dir = tempfile::tempdir().unwrap();
        let system = SampleSystem { produce_max: 1_000.0, consume_max: 1e6, idle_us: 500.0 };
        crate::sample::write_sweep(system, dir.path(), &[500.0], None).unwrap();
        let set = runs::read(&dir.path().join("01")).unwrap();

        let places = [("a", "1"), ("b", "1"), ("a", "2"), ("b", "2"), ("a", "3")];
        let sources = places.map(|(name, value)| {
            Source::from(RunSet { label: Some(format!("{name}, x={value}")), ..set.clone() })
        });
        let mut sweep = page(&sources, &[], dir.path(), "");
        plot_sweep(&mut sweep, ("x", &[]), &sources, &places);
        assert!(sweep.result.contains("a, x=2") && sweep.result.contains("b, x=2"), "{}", sweep.result);

        let of_three = result(&sources[..3], &[]);
        assert_eq!(of_three.matches(", x=").count(), 3, "{of_three}");
    }

    /// One set of two runs for each rate, at which a rate of 0 is a closed loop that reaches 900 records/s.
    fn sets_at(dir: &Path, rates: &[f64]) -> Vec<RunSet> {
        let system = SampleSystem { produce_max: 1_000.0, consume_max: 1e6, idle_us: 500.0 };
        let set = |&rate: &f64| {
            let folder = dir.join(rate.to_string());
            for (name, share) in [("01", 1.0), ("02", 0.9)] {
                let mut run = system.run(share * if rate == 0.0 { 900.0 } else { rate });
                if rate == 0.0 {
                    run.document.load.arrivals = Arrivals::Closed { depth: 5 };
                }
                crate::save::run(&run, &folder.join(name)).unwrap();
            }
            RunSet { label: Some(rate.to_string()), ..runs::read(&folder).unwrap() }
        };
        rates.iter().map(set).collect()
    }

    #[test]
    fn the_load_or_the_chosen_metric_selects_the_sentence_and_the_chart() {
        let dir = tempfile::tempdir().unwrap();
        let sources: Vec<Source> =
            sets_at(dir.path(), &[100.0, 500.0, 0.0]).into_iter().map(Source::from).collect();

        for (sources, metric, sentence, chart) in [
            (&sources[..2], None, "Produce response time p99 is ", "<b>Produce response time.</b>"),
            (&sources[1..], None, "Throughput is 0.876 MB/s (0", "Throughput in MB/s"),
            (
                &sources[1..],
                Some("end_to_end_p95"),
                "End-to-end latency p95 is ",
                "<b>End-to-end latency.</b>",
            ),
            (&sources[..2], Some("cpu_per_gb"), "Broker CPU per GB is ", "Broker CPU per GB in s/GB"),
        ] {
            let page = page(sources, &Vec::from_iter(metric.map(String::from)), dir.path(), "");
            assert!(page.result.starts_with(sentence), "{}", page.result);
            assert!(page.chart.0.contains(chart), "{chart}");
        }
    }

    #[test]
    fn a_sweep_plots_an_unlimited_rate_last_with_the_range_of_its_runs() {
        let dir = tempfile::tempdir().unwrap();
        let html = crate::page::sweep(
            "rate",
            &sets_at(dir.path(), &[0.0, 500.0, 100.0]),
            dir.path(),
            &crate::page::Banner::None,
        );

        let chart = html.split("</svg>").next().unwrap();
        let points = chart.split("<title>median at rate ").skip(1);
        let plotted: Vec<_> = points.map(|rest| rest.split(':').next().unwrap()).collect();
        assert_eq!(plotted, ["100", "500", "0 (maximum)"]);
        assert!(chart.contains("Throughput in MB/s"));
        assert_eq!(chart.matches("range own").count(), 3);
    }

    #[test]
    fn a_comparison_of_drains_leads_with_their_rates() {
        let dir = tempfile::tempdir().unwrap();
        crate::save::run(&sample::with_drain(sample::run(7)), dir.path()).unwrap();
        let set = runs::read(dir.path()).unwrap();

        let sources = [("a", Some(2.0)), ("b", None)].map(|(name, time_s)| {
            let mut set = RunSet { label: Some(name.to_string()), ..set.clone() };
            set.runs[0].document.drain.as_mut().unwrap().time_s = time_s;
            Source::from(set)
        });

        let page = page(&sources, &[], dir.path(), "");
        let expected = "Drain rate is 537 MB/s (a) and 537 MB/s (b, unfinished). Meanwhile, produce p99 is ";
        assert!(page.result.starts_with(expected), "{}", page.result);
        assert_eq!(page.table.0.matches("2.00 s").count(), 1, "{}", page.table.0);
    }

    #[test]
    fn a_sweep_leads_with_its_violated_slo_and_its_saturated_value() {
        let dir = tempfile::tempdir().unwrap();
        let system = SampleSystem { produce_max: 1_000.0, consume_max: 1e6, idle_us: 500.0 };
        crate::sample::write_sweep(system, dir.path(), &[500.0, 5_000.0], None).unwrap();
        let mut sets = [("01", "500"), ("02", "5000")].map(|(run, rate)| RunSet {
            label: Some(rate.to_string()),
            ..runs::read(&dir.path().join(run)).unwrap()
        });
        assert!(
            !crate::page::sweep("rate", &sets, dir.path(), &crate::page::Banner::None)
                .contains("SLO NOT MET")
        );

        let slo = report::sample::distributed::run(7).document.slo.remove(0);
        sets[1].runs[0].document.slo = vec![SloResult { held: false, ..slo }];
        let html = crate::page::sweep("rate", &sets, dir.path(), &crate::page::Banner::None);
        for expected in ["SLO NOT MET", "not met with rate=5000. ", "MB/s (rate=5000, invalid)"] {
            assert!(html.contains(expected), "{expected}");
        }
    }
}
