//! How reports name a run, its target and the build.

use crate::run::data::BrokerFacts;

/// The `workload` name of a run without `--name` or `--workload`. Trends use the workload name to
/// match saved reports.
pub const DEFAULT_WORKLOAD: &str = "embedded-default";

/// The `broker.name` of `ringlog bench null`.
pub const NULL_BROKER: &str = "null broker (keeps nothing)";

/// A workload's name for display.
pub fn workload_label(workload: &str) -> &str {
    if workload == DEFAULT_WORKLOAD { "Unnamed workload" } else { workload }
}

/// Returns the heading of a run, which is the workload's name, or the target broker if the workload is unnamed.
pub fn title(workload: &str, broker: &BrokerFacts) -> String {
    if workload != DEFAULT_WORKLOAD {
        return workload.to_string();
    }
    // A local broker's address does not identify it, because its port is arbitrary.
    let is_local = broker.ready_ms.is_some() || broker.name == NULL_BROKER;
    let first = broker.address.split(',').next().unwrap_or_default();
    if is_local { "Local benchmark".to_string() } else { format!("Load on {first}") }
}

/// The broker's product and build, if known, and its address.
pub fn target(broker: &BrokerFacts) -> String {
    match broker.name.as_str() {
        BrokerFacts::UNKNOWN => broker.address.clone(),
        name => format!("{name} at {}", broker.address),
    }
}

/// Describes the size of the system under test, such as `3 brokers on 6 CPUs`. A count of zero is unknown.
pub fn size(brokers: usize, cpus: Option<usize>) -> String {
    let counted = |count: usize, noun| text::units::counted(count as u64, noun);
    match (brokers, cpus) {
        (0, _) => "brokers unknown".to_string(),
        (_, None | Some(0)) => format!("{}, CPUs unknown", counted(brokers, "broker")),
        (_, Some(cpus)) => format!("{} on {}", counted(brokers, "broker"), counted(cpus, "CPU")),
    }
}
