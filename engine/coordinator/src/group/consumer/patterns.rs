//! A cache of regex subscriptions and their matching topics. Each pattern is compiled once, matched against the
//! topics in bounded steps, and updated incrementally as topics are created and deleted.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hasher};
use std::time::Duration;

use base::Instant;
use metadata::Image;

use super::topic_regex::TopicRegex;
use crate::group::limits::{
    PATTERNS_BYTES_MAX, REGEX_CHANGED_WORK_MAX, REGEX_MATCHED_BYTES_MAX, REGEX_WORK_MAX,
};
use crate::group::response::GroupRejection;

/// A compiled pattern's total memory, including its search tables, is estimated as this multiple of its automaton's
/// size limit.
const BYTES_PER_COMPILED: usize = 4;

/// The size of the length that precedes a topic name in a record.
const LENGTH_BYTES: usize = 2;

/// How long a pattern stays queued without a lookup. A waiting member looks its pattern up in every heartbeat.
const QUEUE_TIMEOUT: Duration = Duration::from_mins(1);

/// The patterns that a coordinator's groups use or recently used.
#[derive(Debug, Default)]
pub(crate) struct Patterns {
    /// The metadata image that the patterns are matched against.
    image: Image,
    known: BTreeMap<String, Pattern>,
    /// The memory used by all patterns, in bytes.
    bytes: usize,
    /// A counter of lookups and scan steps, which serves as the clock for eviction and for taking turns.
    uses: u64,
    /// The patterns whose result no lookup has seen yet, by their hash. An evicted pattern keeps its ticket, and the
    /// oldest ticket is evicted last, so every pattern finishes even if they do not all fit into the cache.
    queue: BTreeMap<u64, Ticket>,
}

#[derive(Debug)]
struct Ticket {
    /// The value of `Patterns::uses` at the first lookup.
    number: u64,
    expires: Instant,
}

#[derive(Debug)]
struct Pattern {
    compiled: TopicRegex,
    topics: BTreeSet<String>,
    /// The memory used by `topics`, in bytes.
    names_bytes: usize,
    progress: Progress,
    /// The value of `Patterns::uses` at the last lookup.
    used: u64,
    /// The value of `Patterns::uses` at the last step of the scan.
    scanned: u64,
    /// The key in `Patterns::queue`.
    hash: u64,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Progress {
    /// The scan has matched the pattern against all topic names up to this name.
    At(String),
    /// All topic names have been matched.
    Done,
    /// The matching topics exceed the size limit.
    TooMany,
}

/// The result of looking up a pattern's topics.
#[derive(Debug)]
pub(crate) enum RegexLookup<'a> {
    /// The topics that match the pattern.
    Found(&'a BTreeSet<String>),
    /// Matching has not finished yet.
    NotYet,
    /// The pattern matches more topics than a group may subscribe to.
    TooMany,
}

impl Patterns {
    /// Updates the cache to `image`, and adds any of `patterns` that are missing. Patterns that are invalid or too
    /// large are skipped.
    pub(crate) fn look_for(&mut self, image: &Image, patterns: &BTreeSet<String>, now: Instant) {
        self.follow(image);
        let mut work = REGEX_WORK_MAX;
        for pattern in patterns {
            self.uses += 1;
            if let Some(known) = self.known.get_mut(pattern) {
                known.used = self.uses;
                if known.is_finished() {
                    continue;
                }
            } else {
                let Ok(compiled) = TopicRegex::compile(pattern) else { continue };
                self.insert(pattern, compiled, &mut work);
            }

            let (number, expires) = (self.uses, now.after(QUEUE_TIMEOUT));
            self.queue.entry(self.known[pattern].hash).or_insert(Ticket { number, expires }).expires =
                expires;
        }
        self.evict();

        // The caller reads these results next.
        for pattern in patterns.iter().filter_map(|name| self.known.get(name)).filter(|p| p.is_finished()) {
            self.queue.remove(&pattern.hash);
        }
    }

    /// Returns whether the pattern is in the cache.
    pub(crate) fn has(&self, pattern: &str) -> bool {
        self.known.contains_key(pattern)
    }

    /// Returns the topics that match a pattern, if they are known yet.
    pub(crate) fn topics(&self, pattern: &str) -> RegexLookup<'_> {
        match self.known.get(pattern).map(|p| (&p.progress, &p.topics)) {
            Some((Progress::Done, topics)) => RegexLookup::Found(topics),
            Some((Progress::At(_), _)) | None => RegexLookup::NotYet,
            Some((Progress::TooMany, _)) => RegexLookup::TooMany,
        }
    }

    /// Continues matching the unfinished patterns in turn, for a bounded amount of work.
    pub(crate) fn go_on(&mut self, now: Instant) {
        self.queue.retain(|_, ticket| now < ticket.expires);

        let mut unfinished: Vec<_> = self.known.values_mut().filter(|p| !p.is_finished()).collect();
        unfinished.sort_by_key(|pattern| pattern.scanned);

        let mut work = REGEX_WORK_MAX;
        for pattern in unfinished {
            self.uses += 1;
            pattern.scanned = self.uses;

            let before = pattern.names_bytes;
            pattern.go_on(&self.image, &mut work);
            self.bytes = self.bytes + pattern.names_bytes - before;
            if work == 0 {
                return;
            }
        }
    }

