//! Notes and links for the pages that list many runs.

use std::path::Path;

use maud::{Markup, html};

use super::html::address;
use crate::page::run::facts::shortened;

/// Limits on the number and length of notes, which bound a page's size. The JSON output is not truncated.
const NOTES_MAX: usize = 100;
const NOTE_CHARACTERS_MAX: usize = 400;

pub(crate) fn note_list(notes: &[String]) -> Markup {
    html! {
        @if !notes.is_empty() {
            ul.notes {
                @for note in notes.iter().take(NOTES_MAX) { li { (shortened(note, NOTE_CHARACTERS_MAX)) } }
                @if notes.len() > NOTES_MAX { li { (notes.len() - NOTES_MAX) " more: see --json" } }
            }
        }
    }
}

/// Lists how a captured workload differs from its source. Empty for other workloads.
pub(crate) fn approximations(notes: &[String]) -> Markup {
    html! {
        @if !notes.is_empty() {
            div.why.warn {
                strong { "The load approximates captured traffic." }
                " The capture listed these differences; later edits and flags may have changed them."
                (note_list(notes))
            }
        }
    }
}

/// Links `text` to the page of the run in `dir`, if it has one.
pub(crate) fn run_link(here: &Path, dir: &str, text: &str) -> Markup {
    let page = Path::new(dir).join("index.html");
    html! { @if page.is_file() { a href=(address(here, &page)) { (text) } } @else { (text) } }
}
