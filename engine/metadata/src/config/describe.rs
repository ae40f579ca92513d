//! Settings in the form that DescribeConfigs returns.

use std::borrow::Cow;

use super::def::{Def, Support, ValueType};
use super::layers::Origin;

/// The source of a value, with Kafka's numeric code.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(i8)]
pub enum Source {
    /// A topic-level override.
    TopicOverride = 1,
    /// A dynamic setting for this broker.
    DynamicBroker = 2,
    /// A dynamic default for all brokers.
    DynamicDefault = 3,
    /// A static setting given at startup.
    StaticBroker = 4,
    /// The built-in default.
    Default = 5,
    /// Set on a client metrics subscription.
    ClientMetrics = 7,
    /// A group-level override.
    GroupOverride = 8,
}

impl From<Origin> for Source {
    fn from(origin: Origin) -> Source {
        match origin {
            Origin::Default => Source::Default,
            Origin::Controller | Origin::File | Origin::Set | Origin::Env | Origin::Flag => {
                Source::StaticBroker
            }
            Origin::DynamicDefault => Source::DynamicDefault,
            Origin::DynamicBroker => Source::DynamicBroker,
        }
    }
}

/// One of the sources that a setting's value is, or could be, inherited from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DescribedSynonym {
    /// The setting's name in this source, such as the broker-level name of a topic setting.
    pub name: &'static str,
    /// The setting's value in this source.
    pub value: Option<String>,
    /// The configuration level that the value comes from.
    pub source: Source,
}

/// One entry of a DescribeConfigs response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DescribedSetting {
    /// The setting's name.
    pub name: Cow<'static, str>,
    /// The effective value. `None` if it is null or sensitive.
    pub value: Option<String>,
    /// The value's source. [`Source::Default`] corresponds to `is_default` in older API versions.
    pub source: Source,
    /// Whether the setting cannot be changed while the broker runs.
    pub read_only: bool,
    /// Whether the value is withheld as a secret.
    pub sensitive: bool,
    /// The type of the setting's value.
    pub value_type: ValueType,
    /// The setting's value in each source, highest precedence first.
    pub synonyms: Vec<DescribedSynonym>,
    /// The setting's description.
    pub documentation: String,
}

impl DescribedSetting {
    pub(super) fn of(
        def: &'static Def,
        value: Option<String>,
        source: Source,
        read_only: bool,
        mut synonyms: Vec<DescribedSynonym>,
    ) -> DescribedSetting {
        let sensitive = def.is_sensitive();
        let told = |value: Option<String>| value.filter(|_| !sensitive).map(|v| def.kind.spelled(&v));
        synonyms.iter_mut().for_each(|s| s.value = told(s.value.take()));
        DescribedSetting {
            name: Cow::Borrowed(def.name),
            value: told(value),
            source,
            read_only,
            sensitive,
            value_type: def.kind.value_type(),
            synonyms,
            documentation: documentation(def),
        }
    }

    /// Returns whether the value is the built-in default.
    #[must_use]
    pub fn is_default(&self) -> bool {
        self.source == Source::Default
    }
}

/// Returns a setting's description, with a note if it has no effect.
pub(super) fn documentation(def: &Def) -> String {
    match def.support {
        Support::Works => def.doc.to_owned(),
        Support::NoEffect(why) if def.doc.is_empty() => format!("Accepted without effect: {why}."),
        Support::NoEffect(why) => format!("{} Accepted without effect: {why}.", def.doc),
        Support::Dropped => {
            format!("{} Removed from Kafka; accepted without effect for older tools.", def.doc)
        }
    }
}
