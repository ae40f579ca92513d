//! Draws a forest plot of ratios on a logarithmic axis. Each row shows the median as a dot, the confidence interval
//! as a line, each pair as a tick, and the acceptable loss as a shaded band next to 1.

use maud::{Markup, html};
use report::compare::metric_comparison::RatioKind;
use report::compare::stats::Comparison;
use text::units;

use super::axis::Scale;
use super::frame::{self, Band, WIDTH};
use crate::page::common::html::place;

/// Left edge of the plot area, leaving space for the names.
const LEFT: f64 = 210.0;
/// Right edge of the plot area, leaving space for the values.
const RIGHT: f64 = WIDTH - 250.0;
/// Height of a row.
const ROW: f64 = 30.0;
const TOP: f64 = 34.0;
/// The axis extends at least this far on each side of 1.
const REACH_MIN: f64 = 0.02;
/// Maximum number of pairs to draw per row.
const PAIRS_DRAWN_MAX: usize = 40;

/// One row of the ratio chart.
#[derive(Debug, Clone)]
pub(crate) struct Ratio {
    /// The CSS class: `good`, `bad` or `plain`.
    pub(crate) class: &'static str,
    /// The row's label.
    pub(crate) name: String,
    pub(crate) comparison: Comparison,
    /// Ratio of each pair.
    pub(crate) pairs: Vec<f64>,
    /// The ratio at the threshold, if the row decides the verdict.
    pub(crate) limit: Option<f64>,
    /// Whether this is a primary metric, which is emphasized.
    pub(crate) primary: bool,
}

/// Draws `rows`, followed by the names and texts in `without_factor`. The markup is empty if `rows` is empty.
pub(crate) fn forest(rows: &[Ratio], without_factor: &[(&str, String)], says: RatioKind) -> Markup {
    let name = says.head();
    if rows.is_empty() {
        return Markup::default();
    }
    let reach = |pick: fn(f64, f64) -> f64| {
        rows.iter()
            .flat_map(|row| {
                [row.comparison.low, row.comparison.high]
                    .into_iter()
                    .chain(row.pairs.iter().copied())
                    .chain(row.limit)
            })
            .filter(|ratio| ratio.is_finite() && *ratio > 0.0)
            .map(f64::ln)
            .fold(0.0, pick)
    };
    let (low, high) = (reach(f64::min).min(-REACH_MIN) * 1.08, reach(f64::max).max(REACH_MIN) * 1.08);
    let range = (low.exp(), high.exp());
    let across = Scale::logarithmic(range, (LEFT, RIGHT));
    let band = Band { top: TOP, bottom: TOP + ROW * (rows.len() + without_factor.len()) as f64 };
    let middle = |row: usize| TOP + ROW * (row as f64 + 0.5);

    let shapes = html! {
        @for (ratio, label) in ticks(range) {
            (frame::vertical(if ratio == 1.0 { "grid one" } else { "grid" }, across.at(ratio), band))
            (frame::tick_below(across.at(ratio), band, &label))
        }
        (frame::text("axis", LEFT, TOP - 12.0, name))
        @for (index, row) in rows.iter().enumerate() { (draw(row, says, across, middle(index))) }
        @for (index, (label, instead)) in (rows.len()..).zip(without_factor) {
            (frame::label("label end", LEFT - 14.0, middle(index), label))
            (frame::label("tick", RIGHT + 18.0, middle(index), instead))
        }
    };
    frame::chart(band.bottom + 38.0, name, shapes)
}

