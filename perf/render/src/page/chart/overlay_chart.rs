//! The percentile curves of several sources in one chart, with a legend that highlights curves using only CSS.

use maud::{Markup, html};
use report::compare::overlay::{short_names, source_id};
use report::compare::source::{Distribution, Operation, Source};
use report::latency::quantile::value_ns;

use super::curve::{self, PercentileAxes, Series};
use super::distribution::{CAPTION, DistributionAxes};
use super::frame::{self, RIGHT};
pub(crate) use crate::compare::headline::elided;
use crate::page::common::html::place;
use crate::page::common::table::{TableCell, cell};

/// The number of colour classes (`c0`…) and dash pattern classes (`d0`…) in the style sheet.
pub(crate) const COLOURS: usize = 10;
const DASHES: usize = 4;
/// The single runs in one chart. More would hide the medians.
const RUN_LINES_MAX: usize = 120;
/// Sample markers are drawn only in charts with at most this many curves, because they would otherwise hide the lines.
const DETAILED_CURVES_MAX: usize = 5;
/// The CSS class and height of each chart layout. Phones get a taller chart, because they scale it to a third of its
/// size.
const LAYOUTS: [(&str, f64); 2] = [("broad", 420.0), ("narrow", 960.0)];
/// The maximum lengths of a source's name next to the chart, in a two-column legend and in a table.
const END_LABEL_MAX: usize = 13;
const LEGEND_NAME_MAX: usize = 45;
const NAME_MAX: usize = 120;

/// Rules that highlight a source while the pointer is over it or its legend entry is selected.
pub(crate) fn highlight_rules(sources: usize) -> Markup {
    let selectors: Vec<String> =
        (0..sources).map(|i| format!(".overlay:has(.r{i}:hover, .r{i} :checked) g.r{i}")).collect();
    html! { style { (selectors.join(",\n")) " { opacity: 1; --width: 2.8px; }" } }
}

/// The classes that give an element the colour and dash pattern of a source.
pub(crate) fn classes(index: usize) -> String {
    format!("source r{index} c{} d{}", index % COLOURS, index / COLOURS % DASHES)
}

/// Renders a legend entry, with a sample of the source's line style, its letter and its name.
pub(crate) fn key(index: usize, name: &str) -> Markup {
    html! { (swatch()) b { (source_id(index)) } " " (elided(name, NAME_MAX)) }
}

/// Draws a sample of the line style of the enclosing source.
pub(crate) fn swatch() -> Markup {
    html! { svg.swatch aria-hidden="true" { path.line.own d="M1 5H27" {} } }
}

/// Shortens a name that exceeds `max` to the words that set it apart from the other long names.
fn distinctive(name: &str, all: &[&str], max: usize) -> String {
    const SEPARATORS: [char; 4] = ['/', '-', '_', ' '];
    let long = |name: &str| name.chars().count() > max;
    let shared = |word: &str| {
        all.iter().filter(|other| long(other)).all(|other| other.split(SEPARATORS).any(|found| found == word))
    };
    let words: Vec<&str> = name.split(SEPARATORS).filter(|word| !shared(word)).collect();
    if long(name) && !words.is_empty() { words.join(" ") } else { name.to_string() }
}

/// The table cell that names a source.
pub(crate) fn name_cell(index: usize, name: &str) -> TableCell {
    cell(key(index, name)).class(&classes(index))
}

/// A section with the percentile and distribution charts.
pub(crate) fn section(sources: &[Source], operation: Operation, curves: &[(usize, &Distribution)]) -> Markup {
    html! {
        section.overlay {
            h2 { (operation.title()) }
            (percentiles(sources, operation, curves))
            (distributions(sources, curves))
        }
    }
}

/// The percentile chart with its legend.
pub(crate) fn percentiles(
    sources: &[Source],
    operation: Operation,
    curves: &[(usize, &Distribution)],
) -> Markup {
    let most_runs = curves.iter().filter_map(|(index, _)| sources[*index].facts.runs).max().unwrap_or(1);
    let drawn = runs_drawn(curves);

    html! {
        figure.overlay {
            @for (class, height) in LAYOUTS {
                div class=(class) { (chart(sources, operation, curves, height)) }
            }
            (legend(sources, curves.iter().map(|(index, _)| *index)))
            figcaption {
                b { (operation.title()) "." }
                " Lower is better. Select names to highlight them. A dotted tail has fewer than ten samples."
                @if most_runs > 1 { " A thick line is the median of the runs, and thin lines are single runs." }
                @if most_runs > drawn { " Each median has at most " (drawn) " of them drawn." }
            }
        }
    }
}

/// The number of runs that are drawn for each curve.
fn runs_drawn(curves: &[(usize, &Distribution)]) -> usize {
    (RUN_LINES_MAX / curves.len().max(1)).max(1)
}

/// Renders the names of the sources at `indexes`. Selecting a name highlights its lines in the enclosing section.
pub(crate) fn legend(sources: &[Source], indexes: impl Iterator<Item = usize>) -> Markup {
    let names = short_names(sources);
    html! {
        div.keys {
            @for index in indexes {
                label class=(classes(index)) {
                    input type="checkbox";
                    (key(index, &distinctive(names[index], &names, LEGEND_NAME_MAX)))
                    @if let Some(caveat) = sources[index].facts.caveat { " " small { (caveat) } }
                }
            }
        }
    }
}

