//! The names of a load's groups and topics, which metrics such as `payments.end_to_end_p99` refer to.

use report::compare::metric;
use report::run::numbers;

use super::load_options::LoadOptions;
use super::named_group;

/// The groups and topics that have their own rows in a load's report.
pub(super) struct RowNames<'a> {
    groups: Vec<&'a str>,
    topics: Vec<&'a str>,
}

impl<'a> RowNames<'a> {
    pub(super) fn of(flags: &'a LoadOptions, file: &'a LoadOptions) -> RowNames<'a> {
        let profiles =
            if flags.topic_profile.is_empty() { &file.topic_profile } else { &flags.topic_profile };
        RowNames {
            groups: named_group::given(flags, file).iter().map(|group| group.name.as_str()).collect(),
            topics: profiles.iter().filter_map(|profile| profile.name.as_deref()).collect(),
        }
    }

    /// Refuses a name that would make `NAME.METRIC` ambiguous.
    pub(super) fn check(&self) -> Result<(), String> {
        for name in self.groups.iter().chain(&self.topics) {
            let prefix = format!("{name}.");
            if numbers::paths().iter().any(|path| path.starts_with(&prefix)) {
                return Err(format!(
                    "{name} is a section of report.json, so it cannot name a group or topic; choose another name"
                ));
            }
        }
        Ok(())
    }

    /// Refuses the `path` of a metric that no report of this load can have.
    pub(super) fn check_metric(&self, path: &str) -> Result<(), String> {
        let Some(name) = metric::scope(path) else { return Ok(()) };
        let (list, kind, other) = if self.groups.contains(&name) {
            ("per_group[", "group", "topics")
        } else if self.topics.contains(&name) {
            ("per_topic[", "topic", "groups")
        } else {
            let known = [&self.groups[..], &self.topics].concat().join(", ");
            let known = if known.is_empty() { "no names" } else { &known };
            return Err(format!("no group or topic is named {name}; the load has {known}"));
        };

        if path.contains(list) {
            Ok(())
        } else {
            Err(format!("{name} is a {kind}, and only {other} have this metric"))
        }
    }
}
