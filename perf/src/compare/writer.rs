//! Writes headings, tables and notes as plain text or as Markdown.

use std::fmt::Write;

use console::{Alignment, measure_text_width, pad_str};

use super::table::in_markdown;

/// The maximum number of notes to print, which keeps a CI comment readable. The JSON output has all notes.
const NOTES_MAX: usize = 100;

/// The markup of printed output.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TextFormat {
    /// Aligned columns for a terminal.
    Plain,
    /// GitHub-flavoured Markdown.
    Markdown,
}

impl TextFormat {
    fn escape(self, text: &str) -> String {
        match self {
            Self::Plain => text.replace(char::is_control, " "),
            Self::Markdown => in_markdown(text),
        }
    }

    pub(super) fn heading(self, text: &str) -> String {
        match self {
            Self::Plain => format!("{}\n", self.escape(text)),
            Self::Markdown => format!("**{}**\n\n", self.escape(text.trim())),
        }
    }

    pub(super) fn notes(self, notes: &[String]) -> String {
        let more = (notes.len() > NOTES_MAX).then(|| format!("{} more: see --json", notes.len() - NOTES_MAX));
        let list: String = notes
            .iter()
            .take(NOTES_MAX)
            .chain(&more)
            .map(|note| format!("- {}\n", self.escape(note)))
            .collect();
        if list.is_empty() { list } else { list + "\n" }
    }

    /// The first `text_columns` columns are aligned left, and the others right.
    pub(super) fn table(
        self,
        headings: &[&str],
        text_columns: usize,
        rows: impl Iterator<Item = Vec<String>>,
    ) -> String {
        let mut cells: Vec<Vec<String>> = vec![headings.iter().map(|heading| self.escape(heading)).collect()];
        cells.extend(rows.map(|row| row.iter().map(|cell| self.escape(cell)).collect()));
        let width =
            |column: usize| cells.iter().map(|row| measure_text_width(&row[column])).max().unwrap_or(0);
        let widths: Vec<usize> = (0..headings.len()).map(width).collect();
        let pad = |(column, cell): (usize, &String)| {
            let alignment = if column < text_columns { Alignment::Left } else { Alignment::Right };
            format!("  {}", pad_str(cell, widths[column], alignment, None))
        };
        let mut out = String::new();
        for (index, row) in cells.iter().enumerate() {
            let _ = match self {
                Self::Plain => {
                    writeln!(out, "{}", row.iter().enumerate().map(pad).collect::<String>().trim_end())
                }
                Self::Markdown => writeln!(out, "| {} |", row.join(" | ")),
            };
            if index == 0 && self == Self::Markdown {
                let _ = writeln!(
                    out,
                    "|{}{}",
                    "---|".repeat(text_columns),
                    "--:|".repeat(row.len() - text_columns)
                );
            }
        }
        out + "\n"
    }
}
