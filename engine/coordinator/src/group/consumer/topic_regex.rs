//! Compiles a subscription regex, and counts the work of matching topic names against it.
//!
//! The regex runs as a lazy DFA. Only a transition that is taken for the first time can cost as much as the regex is
//! long, so a long list of topics is matched about as quickly as a short pattern.

use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson::{self, NFA, WhichCaptures};
use regex_automata::util::{start, syntax};
use regex_automata::{Anchored, MatchKind};

use crate::group::GroupError;
use crate::group::limits::{
    REGEX_CLASSES_MAX, REGEX_COMPILED_BYTES_MAX, REGEX_COMPILED_PER_BYTE, REGEX_FOLDED_CLASSES_MAX,
    REGEX_SIMPLE_BYTES, REGEX_UNICODE_CLASSES_MAX,
};
use crate::group::response::GroupRejection;
use crate::re2::{self, Alphabet};

/// A regex that matches whole topic names, in linear time.
#[derive(Debug)]
pub(super) struct TopicRegex {
    dfa: DFA,
    cache: Cache,
    /// The size limit that the automaton was compiled under.
    pub(super) size: usize,
}

impl TopicRegex {
    /// Compiles a pattern. Character classes such as `\w` match only ASCII, as in Kafka. That is enough for topic
    /// names, and keeps the automaton small.
    pub(super) fn compile(pattern: &str) -> Result<TopicRegex, GroupRejection> {
        let refuse = |reason: &str| {
            let start: String = pattern.chars().take(64).collect();
            let text = format!("SubscribedTopicRegex `{start}` is not a valid regular expression: {reason}.");
            GroupRejection::new(GroupError::InvalidRegularExpression, text)
        };
        let markers = ["[", r"\p", r"\P", r"\w", r"\W", r"\d", r"\D", r"\s", r"\S"];
        if count_markers(pattern, &markers) > REGEX_CLASSES_MAX {
            return Err(refuse("it has too many character classes"));
        }

        let translated = re2::translate(pattern, Alphabet::Ascii);
        let whole = format!(r"\A(?:{translated})\z");
        let size_max = REGEX_COMPILED_BYTES_MAX.max(pattern.len() * REGEX_COMPILED_PER_BYTE);
        // An empty quotation translates to nothing, so it could hide a flag from the class limit.
        let pattern = &pattern.replace(r"\Q\E", "");

        // Non-ASCII text is valid in a pattern, although it matches no topic. It may need Unicode mode.
        for is_unicode in [false, true] {
            if (is_unicode || may_set_flag(pattern, 'u')) && has_too_many_unicode_classes(pattern) {
                return Err(refuse("it is malformed, or uses Unicode and has too many character classes"));
            }

            // Parse the pattern alone first, so that `a)|(b` does not become valid by being wrapped in parentheses.
            let parse =
                |text| syntax::parse_with(text, &syntax::Config::new().unicode(is_unicode).utf8(false)).ok();
            let Some(parsed) = parse(&translated).and_then(|_| parse(&whole)) else { continue };

            let build = |size| {
                let config =
                    NFA::config().utf8(false).which_captures(WhichCaptures::None).nfa_size_limit(Some(size));
                let nfa = thompson::Compiler::new().configure(config).build_from_hir(&parsed).ok()?;
                TopicRegex::from_nfa(nfa, size)
            };
            let sizes = [REGEX_SIMPLE_BYTES, REGEX_COMPILED_BYTES_MAX, size_max];
            return sizes.into_iter().find_map(build).ok_or_else(|| refuse("it is too large"));
        }
        Err(refuse("it does not parse"))
    }

    fn from_nfa(nfa: NFA, size: usize) -> Option<TopicRegex> {
        let config = DFA::config()
            .match_kind(MatchKind::All)
            .unicode_word_boundary(true)
            .cache_capacity(2 * size)
            .skip_cache_capacity_check(true);
        let dfa = DFA::builder().configure(config).build_from_nfa(nfa).ok()?;
        Some(TopicRegex { cache: dfa.create_cache(), dfa, size })
    }

    /// Returns whether the regex matches the name, and the work that this took, in the unit of `REGEX_WORK_MAX`.
    pub(super) fn matches(&mut self, name: &str) -> (bool, usize) {
        let mut new_transitions = 0;
        let is_match = self.walk(name, &mut new_transitions).unwrap_or(false);

        let known_transitions = name.len() - new_transitions;
        (is_match, (known_transitions * REGEX_SIMPLE_BYTES + new_transitions * self.size) >> 10)
    }

