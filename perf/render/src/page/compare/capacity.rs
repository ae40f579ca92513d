//! Adapts searches and curves, of one system or of several, to the comparison page.

use std::collections::BTreeMap;
use std::path::Path;

use maud::{Markup, html};
use report::compare::capacity::CapacityDocument;
use report::compare::overlay::source_id;
use report::curve::{self, CurveDocument, CurvePoint, PointLatency, RateStatus, rate_text};
use report::latency::percentile::Percentile;
use report::{RunReport, identity};
use text::{calendar, units};

use super::budget::{ByteBudget, RATE_PAGE_BYTES_MAX};
use super::layout::{ComparisonPage, common_load, distinct, each_once, paragraph};
use super::rate_table::{self, RateRow, latency_figure};
use super::{rate_histograms, variant_table};
use crate::page::chart::line_chart::{ChartLine, ChartPoint, HorizontalAxis, LineChart};
use crate::page::chart::overlay_chart::{classes, elided, key, name_cell};
use crate::page::common::html::{address, concat, figure};
use crate::page::common::listing::{approximations, run_link};
use crate::page::common::shell;
use crate::page::common::shell::Banner;
use crate::page::common::table::{self, clipped, number};
use crate::page::run::facts;

/// The bytes of the page's size limit that are reserved for the summary and notes, with up to 64 systems.
const RESERVED_BYTES: usize = 4_000_000;
const MARKERS: &str = "◉ highest sustainable rate \u{2002} ●\u{a0}passed \u{2002} ✕\u{a0}failed \u{2002} \
    ○\u{a0}not\u{a0}assessed \u{2002} │\u{a0}range\u{a0}of\u{a0}trials";

/// One system's search or curve.
struct RateSeries<'a> {
    name: &'a str,
    sweep: &'a CurveDocument,
    dir: &'a Path,
    /// The prefix of its keys in the page's JSON document.
    key: String,
    /// The index of the point whose figures are in the summary.
    shown: Option<usize>,
    /// The run that shows the limit: the first above the highest sustainable rate, or else that rate's own.
    deciding: Option<RunReport>,
}

impl<'a> RateSeries<'a> {
    fn read(
        name: &'a str,
        sweep: &'a CurveDocument,
        dir: &'a Path,
        key: String,
        shown: Option<usize>,
    ) -> Self {
        let (best, next) = curve::bracket(&sweep.points);
        let deciding =
            next.or(best).and_then(|point| curve::read_run(dir, sweep, point).ok()).map(|run| run.document);
        Self { name, sweep, dir, key, shown, deciding }
    }

    fn line(
        &self,
        index: usize,
        name: &str,
        here: &Path,
        value: impl Fn(&CurvePoint) -> Option<f64>,
    ) -> ChartLine {
        let points = self.sweep.points.iter().filter(|point| point.records_per_s > 0.0).filter_map(|point| {
            Some(ChartPoint {
                x: point.records_per_s,
                label: format!("{} records/s", rate_text(point.records_per_s)),
                value: value(point)?,
                range: point.spread(&value),
                status: point.status(),
                note: Some(point.status().word()),
                link: Some(address(here, &self.dir.join(&point.run).join("index.html"))),
                is_highest: self.sweep.highest_sustainable().is_some_and(|best| std::ptr::eq(best, point)),
            })
        });
        ChartLine::new(index, name, points.collect())
    }
}

/// Renders the page of the search or curve in `dir`, whose runs provide the load and the limit.
pub fn curve_in(document: &CurveDocument, dir: &Path, banner: &Banner) -> String {
    let best = document.highest_sustainable();
    let shown = best.and_then(|best| document.points.iter().position(|point| std::ptr::eq(point, best)));
    let series = [RateSeries::read(&document.broker.name, document, dir, String::new(), shown)];
    let mut budget = ByteBudget::new(RATE_PAGE_BYTES_MAX - RESERVED_BYTES);

    let mut page = parts(&series, dir, &document.command_line, &mut budget);
    page.caveats = document.notes();
    page.badge = Some(match document.status() {
        _ if document.data_check_failed() => ("bad", "DATA CHECK FAILED"),
        _ if document.partial => ("warn", "PARTIAL"),
        RateStatus::Passed => ("good", "SUSTAINABLE RATE FOUND"),
        RateStatus::Failed => ("bad", "NO SUSTAINABLE RATE"),
        RateStatus::NotAssessed => ("warn", "NOT ASSESSED"),
    });
    let machine = html! { (facts::machine_card(&document.machine)) (facts::file("curve.json")) };
    page.details.push(("Machine and data", machine));
    page.html(banner)
}

