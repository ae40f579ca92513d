//! Kafka broker settings that name Java plug-ins, which Ringlog cannot load. Any non-empty value is rejected, so that
//! an operator who relies on a plug-in's rules finds out.

use super::def::{Def, Kind};

const NO_CLASSES: &str =
    "Java classes cannot be loaded, so the plug-in's rules would not be enforced: remove this setting";

fn refuse_class(value: &str) -> Option<&'static str> {
    (!value.is_empty()).then_some(NO_CLASSES)
}

const fn class(name: &'static str) -> Def {
    Def::new(name, Kind::Class, None, "Must be unset, because Java plug-ins cannot be loaded.")
        .fixed()
        .refuse(refuse_class)
}

/// The definitions of the plug-in settings, sorted by name.
pub(super) const DEFS: &[Def] = &[
    class("alter.config.policy.class.name"),
    class("client.quota.callback.class"),
    class("create.topic.policy.class.name"),
    class("ssl.engine.factory.class"),
];
