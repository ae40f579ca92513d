//! Fills the comparison page from the runs of its variants, for `compare`, overlays, sweeps and `versus`.

use std::path::Path;

use super::html::address;
use super::layout::{ComparisonPage, common_load, distinct, paragraph};
use super::line_chart::{ChartLine, ChartPoint, HorizontalAxis, LineChart};
use super::overlay_chart::{self, elided, name_cell};
use super::table::{self, number, text, titled};
use super::{facts, overlay_timeline, shell};
use crate::compare::overlay::{charts, short_names};
use crate::compare::overlay_text::{FACT_HEADINGS, fact_cells};
use crate::compare::source::{LatencySummary, Operation, Source};
use crate::compare::stats;
use crate::report::curve::{RateStatus, rate_text};
use crate::report::drain::{BacklogDrain, BacklogSource};
use crate::report::json::RunReport;
use crate::report::units;

/// The columns of [`LatencySummary`] in the table and in a sweep's chart: p50, p99 and p99.9.
const PERCENTILES: [usize; 3] = [0, 2, 3];
const EVIDENCE_ROWS_MAX: usize = 3;
const RUN_LINKS_MAX: usize = 60;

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

/// The page of `sources`, which the caller adapts. Links are relative to the directory `here`.
pub(super) fn page<'a>(sources: &[Source], here: &Path, command: &'a str) -> ComparisonPage<'a> {
    let mut curves = charts(sources);
    let (chart, mut histograms) = curves
        .pop_first()
        .map(|(operation, main)| {
            (
                overlay_chart::percentiles(sources, operation, &main),
                overlay_chart::distributions(sources, &main),
            )
        })
        .unwrap_or_default();
    histograms
        .extend(curves.iter().map(|(operation, curves)| overlay_chart::section(sources, *operation, curves)));

    ComparisonPage {
        title: match short_names(sources)[..] {
            [a, b] => format!("{} and {}", elided(a, 32), elided(b, 32)),
            _ => format!("Latency of {}", units::counted(sources.len() as u64, "result")),
        },
        load: common_load(&sources.iter().filter_map(load).collect::<Vec<_>>()),
        result: result(sources),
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

fn reports(source: &Source) -> impl Iterator<Item = &RunReport> {
    source.runs.iter().flat_map(|set| &set.runs).map(|run| &run.document)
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

/// The few words that qualify a source's figures.
fn marks(source: &Source) -> impl Iterator<Item = &'static str> {
    source.facts.saturated.then_some("saturated").into_iter().chain(source.facts.caveat)
}

/// States the range of the p99, or of the median if a variant has too few samples, and of the throughput.
fn result(sources: &[Source]) -> String {
    if all_drain(sources) {
        return drain_result(sources);
    }

    let ((operation, summaries), names) = (main_latency(sources), short_names(sources));
    let column =
        if summaries.iter().any(|summary| summary.p50.is_some() && summary.p99.is_none()) { 0 } else { 2 };
    let mut values: Vec<(usize, f64)> = summaries
        .iter()
        .enumerate()
        .filter_map(|(index, summary)| Some((index, summary.values()[column]?)))
        .collect();
    values.sort_by(|a, b| a.1.total_cmp(&b.1));

    let shown = |(index, us): (usize, f64)| {
        let mark: String = marks(&sources[index]).flat_map(|mark| [", ", mark]).collect();
        format!("{} ({}{mark})", units::with_unit(us, "us"), elided(names[index], 60))
    };
    let range = match values[..] {
        [] => return "There are too few samples for a result.".to_string(),
        [only] => format!("is {}", shown(only)),
        // `versus` has three variants, and a range would omit Ringlog whenever it lies between Kafka's two.
        [low, middle, high] => format!("is {}, {} and {}", shown(low), shown(middle), shown(high)),
        [low, .., high] => format!("ranges from {} to {}", shown(low), shown(high)),
    };

    let rates = || sources.iter().filter_map(rate);
    let ends = distinct(rates().reduce(f64::min).into_iter().chain(rates().reduce(f64::max)).map(rate_text));
    let at = if ends.is_empty() { String::new() } else { format!(", at {} records/s", ends.join(" to ")) };
    format!("{} {} {range}{at}.", operation.title(), LatencySummary::COLUMNS[column].1)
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

/// States the drain rates, or their range if there are more than the three variants of `versus`.
fn drain_result(sources: &[Source]) -> String {
    let mut named: Vec<_> = sources.iter().zip(short_names(sources)).collect();
    named.sort_by(|a, b| drain_rate(a.0).total_cmp(&drain_rate(b.0)));

    let shown = named.into_iter().map(|(source, name)| {
        let unfinished = drain_time(source).is_none().then_some("unfinished");
        let mark: String = marks(source).chain(unfinished).flat_map(|mark| [", ", mark]).collect();
        format!("{} ({}{mark})", units::with_unit(drain_rate(source), "MB/s"), elided(name, 60))
    });

    match &shown.collect::<Vec<_>>()[..] {
        [low, _, _, .., high] => format!("The drain rate ranges from {low} to {high}."),
        [low, middle, high] => format!("The drain rate is {low}, {middle} and {high}."),
        few => format!("The drain rate is {}.", few.join(" and ")),
    }
}

/// Shows the medians of each variant's drains.
fn drain_table(sources: &[Source]) -> String {
    let names = short_names(sources);
    let rows = sources.iter().enumerate().map(|(index, source)| {
        let drains = || reports(source).filter_map(|report| report.drain);
        let read_from = distinct(drains().map(|drain| drain.source.map_or("unknown", BacklogSource::label)));
        let bound = if drains().any(|drain| drain.caveat().is_some()) { "at least " } else { "" };
        let latency = |of: fn(BacklogDrain) -> Option<f64>| {
            number(stats::median(drains().filter_map(of)).map(|us| units::with_unit(us, "us")))
        };

        [
            name_cell(index, names[index]),
            format!("<td>{}</td>", read_from.join("; ")),
            number(Some(format!("{bound}{}", units::with_unit(drain_rate(source), "MB/s")))),
            number(drain_time(source).map(|seconds| units::with_unit(seconds, "s"))),
            latency(|drain| drain.produce_before_us?.p50),
            latency(|drain| drain.produce_during_us?.p50),
            latency(|drain| drain.produce_before_us?.p99),
            latency(|drain| drain.produce_during_us?.p99),
        ]
        .concat()
    });

    let figures = ["drain rate", "time", "p50 before", "p50 during", "p99 before", "p99 during"];
    table::table(&["median of runs", "read from"], &figures, rows)
}

/// A table cell with the part that limited most of these runs. The evidence is folded if the table has many `rows`.
pub(super) fn limit_cell<'a>(reports: impl Iterator<Item = &'a RunReport>, rows: usize) -> String {
    let limits: Vec<_> = reports.map(RunReport::limited_by).collect();
    let counted =
        limits.iter().map(|limit| (limits.iter().filter(|other| other.part == limit.part).count(), limit));
    let Some((count, limit)) = counted.max_by_key(|(count, _)| *count) else {
        return "<td class=\"none\">unknown</td>".to_string();
    };

    let share =
        if count == limits.len() { String::new() } else { format!(" in {count} of {} runs", limits.len()) };
    let part = format!("{}{share}", limit.part);
    if rows <= EVIDENCE_ROWS_MAX {
        return titled(&part, &limit.evidence);
    }
    format!("<td><details><summary>{}</summary> {}</details></td>", text(&part), text(&limit.evidence))
}

fn summary_table(sources: &[Source]) -> String {
    let ((_, summaries), names) = (main_latency(sources), short_names(sources));
    let rows = sources.iter().enumerate().map(|(index, source)| {
        let end_to_end = source.latency.get(&Operation::EndToEnd).and_then(|samples| samples.summary().p99);
        let latencies =
            PERCENTILES.map(|column| summaries[index].values()[column]).into_iter().chain([end_to_end]);
        let latencies: String = latencies.map(|us| number(us.map(|us| units::with_unit(us, "us")))).collect();
        [
            name_cell(index, names[index]),
            limit_cell(reports(source), sources.len()),
            number(rate(source).map(rate_text)),
            latencies,
        ]
        .concat()
    });
    table::table(&["", "limited by"], &["records/s", "p50", "p99", "p99.9", "end-to-end p99"], rows)
}

fn setups(sources: &[Source], here: &Path) -> String {
    let names = short_names(sources);
    let rows = sources.iter().enumerate().map(|(index, source)| {
        let pages =
            source.runs.iter().flat_map(|set| &set.dirs).map(|dir| address(here, &dir.join("index.html")));
        let links: String = pages
            .take(RUN_LINKS_MAX)
            .enumerate()
            .map(|(run, page)| format!("<a href=\"{page}\">{}</a> ", run + 1))
            .collect();
        let cells = fact_cells(&source.facts).map(|cell| format!("<td>{}</td>", text(&cell))).concat();
        let setup = titled(
            source.facts.durability.as_deref().unwrap_or("unknown"),
            &load(source).unwrap_or_default(),
        );
        let origin = if links.is_empty() { source.facts.format } else { links.as_str() };
        format!("{}{cells}{setup}<td>{origin}</td>", name_cell(index, names[index]))
    });

    let headings = [&[""][..], &FACT_HEADINGS, &["durability and load", "runs"]].concat();
    let machine = sources.iter().flat_map(reports).next().map(|first| facts::machine_table(&first.machine));
    let tuning = sources.iter().flat_map(reports).filter_map(|report| {
        Some(paragraph(&format!("{}: {}", report.broker.name, report.broker.tuning.as_ref()?)))
    });
    format!(
        "<div class=\"sources\">{}</div>{}{}",
        table::table(&headings, &[], rows),
        distinct(tuning).concat(),
        machine.unwrap_or_default()
    )
}

/// Plots percentiles and throughput against `parameter`, and moves the overlaid histograms below the table. `places`
/// has the system and the parameter's value of each source.
pub(super) fn plot_sweep(
    page: &mut ComparisonPage<'_>,
    parameter: &str,
    sources: &[Source],
    places: &[(&str, &str)],
) {
    let axis = HorizontalAxis::of_values(parameter, &distinct(places.iter().map(|place| place.1)));
    let systems = distinct(places.iter().map(|place| place.0));
    if systems.len() > 1 {
        page.result = result(&at_one_value(sources, places));
    }

    let (operation, summaries) = main_latency(sources);
    let line = |style: usize, system: &str, name: &str, value: &dyn Fn(usize) -> Option<f64>| {
        let own = places.iter().enumerate().filter(|(_, place)| place.0 == system);
        let points = own.filter_map(|(index, place)| {
            let note = marks(&sources[index]).next();
            let status = if note.is_some() { RateStatus::NotAssessed } else { RateStatus::Passed };
            Some(ChartPoint { status, note, ..axis.point(place.1, value(index)?) })
        });
        ChartLine::new(style, format!("{system} {name}").trim(), points.collect())
    };

    let (mut latency, mut throughput) = (Vec::new(), Vec::new());
    for (colour, &system) in systems.iter().enumerate() {
        for (rank, column) in PERCENTILES.into_iter().enumerate() {
            // With several systems, the colour shows the system and the dash pattern shows the percentile.
            let style = if systems.len() == 1 { rank } else { colour + rank * overlay_chart::COLOURS };
            latency.push(line(style, system, LatencySummary::COLUMNS[column].1, &|index| {
                summaries[index].values()[column]
            }));
        }
        throughput.push(line(colour, system, if system.is_empty() { "throughput" } else { "" }, &|index| {
            rate(&sources[index])
        }));
    }

    let plots = [(operation.title(), "us", 240.0, latency), ("records/s", "records/s", 180.0, throughput)]
        .map(|(title, unit, height, lines)| {
            LineChart { title, unit, axis: &axis, lines, limits: Vec::new() }.figure(height, "")
        });
    page.table += &std::mem::replace(&mut page.chart, plots.concat());
    page.method.push((
        "Hollow points",
        "A hollow point has a saturated run or one with a caveat. Point at it for the reason.",
    ));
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
    use crate::compare::runs::{self, RunSet};
    use crate::report::data::SloResult;
    use crate::report::sample;
    use crate::report::sample_sweep::SampleSystem;

    #[test]
    fn the_result_names_each_system_at_the_same_value() {
        let dir = tempfile::tempdir().unwrap();
        let system = SampleSystem { produce_max: 1_000.0, consume_max: 1e6, idle_us: 500.0 };
        system.write(dir.path(), &[500.0], None).unwrap();
        let set = runs::read(&dir.path().join("01")).unwrap();

        let places = [("a", "1"), ("b", "1"), ("a", "2"), ("b", "2"), ("a", "3")];
        let sources = places.map(|(name, value)| {
            Source::from(RunSet { label: Some(format!("{name}, x={value}")), ..set.clone() })
        });
        let mut sweep = page(&sources, dir.path(), "");
        plot_sweep(&mut sweep, "x", &sources, &places);
        assert!(sweep.result.contains("a, x=2") && sweep.result.contains("b, x=2"), "{}", sweep.result);

        let of_three = result(&sources[..3]);
        assert_eq!(of_three.matches(", x=").count(), 3, "{of_three}");
    }

    #[test]
    fn a_comparison_of_drains_leads_with_their_rates() {
        let dir = tempfile::tempdir().unwrap();
        sample::with_drain(sample::run(7)).write(dir.path()).unwrap();
        let set = runs::read(dir.path()).unwrap();

        let sources = [("a", Some(2.0)), ("b", None)].map(|(name, time_s)| {
            let mut set = RunSet { label: Some(name.to_string()), ..set.clone() };
            set.runs[0].document.drain.as_mut().unwrap().time_s = time_s;
            Source::from(set)
        });

        let page = page(&sources, dir.path(), "");
        assert_eq!(page.result, "The drain rate is 537 MB/s (a) and 537 MB/s (b, unfinished).");
        assert_eq!(page.table.matches("2.00 s").count(), 1, "{}", page.table);
    }

    #[test]
    fn a_sweep_leads_with_its_violated_slo_and_its_saturated_value() {
        let dir = tempfile::tempdir().unwrap();
        let system = SampleSystem { produce_max: 1_000.0, consume_max: 1e6, idle_us: 500.0 };
        system.write(dir.path(), &[500.0, 5_000.0], None).unwrap();
        let mut sets = [("01", "500"), ("02", "5000")].map(|(run, rate)| RunSet {
            label: Some(rate.to_string()),
            ..runs::read(&dir.path().join(run)).unwrap()
        });
        assert!(!super::super::sweep("rate", &sets, dir.path()).contains("SLO NOT MET"));

        let slo = crate::report::sample_distributed::run(7).document.slo.remove(0);
        sets[1].runs[0].document.slo = vec![SloResult { held: false, ..slo }];
        let html = super::super::sweep("rate", &sets, dir.path());
        for expected in ["SLO NOT MET", "not met with rate=5000. ", "(rate=5000, saturated, invalid)"] {
            assert!(html.contains(expected), "{expected}");
        }
    }
}
