//! Colours verdicts when standard output is a colour terminal. `NO_COLOR`, `TERM=dumb` and pipes disable colour.

use std::fmt::Display;
use std::io;

use anstream::{AutoStream, ColorChoice};
use anstyle::{AnsiColor, Style};

/// The severity of a verdict, which determines its colour.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum VerdictStyle {
    /// Success, shown in green.
    Good,
    /// A warning, shown in yellow.
    Doubtful,
    /// A failure, shown in red.
    Bad,
}

impl VerdictStyle {
    fn style(self) -> Style {
        let colour = match self {
            VerdictStyle::Good => AnsiColor::Green,
            VerdictStyle::Doubtful => AnsiColor::Yellow,
            VerdictStyle::Bad => AnsiColor::Red,
        };
        Style::new().bold().fg_color(Some(colour.into()))
    }

    /// Returns each escape sequence that [`in_colour`] writes.
    pub(crate) fn escape_sequences() -> Vec<String> {
        let all =
            [VerdictStyle::Good, VerdictStyle::Doubtful, VerdictStyle::Bad].map(|style| in_colour(style, ""));
        all.concat().split_inclusive('m').map(str::to_owned).collect()
    }
}

/// Returns `word` in the verdict's colour if standard output supports colour, and unchanged otherwise.
pub fn paint(verdict: VerdictStyle, word: impl Display) -> String {
    let has_colour = AutoStream::choice(&io::stdout()) != ColorChoice::Never;
    if has_colour { in_colour(verdict, word) } else { word.to_string() }
}

/// Returns `word` in the verdict's colour, regardless of terminal support.
pub fn in_colour(verdict: VerdictStyle, word: impl Display) -> String {
    let style = verdict.style();
    format!("{style}{word}{style:#}")
}

/// Returns the display width of `text`, ignoring colour escape sequences.
#[must_use]
pub fn columns(text: &str) -> usize {
    console::measure_text_width(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colour_codes_do_not_count_towards_width() {
        let word = in_colour(VerdictStyle::Bad, "HELD");
        assert!(word.len() > 4 && word.contains("HELD"), "{word:?}");
        assert_eq!((columns(&word), columns("Grüße")), (4, 5));
    }
}
