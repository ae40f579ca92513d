//! The topic settings of tiered storage, and Kafka's rules for combining them (KIP-405, KIP-950).

use super::def::{ConfigError, list_items};

const ENABLE: &str = "remote.storage.enable";
const COPY_DISABLE: &str = "remote.log.copy.disable";

/// Each local retention setting, with the setting that limits both tiers together.
const RETENTIONS: [(&str, &str); 2] =
    [("local.retention.ms", "retention.ms"), ("local.retention.bytes", "retention.bytes")];

/// The value of a local retention setting that selects the total retention.
const SAME_AS_TOTAL: i64 = -2;

/// Returns a topic setting's validated, effective value.
pub(super) type Values<'a> = &'a dyn Fn(&str) -> String;

/// The resolved settings of a tiered topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TieredSettings {
    /// The age at which uploaded segments are deleted from the disk, in milliseconds. `None` means no limit.
    pub local_retention_ms: Option<u64>,
    /// The local size above which the oldest uploaded segments are deleted from the disk. `None` means no limit.
    pub local_retention_bytes: Option<u64>,
    /// `remote.log.copy.disable`. The local limits then equal the total ones.
    pub copy_disabled: bool,
}

impl TieredSettings {
    /// Returns `None` if the topic is not tiered. `deletes` is whether its cleanup policy applies retention.
    ///
    /// A changed broker default can produce a combination that [`check`] would reject. The result is still safe:
    /// without uploads, no record is deleted before the total retention allows it.
    pub(super) fn resolve(values: Values<'_>, deletes: bool) -> Option<TieredSettings> {
        let copy_disabled = is_true(values, COPY_DISABLE);
        let [local_retention_ms, local_retention_bytes] = RETENTIONS.map(|(local, total)| {
            let total = u64::try_from(number(values, total)).ok().filter(|_| deletes);
            let local = u64::try_from(number(values, local)).ok().filter(|_| !copy_disabled);
            local.into_iter().chain(total).min()
        });
        is_true(values, ENABLE).then_some(TieredSettings {
            local_retention_ms,
            local_retention_bytes,
            copy_disabled,
        })
    }
}

/// Validates a topic's new settings. `was_tiered` is false for a new topic, and `has_store` is whether this broker has
/// an object store.
pub(super) fn check(values: Values<'_>, was_tiered: bool, has_store: bool) -> Result<(), ConfigError> {
    let reject = |name: &str, reason: String| Err(ConfigError::new(name, &values(name), reason));
    if !is_true(values, ENABLE) {
        if was_tiered && !is_true(values, "remote.log.delete.on.disable") {
            let reason = format!(
                "disabling tiered storage deletes the uploaded records, so it needs remote.log.delete.on.disable=true. To \
                 keep them and only stop uploading, set {COPY_DISABLE}=true instead"
            );
            return reject(ENABLE, reason);
        }
        return Ok(());
    }
    if !was_tiered && !has_store {
        return reject(
            ENABLE,
            "tiered storage is off on this broker; set tiering.url on every broker".into(),
        );
    }
    if list_items(&values("cleanup.policy")).any(|policy| policy == "compact") {
        return reject("cleanup.policy", format!("a topic with {ENABLE}=true cannot be compacted"));
    }
    for (name, total_name) in RETENTIONS {
        let (local, total) = (number(values, name), number(values, total_name));
        if local == SAME_AS_TOTAL {
            continue;
        }
        if total >= 0 && !(0..=total).contains(&local) {
            return reject(name, format!("it must not exceed {total_name}, which is {total}"));
        }
        if local != total && is_true(values, COPY_DISABLE) {
            return reject(
                name,
                format!("with {COPY_DISABLE}=true, it must be -2 or equal {total_name}, which is {total}"),
            );
        }
    }
    Ok(())
}

fn is_true(values: Values<'_>, name: &str) -> bool {
    values(name).eq_ignore_ascii_case("true")
}

fn number(values: Values<'_>, name: &str) -> i64 {
    values(name).parse().expect("validated against the setting's definition")
}