/// Renders the capacity page. Its links to the runs are relative to the directory `here`.
pub fn page(document: &CapacityDocument, here: &Path) -> String {
    let systems = || document.systems.iter();
    let series = systems().enumerate().map(|(index, system)| {
        RateSeries::read(
            &system.name,
            &system.sweep,
            Path::new(&system.path),
            format!("systems.{index}."),
            document.common_point(index),
        )
    });
    let mut budget = ByteBudget::new(RATE_PAGE_BYTES_MAX - RESERVED_BYTES);
    let mut page = parts(&series.collect::<Vec<_>>(), here, &document.command_line, &mut budget);

    let loads = systems().filter_map(|system| Some(format!("{} · {}", system.load()?, system.durability())));
    page.load = common_load(&loads.collect::<Vec<_>>());
    let failed = document.data_check_failed().then_some(("bad", "DATA CHECK FAILED"));
    page.badge = failed.or((!document.warnings.is_empty()).then_some(("warn", "SETUPS DIFFER")));

    // The document's notes end with those of each system, which often repeat.
    let own: Vec<_> = systems()
        .flat_map(|system| system.notes.iter().map(move |note| (system.id.clone(), note.clone())))
        .collect();
    page.caveats = document.notes();
    page.caveats.truncate(page.caveats.len() - own.len());
    page.caveats.extend(each_once(own));

    page.details.insert(0, ("Histograms at one rate", rate_histograms::section(document, here, &mut budget)));
    page.html(&Banner::None)
}

fn parts<'a>(
    series: &[RateSeries<'_>],
    here: &Path,
    command: &'a str,
    budget: &mut ByteBudget,
) -> ComparisonPage<'a> {
    let (asked, main) = question(&series.iter().map(|one| one.sweep).collect::<Vec<_>>());
    let (other, other_title) = match asked {
        PointLatency::Response => (PointLatency::EndToEnd, "End-to-end latency"),
        PointLatency::EndToEnd => (PointLatency::Response, "Produce latency"),
    };
    let load = series.iter().find_map(|one| one.deciding.as_ref()).map(|run| {
        let seconds = units::significant_trimmed(run.duration_s);
        format!("The rate varies, in trials of {seconds} s. Deciding run: {}", shell::load_line(run))
    });
    let approximated = distinct(series.iter().flat_map(|one| one.sweep.workload_approximations.clone()));

    let delivered = |point: &CurvePoint| {
        Some(
            point
                .consumers
                .map_or(f64::MAX, |consumers| consumers.records_per_s)
                .min(point.achieved_records_per_s),
        )
    };
    let rates = |(index, one): (usize, &RateSeries<'_>)| tested_rates(index, one, main, here);
    let efficiency = || {
        let rate = lines(series, here, delivered);
        let cpu = lines(series, here, |point| point.cpu_seconds_per_gb);
        html! {
            (chart("records/s produced and consumed", "records/s", rate, Vec::new()))
            (chart("broker CPU seconds per GB", "s/GB", cpu, Vec::new()))
        }
    };

    ComparisonPage {
        title: match series {
            [only] => format!("Capacity of {}", only.name),
            [a, b] => format!("Capacity of {} and {}", elided(a.name, 28), elided(b.name, 28)),
            _ => format!("Capacity of {} systems", series.len()),
        },
        load: load.unwrap_or_else(|| common_load(&[])),
        result: result(series),
        leading_table: Markup::default(),
        chart: latency(series, asked, main, here, budget),
        table: html! { (summary(series, main)) (approximations(&approximated)) },
        badge: None,
        caveats: Vec::new(),
        details: vec![
            ("Tested rates", budget.spend(|| concat(series.iter().enumerate().map(rates)))),
            (other_title, latency(series, other, main, here, budget)),
            ("Throughput and broker CPU", budget.spend(efficiency)),
        ],
        method: rate_table::TERMS.to_vec(),
        command,
    }
}

