//! Writes headings, tables and notes as plain text or as Markdown.

use text::layout::TableLayout;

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

    pub(crate) fn heading(self, text: &str) -> String {
        match self {
            Self::Plain => format!("{}\n", self.escape(text)),
            Self::Markdown => format!("**{}**\n\n", self.escape(text.trim())),
        }
    }

    pub(crate) fn notes(self, notes: &[String]) -> String {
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
    pub fn table(
        self,
        headings: &[&str],
        text_columns: usize,
        rows: impl Iterator<Item = Vec<String>>,
    ) -> String {
        let mut cells: Vec<Vec<String>> = vec![headings.iter().map(|heading| self.escape(heading)).collect()];
        cells.extend(rows.map(|row| row.iter().map(|cell| self.escape(cell)).collect()));

        let right_aligned = text_columns..headings.len();
        let out = match self {
            Self::Plain => TableLayout { indent: 2, right_aligned, width: None }.render(&cells),
            Self::Markdown => {
                let mut lines: Vec<String> =
                    cells.iter().map(|row| format!("| {} |\n", row.join(" | "))).collect();
                lines.insert(
                    1,
                    format!("|{}{}\n", "---|".repeat(text_columns), "--:|".repeat(right_aligned.len())),
                );
                lines.concat()
            }
        };
        out + "\n"
    }
}
