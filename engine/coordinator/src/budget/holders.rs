//! Attributes groups and transactional IDs to *holders*, which approximate applications.
//!
//! A holder is an ID with its generated parts replaced by `*`. The principal cannot serve as the holder: it is not
//! stored with the state, so a restart or failover would lose it, and all unauthenticated clients have the same one.

use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Only the start of an ID decides its holder. This bounds the work per ID and the length of log lines.
const HOLDER_CHARS_MAX: usize = 128;

/// The length of the shortest part of a UUID, which may consist of letters only.
const HEX_WORD_CHARS_MIN: usize = 4;

/// An ID without separators does not show where a random suffix begins, so only this much of it counts as fixed.
const SINGLE_WORD_CHARS_MAX: usize = 4;

/// Returns the holder of a group ID or transactional ID.
pub(super) fn holder_of(id: &str) -> String {
    let start = first_chars(id, HOLDER_CHARS_MAX);

    let mut holder = String::with_capacity(start.len());
    for (index, piece) in start.split_inclusive(is_separator).enumerate() {
        let word = piece.trim_end_matches(is_separator);
        let separator = &piece[word.len()..];

        // Random letters look like any other word, so the end of an ID always counts as generated.
        let fixed = match (index, separator) {
            (0, "") => first_chars(fixed_part(word), SINGLE_WORD_CHARS_MAX),
            (_, "") => "",
            _ => fixed_part(word),
        };

        holder.push_str(fixed);
        if fixed.len() < word.len() {
            push_wildcard(&mut holder);
        }
        holder.push_str(separator);
    }
    holder
}

fn first_chars(text: &str, count: usize) -> &str {
    text.char_indices().nth(count).map_or(text, |(end, _)| &text[..end])
}

fn is_separator(c: char) -> bool {
    !c.is_alphanumeric()
}

/// Returns a word without its trailing number, or nothing if the whole word looks generated.
fn fixed_part(word: &str) -> &str {
    let stem = word.trim_end_matches(char::is_numeric);
    let is_hex = word.len() >= HEX_WORD_CHARS_MIN && word.bytes().all(|byte| byte.is_ascii_hexdigit());
    if is_hex || stem.contains(char::is_numeric) { "" } else { stem }
}

/// Ends `holder` with `*`. Consecutive generated words share one wildcard.
fn push_wildcard(holder: &mut String) {
    let end = holder.trim_end_matches(|c: char| c != '*' && is_separator(c)).len();
    if holder[..end].ends_with('*') {
        holder.truncate(end);
    } else {
        holder.push('*');
    }
}

/// The memory of each holder, in bytes.
#[derive(Debug, Default)]
pub(super) struct HolderSizes(BTreeMap<String, usize>);

impl HolderSizes {
    pub(super) fn get(&self, holder: &str) -> usize {
        self.0.get(holder).copied().unwrap_or(0)
    }

    pub(super) fn add(&mut self, holder: String, bytes: usize) {
        *self.0.entry(holder).or_default() += bytes;
    }

    pub(super) fn subtract(&mut self, holder: &str, bytes: usize) {
        let Some(held) = self.0.get_mut(holder) else { return };
        *held -= bytes;
        if *held == 0 {
            self.0.remove(holder);
        }
    }

    /// Returns up to `count` holders and their sizes, largest first.
    pub(super) fn largest(&self, count: usize) -> Vec<(String, usize)> {
        let mut holders: Vec<_> = self.0.iter().map(|(holder, bytes)| (Reverse(*bytes), holder)).collect();
        holders.sort_unstable();
        holders.into_iter().take(count).map(|(Reverse(bytes), holder)| (holder.clone(), bytes)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_holder_is_the_id_without_its_generated_parts() {
        for (id, holder) in [
            ("", ""),
            ("bob", "bob"),
            ("billing", "bill*"),
            ("billingxkqlpwzr", "bill*"),
            ("billingQwErTy17", "bill*"),
            ("größenxkqlp", "größ*"),
            ("worker17", "work*"),
            ("console-consumer-40213", "console-consumer-*"),
            ("flink-sink-3-1207", "flink-sink-*"),
            ("prod.eu1.billing.17", "prod.eu*.billing.*"),
            ("web-7d9f8b6c5-xkqlp", "web-*"),
            ("f47ac10b-beef-4372-a567-0e02b2c3d479", "*"),
            ("spark-f47ac10b-58cc-4372-a567-0e02b2c3d479--1234-driver-0", "spark-*-driver-*"),
            ("größe→17", "größe→*"),
        ] {
            assert_eq!(holder_of(id), holder);
        }
        assert_eq!(holder_of(&"ü-".repeat(10_000)), "ü-".repeat(HOLDER_CHARS_MAX / 2));
    }
}
