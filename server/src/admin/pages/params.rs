//! Reads and writes query strings. Topic and group names are passed in the query string instead of the path, because
//! a group may be called `..`.

use std::collections::BTreeMap;

/// The decoded parameters of a request.
#[derive(Clone, Default)]
pub(super) struct Params(BTreeMap<String, String>);

impl Params {
    pub(super) fn parse(query: &str) -> Params {
        let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
        Params(pairs.map(|(name, value)| (decode(name), decode(value))).collect())
    }

    /// A parameter's value, which is empty if it is missing.
    pub(super) fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    /// Whether `name` contains the text in the search box, ignoring case.
    pub(super) fn matches_search(&self, name: &str) -> bool {
        name.to_lowercase().contains(&self.get("q").trim().to_lowercase())
    }

    /// The query string with one parameter replaced, starting with `?`.
    pub(super) fn with(&self, name: &str, value: &str) -> String {
        let mut all = self.0.clone();
        all.insert(name.to_owned(), value.to_owned());
        let pairs: Vec<String> =
            all.iter().map(|(name, value)| format!("{}={}", encode(name), encode(value))).collect();
        format!("?{}", pairs.join("&"))
    }
}

pub(super) fn encode(text: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    text.bytes()
        .map(|byte| if is_plain(byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") })
        .collect()
}

/// Percent-decodes text. Like a browser, it keeps a percent sign that does not start an escape.
fn decode(text: &str) -> String {
    let text = text.replace('+', " ");
    let mut parts = text.split('%');
    let mut bytes = Vec::from(parts.next().unwrap_or_default());
    for part in parts {
        let escape =
            part.split_at_checked(2).and_then(|(hex, rest)| Some((u8::from_str_radix(hex, 16).ok()?, rest)));
        let (byte, rest) = escape.unwrap_or((b'%', part));
        bytes.push(byte);
        bytes.extend_from_slice(rest.as_bytes());
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_round_trip_and_bad_escapes_are_kept() {
        for name in ["", "..", "a b+c&d=e#f%41", "größe/\n\"<"] {
            assert_eq!(Params::parse(&Params::default().with("name", name)[1..]).get("name"), name);
        }
        assert_eq!(Params::parse("x&q=1+%zz%aé%ff%").get("q"), "1 %zz%aé\u{fffd}%");
    }
}
