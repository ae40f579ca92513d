//! Renders a comparison of two sides as a chart of ratios and a matching table.

use std::fmt::Write;

use super::forest::{Ratio, forest};
use super::html::{escaped, figure};
use crate::compare::metric_comparison::{MetricComparison, RatioKind};
use crate::compare::stats::Finding;
use crate::report::units;

/// One row of the table.
#[derive(Debug)]
pub(super) struct Line {
    /// The JSON path of the row's values, such as `metrics.3`.
    pub(super) at: String,
    /// The row's plain-text label in the chart.
    pub(super) name: String,
    /// The HTML of the row's first cell.
    pub(super) cell: String,
    /// The comparison, or the reason why there is none.
    pub(super) compared: Result<MetricComparison, String>,
    /// Why the sides' values are shown without their ratio.
    pub(super) no_ratio: Option<String>,
    /// A caption below each side's value.
    pub(super) below: [String; 2],
    /// The HTML of any additional cells.
    pub(super) more: String,
}

/// The table's column headings.
#[derive(Debug, Clone, Copy)]
pub(super) struct TableHeadings<'a> {
    /// Heading of the first column.
    pub(super) name: &'a str,
    /// The display names of the two sides.
    pub(super) sides: [&'a str; 2],
    /// How ratios are expressed.
    pub(super) says: RatioKind,
    /// Headings of any additional columns.
    pub(super) more: &'a [&'a str],
}

/// Returns the CSS class for a finding.
fn class(finding: Finding) -> &'static str {
    match finding {
        Finding::Faster => "good",
        Finding::Slower | Finding::Failed => "bad",
        Finding::NoChange | Finding::TooFewPairs => "plain",
    }
}

/// Draws the chart of ratios. Returns an empty string if no row has one.
pub(super) fn drawing(lines: &[Line], says: RatioKind) -> String {
    let drawn = |line: &Line| {
        let row =
            line.compared.as_ref().ok().filter(|row| row.comparison.pairs > 0 && line.no_ratio.is_none())?;
        Some(Ratio {
            class: class(row.finding),
            name: line.name.clone(),
            comparison: row.comparison,
            pairs: row.ratios(says),
            noise: row.noise_floor,
            primary: row.primary,
            bound: row.bound(says).filter(|_| row.finding != Finding::NoChange),
        })
    };

    // Between brokers, each row is a scenario, and omitting one could hide a loss.
    let undrawn = lines.iter().filter(|line| says == RatioKind::TimesBetter && drawn(line).is_none());
    let without_factor: Vec<(&str, String)> =
        undrawn.map(|line| (line.name.as_str(), withheld(line, says))).collect();

    let svg = forest(&lines.iter().filter_map(drawn).collect::<Vec<_>>(), &without_factor, says);
    if svg.is_empty() { svg } else { format!("<figure class=\"broad\">{svg}</figure>\n") }
}

/// What stands in place of a ratio that must not be quoted.
fn withheld(line: &Line, says: RatioKind) -> String {
    line.compared.as_ref().ok().and_then(|row| row.bound(says)).unwrap_or_else(|| "no factor".to_string())
}

/// Renders the table of ratios.
pub(super) fn table(lines: &[Line], heads: TableHeadings<'_>) -> String {
    let [a, b] = heads.sides.map(escaped);
    // Omit the noise floor when comparing with another broker, because it is not measured for that broker.
    let noise = if heads.says == RatioKind::Change { "<th class=\"num\">noise floor</th>" } else { "" };
    let more: String = heads.more.iter().map(|head| format!("<th>{head}</th>")).collect();
    let has_range =
        |line: &Line| line.compared.as_ref().is_ok_and(|row| heads.says.shows_range(&row.comparison));
    let interval = if lines.iter().filter(|line| line.no_ratio.is_none()).any(has_range) {
        "spread"
    } else {
        "95 % interval"
    };
    let rows: String = lines.iter().map(|line| row(line, heads.says)).collect();
    format!(
        "<div class=\"card\"><table>\n<thead><tr><th>{}</th><th class=\"num\">{a}</th><th class=\"num\">{b}</th>\
         <th class=\"num\">{}</th><th class=\"num\">{interval}</th>{noise}<th>verdict</th>{more}</tr></thead>\n\
         <tbody>\n{rows}</tbody>\n</table></div>\n",
        heads.name,
        heads.says.head()
    )
}

fn row(line: &Line, says: RatioKind) -> String {
    let Line { cell, more, .. } = line;
    let row = match &line.compared {
        Ok(row) => row,
        Err(why) => {
            return format!("<tr>{cell}<td colspan=\"5\" class=\"none\">{}</td>{more}</tr>\n", escaped(why));
        }
    };
    let (sides, ratio) = match says {
        RatioKind::Change => (["a", "b"], ""),
        RatioKind::TimesBetter => (["ours", "theirs"], "times_better."),
    };
    let seen = &row.comparison;
    let ratio =
        |name: &str, value: f64| figure(&format!("{}.{ratio}{name}", line.at), value, &says.words(value));
    let mut out = format!("<tr{}>{cell}", if row.primary { " class=\"set\"" } else { "" });
    for ((key, value), below) in sides.into_iter().zip([row.a, row.b]).zip(&line.below) {
        let shown = row.shown(value);
        let value = value.map_or(shown.clone(), |value| figure(&format!("{}.{key}", line.at), value, &shown));
        let _ = write!(out, "<td class=\"num\">{value}{below}</td>");
    }
    if let Some(why) = &line.no_ratio {
        let _ = writeln!(
            out,
            "<td colspan=\"3\" class=\"none\">{}: {}</td>{more}</tr>",
            withheld(line, says),
            escaped(why)
        );
        return out;
    }
    let median = if seen.pairs == 0 { "–".to_string() } else { ratio("median_ratio", seen.median_ratio) };
    let interval = if seen.is_enough() {
        format!("{} … {}", ratio("low", seen.low), ratio("high", seen.high))
    } else if says.shows_range(seen) {
        format!(
            "{} … {}<small>range of {} pairs</small>",
            ratio("low", seen.low),
            ratio("high", seen.high),
            seen.pairs
        )
    } else {
        "–".to_string()
    };
    // The words of a gain or a loss already have the bound.
    let bound = row.bound(says).filter(|_| row.finding == Finding::TooFewPairs);
    let bound = bound.map(|bound| format!("<small>{bound}</small>")).unwrap_or_default();
    let _ = write!(out, "<td class=\"num\">{median}{bound}</td><td class=\"num\">{interval}</td>");
    if says == RatioKind::Change {
        let noise = row.noise_floor.map_or_else(
            || "not known".to_string(),
            |floor| {
                figure(&format!("{}.noise_floor", line.at), floor, &format!("±{}", units::percent(floor)))
            },
        );
        let _ = write!(out, "<td class=\"num\">{noise}</td>");
    }
    let (class, words) = (class(row.finding), escaped(&row.words()));
    let _ = writeln!(out, "<td><span class=\"{class}\">{words}</span></td>{more}</tr>");
    out
}
