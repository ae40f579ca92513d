//! The percentile curves of several sources in one chart, with a legend that highlights curves using only CSS.

use std::fmt::Write;

use super::curve::{self, PercentileAxes, Series};
use super::frame::{self, RIGHT};
use super::html::{escaped, place};
use crate::compare::overlay::{short_names, source_id};
use crate::compare::source::{Distribution, Operation, Source};
use crate::report::quantile::value_ns;

/// The style sheet's colours `c0`… and dash patterns `d0`….
const COLOURS: usize = 10;
const DASHES: usize = 4;
/// With more curves, single runs and sample markers would hide the lines.
const DETAILED_CURVES_MAX: usize = 5;
/// A phone scales a chart to a third of its size, so it gets a taller one.
const LAYOUTS: [(&str, f64); 2] = [("broad", 500.0), ("narrow", 960.0)];
/// Characters of a name that fit next to the chart, and into a legend or table.
const END_LABEL_MAX: usize = 13;
const NAME_MAX: usize = 60;

/// Rules that highlight a source while the pointer is over it or its legend entry is selected.
pub(super) fn highlight_rules(sources: usize) -> String {
    let selectors: Vec<String> =
        (0..sources).map(|i| format!(".overlay:has(.r{i}:hover, .r{i} :checked) g.r{i}")).collect();
    format!("<style>{} {{ opacity: 1; --width: 2.8px; }}</style>\n", selectors.join(",\n"))
}

/// The classes that give an element the colour and dash pattern of a source.
pub(super) fn classes(index: usize) -> String {
    format!("source r{index} c{} d{}", index % COLOURS, index / COLOURS % DASHES)
}

/// A sample of a source's line, with its letter and name.
pub(super) fn key(index: usize, name: &str) -> String {
    format!(
        r#"<svg class="swatch" aria-hidden="true"><path class="line own" d="M1 5H27"/></svg><b>{}</b> {}"#,
        source_id(index),
        escaped(&elided(name, NAME_MAX))
    )
}

/// Drops the middle of a long name, because names of runs often differ only at the end.
pub(super) fn elided(name: &str, max: usize) -> String {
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

/// A section with one chart, followed by the HTML in `below`.
pub(super) fn section(
    sources: &[Source],
    operation: Operation,
    curves: &[(usize, &Distribution)],
    below: &str,
) -> String {
    let mut out =
        format!("<section class=\"overlay\">\n<h2>{} by percentile</h2>\n<figure>", operation.title());
    for (class, height) in LAYOUTS {
        let _ = write!(out, "<div class=\"{class}\">{}</div>", chart(sources, operation, curves, height));
    }
    out.push_str("<div class=\"keys\">");
    let names = short_names(sources);
    for &(index, _) in curves {
        let caveat =
            sources[index].facts.caveat.map(|text| format!(" <small>{text}</small>")).unwrap_or_default();
        let _ = writeln!(
            out,
            "<label class=\"{}\"><input type=\"checkbox\">{}{caveat}</label>",
            classes(index),
            key(index, names[index])
        );
    }
    let merged =
        sources.iter().any(|source| source.facts.runs > Some(1)) && curves.len() <= DETAILED_CURVES_MAX;
    let _ = write!(
        out,
        "</div><figcaption>Lower is better. Select names to highlight their curves. A dotted tail has fewer than ten \
         samples.{}</figcaption></figure>\n{below}</section>\n",
        if merged { " Thin lines and shading show the single runs behind a curve." } else { "" }
    );
    out
}

fn chart(sources: &[Source], operation: Operation, curves: &[(usize, &Distribution)], height: f64) -> String {
    let (nines, low, high) = curves
        .iter()
        .map(|(_, distribution)| extent(distribution))
        .fold((0.0_f64, f64::MAX, 0.0_f64), |a, b| (a.0.max(b.0), a.1.min(b.1), a.2.max(b.2)));
    let mut out = String::new();
    let axes = PercentileAxes::open(&mut out, height, nines, (low, high));
    let detailed = curves.len() <= DETAILED_CURVES_MAX;
    let draw = |&(index, distribution): &(usize, &Distribution)| {
        let mut svg = String::new();
        let end = match distribution {
            Distribution::Quantiles { points, .. } => curve::draw_quantiles(&mut svg, "own", points, axes),
            Distribution::Samples(histogram) => {
                let sets = sources[index].runs.iter().filter(|set| detailed && set.runs.len() > 1);
                let runs = sets
                    .flat_map(|set| &set.runs)
                    .filter_map(|run| operation.samples(&run.latency))
                    .collect();
                let series = Series { class: "own", name: &source_id(index), histogram, runs };
                curve::band(&mut svg, &series, axes);
                curve::draw(&mut svg, &series, axes, detailed)
            }
        };
        (index, svg, end)
    };
    let mut drawn: Vec<_> = curves.iter().map(draw).collect();
    drawn.sort_by(|(_, _, a), (_, _, b)| a.1.total_cmp(&b.1));
    let positions = frame::spread_labels(axes.band, drawn.iter().map(|(_, _, (_, y))| *y));
    let labels_fit = positions.first().is_some_and(|y| *y >= axes.band.top / 2.0);
    let names = short_names(sources);
    for ((index, svg, end), y) in drawn.into_iter().zip(positions) {
        let name = |max| format!("{} {}", source_id(index), escaped(&elided(names[index], max)));
        let label = if labels_fit { end_label(&name(END_LABEL_MAX), end, y) } else { String::new() };
        let _ =
            write!(out, "<g class=\"{}\"><title>{}</title>{svg}{label}</g>", classes(index), name(NAME_MAX));
    }
    frame::close(&mut out);
    out
}

/// A label in the right margin, joined to the end of its curve.
fn end_label(html: &str, end: (f64, f64), y: f64) -> String {
    let (from_x, from_y, y) = (place(end.0), place(end.1), place(y));
    format!(
        r#"<path class="leader side" d="M{from_x} {from_y}H{RIGHT}L{} {y}"/><text class="name own" x="{}" y="{y}" dy=".34em">{html}</text>"#,
        RIGHT + 18.0,
        RIGHT + 21.0
    )
}

/// The number of nines that a curve spans, and its lowest and highest latency.
fn extent(distribution: &Distribution) -> (f64, f64, f64) {
    match distribution {
        Distribution::Samples(histogram) => {
            // A few samples near zero would stretch the logarithmic axis over empty decades.
            let low = value_ns(histogram, 0.01).max(histogram.min_nz()).min(histogram.max());
            ((histogram.len() as f64).log10(), low as f64, histogram.max() as f64)
        }
        Distribution::Quantiles { points, .. } => {
            points.iter().fold((0.0, f64::MAX, 0.0), |(_, low, high), &(quantile, ns)| {
                (curve::nines(quantile), ns.min(low), ns.max(high))
            })
        }
    }
}
