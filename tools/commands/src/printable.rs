//! Escapes text that a client chose, such as a group ID, so that it cannot control the terminal or forge lines of output.
//!
//! `ringlog log dump` calls these functions for every record. They are inline, so that its crate optimises them.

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
    replace(&value.to_string(), |c| format!("\\u{:04x}", u32::from(c)))
}
