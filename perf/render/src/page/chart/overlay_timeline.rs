//! The throughput and latency of several runs on one time axis, with their faults and recovery times.

use maud::{Markup, html};
use report::RunReport;
use report::compare::overlay::{SOURCES_MAX, short_names, source_id};
use report::compare::source::Source;
use report::run::document::IntervalDocument;
use report::traffic::faults::FaultCommand;
use text::units;

use super::axis::{Scale, linear_ticks, log_range, log_ticks};
use super::frame::{self, Band, LEFT, RIGHT};
use super::interval_values::{self, IntervalMetric, METRICS, SLOWEST_RESPONSE, span};
use super::overlay_chart::{classes, elided, legend, name_cell, short_label};
use crate::page::common::html::{concat, place};
use crate::page::common::table::{cell, clipped, code, number, table, titled};

const BAND: Band = Band { top: 34.0, bottom: 198.0 };
/// The height of a chart without fault rows.
const HEIGHT: f64 = 236.0;
const FAULT_ROW_HEIGHT: f64 = 20.0;
/// The width needed for the text next to a fault's bar.
const FAULT_LABEL_WIDTH: f64 = 130.0;
/// Limits per chart, which bound the page's size.
const POINTS_MAX: usize = 3_000;
const FAULT_ROWS_MAX: usize = 10;
const FAULTS_PER_ROW_MAX: usize = 12;
/// The number of names that fit next to a chart.
const LABELS_MAX: usize = 10;
const CSV_NAME_MAX: usize = 120;

/// One run's line in each chart.
struct RunLine<'a> {
    /// The index of the run's source.
    source: usize,
    /// The source's letter, followed by the run's number if the source has several runs.
    id: String,
    /// The intervals of each point.
    points: Vec<&'a [IntervalDocument]>,
    faults: &'a [FaultCommand],
}

/// Renders the timelines and the table of faults. Imported results have neither.
pub(crate) fn sections(sources: &[Source]) -> Markup {
    let names = short_names(sources);
    html! { (timelines(sources, &names)) (fault_table(sources, &names)) }
}

/// Returns the first `limit` runs of each source, with the source's index and the run's ID.
fn runs(sources: &[Source], limit: usize) -> Vec<(usize, String, &RunReport)> {
    let mut runs = Vec::new();
    for (index, source) in sources.iter().enumerate() {
        let Some(set) = &source.runs else { continue };
        for (at, run) in set.runs.iter().enumerate().take(limit) {
            let suffix = if set.runs.len() > 1 { (at + 1).to_string() } else { String::new() };
            runs.push((index, source_id(index) + &suffix, &run.document));
        }
    }
    runs
}

fn commands(report: &RunReport) -> &[FaultCommand] {
    report.faults.as_ref().map_or(&[][..], |faults| &faults.commands)
}

/// Draws the slowest response of each interval, in which a fault's pause and the recovery from it show.
pub(crate) fn pauses(sources: &[Source]) -> Option<Markup> {
    let chart = chart(&SLOWEST_RESPONSE, &run_lines(sources), &short_names(sources))?;
    Some(
        html! { section.overlay { (chart) (legend(sources, 0..sources.len())) p.sub { "Each line is one run." } } },
    )
}

/// The number of runs that are drawn for each source.
fn runs_drawn(sources: &[Source]) -> usize {
    (SOURCES_MAX / sources.len().max(1)).max(1)
}

fn run_lines(sources: &[Source]) -> Vec<RunLine<'_>> {
    let drawn = runs(sources, runs_drawn(sources));
    let points_max = (POINTS_MAX / drawn.len().max(1)).max(1);
    let mut lines = Vec::new();
    for (source, id, report) in drawn {
        let step = report.intervals.len().div_ceil(points_max).max(1);
        lines.push(RunLine {
            source,
            id,
            points: report.intervals.chunks(step).collect(),
            faults: commands(report),
        });
    }
    lines
}

