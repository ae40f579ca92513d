//! Verdicts in colour, where standard output is a terminal that has it. `NO_COLOR`, `TERM=dumb` and pipes have none.

use std::fmt::Display;
use std::io;

use anstream::{AutoStream, ColorChoice};
use anstyle::{AnsiColor, Style};

/// What a word says about the thing it stands beside.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum VerdictStyle {
    /// As it should be.
    Good,
    /// Worth a look.
    Doubtful,
    /// Not as it should be.
    Bad,
}

/// The word in its verdict's colour, or as it is.
pub fn paint(verdict: VerdictStyle, word: impl Display) -> String {
    // Tests compare words, and may run in a terminal.
    let has_colour = !cfg!(test) && AutoStream::choice(&io::stdout()) != ColorChoice::Never;
    if has_colour { in_colour(verdict, word) } else { word.to_string() }
}

/// The word in its verdict's colour.
pub fn in_colour(verdict: VerdictStyle, word: impl Display) -> String {
    let colour = match verdict {
        VerdictStyle::Good => AnsiColor::Green,
        VerdictStyle::Doubtful => AnsiColor::Yellow,
        VerdictStyle::Bad => AnsiColor::Red,
    };
    let style = Style::new().bold().fg_color(Some(colour.into()));
    format!("{style}{word}{style:#}")
}

/// How many columns a text takes, colours aside.
#[must_use]
pub fn columns(text: &str) -> usize {
    anstream::adapter::strip_str(text).map(|part| part.chars().count()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colour_takes_no_room() {
        let word = in_colour(VerdictStyle::Bad, "HELD");
        assert!(word.len() > 4 && word.contains("HELD"), "{word:?}");
        assert_eq!((columns(&word), columns("Grüße")), (4, 5));
    }
}
