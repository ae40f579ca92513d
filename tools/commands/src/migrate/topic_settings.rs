//! Decides which settings of a source topic are carried over, and in which step.
//!
//! Every carried setting becomes a topic override, even if the source inherits it. The target's broker defaults then
//! cannot delete records that the source keeps.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

use metadata::config::topic::{DEFS, DURABILITY};
use metadata::config::{Cleanup, Def, Kind, Support};
use wire::describe_configs::SOURCE_DEFAULT;

use crate::config::change::ConfigChange;
use crate::config::settings::Setting;

/// Setting values by name.
pub type SettingValues = BTreeMap<String, String>;

/// The size of the largest batch that Ringlog stores.
pub(super) const LARGEST_BATCH: &str = "134217728";

const UNLIMITED: &str = "9223372036854775807";
const DIFFERENCE_MAX: &str = "message.timestamp.difference.max.ms";
const BEFORE_MAX: &str = "message.timestamp.before.max.ms";
const AFTER_MAX: &str = "message.timestamp.after.max.ms";

/// The values that apply until the last step. The source's values would replace or reject the timestamps of old
/// records, and could reject records that MirrorMaker batches and compresses differently.
const WHILE_COPYING: [(&str, &str); 4] = [
    ("message.timestamp.type", "CreateTime"),
    (BEFORE_MAX, UNLIMITED),
    (AFTER_MAX, UNLIMITED),
    ("max.message.bytes", LARGEST_BATCH),
];

/// The settings that decide which records are deleted. A topic is not migrated without them.
const REQUIRED: [&str; 3] = ["cleanup.policy", "retention.ms", "retention.bytes"];

/// The settings that a topic should have on the target.
pub struct SettingsPlan {
    carried: SettingValues,
    /// The configured settings that are not carried over, each with the reason.
    pub(super) omitted: Vec<String>,
}

impl SettingsPlan {
    pub(super) fn of(source: &[Setting]) -> anyhow::Result<SettingsPlan> {
        let (mut carried, mut omitted) = (SettingValues::new(), Vec::new());
        let is_ringlog = source.iter().any(|setting| setting.name == DURABILITY);
        let mut old_bound = None;
        for setting in source {
            let (name, Some(value)) = (setting.name.as_str(), setting.value.as_deref()) else { continue };
            // Kafka treats every negative retention as unlimited.
            let value = if REQUIRED.contains(&name) && value.starts_with('-') { "-1" } else { value };

            match obstacle(name, value) {
                None => _ = carried.insert(name.to_owned(), value.to_owned()),
                Some(_) if name == DIFFERENCE_MAX && !is_ringlog => old_bound = Some(value),
                Some(_) if setting.source == SOURCE_DEFAULT => {}
                Some(reason) => omitted.push(format!("{name}={value} ({reason})")),
            }
        }

        // Up to Kafka 3.9, the old setting is the bound in each direction that the newer settings leave unlimited.
        for name in [BEFORE_MAX, AFTER_MAX] {
            if let Some(bound) = old_bound
                && (!carried.contains_key(name) || has_value(&carried, name, UNLIMITED))
            {
                carried.insert(name.to_owned(), bound.to_owned());
            }
        }

        if let Some(name) = REQUIRED.into_iter().find(|name| !carried.contains_key(*name)) {
            anyhow::bail!("the source reports no valid {name}, so the target might delete its records");
        }
        Ok(SettingsPlan { carried, omitted })
    }

    /// Returns the source's `cleanup.policy`.
    pub fn cleanup(&self) -> Cleanup {
        let policies = items(&self.carried["cleanup.policy"]);
        match (policies.contains("compact"), policies.contains("delete")) {
            (true, true) => Cleanup::CompactAndDelete,
            (true, false) => Cleanup::Compact,
            (false, true) => Cleanup::Delete,
            (false, false) => Cleanup::Keep,
        }
    }

    /// Returns the age at which the source may delete records, if there is one.
    pub fn retention_ms(&self) -> Option<i64> {
        self.carried["retention.ms"].parse::<i64>().ok().filter(|ms| *ms >= 0 && self.cleanup().deletes())
    }