fn timelines(sources: &[Source], names: &[&str]) -> Markup {
    let limit = runs_drawn(sources);
    let lines = run_lines(sources);
    let charts = concat(METRICS.iter().filter_map(|metric| chart(metric, &lines, names)));
    if charts.0.is_empty() {
        return charts;
    }

    let labels: Vec<_> = lines
        .iter()
        .map(|line| format!("{} {}", line.id, elided(names[line.source], CSV_NAME_MAX)))
        .collect();
    let rows: Vec<_> =
        labels.iter().zip(&lines).map(|(label, line)| (label.as_str(), &line.points[..])).collect();

    html! {
        section.overlay {
            h2 { "Over time" }
            p.lead {
                "One line per run, from the start of its measurement. A gap means too few samples."
                @if sources.iter().any(|source| source.facts.runs > Some(limit)) {
                    " The charts show at most " (units::counted(limit as u64, "run")) " of each input."
                }
                @if lines.iter().flat_map(|line| &line.points).any(|point| point.len() > 1) {
                    " A point shows the mean rate or the highest latency of several intervals."
                }
                @if lines.iter().any(|line| !line.faults.is_empty()) {
                    " Each bar below a chart extends from a fault to the recovery."
                }
            }
            (legend(sources, (0..sources.len()).filter(|index| sources[*index].runs.is_some())))
            (charts)
            (interval_values::embedded(&rows))
        }
    }
}