/// Returns the latency that the page leads with: the one whose limit is tightest at the deciding rate.
fn question(sweeps: &[&CurveDocument]) -> (PointLatency, Percentile) {
    let mut tightest = None;
    for sweep in sweeps {
        let (best, next) = curve::bracket(&sweep.points);
        let Some(deciding) = next.or(best) else { continue };

        for (latency, percentile, limit_us) in sweep.latency_limits() {
            let Some(us) = deciding.latency_us(latency, percentile) else { continue };
            let share = us / limit_us;
            if tightest.is_none_or(|(highest, _)| share > highest) {
                tightest = Some((share, (latency, percentile)));
            }
        }
    }
    if let Some((_, limited)) = tightest {
        return limited;
    }

    let first_limit = sweeps.iter().flat_map(|sweep| sweep.latency_limits()).next();
    let latency = first_limit.map_or(PointLatency::Response, |(latency, ..)| latency);
    (latency, CurveDocument::main_percentile(sweeps))
}

fn result(series: &[RateSeries<'_>]) -> String {
    let mut ranked: Vec<_> = series.iter().collect();
    ranked.sort_by(|a, b| a.sweep.sustainable.records_per_s.total_cmp(&b.sweep.sustainable.records_per_s));
    let words = |one: &RateSeries<'_>| {
        let found = match one.sweep.status() {
            _ if one.sweep.data_check_failed() => "failed its data check".to_string(),
            RateStatus::Passed => format!("sustains {} records/s", one.sweep.sustainable.range.text()),
            RateStatus::Failed => "sustains no tested rate".to_string(),
            RateStatus::NotAssessed => "could not be assessed".to_string(),
        };
        let condition =
            if one.sweep.backlog_growth().is_some() { " with a growing journal backlog" } else { "" };
        format!("{} {found}{condition}", elided(one.name, 45))
    };

    match ranked[..] {
        [] => String::new(),
        [only] => {
            let faults = only.sweep.fault_sentence().map(|sentence| format!(" {sentence}."));
            format!("{}.{}", only.sweep.sustainable.sentence, faults.unwrap_or_default())
        }
        [low, .., high] => format!("{}, and {}.", words(high), words(low)),
    }
}

