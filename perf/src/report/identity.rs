//! How reports name a run and its target.

use super::data::BrokerFacts;

/// The `workload` of a run without `--name` or `--workload`. Trends and noise floors match saved reports by it.
pub const DEFAULT_WORKLOAD: &str = "embedded-default";

/// The heading of a run: the workload's name, or the target if a remote run has none.
pub fn title(workload: &str, broker: &BrokerFacts) -> String {
    if workload != DEFAULT_WORKLOAD || broker.pid.is_some() {
        return workload.to_string();
    }
    format!("Load on {}", broker.address.split(',').next().unwrap_or_default())
}

/// The broker's product and build, if known, and its address.
pub fn target(broker: &BrokerFacts) -> String {
    match broker.name.as_str() {
        BrokerFacts::UNKNOWN => broker.address.clone(),
        name => format!("{name} at {}", broker.address),
    }
}
