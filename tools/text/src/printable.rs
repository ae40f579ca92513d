//! Escapes text from others, such as a group ID or a workload's name, so that it cannot control the terminal
//! or forge lines of output.
//!
//! `ringlog log dump` calls these functions for every record. They are inline, so that its crate optimises them.

use crate::color::VerdictStyle;

/// Control characters, line separators, and the marks that reorder the text around them.
#[inline]
fn needs_escape(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[inline]
fn replace(text: &str, escape: fn(char) -> String) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        if needs_escape(c) { out.push_str(&escape(c)) } else { out.push(c) }
    }
    out
}

/// The text on one line, with escapes such as `\n` and `\u{1b}`.
#[inline]
pub fn printable(text: &str) -> String {
    replace(text, |c| c.escape_default().to_string())
}

/// Returns `value` as compact JSON that is safe for a terminal. Extra escaping is needed, because `serde_json`
/// escapes only the control characters below U+0020.
#[inline]
pub fn printable_json(value: &serde_json::Value) -> String {
    replace(&value.to_string(), json_escape)
}

#[inline]
fn json_escape(c: char) -> String {
    format!("\\u{:04x}", u32::from(c))
}

/// Escapes finished output, except for its line breaks, its tabs and the colours of verdicts. Valid JSON stays valid.
pub fn printable_output(text: &str) -> String {
    let colours = VerdictStyle::escape_sequences();
    let mut out = String::with_capacity(text.len());

    for (at, c) in text.char_indices() {
        let begins_colour = || colours.iter().any(|sequence| text[at..].starts_with(sequence));
        if !needs_escape(c) || matches!(c, '\n' | '\t') || begins_colour() {
            out.push(c);
        } else {
            out.push_str(&json_escape(c));
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::color::in_colour;

    #[test]
    fn output_keeps_only_its_layout_and_the_colours_of_verdicts() {
        let own = format!("Grüße\t{}\n", in_colour(VerdictStyle::Bad, "INVALID"));
        assert_eq!(printable_output(&own), own);
        assert_eq!(printable_output("\x1b]0;a\x07\x1b[8m\r"), r"\u001b]0;a\u0007\u001b[8m\u000d");

        let json = printable_output(&serde_json::json!("a\u{9b}b").to_string());
        assert!(json.is_ascii() && serde_json::from_str::<String>(&json).unwrap() == "a\u{9b}b", "{json}");
    }
}
