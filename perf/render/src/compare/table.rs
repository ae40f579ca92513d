//! Renders compared metrics as a terminal or Markdown table.

use std::fmt::Write;

use report::compare::metric_comparison::{MetricComparison, RatioKind};
use report::compare::stats::INTERVAL;
use text::color::columns;
use text::layout::TableLayout;

/// The columns that a narrow terminal omits: the confidence interval and the threshold.
const WIDE_ONLY: [usize; 2] = [4, 5];

/// A table that compares two sides.
#[derive(Debug, Clone, Copy)]
pub struct Table<'a> {
    /// The display names of the two sides.
    pub sides: [&'a str; 2],
    /// How ratios are expressed.
    pub says: RatioKind,
    /// The table's rows, one per metric.
    pub rows: &'a [MetricComparison],
}

impl Table<'_> {
    fn heads(&self) -> [String; 7] {
        let [a, b] = self.sides;
        ["", a, b, self.says.head(), INTERVAL, "threshold", "verdict"].map(str::to_string)
    }

    fn cells(&self, row: &MetricComparison) -> [String; 7] {
        let interval = row.interval_words().unwrap_or_else(|| "–".to_string());
        let ratio = match row.comparison.pairs {
            0 => "–".to_string(),
            _ => row.change_words(),
        };
        [
            row.label.clone(),
            row.shown(row.a),
            row.shown(row.b),
            ratio,
            interval,
            row.threshold_words(),
            row.words(),
        ]
    }

    /// Renders the table for a terminal. If it is wider than `width`, shortens each finding to one word and omits the
    /// [`WIDE_ONLY`] columns.
    pub fn text(&self, width: Option<usize>) -> String {
        let mut rows: Vec<[String; 7]> =
            std::iter::once(self.heads()).chain(self.rows.iter().map(|row| self.cells(row))).collect();
        let wide = with_columns(&rows, |_| true);
        let longest = wide.lines().map(columns).max().unwrap_or(0);
        if width.is_none_or(|width| longest <= width) {
            return wide;
        }
        for finding in rows.iter_mut().map(|row| &mut row[6]) {
            finding.truncate(finding.find(" (").unwrap_or(finding.len()));
        }
        with_columns(&rows, |column| !WIDE_ONLY.contains(&column))
    }

    /// Renders the table as Markdown, for a pull request. The deciding metrics are bold.
    pub fn markdown(&self) -> String {
        let heads = self.heads();
        let mut out = format!("| metric | {} |\n|---|--:|--:|--:|--:|--:|---|\n", heads[1..].join(" | "));
        for row in self.rows {
            let mut cells = self.cells(row).map(|cell| in_markdown(&cell));
            if row.primary {
                cells[0] = format!("**{}**", cells[0]);
            }
            let _ = writeln!(out, "| {} |", cells.join(" | "));
        }
        out
    }
}

/// Renders the columns that `shown` selects, with text aligned left and numbers aligned right.
fn with_columns(rows: &[[String; 7]], shown: impl Fn(usize) -> bool) -> String {
    let selected: Vec<usize> = (0..7).filter(|&column| shown(column)).collect();
    let select = |row: &[String; 7]| selected.iter().map(|&column| row[column].clone()).collect();
    let cells: Vec<Vec<String>> = rows.iter().map(select).collect();

    TableLayout { indent: 1, right_aligned: 1..selected.len() - 1, width: None }.render(&cells)
}

/// Escapes text so that Markdown shows it literally, on one line.
pub(crate) fn in_markdown(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '\\' | '|' | '*' | '_' | '`' | '[' | ']' | '<' | '>' | '&' | '~' | '$' | '#' => {
                out.extend(['\\', character])
            }
            _ if character.is_control() => out.push(' '),
            _ => out.push(character),
        }
    }
    out
}