/// Renders the distribution chart. Omits sources without a histogram, because percentiles do not determine the shape
/// between them.
pub(crate) fn distributions(sources: &[Source], curves: &[(usize, &Distribution)]) -> Markup {
    let histograms = curves.iter().filter_map(|(index, distribution)| match distribution {
        Distribution::Samples(histogram) => Some((*index, histogram)),
        Distribution::Quantiles { .. } => None,
    });
    let histograms: Vec<_> = histograms.collect();
    let Some(axes) = DistributionAxes::of(histograms.iter().map(|(_, histogram)| *histogram)) else {
        return Markup::default();
    };

    let names = short_names(sources);
    let outlines = html! {
        @for (row, &(index, histogram)) in histograms.iter().enumerate() {
            g class=(classes(index)) {
                (axes.draw("own", histogram))
                @if histograms.len() <= COLOURS {
                    @let y = 40.0 + 18.0 * row as f64;
                    (frame::text("name own", RIGHT + 21.0, y, &short_label(index, &names)))
                }
            }
        }
    };

    html! {
        figure {
            (axes.chart(outlines))
            figcaption {
                (CAPTION)
                @if sources.iter().any(|source| source.facts.runs > Some(1)) {
                    " Each outline merges the samples of all runs; the percentile chart shows each run."
                }
                @if histograms.len() < curves.len() { " Results that have only percentiles are omitted." }
            }
        }
    }
}

/// A source's letter, with its name if that fits next to a chart.
pub(crate) fn short_label(index: usize, names: &[&str]) -> String {
    let (id, name) = (source_id(index), distinctive(names[index], names, END_LABEL_MAX));
    if name.chars().count() <= END_LABEL_MAX { format!("{id} {name}") } else { id }
}

fn chart(sources: &[Source], operation: Operation, curves: &[(usize, &Distribution)], height: f64) -> Markup {
    let extent_of = |(index, distribution): &(usize, &Distribution)| {
        let (nines, low, high) = extent(distribution);
        // Each line has the samples of one run.
        (nines - (sources[*index].facts.runs.unwrap_or(1) as f64).log10(), low, high)
    };
    let (nines, low, high) = curves
        .iter()
        .map(extent_of)
        .fold((0.0_f64, f64::MAX, 0.0_f64), |a, b| (a.0.max(b.0), a.1.min(b.1), a.2.max(b.2)));
    let axes = PercentileAxes::new(height, nines, (low, high));

    let detailed = curves.len() <= DETAILED_CURVES_MAX;
    let draw = |&(index, distribution): &(usize, &Distribution)| {
        let (svg, end) = match distribution {
            Distribution::Quantiles { points, .. } => curve::draw_quantiles("own", points, axes),
            Distribution::Samples(histogram) => {
                let runs = sources[index].runs.iter().flat_map(|set| &set.runs);
                let runs: Vec<_> = runs.filter_map(|run| operation.samples(&run.latency)).collect();
                if runs.len() > 1 {
                    curve::draw_runs("own", &runs, runs_drawn(curves), axes)
                } else {
                    let histogram = runs.first().copied().unwrap_or(histogram);
                    curve::draw(&Series { class: "own", name: &source_id(index), histogram }, axes, detailed)
                }
            }
        };
        (index, svg, end)
    };
    let mut drawn: Vec<_> = curves.iter().map(draw).collect();
    drawn.sort_by(|(_, _, a), (_, _, b)| a.1.total_cmp(&b.1));
    // Keep the lowest label from overlapping the last tick label of the horizontal axis.
    let margin = frame::Band { bottom: axes.band.bottom - 10.0, ..axes.band };
    let positions = frame::spread_labels(margin, drawn.iter().map(|(_, _, (_, y))| *y));
    let labels_fit = positions.first().is_some_and(|y| *y >= axes.band.top / 2.0);

    let names = short_names(sources);
    axes.chart(html! {
        @for ((index, svg, end), y) in drawn.into_iter().zip(positions) {
            g class=(classes(index)) {
                title { (source_id(index)) " " (elided(names[index], NAME_MAX)) }
                (svg)
                @if labels_fit { (end_label(&short_label(index, &names), end, y)) }
            }
        }
    })
}

/// A label in the right margin, joined to the end of its curve.
fn end_label(text: &str, end: (f64, f64), y: f64) -> Markup {
    let leader = format!("M{} {}H{RIGHT}L{} {}", place(end.0), place(end.1), RIGHT + 18.0, place(y));
    html! { (frame::shape("leader side", &leader)) (frame::label("name own", RIGHT + 21.0, y, text)) }
}

/// Returns the highest percentile of a curve as a number of nines (3 is 99.9 %), and the curve's lowest and highest
/// latency.
fn extent(distribution: &Distribution) -> (f64, f64, f64) {
    /// The quantile at which the axis starts. Starting at the minimum would let a few samples stretch the logarithmic
    /// axis over empty decades.
    const AXIS_START: f64 = 0.01;
    match distribution {
        Distribution::Samples(histogram) => {
            let low = value_ns(histogram, AXIS_START).max(histogram.min_nz()).min(histogram.max());
            ((histogram.len() as f64).log10(), low as f64, histogram.max() as f64)
        }
        Distribution::Quantiles { points, .. } => {
            let (last, high) = points.last().copied().unwrap_or_default();
            let low = points.iter().find(|(quantile, _)| *quantile >= AXIS_START).map_or(high, |(_, ns)| *ns);
            (curve::nines(last), low, high)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_names_keep_the_words_that_differ() {
        let names = ["kafka-100-partitions-1kb.json", "kafka-5000-partitions-1kb.json", "kafka-4"];
        assert_eq!(names.map(|name| distinctive(name, &names, 13)), ["100", "5000", "kafka-4"]);
        assert_eq!(distinctive(names[0], &names[..1], 13), names[0]);
    }
}
