//! Translates the patterns in requests from RE2 syntax, which Kafka uses, to that of the `regex` crate.

/// The characters that a translated pattern's classes can match.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Alphabet {
    /// Enough for topic names. Every class compiles to one state.
    Ascii,
    /// All characters. One class can compile to hundreds of states.
    Unicode,
}

/// Rewrites the constructs that `regex` lacks or interprets differently. Syntax errors are left for its parser.
#[must_use]
pub fn translate(pattern: &str, alphabet: Alphabet) -> String {
    let (open, close, any) = match alphabet {
        Alphabet::Ascii => ("[", "&&[:ascii:]]", "[[:ascii:]]"),
        Alphabet::Unicode => ("", "", "."),
    };
    let (mut out, mut rest) = (String::new(), pattern);
    let (mut class_depth, mut follows_class) = (0_usize, false);

    while !rest.is_empty() {
        let token;
        (token, rest) = rest.split_at(token_len(rest));

        match token.as_bytes() {
            br"\Q" => {
                let literal;
                (literal, rest) = rest.split_once(r"\E").unwrap_or((rest, ""));
                out.push_str(&regex::escape(literal));
            }
            [b'[', ..] => {
                out.extend([if class_depth == 0 { open } else { "" }, token]);
                class_depth += 1;
            }
            b"]" if class_depth > 0 => {
                class_depth -= 1;
                out.extend([token, if class_depth == 0 { close } else { "" }]);
            }
            [b'\\', b'p' | b'P', ..] if class_depth == 0 => out.extend([open, token, close]),
            b"." if class_depth == 0 => out.push_str(any),
            // A class cannot start a range, so the hyphen in `[\w-.]` is a literal.
            b"-" if follows_class && !rest.starts_with('-') => out.push_str(r"\-"),
            b"{" if !is_repetition(rest) => out.push_str(r"\{"),
            _ => out.push_str(perl_class(token).unwrap_or(token)),
        }
        follows_class = perl_class(token).is_some() || matches!(token.as_bytes(), [b'\\', b'p' | b'P', ..]);
    }
    out
}

/// Returns the length of the escape, class opening or character at the start of `text`.
fn token_len(text: &str) -> usize {
    let chars = match text.as_bytes() {
        [b'\\', b'p' | b'P' | b'x' | b'u' | b'U' | b'b', b'{', ..] => {
            return text.find('}').map_or(text.len(), |end| end + 1);
        }
        // A bracket that comes first in a class does not close it.
        [b'\\', b'p' | b'P', ..] | [b'[', b'^', b']', ..] => 3,
        [b'\\', ..] | [b'[', b']', ..] => 2,
        _ => 1,
    };
    text.chars().take(chars).map(char::len_utf8).sum()
}

/// Returns whether the text after a brace is a repetition count. Any other brace is a literal.
fn is_repetition(text: &str) -> bool {
    text.trim_start().starts_with(|c: char| c.is_ascii_digit())
        && text.trim_start_matches(|c| matches!(c, '0'..='9' | ',' | ' ')).starts_with('}')
}

/// Returns the class for an escape such as `\w`, which RE2 defines by ASCII characters.
fn perl_class(escape: &str) -> Option<&'static str> {
    Some(match escape {
        r"\w" => "[[:word:]]",
        r"\W" => "[^[:word:]]",
        r"\d" => "[0-9]",
        r"\D" => "[^0-9]",
        r"\s" => "[[:space:]]",
        r"\S" => "[^[:space:]]",
        _ => return None,
    })
}
