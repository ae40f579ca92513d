//! Settings of share groups (KIP-932): the broker's defaults and bounds, and each group's overrides.
//!
//! The bounds apply only to group overrides, not to the broker's defaults. Older releases accepted any combination of
//! the broker settings, and a broker with such a configuration must still start.

use std::collections::BTreeMap;
use std::time::Duration;

use super::def::ConfigError;
use super::iso_duration;
use super::share_defs::DEFS;

const SESSION: &str = "share.session.timeout.ms";
const HEARTBEAT: &str = "share.heartbeat.interval.ms";
const OFFSET_RESET: &str = "share.auto.offset.reset";
const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";

/// The group settings for which the broker has a default, a minimum and a maximum.
const BOUNDED: [&str; 5] = [
    SESSION,
    HEARTBEAT,
    "share.record.lock.duration.ms",
    "share.delivery.count.limit",
    "share.partition.max.record.locks",
];

type Overrides = BTreeMap<String, String>;

/// Where a share group starts in a partition for which it has no state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ShareOffsetReset {
    /// At the end of the log.
    Latest,
    /// At the start of the log.
    Earliest,
    /// At the first record whose age is at most this duration.
    ByDuration(Duration),
}

impl ShareOffsetReset {
    fn parse(text: &str) -> Option<ShareOffsetReset> {
        match text {
            "latest" => Some(Self::Latest),
            "earliest" => Some(Self::Earliest),
            _ => iso_duration::parse(text.strip_prefix("by_duration:")?).map(Self::ByDuration),
        }
    }
}

/// The effective settings of one share group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShareGroupConfig {
    /// `share.session.timeout.ms`.
    pub session: Duration,
    /// `share.heartbeat.interval.ms`, always less than the session timeout.
    pub heartbeat: Duration,
    /// `share.record.lock.duration.ms`.
    pub lock_duration: Duration,
    /// `share.delivery.count.limit`.
    pub delivery_limit: i16,
    /// `share.partition.max.record.locks`.
    pub locks_max: usize,
    /// `share.auto.offset.reset`.
    pub offset_reset: ShareOffsetReset,
    /// Whether `share.isolation.level` is `read_committed`.
    pub read_committed: bool,
    /// `share.renew.acknowledge.enable`.
    pub renew_enabled: bool,
    /// `errors.deadletterqueue.topic.name`.
    pub dead_letter_topic: Option<String>,
    /// `errors.deadletterqueue.copy.record.enable`.
    pub dead_letter_copies: bool,
}

impl ShareGroupConfig {
    /// Resolves a group's settings. Stored overrides may be older than the current validation rules or bounds, so
    /// invalid values are ignored and out-of-range values are clamped.
    fn resolve(bounded: &[BoundedSetting; 5], overrides: &Overrides) -> ShareGroupConfig {
        let text = |name: &str| overrides.get(name).map_or("", |value| value.trim());
        let [session, heartbeat, lock_duration, delivery_limit, locks_max] = bounded.map(|setting| {
            setting
                .value_in(overrides)
                .map_or(setting.default, |value| value.min(setting.max).max(setting.min))
        });
        let (session, heartbeat) = (Duration::from_millis(session), Duration::from_millis(heartbeat));
        ShareGroupConfig {
            session,
            heartbeat: if heartbeat < session { heartbeat } else { session / 2 },
            lock_duration: Duration::from_millis(lock_duration),
            delivery_limit: delivery_limit as i16,
            locks_max: locks_max as usize,
            offset_reset: ShareOffsetReset::parse(text(OFFSET_RESET)).unwrap_or(ShareOffsetReset::Latest),
            read_committed: text("share.isolation.level").eq_ignore_ascii_case("read_committed"),
            renew_enabled: !text("share.renew.acknowledge.enable").eq_ignore_ascii_case("false"),
            dead_letter_topic: Some(text(DEAD_LETTER_TOPIC))
                .filter(|name| !name.is_empty())
                .map(str::to_owned),
            dead_letter_copies: text("errors.deadletterqueue.copy.record.enable")
                .eq_ignore_ascii_case("true"),
        }
    }
}