    /// Returns the age at which the source may remove tombstones, if it compacts the topic.
    pub fn delete_retention_ms(&self) -> Option<i64> {
        self.carried.get("delete.retention.ms")?.parse().ok().filter(|_| self.cleanup().compacts())
    }

    /// Returns the `compression.type` of the stored batches, unless it is the producer's choice.
    pub(super) fn stored_codec(&self) -> Option<&str> {
        self.carried.get("compression.type").map(String::as_str).filter(|codec| *codec != "producer")
    }

    /// Returns the settings with which the topic is created.
    pub(super) fn while_copying(&self) -> SettingValues {
        let mut values = self.carried.clone();
        values.extend(WHILE_COPYING.map(|(name, value)| (name.to_owned(), value.to_owned())));
        values
    }

    /// Returns the changes of the last step.
    pub(super) fn last_step(&self) -> [ConfigChange; 4] {
        WHILE_COPYING.map(|(name, _)| match self.carried.get(name) {
            Some(value) => ConfigChange::set(name, value),
            None => ConfigChange::delete(name),
        })
    }

    /// Describes the target's settings that differ from the source's, except those that only await the last step.
    pub fn mismatches(&self, target: &SettingValues) -> Vec<String> {
        let mut expected = self.carried.clone();
        for (name, value) in WHILE_COPYING {
            if has_value(target, name, value) {
                expected.remove(name);
            }
        }
        differences(&expected, target)
    }

    /// Returns whether the source has the temporary settings of a prepared topic and the target does not. In the right
    /// direction, a source with these values gives the target the same values, both before and after the last step.
    pub(super) fn is_reversed(&self, target: &SettingValues) -> bool {
        let is_prepared = |values: &SettingValues| {
            WHILE_COPYING.into_iter().all(|(name, value)| has_value(values, name, value))
        };
        is_prepared(&self.carried) && !is_prepared(target)
    }

    /// Returns whether the last step would still change a setting.
    pub fn needs_last_step(&self, target: &SettingValues) -> bool {
        WHILE_COPYING
            .into_iter()
            .any(|(name, _)| self.carried.get(name).is_some_and(|value| !has_value(target, name, value)))
    }
}

/// Describes each expected setting that has another value in `target`.
pub(super) fn differences(expected: &SettingValues, target: &SettingValues) -> Vec<String> {
    let mut described = Vec::new();
    for (name, value) in expected {
        if !has_value(target, name, value) {
            let found = target.get(name).map_or("unset", String::as_str);
            described.push(format!("{name} is {found} instead of {value}"));
        }
    }
    described
}

/// Compares a setting by its type, because brokers spell values differently, such as `1.0E-4` and `0.0001`.
fn has_value(values: &SettingValues, name: &str, expected: &str) -> bool {
    fn is_equal<T: FromStr + PartialEq>(a: &str, b: &str) -> bool {
        matches!((a.parse::<T>(), b.parse::<T>()), (Ok(a), Ok(b)) if a == b)
    }

    let Some(found) = values.get(name) else { return false };
    match definition(name).map_or(Kind::Text, |def| def.kind) {
        Kind::Bool => found.eq_ignore_ascii_case(expected),
        Kind::Short(..) | Kind::Int(..) | Kind::Long(..) => is_equal::<i64>(found, expected),
        Kind::Double(..) => is_equal::<f64>(found, expected),
        Kind::List(_) => items(found) == items(expected),
        Kind::Text | Kind::Choice(_) | Kind::Class | Kind::Password => found == expected,
    }
}

fn definition(name: &str) -> Option<&'static Def> {
    DEFS.iter().find(|def| def.name == name)
}

fn items(list: &str) -> BTreeSet<&str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty()).collect()
}

/// Returns the reason why a setting is not carried over, if there is one.
fn obstacle(name: &str, value: &str) -> Option<String> {
    let Some(def) = definition(name) else {
        return Some("Ringlog has no such setting".to_owned());
    };

    let reason = match def.support {
        Support::NoEffect(reason) => reason,
        Support::Dropped => "Kafka 4 has removed it",
        // Kafka's default would turn off flushing before the acknowledgement.
        _ if name.starts_with("flush.") => "the target's durability mode applies",
        _ if name.ends_with(".throttled.replicas") => "it refers to the source's brokers",
        _ if name.starts_with("remote.") || name.starts_with("local.retention.") => {
            "configure tiered storage before copying, or all records stay on the target's disks"
        }
        Support::Works => return def.check(value).err().map(|error| error.reason),
    };
    Some(reason.to_owned())
}

