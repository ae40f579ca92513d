//! Aligns columns and wraps lines for a terminal. Widths ignore colour codes, and count a wide character twice.

use comfy_table::{CellAlignment, ColumnConstraint, ContentArrangement, Table, Width, presets};
use textwrap::{Options, WordSplitter};

/// The number of spaces between columns.
const GAP: u16 = 2;

/// The minimum width to which a column can be shrunk.
const COLUMN_MIN: u16 = 10;

/// The layout of a table without borders.
#[derive(Clone, Debug, Default)]
pub struct TableLayout {
    /// The number of spaces before the first column.
    pub indent: u16,
    /// The indices of the columns that are aligned right.
    pub right_aligned: std::ops::Range<usize>,
    /// The width within which long cells wrap onto further lines.
    pub width: Option<usize>,
}

impl TableLayout {
    /// Formats `rows` as lines without trailing spaces.
    #[must_use]
    pub fn render(&self, rows: &[Vec<String>]) -> String {
        let mut table = Table::new();
        table.load_style(presets::NOTHING).force_no_tty().add_rows(rows);

        for (index, column) in table.column_iter_mut().enumerate() {
            column.set_padding((if index == 0 { self.indent } else { GAP }, 0));
            if self.right_aligned.contains(&index) {
                column.set_cell_alignment(CellAlignment::Right);
            }
        }
        if let Some(width) = self.width {
            fit(&mut table, u16::try_from(width).unwrap_or(u16::MAX));
        }

        table.lines().map(|line| format!("{}\n", line.trim_end())).collect()
    }
}

fn fit(table: &mut Table, width: u16) {
    table.set_content_arrangement(ContentArrangement::Dynamic).set_width(width);

    let content_widths = table.column_max_content_widths();
    for (column, content_width) in table.column_iter_mut().zip(content_widths) {
        let minimum = content_width.min(COLUMN_MIN) + column.padding_width();
        column.set_constraint(ColumnConstraint::LowerBoundary(Width::Fixed(minimum)));
    }
}

/// Wraps one line at spaces, and indents the continuation lines by `indent`. A word longer than `width` stays whole,
/// so that a path can be copied.
#[must_use]
pub fn wrap(line: &str, width: usize, indent: usize) -> String {
    let words = line.trim_start();
    let continuation = " ".repeat(indent);
    let options = Options::new(width)
        .initial_indent(&line[..line.len() - words.len()])
        .subsequent_indent(&continuation)
        .word_splitter(WordSplitter::NoHyphenation)
        .break_words(false);
    textwrap::fill(words, options)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::color::{VerdictStyle, columns, in_colour};

    fn rows<const N: usize>(cells: &[[&str; N]]) -> Vec<Vec<String>> {
        cells.iter().map(|row| row.map(str::to_owned).into()).collect()
    }

    #[test]
    fn colours_and_wide_characters_align() {
        let red = in_colour(VerdictStyle::Bad, "no");
        let rows = rows(&[["NAME", "N", "NOTE"], ["日本語", "1", ""], [&red, "22", "x"]]);
        let expected = format!(" NAME     N  NOTE\n 日本語   1\n {red}      22  x\n");

        for width in [None, Some(80)] {
            assert_eq!(TableLayout { indent: 1, right_aligned: 1..2, width }.render(&rows), expected);
        }
    }

    #[test]
    fn a_narrow_terminal_keeps_short_cells_whole_and_loses_no_text() {
        let red = in_colour(VerdictStyle::Bad, "界".repeat(30));
        let rows = rows(&[["1234567890", &red, "", &"é".repeat(40)]]);

        for width in 0..100 {
            let text = TableLayout { width: Some(width), ..TableLayout::default() }.render(&rows);
            assert!(text.starts_with("1234567890  "), "{width}: {text}");
            assert_eq!((text.matches('界').count(), text.matches('é').count()), (30, 40), "{width}: {text}");
            assert!(text.lines().all(|line| columns(line) <= width.max(37)), "{width}: {text}");
        }
    }

    #[test]
    fn a_huge_cell_loses_no_text() {
        let text = TableLayout::default().render(&rows(&[["a", &"x".repeat(200_000), "b"]]));
        assert_eq!(text.matches('x').count(), 200_000);
    }

    #[test]
    fn a_long_word_stays_whole_on_its_line() {
        assert_eq!(wrap("  /a/long-path/index.html is new", 10, 4), "  /a/long-path/index.html\n    is new");
    }
}
