//! Selects the topics or groups that a command applies to.

use clap::Args;
use text::exit::UsageError;

use super::cluster::Cluster;
use super::pattern::Pattern;

pub(super) type Topics = Names<false>;
pub(super) type Groups = Names<true>;

/// Topic or group names as positional arguments. For compatibility with Kafka's tools, `--topic` or `--group` works
/// too. That flag conflicts with the positional argument, so clap then no longer requires the latter.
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
    /// Returns the names from either the positional arguments or the flag.
    pub(super) fn all(&self) -> &[String] {
        if self.named.is_empty() { &self.names } else { &self.named }
    }

    /// Expands the patterns against the existing names in `there`. A literal name is kept even if it does not exist.
    ///
    /// # Errors
    /// If a pattern is invalid or matches nothing.
    pub(super) fn among(&self, there: &[String]) -> anyhow::Result<Vec<String>> {
        let mut found: Vec<String> = Vec::new();
        for text in self.all() {
            let pattern: Pattern = text.parse().map_err(UsageError::new)?;
            // Group IDs can contain pattern characters, so an exact match takes precedence.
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

    /// Returns whether any argument is a pattern.
    pub(super) fn is_open(&self) -> bool {
        self.all().iter().any(|text| text.parse::<Pattern>().map_or(true, |pattern| pattern.is_open()))
    }
}

/// Returns a hint for a pattern that matched nothing. Users of Kafka's tools may expect `orders.*` to be a regular
/// expression, but Ringlog treats it as a glob.
pub(super) fn hint(text: &str) -> &'static str {
    if text.starts_with('^') { "" } else { " (a regular expression begins with ^)" }
}

impl Topics {
    /// Expands the arguments into topic names.
    ///
    /// # Errors
    /// See [`Names::among`].
    pub(super) fn resolve(&self, cluster: &mut Cluster) -> anyhow::Result<Vec<String>> {
        let there = if self.is_open() { cluster.topics(None)? } else { Vec::new() };
        self.among(&there.into_iter().map(|t| t.name).collect::<Vec<_>>())
    }
}
