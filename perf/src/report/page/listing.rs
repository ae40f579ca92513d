//! Tables, notes and links for the pages that list many runs.

use std::path::Path;

use super::facts::shortened;
use super::html::{address, escaped};

/// Limits on the number and length of notes, which bound a page's size. The JSON output is not truncated.
const NOTES_MAX: usize = 100;
const NOTE_CHARACTERS_MAX: usize = 400;

/// A table with text columns followed by numeric columns. `rows` is HTML.
pub(super) fn table(class: &str, text_headings: &[&str], numeric_headings: &[&str], rows: &str) -> String {
    let text = text_headings.iter().map(|heading| format!("<th>{}</th>", escaped(heading)));
    let numeric =
        numeric_headings.iter().map(|heading| format!("<th class=\"num\">{}</th>", escaped(heading)));
    let headings: String = text.chain(numeric).collect();
    format!(
        "<div class=\"card\"><table class=\"{class}\">\n<thead><tr>{headings}</tr></thead>\n<tbody>\n{rows}</tbody>\n</table></div>\n"
    )
}

pub(super) fn note_list(notes: &[String]) -> String {
    let more = (notes.len() > NOTES_MAX).then(|| format!("{} more: see --json", notes.len() - NOTES_MAX));
    let item = |note: &String| format!("<li>{}</li>", escaped(&shortened(note, NOTE_CHARACTERS_MAX)));
    let items: String = notes.iter().take(NOTES_MAX).chain(&more).map(item).collect();
    if items.is_empty() { items } else { format!("<ul class=\"notes\">{items}</ul>\n") }
}

/// Lists how a captured workload differs from its source. Empty for other workloads.
pub(super) fn approximations(notes: &[String]) -> String {
    if notes.is_empty() {
        return String::new();
    }
    format!(
        "<div class=\"why warn\"><strong>The load approximates captured traffic.</strong> The capture listed these \
         differences; later edits and flags may have changed them.{}</div>\n",
        note_list(notes)
    )
}

/// Links `text` to the page of the run in `dir`, if it has one.
pub(super) fn run_link(here: &Path, dir: &str, text: &str) -> String {
    let page = Path::new(dir).join("index.html");
    if page.is_file() {
        format!("<a href=\"{}\">{}</a>", address(here, &page), escaped(text))
    } else {
        escaped(text)
    }
}
