//! Name patterns: a literal name, a shell-style glob such as `orders-*`, or a regular expression that starts with
//! `^`, as in kcat and librdkafka.

use std::str::FromStr;

use regex::Regex;

/// A literal name, a glob or a regular expression.
#[derive(Clone, Debug)]
pub struct Pattern {
    text: String,
    /// The compiled pattern, or `None` for a literal name.
    like: Option<Regex>,
}

impl FromStr for Pattern {
    type Err = String;

    fn from_str(text: &str) -> Result<Pattern, String> {
        let source = if text.starts_with('^') {
            Some(text.to_owned())
        } else if text.contains(['*', '?']) {
            let part = |c: char| match c {
                '*' => ".*".to_owned(),
                '?' => ".".to_owned(),
                c => regex::escape(c.encode_utf8(&mut [0; 4])),
            };
            Some(format!("^{}$", text.chars().map(part).collect::<String>()))
        } else {
            None
        };
        let like = source.map(|source| Regex::new(&source)).transpose();
        let like = like.map_err(|e| {
            let reason = e.to_string();
            format!("{text:?}: {}", reason.lines().last().unwrap_or_default())
        })?;
        Ok(Pattern { text: text.to_owned(), like })
    }
}

impl Pattern {
    /// Returns the pattern as it was typed.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns whether this is a glob or regular expression rather than a literal name.
    pub fn is_open(&self) -> bool {
        self.like.is_some()
    }

    /// Returns whether the pattern matches `name`. Internal names, which start with `__`, match only patterns that
    /// also start with `__`.
    pub fn takes(&self, name: &str) -> bool {
        let own = name.starts_with("__") && !self.text.trim_start_matches('^').starts_with("__");
        name == self.text || self.like.as_ref().is_some_and(|like| !own && like.is_match(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_literals_globs_and_regular_expressions() {
        let cases: [(&str, &[&str]); 7] = [
            ("orders", &["orders"]),
            ("orders*", &["orders", "orders.eu", "orders-us"]),
            ("orders.*", &["orders.eu"]),
            ("*", &["orders", "orders.eu", "orders-us", "returns"]),
            ("order?", &["orders"]),
            ("^(orders|returns)$", &["orders", "returns"]),
            ("__*", &["__consumer_offsets"]),
        ];
        let names = ["orders", "orders.eu", "orders-us", "returns", "__consumer_offsets"];
        for (text, taken) in cases {
            let pattern: Pattern = text.parse().expect("a pattern");
            let found: Vec<&str> = names.into_iter().filter(|name| pattern.takes(name)).collect();
            assert_eq!(found, taken, "{text}");
        }
        assert!("^(".parse::<Pattern>().is_err());
    }
}
