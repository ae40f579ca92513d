//! Formats text tables. They are wrapped to the terminal's width, but not when written to a pipe.

use std::io::IsTerminal;

use terminal_size::{Width, terminal_size_of};

use perf::color::columns;

use crate::printable::printable;

/// The number of spaces between columns.
const GAP: usize = 2;

/// The minimum width to which a column can be shrunk.
const COLUMN_MIN: usize = 10;

/// Returns the terminal's width, or `None` if standard output is not a terminal.
pub fn terminal_columns() -> Option<usize> {
    let out = std::io::stdout();
    if !out.is_terminal() {
        return None;
    }
    terminal_size_of(out).map(|(Width(columns), _)| usize::from(columns)).filter(|columns| *columns > 0)
}

/// Formats `rows` as aligned columns under the headings `heads`. If the terminal is too narrow, long cells wrap onto
/// further lines. Control characters in cells are escaped.
pub fn table(heads: &[&str], rows: &[Vec<String>]) -> String {
    table_within(terminal_columns(), heads, rows)
}

/// Returns the width of each column's widest cell.
fn widths(heads: &[&str], rows: &[Vec<String>]) -> Vec<usize> {
    let width = |column: usize| {
        let cells = rows.iter().filter_map(|row| row.get(column)).map(|cell| columns(cell));
        cells.chain([columns(heads[column])]).max().unwrap_or(0)
    };
    (0..heads.len()).map(width).collect()
}

/// Returns the table's width without wrapping.
pub(super) fn table_columns(heads: &[&str], rows: &[Vec<String>]) -> usize {
    widths(heads, &escaped(rows)).iter().sum::<usize>() + GAP * heads.len().saturating_sub(1)
}

/// Like [`table`], but wraps to at most `room` terminal columns.
pub(super) fn table_within(room: Option<usize>, heads: &[&str], rows: &[Vec<String>]) -> String {
    painted_table(room, heads, &escaped(rows))
}

fn escaped(rows: &[Vec<String>]) -> Vec<Vec<String>> {
    rows.iter().map(|row| row.iter().map(|cell| printable(cell)).collect()).collect()
}

/// Like [`table_within`], but does not escape the cells, so their colors are kept. Cells must therefore not contain
/// untrusted text, such as names that clients chose.
pub fn painted_table(room: Option<usize>, heads: &[&str], rows: &[Vec<String>]) -> String {
    let mut widths = widths(heads, rows);
    if let Some(room) = room {
        narrow(&mut widths, room.saturating_sub(GAP * heads.len().saturating_sub(1)));
    }
    let mut out = String::new();
    let heads: Vec<String> = heads.iter().map(ToString::to_string).collect();
    for row in std::iter::once(&heads).chain(rows) {
        let cells: Vec<Vec<String>> =
            row.iter().zip(&widths).map(|(cell, width)| broken(cell, *width)).collect();
        let height = cells.iter().map(Vec::len).max().unwrap_or(0);
        for at in 0..height {
            let mut line = String::new();
            for (cell, width) in cells.iter().zip(&widths) {
                let part = cell.get(at).map_or("", String::as_str);
                line.push_str(part);
                line.extend(std::iter::repeat_n(' ', width.saturating_sub(columns(part)) + GAP));
            }
            out.push_str(line.trim_end());
            out.push('\n');
        }
    }
    out
}

/// Shrinks the widest columns until the total fits in `room` or all are at the minimum width.
fn narrow(widths: &mut [usize], room: usize) {
    while widths.iter().sum::<usize>() > room {
        let Some(widest) = widths.iter_mut().max().filter(|width| **width > COLUMN_MIN) else { return };
        *widest -= 1;
    }
}

/// Wraps a cell into lines of at most `width` columns, preferably after a space or punctuation.
fn broken(cell: &str, width: usize) -> Vec<String> {
    if columns(cell) <= width {
        return vec![cell.to_owned()];
    }
    let (mut lines, mut rest) = (Vec::new(), cell.chars().collect::<Vec<char>>());
    while rest.len() > width {
        let is_joint = |c: &char| matches!(c, ' ' | ',' | ';' | '-' | '.' | '/' | ':' | '=' | '_');
        let joint = rest[..width].iter().rposition(is_joint).map(|at| at + 1);
        let at = joint.filter(|at| *at * 2 > width).unwrap_or(width).max(1);
        let tail = rest.split_off(at);
        lines.push(rest.iter().collect::<String>().trim_end().to_owned());
        rest = tail;
    }
    lines.push(rest.iter().collect());
    lines
}

/// Formats a count with a singular or plural noun, such as `1 member` or `2 members`.
pub fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// Wraps `text` at occurrences of `joint` to fit the terminal. Continuation lines are indented by two spaces.
pub fn folded(text: &str, joint: &str, room: Option<usize>) -> String {
    let (mut out, mut at) = (String::new(), 0);
    for part in text.split(joint) {
        let length = columns(part);
        if at > 0 && room.is_some_and(|room| at + columns(joint) + length > room) {
            out.push_str("\n  ");
            at = 2;
        } else if at > 0 {
            out.push_str(joint);
            at += columns(joint);
        }
        out.push_str(part);
        at += length;
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(cells: &[&str]) -> Vec<String> {
        cells.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn columns_are_aligned() {
        let rows = [row(&["a", "1"]), row(&["long", "22"])];
        assert_eq!(table_within(None, &["NAME", "N"], &rows), "NAME  N\na     1\nlong  22\n");
    }

    #[test]
    fn table_wraps_to_the_terminal_without_losing_text() {
        let long = "consumer.session.timeout.ms, consumer.heartbeat.interval.ms and what follows from them";
        let rows = [row(&["retention.ms", "604800000", long]), row(&["a", "b", "short"])];
        let heads = ["SETTING", "VALUE", "WHAT IT DOES"];
        let whole = table_within(None, &heads, &rows);
        assert!(whole.contains(long) && whole.lines().count() == 3, "{whole}");
        let fitted = table_within(Some(60), &heads, &rows);
        assert!(fitted.lines().all(|line| columns(line) <= 60), "{fitted}");
        let letters = |text: &str| text.chars().filter(|c| !c.is_whitespace()).count();
        assert_eq!(letters(&fitted), letters(&whole), "{fitted}");
        assert!(fitted.contains("retention.ms  604800000  consumer.session"), "{fitted}");
    }

    #[test]
    fn long_line_wraps_with_an_indent() {
        let line = "pay  Stable · classic · lag 2";
        assert_eq!(folded(line, " · ", Some(24)), "pay  Stable · classic\n  lag 2");
        assert_eq!(folded(line, " · ", None), line);
    }
}