fn summary(series: &[RateSeries<'_>], main: Percentile) -> Markup {
    let rows = series.iter().enumerate().map(|(index, one)| {
        let limit = variant_table::limit_cell(one.deciding.iter(), series.len());
        let figures =
            one.shown.map(|at| figures(&format!("{}points.{at}", one.key), &one.sweep.points[at], main));

        let mut cells = vec![name_cell(index, one.name), limit, number(sustainable_rate(one))];
        cells.extend(figures.unwrap_or_default().map(number));
        cells
    });

    let [produce, end_to_end] = PointLatency::ALL.map(|latency| format!("{} {main}", latency.word()));
    table::table(
        &["", "bottleneck"],
        &["sustainable records/s", "at records/s", &produce, &end_to_end, "broker CPU"],
        rows,
    )
}

/// The highest sustainable rate and its range, if a rate passed.
fn sustainable_rate(series: &RateSeries<'_>) -> Option<Markup> {
    if series.sweep.status() != RateStatus::Passed {
        return None;
    }

    let found = &series.sweep.sustainable;
    let rate =
        |name: &str, rate: f64| figure(&format!("{}sustainable.{name}", series.key), rate, &rate_text(rate));
    Some(html! {
        (rate("records_per_s", found.records_per_s))
        small {
            @if let Some(high) = found.range.high {
                (rate("range.low", found.range.low)) " to " (rate("range.high", high))
            } @else {
                (found.range.text())
            }
        }
    })
}

/// A point's rate, latencies and CPU cost, with their spread over its trials.
fn figures(key: &str, point: &CurvePoint, main: Percentile) -> [Option<Markup>; 4] {
    let [produce, end_to_end] = PointLatency::ALL.map(|latency| {
        let spread = rate_table::spread(point.spread(|trial| trial.latency_us(latency, main)), "us");
        latency_figure(key, point, latency, main).map(|value| html! { (value) (spread) })
    });
    let cpu = point.cpu_seconds_per_gb.map(|cpu| {
        html! {
            (figure(&format!("{key}.cpu_seconds_per_gb"), cpu, &units::with_unit(cpu, "s/GB")))
            (rate_table::spread(point.spread(|trial| trial.cpu_seconds_per_gb), "s/GB"))
        }
    });
    [Some(html! { (rate_text(point.records_per_s)) }), produce, end_to_end, cpu]
}

fn lines(
    series: &[RateSeries<'_>],
    here: &Path,
    value: impl Fn(&CurvePoint) -> Option<f64>,
) -> Vec<ChartLine> {
    series
        .iter()
        .enumerate()
        .map(|(index, one)| one.line(index, &format!("{} {}", source_id(index), one.name), here, &value))
        .collect()
}

fn chart(title: &str, unit: &str, lines: Vec<ChartLine>, limits: Vec<(f64, String)>) -> Markup {
    let axis = HorizontalAxis { title: "planned records/s", values: Vec::new() };
    LineChart { title, unit, axis: &axis, lines, limits }.figure(400.0, MARKERS)
}

/// One system has a line for each percentile. Several systems have a line each, and a tab for each percentile.
fn latency(
    series: &[RateSeries<'_>],
    latency: PointLatency,
    main: Percentile,
    here: &Path,
    budget: &mut ByteBudget,
) -> Markup {
    let (word, percentiles) =
        (latency.word(), rate_table::plotted_percentiles(series.iter().map(|one| one.sweep)));
    let limits = |only: Option<Percentile>| -> Vec<(f64, String)> {
        let all = series.iter().flat_map(|one| one.sweep.latency_limits());
        all.filter(|limit| limit.0 == latency && only.is_none_or(|only| limit.1 == only))
            .map(|(_, percentile, us)| (us, format!("{percentile} limit {}", units::with_unit(us, "us"))))
            .collect()
    };
    if let [only] = series {
        // Higher percentiles would cross the limit at rates that pass.
        let limited = only.sweep.latency_limits().into_iter().filter(|limit| limit.0 == latency);
        let highest = limited.map(|(_, percentile, _)| percentile).max();
        let shown =
            percentiles.iter().filter(|percentile| highest.is_none_or(|highest| **percentile <= highest));
        let lines = shown.enumerate().map(|(index, percentile)| {
            only.line(index, &percentile.to_string(), here, |point| point.latency_us(latency, *percentile))
        });
        return chart(&format!("{word} latency"), "us", lines.collect(), limits(None));
    }

    let mut charts = BTreeMap::new();
    // Render the main percentile first, so that it is the last to be omitted if the page grows too large.
    for percentile in distinct([main].into_iter().chain(percentiles)) {
        let lines = lines(series, here, |point| point.latency_us(latency, percentile));
        let title = format!("{percentile} {word} latency");
        charts.insert(percentile, budget.spend(|| chart(&title, "us", lines, limits(Some(percentile)))));
    }

    charts.retain(|_, chart| !chart.0.is_empty());
    if charts.is_empty() { Markup::default() } else { tabs(word, &charts, main) }
}

/// Shows one of `charts` at a time, `main` at first. `name` sets the tabs apart from others on the page.
fn tabs(name: &str, charts: &BTreeMap<Percentile, Markup>, main: Percentile) -> Markup {
    html! {
        div {
            div.tabs {
                @for percentile in charts.keys() {
                    label {
                        input type="radio" name=(name) value=(percentile.key()) checked[*percentile == main];
                        (percentile)
                    }
                }
            }
            @for (percentile, chart) in charts {
                @let class = percentile.key();
                style { ".tabs:has([value=" (class) "]:checked) ~ ." (class) " { --panel: block; }" }
                div.panel.(class) { (chart) }
            }
        }
    }
}

fn tested_rates(index: usize, series: &RateSeries<'_>, main: Percentile, here: &Path) -> Markup {
    let RateSeries { name, sweep, dir, key: prefix, deciding, .. } = series;
    let setup = [
        identity::target(&sweep.broker),
        sweep.durability.displayed().to_string(),
        format!("{} by ringlog {}", calendar::utc(sweep.started_unix_ms), sweep.tool_version),
    ];
    let rows = sweep.by_rate().into_iter().map(|(at, point)| RateRow {
        label: run_link(here, &dir.join(&point.run).to_string_lossy(), &rate_text(point.records_per_s)),
        key: format!("{prefix}points.{at}"),
        point,
    });

    html! {
        h3 class=(classes(index)) { (key(index, name)) }
        p.sub { (clipped(&setup.join(" · "))) }
        @if let Some(run) = deciding { (paragraph(&format!("Deciding run: {}", shell::load_line(run)))) }
        (paragraph(&[sweep.limits(), vec![sweep.deciding_trials()]].concat().join(" · ")))
        @if let Some(most) = sweep.max_records_per_s {
            @let most = figure(&format!("{prefix}max_records_per_s"), most, &rate_text(most));
            p.lead { "A closed loop reached " (most) " records/s." }
        }
        (rate_table::table("records/s", &rows.collect::<Vec<_>>(), main))
    }
}
