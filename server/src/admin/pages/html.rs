//! Markup fragments and number formats. Tables and pages accept only [`Html`], so plain text must pass through [`text`].

use std::fmt::{self, Display};

use super::params::encode;

/// Markup in which all text is escaped.
#[derive(Default)]
pub(super) struct Html(pub(super) String);

impl Display for Html {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromIterator<Html> for Html {
    fn from_iter<I: IntoIterator<Item = Html>>(parts: I) -> Html {
        Html(parts.into_iter().map(|part| part.0).collect())
    }
}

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

/// Escapes text for an element or a double-quoted attribute.
pub(super) fn text(value: impl Display) -> Html {
    Html(
        value
            .to_string()
            .replace('&', "&amp;")
            .replace('<', "&lt;")
            .replace('>', "&gt;")
            .replace('"', "&quot;"),
    )
}

/// Links to the page of a topic or group.
pub(super) fn link(page: &'static str, name: &str) -> Html {
    let label = if name.trim().is_empty() { text(format!("{name:?}")) } else { text(name) };
    Html(format!("<a href=\"{page}?name={}\">{label}</a>", encode(name)))
}

pub(super) fn badge(tone: Tone, label: impl Display) -> Html {
    Html(format!("<span class=\"badge {}\">{}</span>", tone.class(), text(label)))
}

/// A row of headline figures.
pub(super) fn tiles<const N: usize>(figures: [(&'static str, Html); N]) -> Html {
    let tiles = figures.map(|(label, value)| format!("<div><dt>{label}<dd>{value}</div>"));
    Html(format!("<dl class=\"tiles\">{}</dl>\n", tiles.concat()))
}

/// Shows a dash for an unknown value.
pub(super) fn known(value: Option<Html>) -> Html {
    value.unwrap_or_else(|| text("–"))
}

/// An integer with thousands separators.
pub(super) fn number(value: impl Display) -> Html {
    let mut digits = value.to_string();
    let sign = usize::from(digits.starts_with('-'));
    for at in (sign + 1..digits.len().saturating_sub(2)).rev().step_by(3) {
        digits.insert(at, ',');
    }
    text(digits)
}

/// A sum, marked as a lower bound if some of its terms are unknown.
pub(super) fn sum(value: impl Display, is_complete: bool) -> Html {
    if is_complete { number(value) } else { Html(format!("≥ {}", number(value))) }
}

/// A size in decimal units.
pub(super) fn bytes(size: u64) -> Html {
    const UNITS: [&str; 6] = ["B", "kB", "MB", "GB", "TB", "PB"];
    let (mut value, mut unit) = (size as f64, 0);
    while value >= 999.5 && unit + 1 < UNITS.len() {
        value /= 1000.0;
        unit += 1;
    }
    let digits = usize::from(unit > 0 && value < 9.95);
    text(format!("{value:.digits$} {}", UNITS[unit]))
}

pub(super) fn age(ms: i64) -> Html {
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
