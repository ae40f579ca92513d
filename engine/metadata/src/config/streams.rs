//! The broker and group settings of streams groups (KIP-1071).

use std::collections::BTreeMap;
use std::time::Duration;

use super::def::{ConfigError, Def, Kind, list_items};

const ASSIGNOR: &str = "streams.assignor.name";
const SESSION: &str = "streams.session.timeout.ms";
const HEARTBEAT: &str = "streams.heartbeat.interval.ms";
const STANDBYS: &str = "streams.num.standby.replicas";
const INITIAL_DELAY: &str = "streams.initial.rebalance.delay.ms";
const RACK_TAGS: &str = "streams.rack.aware.assignment.tags";

/// The maximum number of rack-aware tags that take effect. The number is limited because the assignor compares all
/// tags for every standby task.
const RACK_TAGS_MAX: usize = 16;

const fn int(name: &'static str, min: i32, default: &'static str, doc: &'static str) -> Def {
    Def::new(name, Kind::Int(min, i32::MAX), Some(default), doc).fixed()
}

/// The broker settings for streams groups. They cannot be changed dynamically, because a coordinator reads them only
/// when it loads.
#[rustfmt::skip]
pub(super) static DEFS: &[Def] = &[
    int("group.streams.heartbeat.interval.ms", 1, "5000", "Default heartbeat interval of streams groups."),
    int("group.streams.initial.rebalance.delay.ms", 0, "3000", "Default time that an empty streams group waits for more members before it assigns tasks."),
    int("group.streams.max.heartbeat.interval.ms", 1, "15000", "Highest heartbeat interval that a streams group may set."),
    int("group.streams.max.session.timeout.ms", 1, "60000", "Highest session timeout that a streams group may set."),
    int("group.streams.max.size", 1, "2147483647", "Maximum number of members in a streams group."),
    int("group.streams.max.standby.replicas", 0, "2", "Highest number of standby replicas that a streams group may set."),
    int("group.streams.min.heartbeat.interval.ms", 1, "5000", "Lowest heartbeat interval that a streams group may set."),
    int("group.streams.min.session.timeout.ms", 1, "45000", "Lowest session timeout that a streams group may set."),
    int("group.streams.num.standby.replicas", 0, "0", "Default number of standby replicas for each stateful task of a streams group."),
    Def::new("group.streams.rack.aware.assignment.tags", Kind::List(&[]), Some(""), "Default client tags across which a streams group spreads the replicas of a task.").fixed(),
    int("group.streams.session.timeout.ms", 1, "45000", "Default session timeout of streams groups."),
];

/// The effective settings of one streams group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StreamsGroupConfig {
    /// `streams.session.timeout.ms`.
    pub session: Duration,
    /// `streams.heartbeat.interval.ms`.
    pub heartbeat: Duration,
    /// `streams.initial.rebalance.delay.ms`.
    pub initial_delay: Duration,
    /// `streams.num.standby.replicas`.
    pub standbys: usize,
    /// `streams.rack.aware.assignment.tags`.
    pub rack_tags: Vec<String>,
}

impl StreamsGroupConfig {
    /// Returns the heartbeat interval to send to members. The interval is shorter than the session timeout even if
    /// the settings conflict.
    #[must_use]
    pub fn heartbeat_interval(&self) -> Duration {
        if self.heartbeat < self.session { self.heartbeat } else { self.session / 2 }
    }
}

/// The settings of all streams groups.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StreamsSettings {
    /// `group.streams.max.size`.
    pub members_max: usize,
    /// The settings of groups without overrides.
    pub defaults: StreamsGroupConfig,
    /// The minimum and maximum of each bounded group setting.
    bounds: BTreeMap<&'static str, (u64, u64)>,
    groups: BTreeMap<String, StreamsGroupConfig>,
}

impl Default for StreamsSettings {
    fn default() -> Self {
        Self::parse(|name| DEFS.iter().find(|def| def.name == name)?.default)
    }
}