    /// Runs the DFA over the name. Returns `None` if it stops before the end.
    fn walk(&mut self, name: &str, new_transitions: &mut usize) -> Option<bool> {
        let TopicRegex { dfa, cache, .. } = self;
        let mut state = dfa.start_state(cache, &start::Config::new().anchored(Anchored::Yes)).ok()?;

        for byte in name.bytes() {
            // The regex ends with `\z`, so a state inside the name is tagged only if no match can follow.
            if state.is_tagged() {
                return None;
            }
            *new_transitions += usize::from(dfa.next_state_untagged(cache, state, byte).is_unknown());
            state = dfa.next_state(cache, state, byte).ok()?;
        }
        Some(dfa.next_eoi_state(cache, state).ok()?.is_match())
    }
}

fn count_markers(pattern: &str, markers: &[&str]) -> usize {
    markers.iter().map(|marker| pattern.matches(marker).count()).sum()
}

/// Returns whether a pattern would be slow to compile in Unicode mode. Escaped text can make the count too high.
fn has_too_many_unicode_classes(pattern: &str) -> bool {
    let markers = ["[", r"\p", r"\P", r"\w", r"\W", "&&", "--", "~~"];
    let limit = if may_set_flag(pattern, 'i') { REGEX_FOLDED_CLASSES_MAX } else { REGEX_UNICODE_CLASSES_MAX };
    count_markers(pattern, &markers) > limit
}

/// Returns whether a pattern appears to enable an inline flag, as `(?i)` and `(?si:a)` do.
fn may_set_flag(pattern: &str, flag: char) -> bool {
    pattern.split('?').skip(1).any(|text| {
        let rest = text.trim_start_matches(['i', 'm', 's', 'u', 'x', 'R', 'U']);
        rest.starts_with([')', ':', '-']) && text[..text.len() - rest.len()].contains(flag)
    })
}

#[cfg(test)]
mod tests {
    use super::TopicRegex;

    #[test]
    fn re2_patterns_match_as_in_kafka() {
        for (pattern, matching, other) in [
            (r"[\w-.]+", "a-b.c", ""),
            (r"\Qa.b\E", "a.b", "a-b"),
            ("[a-z0-9._-]{1,249}", "a-1", "A"),
            (r"(?i)[\w.-]{1,249}", "a-1", ""),
            (r"orders-\p{L}+", "orders-a", "orders-1"),
            (r"\p{L}{1,20}-\d+", "ab-1", "a1-1"),
            (r"\pL{9}.{1,240}", "abcdefghi1", "a"),
            ("[^].]{1,255}", "a", "a.b"),
            ("a|ab", "ab", "abb"),
            (r"a\b.*é?", "a-b", "ab"),
            ("orders-{x}|a{2}", "aa", "orders-x"),
        ] {
            let mut regex = TopicRegex::compile(pattern).expect(pattern);
            assert!(regex.matches(matching).0 && !regex.matches(other).0, "{pattern}");
        }
    }

    #[test]
    fn a_long_list_of_plain_names_is_accepted() {
        for count in [100, 700, 3_000] {
            let names: Vec<_> =
                (0..count).map(|number| format!("{number}-orders-of-the-european-warehouse")).collect();
            let mut regex = TopicRegex::compile(&names.join("|")).expect("a valid pattern");
            assert!(regex.matches(&names[count / 2]).0 && !regex.matches("orders").0);
        }
    }

    #[test]
    fn unicode_patterns_have_a_lower_limit_on_classes() {
        for (flags, class, count, is_valid) in [
            ("(?i)", "[ab]", 129, true),
            ("", "[a-z]", 2048, true),
            ("", "[a-z]", 2049, false),
            ("", "[aé]", 9, true),
            ("", "[é]", 129, false),
            ("(?i)", "[aé]", 8, true),
            ("(?i)", "[aé]", 9, false),
            ("(?iu)", "[ab]", 9, false),
        ] {
            let pattern = format!("{flags}{}", class.repeat(count));
            assert_eq!(TopicRegex::compile(&pattern).is_ok(), is_valid, "{pattern}");
        }
    }

    #[test]
    fn long_list_of_patterns_takes_as_little_work_as_its_new_states() {
        for count in [150, 400, 800] {
            let tenant = |n: u32| format!("{:08x}", n.wrapping_mul(2_654_435_761));
            let list: Vec<_> =
                (0..count).map(|n| format!(r"(^prod\.tenant-{}\.events\..*)", tenant(n))).collect();
            let mut regex = TopicRegex::compile(&list.join("|")).expect("a valid pattern");

            let name = |n| format!("prod.tenant-{}.events.v1", tenant(n));
            let ((is_match, first), (_, repeated)) = (regex.matches(&name(7)), regex.matches(&name(7)));
            assert!(is_match && regex.matches(&name(count - 1)).0 && !regex.matches(&name(count)).0);
            assert!(repeated <= 4 * name(7).len() && first > 10 * repeated, "{first}, then {repeated}");
        }
    }
}
