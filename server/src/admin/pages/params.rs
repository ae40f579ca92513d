//! Reads and writes query strings. Topic and group names are passed in the query string instead of the path, because
//! a group may be called `..`.

use std::collections::BTreeMap;

/// The decoded parameters of a request.
#[derive(Clone, Default)]
pub(super) struct Params(BTreeMap<String, String>);

impl Params {
    pub(super) fn parse(query: &str) -> Params {
        Params(form_urlencoded::parse(query.as_bytes()).into_owned().collect())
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
        format!("?{}", form_urlencoded::Serializer::new(String::new()).extend_pairs(all).finish())
    }
}

pub(super) fn encode(text: &str) -> String {
    form_urlencoded::byte_serialize(text.as_bytes()).collect()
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