impl StreamsSettings {
    /// Reads validated broker settings. The bounds apply only to group overrides, so they never prevent a startup.
    pub(super) fn parse<'a>(text: impl Fn(&str) -> Option<&'a str>) -> Self {
        let value = |name: &str| text(&format!("group.{name}")).unwrap_or_default();
        let number = |name: &str| value(name).trim().parse::<u64>().unwrap_or(0);
        let range = |name: &str| (number(&bound_name(name, "min")), number(&bound_name(name, "max")));
        StreamsSettings {
            members_max: number("streams.max.size") as usize,
            defaults: StreamsGroupConfig {
                session: Duration::from_millis(number(SESSION)),
                heartbeat: Duration::from_millis(number(HEARTBEAT)),
                initial_delay: Duration::from_millis(number(INITIAL_DELAY)),
                standbys: number(STANDBYS) as usize,
                rack_tags: rack_tags(value(RACK_TAGS)),
            },
            bounds: BTreeMap::from([
                (SESSION, range(SESSION)),
                (HEARTBEAT, range(HEARTBEAT)),
                (STANDBYS, (0, number(&bound_name(STANDBYS, "max")))),
            ]),
            groups: BTreeMap::new(),
        }
    }

    /// The effective settings of a group.
    #[must_use]
    pub fn of(&self, group: &str) -> &StreamsGroupConfig {
        self.groups.get(group).unwrap_or(&self.defaults)
    }

    /// Replaces the overrides of all groups.
    pub fn set_overrides(&mut self, groups: &BTreeMap<String, BTreeMap<String, String>>) {
        let resolved = groups.iter().map(|(group, overrides)| (group, self.resolve(overrides)));
        let distinct = resolved.filter(|(_, config)| *config != self.defaults);
        self.groups = distinct.map(|(group, config)| (group.clone(), config)).collect();
    }

    /// Resolves a group's settings from its overrides. The overrides are clamped, because the broker's bounds may
    /// have changed since they were stored.
    fn resolve(&self, overrides: &BTreeMap<String, String>) -> StreamsGroupConfig {
        let number = |name: &str| {
            let value: u64 = overrides.get(name)?.parse().ok()?;
            Some(self.bounds.get(name).map_or(value, |&(min, max)| value.min(max).max(min)))
        };
        let defaults = &self.defaults;
        StreamsGroupConfig {
            session: number(SESSION).map_or(defaults.session, Duration::from_millis),
            heartbeat: number(HEARTBEAT).map_or(defaults.heartbeat, Duration::from_millis),
            initial_delay: number(INITIAL_DELAY).map_or(defaults.initial_delay, Duration::from_millis),
            standbys: number(STANDBYS).map_or(defaults.standbys, |count| count as usize),
            rack_tags: overrides
                .get(RACK_TAGS)
                .map_or_else(|| defaults.rack_tags.clone(), |list| rack_tags(list)),
        }
    }

    /// Validates the overrides that differ between `old` and `new`.
    pub(super) fn check_overrides(
        &self,
        old: &BTreeMap<String, String>,
        new: &BTreeMap<String, String>,
    ) -> Result<(), ConfigError> {
        let config = self.resolve(new);
        for (name, value) in new.iter().filter(|(name, value)| old.get(*name) != Some(value)) {
            let reason = match (name.as_str(), value.parse::<u64>().ok().zip(self.bounds.get(name.as_str())))
            {
                (_, Some((number, &(min, _)))) if number < min => {
                    format!("it must be greater than or equal to group.{}", bound_name(name, "min"))
                }
                (_, Some((number, &(_, max)))) if number > max => {
                    format!("it must be less than or equal to group.{}", bound_name(name, "max"))
                }
                (SESSION | HEARTBEAT, _) if config.session <= config.heartbeat => {
                    format!("{SESSION} must be greater than {HEARTBEAT}")
                }
                (RACK_TAGS, _) if list_items(value).count() > RACK_TAGS_MAX => {
                    format!("it may list at most {RACK_TAGS_MAX} tags")
                }
                (ASSIGNOR, _) if value != "sticky" => "the only assignor is sticky".to_owned(),
                _ => continue,
            };
            return Err(ConfigError::new(name, value, reason));
        }
        Ok(())
    }
}

/// Returns the name of the broker setting that holds the `min` or `max` of a group setting. The name omits the
/// `group.` prefix.
fn bound_name(name: &str, bound: &str) -> String {
    format!("streams.{bound}.{}", name.trim_start_matches("streams.").trim_start_matches("num."))
}

/// Rejects a list of rack-aware tags that contains an empty tag. `value` must be the text that the client sent,
/// because stored lists omit empty items.
pub(super) fn check_rack_tags(name: &str, value: &str) -> Result<(), ConfigError> {
    if name == RACK_TAGS && value.contains(',') && value.split(',').any(|tag| tag.trim().is_empty()) {
        return Err(ConfigError::new(name, value, "a tag must not be empty".to_owned()));
    }
    Ok(())
}

fn rack_tags(list: &str) -> Vec<String> {
    list_items(list).take(RACK_TAGS_MAX).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn broker_settings_are_static() {
        assert_eq!(DEFS.iter().find(|def| def.dynamic).map(|def| def.name), None);
    }

    #[test]
    fn out_of_bounds_overrides_are_rejected_if_new_and_clamped_if_already_stored() {
        let settings = StreamsSettings::default();
        let stored = BTreeMap::from([(STANDBYS.to_owned(), "3".to_owned())]);
        let error = settings.check_overrides(&BTreeMap::new(), &stored).unwrap_err();
        assert!(error.reason.ends_with("group.streams.max.standby.replicas"), "{error}");
        settings.check_overrides(&stored, &stored).unwrap();
        assert_eq!(settings.resolve(&stored).standbys, 2);

        let short = BTreeMap::from([(SESSION.to_owned(), "44999".to_owned())]);
        let error = settings.check_overrides(&stored, &short).unwrap_err();
        assert!(error.reason.ends_with("group.streams.min.session.timeout.ms"), "{error}");
    }
}
