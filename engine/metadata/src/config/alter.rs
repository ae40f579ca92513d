//! The operations of IncrementalAlterConfigs: SET, DELETE, APPEND and SUBTRACT.

use std::collections::{BTreeMap, BTreeSet};

use super::def::{ConfigError, Def, Kind, list_items};

/// A change to one setting.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AlterOp {
    /// Overrides the setting with this value.
    Set(String),
    /// Removes the override, so that the inherited value applies.
    Delete,
    /// Adds items to a list setting.
    Append(String),
    /// Removes items from a list setting.
    Subtract(String),
}

impl AlterOp {
    pub(super) fn value(&self) -> &str {
        match self {
            AlterOp::Set(v) | AlterOp::Append(v) | AlterOp::Subtract(v) => v,
            AlterOp::Delete => "",
        }
    }
}

/// Applies `ops` in order to a copy of `overrides`. For a setting without an override, APPEND and SUBTRACT start from
/// the effective value that `current` returns.
pub(super) fn apply(
    overrides: &BTreeMap<String, String>,
    ops: &[(String, AlterOp)],
    find: impl Fn(&str, &str) -> Result<&'static Def, ConfigError>,
    current: &dyn Fn(&'static Def) -> String,
) -> Result<BTreeMap<String, String>, ConfigError> {
    let mut out = overrides.clone();
    for (name, op) in ops {
        if *op == AlterOp::Delete {
            // Deleting an unknown setting is allowed. Tools that copy configuration from a newer cluster delete every
            // setting that the source cluster does not override, including settings that Ringlog does not know.
            out.remove(name);
            continue;
        }
        let def = find(name, op.value())?;
        if !def.dynamic {
            let shown = if def.is_sensitive() { "(withheld)" } else { op.value() };
            return Err(ConfigError::new(
                name,
                shown,
                "the setting is read-only while the broker runs; change it in the configuration and \
                restart",
            ));
        }
        // Check the length first, because the list operations below are expensive for a huge value.
        def.check_length(op.value())?;
        let base = || out.get(name).cloned().unwrap_or_else(|| current(def));
        let is_list = matches!(def.kind, Kind::List(_));
        let value = match op {
            AlterOp::Set(value) => value.trim().to_owned(),
            AlterOp::Delete => unreachable!("Delete was handled above"),
            AlterOp::Append(_) | AlterOp::Subtract(_) if !is_list => {
                let reason = "only a list can be appended to or subtracted from";
                return Err(ConfigError::new(name, op.value(), reason));
            }
            AlterOp::Append(words) => {
                let base = base();
                let mut list: Vec<&str> = list_items(&base).collect();
                let mut held: BTreeSet<&str> = list.iter().copied().collect();
                list.extend(list_items(words).filter(|word| held.insert(word)));
                list.join(",")
            }
            AlterOp::Subtract(words) => {
                let base = base();
                let gone: BTreeSet<&str> = list_items(words).collect();
                list_items(&base).filter(|w| !gone.contains(w)).collect::<Vec<_>>().join(",")
            }
        };
        def.check(&value)?;
        out.insert(name.clone(), value);
    }
    Ok(out)
}

/// Returns `altered` without the unchanged values from `old` that are no longer valid. Those values were stored under
/// older rules and are ignored, so they must not block changes to other settings.
pub(super) fn sound(
    old: &BTreeMap<String, String>,
    altered: &BTreeMap<String, String>,
    def: impl Fn(&str) -> Option<&'static Def>,
) -> BTreeMap<String, String> {
    let is_sound = |name: &str, value: &str| def(name).is_some_and(|def| def.check(value.trim()).is_ok());
    let kept = altered.iter().filter(|(name, value)| old.get(*name) != Some(*value) || is_sound(name, value));
    kept.map(|(name, value)| (name.clone(), value.clone())).collect()
}