fn draw(row: &Ratio, says: RatioKind, across: Scale, y: f64) -> Markup {
    let Ratio { class, comparison, .. } = row;
    let median = across.at(comparison.median_ratio);
    let interval = if comparison.has_interval {
        format!("{} … {}", says.words(comparison.low), says.words(comparison.high))
    } else if says.shows_range(comparison) {
        format!("range {} … {}", says.words(comparison.low), says.words(comparison.high))
    } else {
        format!("{} of 5 pairs", comparison.pairs)
    };

    html! {
        @if let Some(limit) = row.limit {
            @let from = across.at(limit.min(1.0));
            @let width = across.at(limit.max(1.0)) - from;
            rect.acceptable x=(place(from)) y=(place(y - ROW * 0.42)) width=(place(width))
                height=(place(ROW * 0.84))
            {
                title { "acceptable loss, up to " (says.words(limit)) }
            }
        }
        (frame::label(if row.primary { "label end strong" } else { "label end" }, LEFT - 14.0, y, &row.name))
        @for ratio in row.pairs.iter().take(PAIRS_DRAWN_MAX) {
            path.pair.(class) d={ "M" (place(across.at(*ratio))) " " (place(y - 4.0)) "v8" } {}
        }
        @if comparison.has_interval {
            (frame::line(class, &[(across.at(comparison.low), y), (across.at(comparison.high), y)]))
            (frame::dot(class, median, y, 5.0))
        } @else {
            (frame::hollow(class, median, y))
        }
        (frame::label(&format!("name {class}"), RIGHT + 18.0, y, &says.words(comparison.median_ratio)))
        (frame::label("tick", RIGHT + 94.0, y, &interval))
    }
}

/// Returns grid positions and labels: percentages if the range is close to 1, and factors otherwise.
fn ticks(range: (f64, f64)) -> Vec<(f64, String)> {
    const STEPS: [f64; 8] = [0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.25, 0.5];
    let reach = range.1.ln().max(-range.0.ln());
    let within = |ratio: &f64| (range.0..=range.1).contains(ratio);
    if reach <= 2_f64.ln() {
        let step = STEPS.into_iter().find(|step| reach.exp_m1() / step <= 4.5).unwrap_or(0.5);
        return (-4..=4)
            .map(|i| 1.0 + f64::from(i) * step)
            .filter(within)
            .map(|ratio| (ratio, if ratio == 1.0 { "equal".to_string() } else { units::change(ratio) }))
            .collect();
    }
    let decades = (-9..=9).flat_map(|decade| [1.0, 2.0, 5.0].map(|digit| (digit, decade)));
    let many = (range.1 / range.0).log10() > 3.0;
    decades
        .filter(|(digit, _)| *digit == 1.0 || !many)
        .map(|(digit, decade)| digit * 10_f64.powi(decade))
        .filter(within)
        .map(|ratio| {
            let words = if (ratio - 1.0).abs() < 1e-9 {
                "equal".to_string()
            } else {
                format!("×{}", units::significant_trimmed(ratio))
            };
            (ratio, words)
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(ratio: f64, pairs: usize) -> Ratio {
        Ratio {
            class: "good",
            name: "p99 <of all>".to_string(),
            comparison: Comparison {
                pairs,
                left_out: 0,
                median_ratio: ratio,
                low: ratio * 0.98,
                high: ratio * 1.02,
                has_interval: pairs >= 5,
            },
            pairs: vec![ratio; pairs],
            limit: Some(1.1),
            primary: true,
        }
    }

    #[test]
    fn axis_shows_percentages_near_one_and_factors_far_from_it() {
        let near: Vec<String> = ticks((0.95, 1.05)).into_iter().map(|(_, label)| label).collect();
        assert_eq!(near, ["−4.0 %", "−2.0 %", "equal", "+2.0 %", "+4.0 %"]);
        let far: Vec<String> = ticks((0.9, 150.0)).into_iter().map(|(_, label)| label).collect();
        assert_eq!(far, ["equal", "×2", "×5", "×10", "×20", "×50", "×100"]);
    }

    #[test]
    fn row_with_too_few_pairs_is_hollow_and_has_no_interval() {
        assert_eq!(forest(&[], &[], RatioKind::Change).0, "");
        let drawn = forest(&[row(1.1, 4), row(1.2, 5)], &[], RatioKind::Change).0;
        assert_eq!(drawn.matches("class=\"hollow").count(), 1);
        assert_eq!(drawn.matches("class=\"line good\"").count(), 1);
        assert_eq!(drawn.matches("class=\"pair ").count(), 9);
        assert!(drawn.contains("4 of 5 pairs") && drawn.contains("p99 &lt;of all&gt;"));
    }
}
