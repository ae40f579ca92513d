//! Wraps lines at word boundaries and colours verdicts on a terminal. Output to pipes and files is unchanged.

use std::io;

use anstream::{AutoStream, ColorChoice};
use console::Term;

use crate::color::{VerdictStyle, columns, in_colour};
use crate::layout::wrap;

/// Indentation of continuation lines, unless they align with the line's second column.
const INDENT: usize = 4;
/// Maximum width of a leading label such as `load    `.
const LABEL_MAX: usize = 12;

/// The prefix of command lines, which are never wrapped so that they can be copied.
const COMMAND: &str = "ringlog bench ";

/// Verdict words and their styles. A word that contains another must come first.
const VERDICTS: [(&str, VerdictStyle); 14] = [
    ("DATA CHECK FAILED", VerdictStyle::Bad),
    ("INVALID", VerdictStyle::Bad),
    ("VALID", VerdictStyle::Good),
    ("VIOLATED", VerdictStyle::Bad),
    ("REGRESSION", VerdictStyle::Bad),
    ("IMPROVEMENT", VerdictStyle::Good),
    ("PASSED", VerdictStyle::Good),
    ("PASS", VerdictStyle::Good),
    ("slower", VerdictStyle::Bad),
    ("faster", VerdictStyle::Good),
    ("NOISY", VerdictStyle::Doubtful),
    ("GENERATOR-BOUND", VerdictStyle::Doubtful),
    ("NOT ASSESSED", VerdictStyle::Doubtful),
    ("UNDECIDED", VerdictStyle::Doubtful),
];

/// The capabilities of an output stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Screen {
    /// Terminal width in characters, or `None` if the output is not a terminal.
    pub width: Option<usize>,
    /// Whether to use colours.
    pub colours: bool,
}

impl Screen {
    /// Returns the capabilities of standard output.
    pub fn output() -> Screen {
        Screen::of(&Term::stdout(), AutoStream::choice(&io::stdout()))
    }

    /// Returns the capabilities of standard error.
    pub fn error() -> Screen {
        Screen::of(&Term::stderr(), AutoStream::choice(&io::stderr()))
    }

    fn of(term: &Term, choice: ColorChoice) -> Screen {
        // `size` defaults to 80 columns if the terminal does not report its width.
        Screen {
            width: term.is_term().then(|| usize::from(term.size().1).max(40)),
            colours: choice != ColorChoice::Never,
        }
    }

    /// Wraps and colours `text` for this output.
    pub fn shown(self, text: &str) -> String {
        let fitted = self.width.map_or_else(|| text.to_string(), |width| fitted(text, width));
        if self.colours { painted(&fitted) } else { fitted }
    }
}

/// Writes text to standard output.
pub fn print(text: &str) {
    print!("{}", Screen::output().shown(text));
}

/// Writes a line to standard error.
pub fn note(line: &str) {
    eprintln!("{}", Screen::error().shown(line));
}

/// Wraps lines longer than `width` at word boundaries.
fn fitted(text: &str, width: usize) -> String {
    let fit = |line: &str| {
        // Leave commands to the terminal's soft wrapping, so that they can be copied as one line.
        if columns(line) <= width || line.trim_start().starts_with(COMMAND) {
            return line.to_owned();
        }
        wrap(line, width, indent(line).min(width / 2))
    };
    text.split('\n').map(fit).collect::<Vec<_>>().join("\n")
}

fn indent(line: &str) -> usize {
    let start = line.len() - line.trim_start().len();
    let second = line[start..].find("  ").map(|gap| start + gap);
    let column = second.map(|gap| line.len() - line[gap..].trim_start().len());
    column.filter(|column| *column <= LABEL_MAX).unwrap_or(start + INDENT)
}

/// Colours the verdicts that appear as whole words.
fn painted(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    let apart = |c: Option<char>| c.is_none_or(|c| !c.is_alphanumeric() && !"-_/.".contains(c));
    while !rest.is_empty() {
        let found = VERDICTS.iter().find(|(word, _)| {
            rest.starts_with(word)
                && apart(out.chars().next_back())
                && apart(rest[word.len()..].chars().next())
        });
        let length = if let Some((word, verdict)) = found {
            // A parenthesis qualifies the verdict of a run, as in `VALID (PARTIAL)`.
            let style = if rest.starts_with("VALID (") { VerdictStyle::Doubtful } else { *verdict };
            out.push_str(&in_colour(style, word));
            word.len()
        } else {
            let next = rest.chars().next().map_or(0, char::len_utf8);
            out.push_str(&rest[..next]);
            next
        };
        rest = &rest[length..];
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lines_wrap_between_words_and_align_with_their_second_column() {
        let line =
            "load    open loop, 20000 records/s · 1 KiB · 6 partitions · 4 producers · acks=all\nshort\n";
        let text = fitted(line, 40);
        assert_eq!(
            text,
            "load    open loop, 20000 records/s · 1\n        KiB · 6 partitions · 4 producers\n        · acks=all\nshort\n"
        );
        let path = "report  /a/path/without/any/gap/that/is/longer/than/the/line/index.html\n";
        assert_eq!(fitted(path, 20).matches('/').count(), path.matches('/').count(), "a word stays whole");
        assert_eq!(fitted(" x\n\n", 20), " x\n\n");
        let command = "   ringlog bench --rate 1500 --record-size 100\n";
        assert_eq!(fitted(command, 20), command, "a command can be copied");
    }

    #[test]
    fn verdicts_are_coloured_only_as_whole_words() {
        assert_eq!(painted("run VALID\n"), format!("run {}\n", in_colour(VerdictStyle::Good, "VALID")));
        assert_eq!(painted("INVALID"), in_colour(VerdictStyle::Bad, "INVALID"));
        assert_eq!(painted("runs/VALID-1 INVALIDATED"), "runs/VALID-1 INVALIDATED");
        let plain = Screen { width: None, colours: false };
        assert_eq!(plain.shown("VALID and a long line"), "VALID and a long line");
    }

    #[test]
    fn a_qualified_verdict_is_not_green() {
        assert!(painted("VALID (PARTIAL)").starts_with(&in_colour(VerdictStyle::Doubtful, "VALID")));
    }
}
