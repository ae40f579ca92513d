//! Resolves a topic or group setting from its override, then the corresponding broker settings, and then the default.

use super::def::Def;
use super::describe::{DescribedSetting, DescribedSynonym, Source};
use super::layers::{Defaults, Origin};

/// Returns the value for a topic or group without an override, and the broker setting that it came from, if any.
pub(super) fn inherited(def: &Def, broker: &dyn Defaults) -> (String, Option<&'static str>) {
    for synonym in def.synonyms {
        if let Some(given) = broker.given(synonym.name).filter(|g| g.origin != Origin::Default) {
            return (scaled(&given.value, synonym.scale), Some(synonym.name));
        }
    }
    (def.default.unwrap_or_default().to_owned(), None)
}

/// Converts a broker value to the inheriting setting's unit. Negative values mean "none" and are not scaled.
fn scaled(value: &str, scale: i64) -> String {
    match value.parse::<i64>() {
        Ok(n) if scale != 1 && n >= 0 => n.saturating_mul(scale).to_string(),
        _ => value.to_owned(),
    }
}

/// Describes one setting with its overridden or inherited value, and that value's source.
pub(super) fn describe_one(
    def: &'static Def,
    set: Option<&String>,
    own: Source,
    broker: &dyn Defaults,
) -> DescribedSetting {
    let mut synonyms = Vec::new();
    if let Some(value) = set {
        synonyms.push(DescribedSynonym { name: def.name, value: Some(value.clone()), source: own });
    }
    for synonym in def.synonyms {
        for given in broker.all_values(synonym.name) {
            synonyms.push(DescribedSynonym {
                name: synonym.name,
                value: Some(given.value),
                source: given.origin.into(),
            });
        }
    }
    let (value, from) = match set {
        Some(value) => (Some(value.clone()), own),
        None => {
            let (value, synonym) = inherited(def, broker);
            let source = synonym.and_then(|name| broker.given(name)).map(|g| g.origin.into());
            (def.default.is_some().then_some(value), source.unwrap_or(Source::Default))
        }
    };
    DescribedSetting::of(def, value, from, false, synonyms)
}
