//! Setting definitions, and the validation of values against them.

use super::{VALUE_BYTES_MAX, suggest};

/// An error for a rejected setting.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("invalid value {value:?} for {name}: {reason}")]
pub struct ConfigError {
    /// The setting's name, as the user wrote it.
    pub name: String,
    /// The rejected value.
    pub value: String,
    /// Why the value was rejected, and what is allowed.
    pub reason: String,
}

impl ConfigError {
    pub(super) fn new(name: &str, value: &str, reason: impl Into<String>) -> ConfigError {
        ConfigError { name: name.to_owned(), value: value.to_owned(), reason: reason.into() }
    }
}

/// A setting's type in DescribeConfigs, with Kafka's numeric code.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the names are the same as in Kafka")]
#[repr(i8)]
pub enum ValueType {
    Boolean = 1,
    String = 2,
    Int = 3,
    Short = 4,
    Long = 5,
    Double = 6,
    List = 7,
    Class = 8,
    Password = 9,
}

/// A setting's type and range.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Kind {
    /// `true` or `false`.
    Bool,
    /// A 16-bit integer within an inclusive range.
    Short(i16, i16),
    /// A 32-bit integer within an inclusive range.
    Int(i32, i32),
    /// A 64-bit integer within an inclusive range.
    Long(i64, i64),
    /// A finite floating-point number within an inclusive range.
    Double(f64, f64),
    /// Any text.
    Text,
    /// One of the listed values.
    Choice(&'static [&'static str]),
    /// A comma-separated list of the listed values, or of any values if the slice is empty.
    List(&'static [&'static str]),
    /// The name of a Java class.
    Class,
    /// Any text. The value is never displayed.
    Password,
}

impl Kind {
    /// Returns the type that DescribeConfigs reports.
    #[must_use]
    pub fn value_type(self) -> ValueType {
        match self {
            Kind::Bool => ValueType::Boolean,
            Kind::Short(..) => ValueType::Short,
            Kind::Int(..) => ValueType::Int,
            Kind::Long(..) => ValueType::Long,
            Kind::Double(..) => ValueType::Double,
            Kind::Text | Kind::Choice(_) => ValueType::String,
            Kind::List(_) => ValueType::List,
            Kind::Class => ValueType::Class,
            Kind::Password => ValueType::Password,
        }
    }

    /// Describes the valid values, or returns an empty string if there is no restriction.
    #[must_use]
    pub fn range(self) -> String {
        fn numbers(lo: i64, hi: i64, (min, max): (i64, i64)) -> String {
            match (lo == min, hi == max) {
                (true, true) => String::new(),
                (_, true) => format!("at least {lo}"),
                _ => format!("{lo} to {hi}"),
            }
        }
        match self {
            Kind::Bool => "true or false".into(),
            Kind::Short(lo, hi) => numbers(lo.into(), hi.into(), (i16::MIN.into(), i16::MAX.into())),
            Kind::Int(lo, hi) => numbers(lo.into(), hi.into(), (i32::MIN.into(), i32::MAX.into())),
            Kind::Long(lo, hi) => numbers(lo, hi, (i64::MIN, i64::MAX)),
            Kind::Double(lo, f64::MAX) => format!("at least {lo}"),
            Kind::Double(lo, hi) => format!("{lo} to {hi}"),
            Kind::Text | Kind::List([]) | Kind::Class | Kind::Password => String::new(),
            Kind::Choice(words) => format!("one of {}", words.join(", ")),
            Kind::List(words) => format!("a list of {}", words.join(", ")),
        }
    }

    /// Normalizes a validated value to the form that Kafka reports, such as `true`, `5`, `0.5` or `compact,delete`.
    /// The exact form matters because tools compare the reported text with the value that they want.
    pub(super) fn spelled(self, value: &str) -> String {
        let spelled = match self {
            Kind::Bool => Some(value.to_ascii_lowercase()),
            Kind::Short(..) | Kind::Int(..) | Kind::Long(..) => {
                value.parse::<i64>().ok().map(|n| n.to_string())
            }
            Kind::Double(..) => value.parse::<f64>().ok().map(|n| format!("{n:?}").replace('e', "E")),
            Kind::List(_) => Some(list_items(value).collect::<Vec<_>>().join(",")),
            Kind::Text | Kind::Choice(_) | Kind::Class | Kind::Password => None,
        };
        spelled.unwrap_or_else(|| value.to_owned())
    }

    fn check(self, value: &str) -> Result<(), String> {
        let numeric = |lo: i64, hi: i64| match value.parse::<i64>() {
            Ok(n) if (lo..=hi).contains(&n) => Ok(()),
            Ok(n) if n > hi => Err(format!("it must be at most {hi}")),
            Ok(_) => Err(format!("it must be {}", self.range())),
            Err(_) if self.range().is_empty() => Err("not a whole number".to_owned()),
            Err(_) => Err(format!("not a whole number; it must be {}", self.range())),
        };
        match self {
            Kind::Bool if matches!(value.to_ascii_lowercase().as_str(), "true" | "false") => Ok(()),
            Kind::Bool => Err("it must be true or false".into()),
            Kind::Short(lo, hi) => numeric(lo.into(), hi.into()),
            Kind::Int(lo, hi) => numeric(lo.into(), hi.into()),
            Kind::Long(lo, hi) => numeric(lo, hi),
            Kind::Double(lo, hi) => match value.parse::<f64>() {
                Ok(n) if n >= lo && n <= hi => Ok(()),
                _ => Err(format!("it must be a number from {lo} to {hi}")),
            },
            Kind::Text | Kind::List([]) | Kind::Class | Kind::Password => Ok(()),
            Kind::Choice(words) if words.contains(&value) => Ok(()),
            Kind::Choice(_) => Err(format!("it must be {}", self.range())),
            Kind::List(words) => match list_items(value).find(|w| !words.contains(w)) {
                None => Ok(()),
                Some(word) => Err(format!("{word:?} is unknown; it must be {}", self.range())),
            },
        }
    }
}

