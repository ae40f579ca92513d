//! Per-group overrides of the broker's group settings (KIP-848).

use std::collections::BTreeMap;
use std::time::Duration;

use super::alter::{self, AlterOp};
use super::broker::BrokerSettings;
use super::def::{self, ConfigError};
use super::describe::{DescribedSetting, DescribedSynonym, Source};
use super::group::{ConsumerGroupSettings, GroupOverrides};
use super::inherit::{describe_one, inherited};
use super::streams::check_rack_tags;

pub use super::group_defs::DEFS;

const SESSION: &str = "consumer.session.timeout.ms";
const HEARTBEAT: &str = "consumer.heartbeat.interval.ms";

/// Resolves a group's stored overrides. They were validated when set, but are clamped in case the broker's bounds
/// have changed since.
#[must_use]
pub fn resolve(overrides: &BTreeMap<String, String>, settings: &ConsumerGroupSettings) -> GroupOverrides {
    let within = |name: &str, (min, max): (Duration, Duration)| {
        let ms = overrides.get(name)?.parse().ok()?;
        Some(Duration::from_millis(ms).clamp(min, max.max(min)))
    };
    GroupOverrides {
        session: within(SESSION, settings.session_bounds),
        heartbeat: within(HEARTBEAT, settings.heartbeat_bounds),
    }
}

/// Describes every setting of a group with its value and source, sorted by name.
#[must_use]
pub fn describe(overrides: &BTreeMap<String, String>, broker: &BrokerSettings) -> Vec<DescribedSetting> {
    let one = |def: &'static def::Def| {
        let mut setting = describe_one(def, overrides.get(def.name), Source::GroupOverride, broker);
        if def.default.is_some() && setting.synonyms.iter().all(|synonym| synonym.source != Source::Default) {
            setting.synonyms.push(DescribedSynonym {
                name: def.synonyms.first().map_or(def.name, |synonym| synonym.name),
                value: def.default.map(str::to_owned),
                source: Source::Default,
            });
        }
        setting
    };
    DEFS.iter().map(one).collect()
}

/// Applies `ops` to a group's overrides, and returns the result after validating it as a whole.
///
/// # Errors
/// The first rejected change, in which case nothing is changed.
pub fn alter(
    overrides: &BTreeMap<String, String>,
    ops: &[(String, AlterOp)],
    broker: &BrokerSettings,
) -> Result<BTreeMap<String, String>, ConfigError> {
    ops.iter().try_for_each(|(name, op)| check_rack_tags(name, op.value()))?;
    let current =
        |def: &'static def::Def| overrides.get(def.name).cloned().unwrap_or_else(|| inherited(def, broker).0);
    let altered = alter::apply(overrides, ops, |name, value| def::find(DEFS, name, value), &current)?;
    broker.groups.share.check_overrides(overrides, &altered)?;
    broker.groups.streams.check_overrides(overrides, &altered)?;
    let consumer = &broker.groups.consumer;
    let ms = |name: &str, inherited: Duration| {
        let set = altered.get(name).and_then(|value| value.parse().ok());
        set.map_or(inherited, Duration::from_millis)
    };
    let (session, heartbeat) = (ms(SESSION, consumer.session), ms(HEARTBEAT, consumer.heartbeat));
    let refuse = |name: &str, value: Duration, reason: String| {
        Err(ConfigError::new(name, &value.as_millis().to_string(), reason))
    };
    for (name, value, (min, max)) in
        [(HEARTBEAT, heartbeat, consumer.heartbeat_bounds), (SESSION, session, consumer.session_bounds)]
    {
        let setting =
            |bound: &str| format!("group.{}", name.replacen("consumer.", &format!("consumer.{bound}."), 1));
        if value < min {
            return refuse(name, value, format!("it must be greater than or equal to {}", setting("min")));
        }
        if value > max {
            return refuse(name, value, format!("it must be less than or equal to {}", setting("max")));
        }
    }
    if session <= heartbeat {
        return refuse(SESSION, session, format!("it must be greater than {HEARTBEAT}"));
    }
    Ok(altered)
}
