//! Regular expressions in Java's syntax, as Kafka's settings use them.

use std::fmt::Write;

use fancy_regex::{Regex, RegexBuilder};

/// The maximum number of backtracking steps per match. Matching runs on a broker core during a TLS handshake, so its
/// time must be bounded.
const BACKTRACK_STEPS_MAX: usize = 100_000;

/// Java's POSIX classes (`\p{Alnum}`), which match ASCII only.
const POSIX_CLASSES: [&str; 13] = [
    "ASCII", "Alnum", "Alpha", "Blank", "Cntrl", "Digit", "Graph", "Lower", "Print", "Punct", "Space",
    "Upper", "XDigit",
];

/// A pattern that must match a whole text, like Java's `Matcher.matches`.
#[derive(Clone, Debug)]
pub struct JavaRegex(Regex);

impl JavaRegex {
    /// Compiles a pattern.
    ///
    /// # Errors
    /// The parser's reason.
    pub fn new(pattern: &str) -> Result<JavaRegex, String> {
        RegexBuilder::new(&format!("^(?:{})$", translate(pattern)))
            .backtrack_limit(BACKTRACK_STEPS_MAX)
            .build()
            .map(JavaRegex)
            .map_err(|error| format!("cannot compile the pattern {pattern:?}: {error}"))
    }

    /// Whether the whole text matches within the backtracking limit.
    #[must_use]
    pub fn matches(&self, text: &str) -> bool {
        self.0.is_match(text).unwrap_or(false)
    }

    /// Matches `text`, and returns `replacement` with the captured groups filled in. Returns `None` if the text does
    /// not match, and an error if matching reaches the backtracking limit.
    pub(crate) fn rewrite(
        &self,
        text: &str,
        replacement: &str,
    ) -> Result<Option<String>, fancy_regex::Error> {
        Ok(self.0.captures(text)?.map(|groups| {
            let mut out = String::new();
            groups.expand(replacement, &mut out);
            out
        }))
    }
}

/// Translates a Java pattern to Rust's regex syntax, by rewriting the constructs that Rust lacks or interprets
/// differently.
fn translate(pattern: &str) -> String {
    let (mut out, mut rest) = (String::new(), pattern);
    let mut is_unicode = false;
    while let Some(first) = rest.chars().next() {
        if let Some(after) = rest.strip_prefix("(?U)") {
            // In Java this flag selects Unicode classes. In Rust it would make quantifiers lazy.
            (is_unicode, rest) = (true, after);
        } else if let Some(quoted) = rest.strip_prefix(r"\Q") {
            let (literal, after) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
            literal.chars().for_each(|c| push_literal(&mut out, c));
            rest = after;
        } else if let Some((escape, after)) = split_class_escape(rest) {
            out.push_str(ascii_class(escape).filter(|_| !is_unicode).as_deref().unwrap_or(escape));
            rest = after;
            // A character class cannot start a range, so Java treats the hyphen in `[\w-.]` as a literal. Escape that
            // hyphen for Rust.
            if let Some(after) = after.strip_prefix('-') {
                push_literal(&mut out, '-');
                rest = after;
            }
        } else if let Some(escaped) = rest.strip_prefix('\\').and_then(|after| after.chars().next()) {
            match escaped {
                'h' => out.push_str(r"[\t\p{Zs}]"),
                'H' => out.push_str(r"[^\t\p{Zs}]"),
                c if c.is_ascii_alphanumeric() => out.extend(['\\', c]),
                c => push_literal(&mut out, c),
            }
            rest = &rest[1 + escaped.len_utf8()..];
        } else {
            out.push(first);
            rest = &rest[first.len_utf8()..];
        }
    }
    out
}

fn push_literal(out: &mut String, c: char) {
    let _ = write!(out, r"\x{{{:x}}}", u32::from(c));
}

/// Splits a leading `\w`, `\d`, `\s` or `\p{Name}`, or its negation, from the text.
fn split_class_escape(text: &str) -> Option<(&str, &str)> {
    match text.as_bytes() {
        [b'\\', b'w' | b'W' | b'd' | b'D' | b's' | b'S', ..] => Some(text.split_at(2)),
        [b'\\', b'p' | b'P', b'{', ..] => Some(text.split_at(text.find('}')? + 1)),
        _ => None,
    }
}

/// Returns the ASCII character class for an escape such as `\w`, which matches only ASCII in Java. In Rust the escape
/// would also match Unicode, and accept names that Kafka rejects.
fn ascii_class(escape: &str) -> Option<String> {
    let letter = escape.as_bytes()[1];
    let name = match letter.to_ascii_lowercase() {
        b'w' => "word",
        b'd' => "digit",
        b's' => "space",
        _ => POSIX_CLASSES.into_iter().find(|name| *name == &escape[3..escape.len() - 1])?,
    };
    let negation = if letter.is_ascii_uppercase() { "^" } else { "" };
    Some(format!("[{negation}[:{}:]]", name.to_ascii_lowercase()))
}