#[cfg(test)]
mod tests {
    use wire::describe_configs::SOURCE_STATIC_BROKER;

    use super::*;

    fn plan(more: &[(&str, &str)]) -> anyhow::Result<SettingsPlan> {
        let usual = [("retention.ms", "5"), ("retention.bytes", "-2")];
        let settings = usual.iter().chain(more).map(|&(name, value)| Setting {
            name: name.to_owned(),
            value: Some(value.to_owned()),
            source: SOURCE_STATIC_BROKER,
            read_only: false,
            sensitive: false,
            kind: 0,
            doc: None,
        });
        SettingsPlan::of(&settings.collect::<Vec<_>>())
    }

    #[test]
    fn unsupported_settings_are_named_and_left_out() {
        let more = [
            ("cleanup.policy", "delete"),
            ("flush.messages", "9"),
            ("vendor.x", "1"),
            ("segment.bytes", "14"),
        ];
        let plan = plan(&more).unwrap();
        assert_eq!((plan.carried.len(), plan.omitted.len()), (3, 3));
        assert_eq!(plan.carried["retention.bytes"], "-1");
    }

    #[test]
    fn an_unknown_cleanup_policy_is_an_error() {
        assert!(plan(&[("cleanup.policy", "archive")]).is_err());
    }

    #[test]
    fn the_old_timestamp_bound_is_applied_in_the_last_step() {
        let plan =
            plan(&[("cleanup.policy", "delete"), ("message.timestamp.difference.max.ms", "7")]).unwrap();
        let copying = plan.while_copying();
        assert_eq!(copying[BEFORE_MAX], UNLIMITED);
        assert!(plan.mismatches(&copying).is_empty() && plan.needs_last_step(&copying));
        assert!(plan.last_step().contains(&ConfigChange::set(BEFORE_MAX, "7")));
    }

    #[test]
    fn the_old_timestamp_bound_replaces_only_unlimited_newer_bounds() {
        let mut settings = vec![
            ("cleanup.policy", "delete"),
            (AFTER_MAX, "9"),
            (BEFORE_MAX, UNLIMITED),
            (DIFFERENCE_MAX, "7"),
        ];
        let kafka = plan(&settings).unwrap();
        assert_eq!([&kafka.carried[BEFORE_MAX], &kafka.carried[AFTER_MAX]], ["7", "9"]);
        assert!(kafka.omitted.is_empty());

        // Ringlog stores the old setting without applying it.
        settings.push((DURABILITY, "durable"));
        assert_eq!(plan(&settings).unwrap().carried[BEFORE_MAX], UNLIMITED);
    }

    #[test]
    fn settings_are_compared_by_value() {
        for (name, value, same, other) in [
            ("min.cleanable.dirty.ratio", "5.0E-4", "0.0005", "0.00051"),
            ("min.cleanable.dirty.ratio", "1", "1.0", "0.1"),
            ("unclean.leader.election.enable", "TRUE", "true", "false"),
            ("cleanup.policy", "delete, compact", "compact,delete", "compact"),
            (AFTER_MAX, "+09007199254740993", "9007199254740993", "9007199254740992"),
        ] {
            let plan = plan(&[("cleanup.policy", "delete"), (name, value)]).unwrap();
            let mut target = plan.carried.clone();

            target.insert(name.to_owned(), same.to_owned());
            assert!(plan.mismatches(&target).is_empty() && !plan.needs_last_step(&target), "{name}");

            target.insert(name.to_owned(), other.to_owned());
            assert_eq!(plan.mismatches(&target), [format!("{name} is {other} instead of {value}")]);
        }
    }

    #[test]
    fn the_size_limit_while_copying_is_the_brokers_maximum() {
        assert_eq!(LARGEST_BATCH, metadata::config::BATCH_BYTES_MAX.to_string());
    }
}
