//! The settings of a client metrics subscription (KIP-714).

use std::collections::BTreeMap;

use auth::java_regex::JavaRegex;

use super::alter::{self, AlterOp};
use super::broker::BrokerSettings;
use super::def::{self, ConfigError, Def, Kind, list_items};
use super::describe::{DescribedSetting, Source};
use super::inherit::describe_one;

const INTERVAL: &str = "interval.ms";
const METRICS: &str = "metrics";

/// The setting that selects clients.
pub const MATCH: &str = "match";

/// The default interval at which clients push metrics. A client without a subscription asks for subscriptions again
/// at the same interval.
pub const DEFAULT_INTERVAL_MS: i32 = 300_000;

/// The client properties that [`MATCH`] can test.
pub const SELECTORS: [&str; 6] = [
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];

const DEFS: &[Def] = &[
    Def::new(INTERVAL, Kind::Int(100, 3_600_000), Some("300000"), "How often clients push their metrics."),
    Def::new(MATCH, Kind::List(&[]), Some(""), "SELECTOR=REGEX conditions, all of which a client must meet."),
    Def::new(METRICS, Kind::List(&[]), Some(""), "Prefixes of the metric names to collect, or * for all."),
];

/// A parsed subscription.
#[derive(Debug)]
pub struct Subscription {
    /// Metric name prefixes, or `*`.
    pub metrics: Vec<String>,
    /// The push interval.
    pub interval_ms: i32,
    /// The patterns that a client must match, each with the index in [`SELECTORS`] of the property that it tests.
    patterns: Vec<(usize, JavaRegex)>,
}

impl Subscription {
    /// Parses a subscription's settings.
    ///
    /// # Errors
    /// A condition has an unknown selector or an invalid pattern.
    pub fn parse(settings: &BTreeMap<String, String>) -> Result<Subscription, ConfigError> {
        let value = |name| settings.get(name).map_or("", String::as_str);
        // As in Kafka, the last condition for a selector wins.
        let conditions: BTreeMap<_, _> =
            list_items(value(MATCH)).map(split_condition).collect::<Result<_, _>>()?;
        let patterns = conditions.into_iter().map(|(selector, pattern)| match JavaRegex::new(pattern) {
            Ok(regex) => Ok((selector, regex)),
            Err(reason) => {
                Err(ConfigError::new(MATCH, &format!("{pattern:.249}"), format!("{reason:.1000}")))
            }
        });
        Ok(Subscription {
            metrics: list_items(value(METRICS)).map(str::to_owned).collect(),
            interval_ms: value(INTERVAL).parse().unwrap_or(DEFAULT_INTERVAL_MS),
            patterns: patterns.collect::<Result<_, _>>()?,
        })
    }

    /// Whether the subscription applies to a client with these properties, in the order of [`SELECTORS`].
    #[must_use]
    pub fn matches(&self, properties: &[&str; SELECTORS.len()]) -> bool {
        self.patterns.iter().all(|(selector, pattern)| pattern.matches(properties[*selector]))
    }
}

fn split_condition(condition: &str) -> Result<(usize, &str), ConfigError> {
    let (name, pattern) = condition.split_once('=').unwrap_or_default();
    match SELECTORS.iter().position(|selector| *selector == name.trim()) {
        Some(selector) if !pattern.is_empty() => Ok((selector, pattern.trim())),
        _ => {
            let reason =
                format!("expected SELECTOR=REGEX, where SELECTOR is one of {}", SELECTORS.join(", "));
            Err(ConfigError::new(MATCH, &format!("{condition:.249}"), reason))
        }
    }
}

/// Describes every setting of a subscription.
#[must_use]
pub fn describe(settings: &BTreeMap<String, String>, broker: &BrokerSettings) -> Vec<DescribedSetting> {
    DEFS.iter().map(|def| describe_one(def, settings.get(def.name), Source::ClientMetrics, broker)).collect()
}

/// Returns a subscription's settings after `ops`.
///
/// # Errors
/// A name is unknown or a value is invalid.
pub fn alter(
    settings: &BTreeMap<String, String>,
    ops: &[(String, AlterOp)],
) -> Result<BTreeMap<String, String>, ConfigError> {
    let altered =
        alter::apply(settings, ops, |name, value| def::find(DEFS, name, value), &|_| String::new())?;
    Subscription::parse(&altered)?;
    Ok(altered)
}
