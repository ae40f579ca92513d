//! Formats text tables. They are wrapped to the terminal's width, but not when written to a pipe.

use std::io::IsTerminal;

use terminal_size::{Width, terminal_size_of};
use text::color::columns;
use text::layout::{TableLayout, wrap};
use text::printable::printable;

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

/// Returns the table's width without wrapping.
pub(super) fn table_columns(heads: &[&str], rows: &[Vec<String>]) -> usize {
    table_within(None, heads, rows).lines().map(columns).max().unwrap_or(0)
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
    let mut cells = vec![heads.iter().map(ToString::to_string).collect()];
    cells.extend(rows.iter().map(|row| row.iter().take(heads.len()).cloned().collect()));
    TableLayout { width: room, ..TableLayout::default() }.render(&cells)
}

/// Formats a count with a singular or plural noun, such as `1 member` or `2 members`.
pub fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// Wraps `line` at spaces to fit the terminal. Continuation lines are indented by two spaces.
pub fn folded(line: &str, room: Option<usize>) -> String {
    room.map_or_else(|| line.to_owned(), |room| wrap(line, room, 2))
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
        assert_eq!(folded(line, Some(24)), "pay  Stable · classic ·\n  lag 2");
        assert_eq!(folded(line, None), line);
    }
}
