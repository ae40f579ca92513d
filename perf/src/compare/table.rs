//! Compared figures as a table, for a terminal and in Markdown.

use std::fmt::Write;

use super::metric_comparison::{MetricComparison, RatioKind};
use crate::report::units;

/// The machine's own noise, which nobody measured for another broker.
const NOISE: usize = 5;
/// Columns that a narrow terminal has no room for: interval and noise.
const WIDE_ONLY: [usize; 2] = [4, NOISE];

/// A table of two sides.
#[derive(Debug, Clone, Copy)]
pub struct Table<'a> {
    /// What people call them.
    pub sides: [&'a str; 2],
    /// What the ratios say.
    pub says: RatioKind,
    /// Its lines.
    pub rows: &'a [MetricComparison],
}

impl Table<'_> {
    fn heads(&self) -> [String; 7] {
        let [a, b] = self.sides;
        ["", a, b, self.says.head(), "95 % interval", "noise", "verdict"].map(str::to_string)
    }

    fn cells(&self, row: &MetricComparison) -> [String; 7] {
        let MetricComparison { comparison, .. } = row;
        let interval = if comparison.is_enough() {
            format!("{} … {}", self.says.words(comparison.low), self.says.words(comparison.high))
        } else {
            "–".to_string()
        };
        let ratio = match comparison.pairs {
            0 => "–".to_string(),
            _ => self.says.words(comparison.median_ratio),
        };
        [
            format!("{}{}", if row.primary { "* " } else { "  " }, row.label),
            row.shown(row.a),
            row.shown(row.b),
            ratio,
            interval,
            row.noise_floor.map_or_else(|| "?".to_string(), |floor| format!("±{}", units::percent(floor))),
            row.words(),
        ]
    }

    /// The lines below their heads. Where they do not fit into `width` they have findings in a word, and nothing that is
    /// [`WIDE_ONLY`]; returns whether that is so.
    pub fn text(&self, width: Option<usize>) -> (String, bool) {
        let mut rows: Vec<[String; 7]> =
            std::iter::once(self.heads()).chain(self.rows.iter().map(|row| self.cells(row))).collect();
        let noise = (self.says == RatioKind::TimesBetter).then_some(NOISE);
        let wide = aligned(&rows, |column| Some(column) != noise);
        let longest = wide.lines().map(|line| line.chars().count()).max().unwrap_or(0);
        if width.is_none_or(|width| longest <= width) {
            return (wide, false);
        }
        for finding in rows.iter_mut().map(|row| &mut row[6]) {
            finding.truncate(finding.find(" (").unwrap_or(finding.len()));
        }
        (aligned(&rows, |column| !WIDE_ONLY.contains(&column)), true)
    }

    /// The same for a pull request.
    pub fn markdown(&self) -> String {
        let heads = self.heads();
        let mut out = format!("| metric | {} |\n|---|--:|--:|--:|--:|--:|---|\n", heads[1..].join(" | "));
        for row in self.rows {
            let _ = writeln!(out, "| {} |", self.cells(row).map(|cell| in_markdown(&cell)).join(" | "));
        }
        out
    }
}

/// The columns that are `shown`, words to the left, figures to the right.
fn aligned(rows: &[[String; 7]], shown: impl Fn(usize) -> bool) -> String {
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
    let widths: Vec<usize> = (0..7).map(width).collect();
    let mut out = String::new();
    for row in rows {
        let mut line = String::from(" ");
        for (column, (cell, width)) in
            row.iter().zip(&widths).enumerate().filter(|(column, _)| shown(*column))
        {
            let _ = if matches!(column, 0 | 6) {
                write!(line, "{cell:width$}  ")
            } else {
                write!(line, "{cell:>width$}  ")
            };
        }
        out.push_str(line.trim_end());
        out.push('\n');
    }
    out
}

/// Escapes text so that Markdown shows it literally, on one line.
pub(super) fn in_markdown(text: &str) -> String {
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