impl Default for ShareGroupConfig {
    fn default() -> ShareGroupConfig {
        ShareSettings::default().defaults
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct BoundedSetting {
    name: &'static str,
    default: u64,
    min: u64,
    max: u64,
}

impl BoundedSetting {
    fn value_in(&self, overrides: &Overrides) -> Option<u64> {
        overrides.get(self.name)?.trim().parse().ok()
    }
}

/// Returns the name of the broker setting that holds a group setting's default, minimum or maximum. `bound` is empty,
/// `min.` or `max.` respectively.
fn broker_name(name: &str, bound: &str) -> String {
    format!("group.share.{bound}{}", name.trim_start_matches("share."))
}

/// The broker's settings for share groups.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShareSettings {
    /// `group.share.max.size`.
    pub members_max: usize,
    /// `group.share.max.share.sessions`.
    pub sessions_max: usize,
    /// `errors.deadletterqueue.topic.name.prefix`.
    pub dead_letter_prefix: String,
    /// `errors.deadletterqueue.auto.create.topics.enable`.
    pub creates_dead_letter_topics: bool,
    bounded: [BoundedSetting; 5],
    defaults: ShareGroupConfig,
    groups: BTreeMap<String, ShareGroupConfig>,
}

impl ShareSettings {
    /// Reads validated broker settings.
    pub(super) fn parse<'a>(text: &dyn Fn(&str) -> Option<&'a str>) -> ShareSettings {
        let number = |name: &str| -> u64 {
            text(name)
                .and_then(|value| value.parse().ok())
                .expect("validated against the setting's definition")
        };
        let bounded = BOUNDED.map(|name| {
            let [default, min, max] = ["", "min.", "max."].map(|bound| number(&broker_name(name, bound)));
            BoundedSetting { name, default, min, max }
        });
        ShareSettings {
            members_max: number("group.share.max.size") as usize,
            sessions_max: number("group.share.max.share.sessions") as usize,
            dead_letter_prefix: text("errors.deadletterqueue.topic.name.prefix")
                .unwrap_or_default()
                .to_owned(),
            creates_dead_letter_topics: text("errors.deadletterqueue.auto.create.topics.enable")
                .is_some_and(|value| value.eq_ignore_ascii_case("true")),
            defaults: ShareGroupConfig::resolve(&bounded, &Overrides::new()),
            bounded,
            groups: BTreeMap::new(),
        }
    }

    /// The settings of a group with these overrides.
    #[must_use]
    pub fn resolve(&self, overrides: Option<&Overrides>) -> ShareGroupConfig {
        overrides.map_or_else(
            || self.defaults.clone(),
            |overrides| ShareGroupConfig::resolve(&self.bounded, overrides),
        )
    }

    /// Replaces the overrides of all groups.
    pub fn set_overrides(&mut self, groups: &BTreeMap<String, Overrides>) {
        self.groups =
            groups.iter().map(|(group, overrides)| (group.clone(), self.resolve(Some(overrides)))).collect();
    }

    /// The settings of a group, as of the last [`Self::set_overrides`].
    #[must_use]
    pub fn of(&self, group: &str) -> &ShareGroupConfig {
        self.groups.get(group).unwrap_or(&self.defaults)
    }

    /// Validates only the overrides that differ between `old` and `new`, so that an invalid stored value does not
    /// block changes to other settings.
    pub(super) fn check_overrides(&self, old: &Overrides, new: &Overrides) -> Result<(), ConfigError> {
        for (name, value) in new.iter().filter(|(name, value)| old.get(*name) != Some(value)) {
            if let Some(reason) = self.refusal(name, value.trim()) {
                return Err(ConfigError::new(name, value, reason));
            }
        }
        let [session, heartbeat, ..] =
            self.bounded.map(|setting| setting.value_in(new).unwrap_or(setting.default));
        if session <= heartbeat && [SESSION, HEARTBEAT].into_iter().any(|name| old.get(name) != new.get(name))
        {
            return Err(ConfigError::new(
                SESSION,
                &session.to_string(),
                format!("it must be greater than {HEARTBEAT}"),
            ));
        }
        Ok(())
    }

    fn refusal(&self, name: &str, value: &str) -> Option<String> {
        match name {
            OFFSET_RESET if ShareOffsetReset::parse(value).is_none() => {
                Some("it must be earliest, latest or by_duration: with an ISO 8601 duration, such as by_duration:PT1H".into())
            }
            DEAD_LETTER_TOPIC if value.starts_with("__") => Some("it must not start with '__'".into()),
            _ => {
                let &BoundedSetting { min, max, .. } = self.bounded.iter().find(|setting| setting.name == name)?;
                let (min_name, max_name) = (broker_name(name, "min."), broker_name(name, "max."));
                let is_within = (min..=max).contains(&value.parse::<u64>().ok()?);
                (!is_within).then(|| format!("it must be between {min} ({min_name}) and {max} ({max_name})"))
            }
        }
    }
}

impl Default for ShareSettings {
    fn default() -> ShareSettings {
        ShareSettings::parse(&|name| DEFS.iter().find(|def| def.name == name)?.default)
    }
}