/// Returns `None` if the metric has no chart, or no run measured it.
fn chart(metric: &IntervalMetric, lines: &[RunLine<'_>], names: &[&str]) -> Option<Markup> {
    let title = metric.title?;
    let factor = if metric.is_latency { 1e3 } else { 1.0 };
    let value = |point: &[IntervalDocument]| metric.value(point).map(|value| (value * factor).min(1e15));
    let points = || lines.iter().flat_map(|line| line.points.iter().copied());
    let largest = points().filter_map(value).reduce(f64::max).filter(|largest| *largest > 0.0)?;
    let end = points().map(span).map(|(start, length)| start + length).fold(0.001, f64::max);
    let across = Scale::linear((0.0, end), (LEFT, RIGHT));
    let faulted: Vec<_> = lines.iter().filter(|line| !line.faults.is_empty()).take(FAULT_ROWS_MAX).collect();

    let (upward, value_axis) = if metric.is_latency {
        let range = log_range(points().filter_map(value).fold(largest, f64::min), largest);
        let scale = Scale::logarithmic(range, BAND.upwards());
        (scale, frame::value_axis(BAND, scale, &log_ticks(range, 2.4), title, frame::latency_label))
    } else {
        let (top, ticks) = linear_ticks(largest * 1.02, 4);
        let scale = Scale::linear((0.0, top), BAND.upwards());
        (scale, frame::value_axis(BAND, scale, &ticks, title, units::significant_trimmed))
    };
    let position = |point: &&[IntervalDocument]| {
        let (start, length) = span(point);
        Some((across.at(start + length / 2.0), upward.at(value(point)?)))
    };
    let groups: Vec<_> = lines.chunk_by(|a, b| a.source == b.source).collect();

    let shapes = html! {
        (value_axis)
        (frame::time_axis(BAND, across, end))
        @for (row, group) in groups.iter().enumerate() {
            @let source = group[0].source;
            @let class = if group.len() > 1 { "own single" } else { "own" };
            g class=(classes(source)) {
                @for line in *group { (line_with_gaps(class, line.points.iter().map(position).collect())) }
                @if groups.len() <= LABELS_MAX {
                    @let y = 40.0 + 17.0 * row as f64;
                    (frame::text("name own", RIGHT + 21.0, y, &short_label(source, names)))
                }
            }
        }
        @for (row, line) in faulted.iter().enumerate() {
            (fault_row(line, across, HEIGHT + 4.0 + row as f64 * FAULT_ROW_HEIGHT))
        }
    };
    let height = HEIGHT + faulted.len() as f64 * FAULT_ROW_HEIGHT;
    Some(html! { figure { (frame::chart(height, title, shapes)) } })
}

fn line_with_gaps(class: &str, positions: Vec<Option<(f64, f64)>>) -> Markup {
    html! {
        @for segment in positions.split(Option::is_none) {
            (frame::line(class, &segment.iter().flatten().copied().collect::<Vec<_>>()))
        }
    }
}

/// Draws a bar at height `y` from each fault of a run to the end of its effect.
fn fault_row(line: &RunLine<'_>, across: Scale, y: f64) -> Markup {
    let mut shapes = vec![frame::label("name own", RIGHT + 21.0, y, &format!("faults of {}", line.id))];
    let started = line.faults.iter().filter_map(|fault| Some((fault.started_s?, fault)));
    let mut started = started.take(FAULTS_PER_ROW_MAX).peekable();

    while let Some((start, fault)) = started.next() {
        let disturbed_until = fault.effect.during.map_or(start, |period| period.start_s + period.length_s);
        let end = fault.effect.recovery_s.map_or(disturbed_until, |seconds| start + seconds);
        let from = across.at(start);
        let to = across.at(end).max(from + 2.0);

        let effect = fault.recovery();
        let outcome = effect.split([',', '·']).next().unwrap_or_default().trim_end();
        let outcome_fits =
            to + FAULT_LABEL_WIDTH <= started.peek().map_or(RIGHT, |(next, _)| across.at(*next));
        shapes.push(html! {
            (frame::vertical("when own", from, BAND))
            path.recovery d={ "M" (place(from)) " " (y) "H" (place(to)) } { title { (effect) } }
            @if outcome_fits { text.tick.side x=(place(to)) y=(y) dx="6" dy=".34em" { (outcome) } }
        });
    }
    html! { g class=(classes(line.source)) { (concat(shapes)) } }
}

fn fault_table(sources: &[Source], names: &[&str]) -> Markup {
    let mut rows = Vec::new();
    for (source, id, report) in runs(sources, usize::MAX) {
        for (at, fault) in commands(report).iter().enumerate() {
            let slowest = fault.effect.during.and_then(|period| period.response_us);
            rows.push(vec![
                name_cell(source, names[source]),
                titled(&format!("{} {} of {id}", fault.kind().name(), at + 1), &fault.status()),
                cell(fault.recovery()),
                code(clipped(&fault.command)),
                number(slowest.map(|us| units::with_unit(us.max, "us"))),
            ]);
        }
    }
    if rows.is_empty() {
        return Markup::default();
    }

    html! {
        section {
            h2 { "Faults" }
            p.lead {
                "Each run's recovery is measured against its own load before the first fault."
            }
            (table(&["", "fault", "effect", "action"], &["slowest response"], rows.into_iter()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use report::run::data::Interval;
    use report::traffic::faults::{FaultEffect, FaultPeriod};

    #[test]
    fn an_outage_is_drawn_as_zero_throughput_with_its_recovery_time() {
        let second = |start| Interval {
            start: std::time::Duration::from_secs(start),
            length: std::time::Duration::from_secs(1),
            counts: Default::default(),
            latency: Default::default(),
        };
        let intervals = [(0, 1_000_000), (1, 0), (2, 0), (3, 3_000_000)]
            .map(|(start, bytes_in)| IntervalDocument { bytes_in, ..IntervalDocument::from(&second(start)) });
        let period = Some(FaultPeriod::from(&second(1)));
        let faults = [FaultCommand {
            action: None,
            broker: None,
            command: "true".to_string(),
            at_s: 1.0,
            started_s: Some(1.0),
            took_s: None,
            exit_code: None,
            effect: FaultEffect {
                during: period,
                after: period,
                recovery_s: Some(2.0),
                ..FaultEffect::default()
            },
        }];
        let lines =
            [RunLine { source: 0, id: source_id(0), points: intervals.chunks(1).collect(), faults: &faults }];
        let charts: Vec<_> = METRICS.iter().filter_map(|metric| chart(metric, &lines, &["<a>"])).collect();
        assert_eq!(charts.len(), 1, "only the acknowledged bytes were measured");
        for expected in ["L375.5 198L584.5 198", "M271 240H689", ">recovered in 2.0 s</text>", "A &lt;a&gt;"]
        {
            assert!(charts[0].0.contains(expected), "{expected}: {}", charts[0].0);
        }
    }
}
