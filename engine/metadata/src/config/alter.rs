//! Alterations: SET, DELETE, APPEND, SUBTRACT (IncrementalAlterConfigs).

use std::collections::{BTreeMap, BTreeSet};

use super::def::{ConfigError, Def, Kind, list_items};

/// What to do with one setting.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AlterOp {
    /// Override it.
    Set(String),
    /// Go back to what it inherits.
    Delete,
    /// Add words to a list.
    Append(String),
    /// Take words from a list.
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

/// Applies `ops` in order to a copy of `overrides`. `current` is a setting's value in force where
/// no override holds it: what APPEND and SUBTRACT start from.
pub(super) fn apply(
    overrides: &BTreeMap<String, String>,
    ops: &[(String, AlterOp)],
    find: impl Fn(&str, &str) -> Result<&'static Def, ConfigError>,
    current: &dyn Fn(&'static Def) -> String,
) -> Result<BTreeMap<String, String>, ConfigError> {
    let mut out = overrides.clone();
    for (name, op) in ops {
        if *op == AlterOp::Delete {
            // Also of a name that nobody knows here: a newer cluster unsets all that it does not override.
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
        // Before any work on it: a list of a request's length is compared word by word.
        def.check_length(op.value())?;
        let base = || out.get(name).cloned().unwrap_or_else(|| current(def));
        let is_list = matches!(def.kind, Kind::List(_));
        let value = match op {
            AlterOp::Set(value) => value.trim().to_owned(),
            AlterOp::Delete => unreachable!("done above"),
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

/// Of `altered` what can be checked as a whole: without values of old that their definitions do not take any more.
/// They were stored by other rules, are passed over, and must not keep anybody from altering the rest.
pub(super) fn sound(
    old: &BTreeMap<String, String>,
    altered: &BTreeMap<String, String>,
    def: impl Fn(&str) -> Option<&'static Def>,
) -> BTreeMap<String, String> {
    let is_sound = |name: &str, value: &str| def(name).is_some_and(|def| def.check(value.trim()).is_ok());
    let kept = altered.iter().filter(|(name, value)| old.get(*name) != Some(*value) || is_sound(name, value));
    kept.map(|(name, value)| (name.clone(), value.clone())).collect()
}