    fn insert(&mut self, name: &str, compiled: TopicRegex, work: &mut usize) {
        let mut hasher = DefaultHasher::new();
        hasher.write(name.as_bytes());

        let mut pattern = Pattern {
            compiled,
            topics: BTreeSet::new(),
            names_bytes: 0,
            progress: Progress::At(String::new()),
            used: self.uses,
            scanned: self.uses,
            hash: hasher.finish(),
        };
        pattern.go_on(&self.image, work);
        self.bytes += pattern.bytes();
        self.known.insert(name.to_owned(), pattern);
    }

    /// Evicts the least recently used patterns that are not queued, and then those with the newest tickets.
    fn evict(&mut self) {
        while self.bytes > PATTERNS_BYTES_MAX && self.known.len() > 1 {
            let rank = |p: &Pattern| (self.queue.get(&p.hash).map(|ticket| Reverse(ticket.number)), p.used);
            let lowest = self.known.iter().min_by_key(|(_, p)| rank(p)).map(|(name, _)| name.clone());
            let Some(gone) = lowest.and_then(|name| self.known.remove(&name)) else { return };
            self.bytes -= gone.bytes();
        }
    }

    /// Switches to a new metadata image, and matches the topics that were created or deleted against every pattern.
    /// If that is too much work, every pattern restarts its scan of all topics instead.
    fn follow(&mut self, image: &Image) {
        if self.image.position() == image.position() {
            return;
        }
        let before = std::mem::replace(&mut self.image, image.clone());
        if self.known.is_empty() {
            return;
        }
        let changed = changed(&before, image);
        let names_bytes: usize = changed.iter().map(|(name, _)| name.len()).sum();
        let automata: usize = self.known.values().map(|p| p.compiled.size >> 10).sum();
        let is_much = names_bytes.saturating_mul(automata) > REGEX_CHANGED_WORK_MAX;
        for pattern in self.known.values_mut() {
            let bytes = pattern.names_bytes;
            if is_much || (pattern.progress == Progress::TooMany && !changed.is_empty()) {
                pattern.begin();
            } else {
                changed.iter().for_each(|(name, exists)| pattern.change(name, *exists));
            }
            self.bytes = self.bytes + pattern.names_bytes - bytes;
        }
    }
}

impl Pattern {
    fn bytes(&self) -> usize {
        self.compiled.size * BYTES_PER_COMPILED + self.names_bytes
    }

    fn is_finished(&self) -> bool {
        !matches!(self.progress, Progress::At(_))
    }

    fn begin(&mut self) {
        self.topics.clear();
        self.names_bytes = 0;
        self.progress = Progress::At(String::new());
    }

    /// Updates the matches for a created or deleted topic.
    fn change(&mut self, name: &str, exists: bool) {
        match &self.progress {
            // The pattern's scan of all topics has not reached this name yet, and will handle it later.
            Progress::At(last) if name > last.as_str() => {}
            _ if !exists => self.take_out(name),
            Progress::At(_) | Progress::Done => _ = self.look_at(name),
            Progress::TooMany => {}
        }
    }

    fn take_out(&mut self, name: &str) {
        if self.topics.remove(name) {
            self.names_bytes -= bytes_of_name(name);
        }
    }

    /// Adds the topic if it matches. Returns the work that this took.
    fn look_at(&mut self, name: &str) -> usize {
        let (is_match, work) = self.compiled.matches(name);
        if is_match && self.topics.insert(name.to_owned()) {
            self.names_bytes += bytes_of_name(name);
        }

        let encoded_bytes = self.names_bytes - self.topics.len() * (size_of::<String>() - LENGTH_BYTES);
        if encoded_bytes > REGEX_MATCHED_BYTES_MAX {
            self.begin();
            self.progress = Progress::TooMany;
        }
        work
    }

    /// Continues the scan after the last matched name, until it finishes or `work` is used up.
    fn go_on(&mut self, image: &Image, work: &mut usize) {
        let Progress::At(last) = &self.progress else { return };
        let last = last.clone();
        for topic in image.topics_after(&last) {
            if *work == 0 {
                return;
            }
            *work = work.saturating_sub(self.look_at(&topic.name));
            if self.progress == Progress::TooMany {
                return;
            }
            self.progress = Progress::At(topic.name.clone());
        }
        self.progress = Progress::Done;
    }
}

/// Returns the memory that a topic name takes in a set.
pub(super) fn bytes_of_name(name: &str) -> usize {
    size_of::<String>() + name.len()
}

/// Returns the names of the topics that were created or deleted between two images. The flag is true for a created
/// topic.
fn changed(before: &Image, after: &Image) -> Vec<(String, bool)> {
    let mut list = Vec::new();
    let (mut old, mut new) = (before.topics().peekable(), after.topics().peekable());
    loop {
        match (old.peek(), new.peek()) {
            (Some(a), Some(b)) if std::sync::Arc::ptr_eq(a, b) || a.name == b.name => {
                old.next();
                new.next();
            }
            (Some(a), b) if b.is_none_or(|b| a.name < b.name) => {
                list.push((a.name.clone(), false));
                old.next();
            }
            (_, Some(b)) => {
                list.push((b.name.clone(), true));
                new.next();
            }
            (_, None) => return list,
        }
    }
}

/// Checks that a pattern is valid and not too large.
pub(crate) fn check(pattern: &str) -> Result<(), GroupRejection> {
    TopicRegex::compile(pattern).map(drop)
}