/// Splits a comma-separated list into trimmed, non-empty items.
pub(super) fn list_items(value: &str) -> impl Iterator<Item = &str> {
    value.split(',').map(str::trim).filter(|w| !w.is_empty())
}

/// Splits a comma-separated list of directories. A value with only one directory is used unchanged, because the
/// directory's name may end with a comma.
pub(super) fn directories(value: &str) -> Vec<String> {
    let items: Vec<String> = list_items(value).map(str::to_owned).collect();
    if items.len() > 1 { items } else { vec![value.to_owned()] }
}

/// Whether a setting has an effect in Ringlog.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Support {
    /// The setting works as documented.
    Works,
    /// The setting is stored and reported, but has no effect, for the given reason.
    NoEffect(&'static str),
    /// Kafka has removed the setting, but old tools still send it. It is stored, and reported only if set.
    Dropped,
}

/// A broker setting that provides the default of a topic setting, with a unit conversion.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Synonym {
    /// The broker setting's name.
    pub name: &'static str,
    /// The factor that converts the broker value to the topic setting's unit, such as hours to milliseconds. Negative
    /// values are not scaled.
    pub scale: i64,
}

/// The definition of one setting.
#[derive(Clone, Copy, Debug)]
pub struct Def {
    /// The setting's name.
    pub name: &'static str,
    /// Type and range.
    pub kind: Kind,
    /// The default value. `None` is Kafka's null.
    pub default: Option<&'static str>,
    /// The description for the reference page and DescribeConfigs.
    pub doc: &'static str,
    /// Whether the setting has an effect in Ringlog.
    pub support: Support,
    /// The broker settings that a topic setting inherits from, highest precedence first.
    pub synonyms: &'static [Synonym],
    /// Whether the setting can be changed while the broker runs.
    pub dynamic: bool,
    /// If this setting is an alias, the name of the main setting. The main setting wins if both are set.
    pub alias_of: Option<&'static str>,
    /// An extra check beyond type and range, which returns the reason for rejecting a value.
    pub refusal: Option<fn(&str) -> Option<&'static str>>,
}

impl Def {
    pub(super) const fn new(
        name: &'static str,
        kind: Kind,
        default: Option<&'static str>,
        doc: &'static str,
    ) -> Def {
        Def {
            name,
            kind,
            default,
            doc,
            support: Support::Works,
            synonyms: &[],
            dynamic: true,
            alias_of: None,
            refusal: None,
        }
    }

    pub(super) const fn support(mut self, support: Support) -> Def {
        self.support = support;
        self
    }

    pub(super) const fn alias_of(mut self, name: &'static str) -> Def {
        self.alias_of = Some(name);
        self
    }

    /// Returns whether the value must never be displayed.
    #[must_use]
    pub fn is_sensitive(&self) -> bool {
        self.kind == Kind::Password
    }

    pub(super) const fn synonyms(mut self, synonyms: &'static [Synonym]) -> Def {
        self.synonyms = synonyms;
        self
    }

    pub(super) const fn fixed(mut self) -> Def {
        self.dynamic = false;
        self
    }

    /// Allows the setting to be changed while the broker runs.
    pub(super) const fn dynamic(mut self) -> Def {
        self.dynamic = true;
        self
    }

    pub(super) const fn refuse(mut self, refusal: fn(&str) -> Option<&'static str>) -> Def {
        self.refusal = Some(refusal);
        self
    }

    /// Validates a value's length, type and range, and runs the setting's extra check.
    ///
    /// # Errors
    /// If the value is invalid.
    pub fn check(&self, value: &str) -> Result<(), ConfigError> {
        self.check_length(value)?;
        let shown = if self.is_sensitive() { "(withheld)" } else { value };
        self.kind.check(value).map_err(|reason| ConfigError::new(self.name, shown, reason))?;
        match self.refusal.and_then(|refusal| refusal(value)) {
            None => Ok(()),
            Some(reason) => Err(ConfigError::new(self.name, shown, reason)),
        }
    }

    /// Rejects a value that is too long to store.
    pub(super) fn check_length(&self, value: &str) -> Result<(), ConfigError> {
        if value.len() <= VALUE_BYTES_MAX {
            return Ok(());
        }
        let start: String = value.chars().take(32).collect();
        let reason =
            format!("the value is {} bytes long, more than the {VALUE_BYTES_MAX} allowed", value.len());
        Err(ConfigError::new(self.name, &format!("{start}…"), reason))
    }
}

/// Returns the definition of `name`.
///
/// # Errors
/// If the name is unknown. The error suggests the closest known name.
pub(super) fn find(defs: &'static [Def], name: &str, value: &str) -> Result<&'static Def, ConfigError> {
    defs.iter().find(|d| d.name == name).ok_or_else(|| unknown(name, value, defs.iter().map(|d| d.name)))
}

/// Builds the error for an unknown name, suggesting the closest of `names`.
pub(super) fn unknown<'a>(name: &str, value: &str, names: impl Iterator<Item = &'a str>) -> ConfigError {
    let reason = match suggest::nearest(name, names) {
        Some(near) => format!("unknown setting; did you mean {near}?"),
        None => "unknown setting".to_owned(),
    };
    ConfigError::new(name, value, reason)
}
