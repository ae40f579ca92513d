//! Markup fragments and number formats.

use std::fmt::Display;

use maud::{Markup, html};

use super::params::encode;

/// The color of a status, worst first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Tone {
    Bad,
    Warn,
    Good,
    Plain,
}

impl Tone {
    pub(super) fn class(self) -> &'static str {
        match self {
            Tone::Bad => "bad",
            Tone::Warn => "warn",
            Tone::Good => "good",
            Tone::Plain => "plain",
        }
    }
}

/// Plain text as the content of a cell or a tile.
pub(super) fn text(value: impl Display) -> Markup {
    html! { (value) }
}

/// Links to the page of a topic or group.
pub(super) fn link(page: &'static str, name: &str) -> Markup {
    let label = if name.trim().is_empty() { format!("{name:?}") } else { name.to_owned() };
    html! { a href={ (page) "?name=" (encode(name)) } { (label) } }
}

pub(super) fn badge(tone: Tone, label: &str) -> Markup {
    html! { span.badge.(tone.class()) { (label) } }
}

/// A row of headline figures.
pub(super) fn tiles<const N: usize>(figures: [(&'static str, Markup); N]) -> Markup {
    html! {
        dl.tiles {
            @for (label, value) in figures {
                div { dt { (label) } dd { (value) } }
            }
        }
    }
}

/// Shows a dash for an unknown value.
pub(super) fn known(value: Option<Markup>) -> Markup {
    value.unwrap_or_else(|| text("–"))
}

/// An integer with thousands separators.
pub(super) fn grouped(value: impl Display) -> String {
    let mut digits = value.to_string();
    let sign = usize::from(digits.starts_with('-'));
    for at in (sign + 1..digits.len().saturating_sub(2)).rev().step_by(3) {
        digits.insert(at, ',');
    }
    digits
}

pub(super) fn number(value: impl Display) -> Markup {
    text(grouped(value))
}

/// A sum, marked as a lower bound if some of its terms are unknown.
pub(super) fn sum(value: impl Display, is_complete: bool) -> Markup {
    html! { @if !is_complete { "≥ " } (number(value)) }
}

/// A size in decimal units.
pub(super) fn bytes(size: u64) -> Markup {
    const UNITS: [&str; 6] = ["B", "kB", "MB", "GB", "TB", "PB"];
    let (mut value, mut unit) = (size as f64, 0);
    while value >= 999.5 && unit + 1 < UNITS.len() {
        value /= 1000.0;
        unit += 1;
    }
    let digits = usize::from(unit > 0 && value < 9.95);
    text(format!("{value:.digits$} {}", UNITS[unit]))
}

pub(super) fn age(ms: i64) -> Markup {
    text(match ms / 1000 {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ 120..7200 => format!("{} min", seconds / 60),
        seconds @ 7200..172_800 => format!("{} h", seconds / 3600),
        seconds => format!("{} days", seconds / 86_400),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_escaped_in_links() {
        assert_eq!(
            link("group", "<b>\"&").0,
            "<a href=\"group?name=%3Cb%3E%22%26\">&lt;b&gt;&quot;&amp;</a>"
        );
    }

    #[test]
    fn numbers_and_sizes_are_grouped_by_thousands() {
        assert_eq!([0, -100, 1000, -1_234_567].map(|n| number(n).0), ["0", "-100", "1,000", "-1,234,567"]);
        assert_eq!(
            [999, 1_500, 999_999, 25_000_000_000].map(|n| bytes(n).0),
            ["999 B", "1.5 kB", "1.0 MB", "25 GB"]
        );
    }
}
