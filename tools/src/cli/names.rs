//! The topics or groups that a command is about.

use clap::Args;

use super::cluster::Cluster;
use super::exit::UsageError;
use super::pattern::Pattern;

pub(super) type Topics = Names<false>;
pub(super) type Groups = Names<true>;

/// Names as arguments. Kafka's tools want each after `--topic` or `--group`, so that is understood too: a
/// conflict excuses what is required.
#[derive(Args, Clone, Debug)]
pub(super) struct Names<const GROUPS: bool> {
    /// Names, or patterns that match existing names: NAME, NAME* or ^REGEX
    #[arg(
        required = true,
        value_name = if GROUPS { "GROUPS" } else { "TOPICS" },
        value_delimiter = (!GROUPS).then_some(',')
    )]
    names: Vec<String>,
    #[arg(long = if GROUPS { "group" } else { "topic" }, hide = true, conflicts_with = "names")]
    named: Vec<String>,
}

impl<const GROUPS: bool> Names<GROUPS> {
    /// All of them, however they were given.
    pub(super) fn all(&self) -> &[String] {
        if self.named.is_empty() { &self.names } else { &self.named }
    }

    /// The names that they stand for, of those `there`. A name that is not a pattern stays, there or not.
    ///
    /// # Errors
    /// A pattern is none, or stands for nothing.
    pub(super) fn among(&self, there: &[String]) -> anyhow::Result<Vec<String>> {
        let mut found: Vec<String> = Vec::new();
        for text in self.all() {
            let pattern: Pattern = text.parse().map_err(UsageError::new)?;
            // Groups may be called anything: who names one that is there means it.
            if !pattern.is_open() || there.contains(text) {
                found.push(text.clone());
                continue;
            }
            let before = found.len();
            found.extend(there.iter().filter(|name| pattern.takes(name)).cloned());
            if found.len() == before {
                let what = if GROUPS { "group" } else { "topic" };
                anyhow::bail!("no {what} matches {text}{}", hint(text));
            }
        }
        let mut seen = std::collections::HashSet::new();
        found.retain(|name| seen.insert(name.clone()));
        Ok(found)
    }

    /// Whether one of them may stand for several.
    pub(super) fn is_open(&self) -> bool {
        self.all().iter().any(|text| text.parse::<Pattern>().map_or(true, |pattern| pattern.is_open()))
    }
}

/// `orders.*` means one thing to a shell and another to Kafka's tools.
pub(super) fn hint(text: &str) -> &'static str {
    if text.starts_with('^') { "" } else { " (a regular expression begins with ^)" }
}

impl Topics {
    /// The topics that they stand for.
    ///
    /// # Errors
    /// As [`Names::among`].
    pub(super) fn resolve(&self, cluster: &mut Cluster) -> anyhow::Result<Vec<String>> {
        let there = if self.is_open() { cluster.topics(None)? } else { Vec::new() };
        self.among(&there.into_iter().map(|t| t.name).collect::<Vec<_>>())
    }
}
