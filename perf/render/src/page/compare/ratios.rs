//! Renders a comparison of two sides as a chart of ratios and a matching table.

use maud::{Markup, html};
use report::compare::metric_comparison::{MetricComparison, RatioKind};
use report::compare::stats::{BetterDirection, INTERVAL};
use report::judge::Finding;

use crate::page::chart::forest::{Ratio, forest};
use crate::page::common::html::figure;
use crate::page::common::table::{Table, TableCell, cell, numeric, or_dash};

/// What stands in place of a ratio that must not be quoted.
const NOT_COMPARABLE: &str = "not comparable";

/// One row of the table.
#[derive(Debug)]
pub(crate) struct Line {
    /// The JSON path of the row's values, such as `metrics.3`.
    pub(crate) at: String,
    /// The row's plain-text label in the chart.
    pub(crate) name: String,
    /// The row's first cell.
    pub(crate) cell: TableCell,
    /// The comparison, or the reason why there is none.
    pub(crate) compared: Result<MetricComparison, String>,
    /// Why the sides' values are shown without their ratio.
    pub(crate) no_ratio: Option<String>,
    /// A caption below each side's value.
    pub(crate) below: [Markup; 2],
    /// An additional cell at the end.
    pub(crate) more: Option<TableCell>,
}

/// The table's column headings.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TableHeadings<'a> {
    /// Heading of the first column.
    pub(crate) name: &'a str,
    /// The display names of the two sides.
    pub(crate) sides: [&'a str; 2],
    /// How ratios are expressed.
    pub(crate) says: RatioKind,
    /// Headings of any additional columns.
    pub(crate) more: &'a [&'a str],
}

/// Returns the CSS class for a finding.
fn class(finding: Finding) -> &'static str {
    match finding {
        Finding::Improvement => "good",
        Finding::Regression | Finding::SloViolated => "bad",
        Finding::Pass | Finding::Undecided => "plain",
    }
}

/// Draws the chart of ratios. The markup is empty if no row has one.
pub(crate) fn drawing(lines: &[Line], says: RatioKind) -> Markup {
    let drawn = |line: &Line| {
        let row =
            line.compared.as_ref().ok().filter(|row| row.comparison.pairs > 0 && line.no_ratio.is_none())?;
        let limit =
            if row.better == BetterDirection::Lower { 1.0 + row.threshold } else { 1.0 - row.threshold };
        Some(Ratio {
            class: class(row.finding),
            name: line.name.clone(),
            comparison: row.comparison,
            pairs: row.ratios(says),
            limit: Some(limit).filter(|limit| row.primary && *limit > 0.0),
            primary: row.primary,
        })
    };

    // Between brokers, each row is a scenario, and omitting one could hide a loss.
    let undrawn = lines.iter().filter(|line| says == RatioKind::TimesBetter && drawn(line).is_none());
    let without_factor: Vec<(&str, String)> =
        undrawn.map(|line| (line.name.as_str(), NOT_COMPARABLE.to_string())).collect();

    let svg = forest(&lines.iter().filter_map(drawn).collect::<Vec<_>>(), &without_factor, says);
    html! { @if !svg.0.is_empty() { figure.broad { (svg) } } }
}

/// Renders the table of ratios.
pub(crate) fn table(lines: &[Line], heads: TableHeadings<'_>) -> Markup {
    let has_range =
        |line: &Line| line.compared.as_ref().is_ok_and(|row| heads.says.shows_range(&row.comparison));
    let interval =
        if lines.iter().filter(|line| line.no_ratio.is_none()).any(has_range) { "spread" } else { INTERVAL };
    let threshold: &[&str] = if heads.says == RatioKind::Change { &["threshold"] } else { &[] };

    let table = Table::new(&[heads.name], &heads.sides)
        .numbers(&[heads.says.head(), interval])
        .numbers(threshold)
        .texts(&["verdict"])
        .texts(heads.more);
    table.card(html! {
        @for line in lines {
            @let is_primary = line.compared.as_ref().is_ok_and(|row| row.primary);
            tr class=[is_primary.then_some("set")] { (table.cells(row(line, heads.says))) }
        }
    })
}

fn row(line: &Line, says: RatioKind) -> Vec<TableCell> {
    let mut cells = vec![line.cell.clone()];
    match (&line.compared, &line.no_ratio) {
        (Err(why), _) => cells.push(cell(why).class("none").span(5)),
        (Ok(compared), Some(why)) => {
            cells.extend(side_cells(line, compared, says));
            cells.push(cell(format!("{NOT_COMPARABLE}: {why}")).class("none").span(3));
        }
        (Ok(compared), None) => {
            cells.extend(side_cells(line, compared, says));
            cells.extend(ratio_cells(&line.at, compared, says));
        }
    }

    cells.extend(line.more.clone());
    cells
}

fn side_cells(line: &Line, compared: &MetricComparison, says: RatioKind) -> [TableCell; 2] {
    let keys = match says {
        RatioKind::Change => ["a", "b"],
        RatioKind::TimesBetter => ["ours", "theirs"],
    };

    [(0, compared.a), (1, compared.b)].map(|(side, value)| {
        let shown = compared.shown(value);
        let key = format!("{}.{}", line.at, keys[side]);
        numeric(html! {
            @if let Some(value) = value { (figure(&key, value, &shown)) } @else { (shown) }
            (line.below[side])
        })
    })
}

/// The ratio, its interval, the threshold and the verdict of the row whose JSON path is `at`.
fn ratio_cells(at: &str, compared: &MetricComparison, says: RatioKind) -> Vec<TableCell> {
    let seen = &compared.comparison;
    let prefix = if says == RatioKind::TimesBetter { "times_better." } else { "" };
    let ratio = |name: &str, value: f64| figure(&format!("{at}.{prefix}{name}"), value, &says.words(value));

    let words =
        if says == RatioKind::Change { compared.change_words() } else { says.words(seen.median_ratio) };
    let median = or_dash(
        (seen.pairs > 0).then(|| figure(&format!("{at}.{prefix}median_ratio"), seen.median_ratio, &words)),
    );
    let interval = (compared.interval_words().is_some() || says.shows_range(seen)).then(|| {
        html! {
            (ratio("low", seen.low)) " … " (ratio("high", seen.high))
            @if !seen.has_interval { small { "range of " (seen.pairs) " pairs" } }
        }
    });

    let mut cells = vec![numeric(median), numeric(or_dash(interval))];
    if says == RatioKind::Change {
        cells.push(numeric(figure(
            &format!("{at}.threshold"),
            compared.threshold,
            &compared.threshold_words(),
        )));
    }
    cells.push(cell(html! { span class=(class(compared.finding)) { (compared.words()) } }));
    cells
}
