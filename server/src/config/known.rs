//! Separates the broker's settings from the other names in Kafka's files and in the environment.

use metadata::config::broker;

/// The prefix of the settings that declare config providers.
pub(super) const PROVIDER_PREFIX: &str = "config.providers.";

/// Returns whether the broker recognizes a setting, either to apply it or to reject it. The value is validated later,
/// once placeholders are resolved.
pub(super) fn is_known(name: &str, value: &str) -> bool {
    broker::def(name).is_some()
        || name.starts_with(PROVIDER_PREFIX)
        || broker::check_of_listener(name, value) != Ok(false)
}

/// Whether Kubernetes may have set a variable. A Service named `ringlog` adds `RINGLOG_PORT`, `RINGLOG_SERVICE_HOST` and others
/// to every container.
pub(super) fn is_service_link(variable: &str) -> bool {
    !variable.contains("__") && variable.split('_').any(|word| matches!(word, "PORT" | "SERVICE"))
}
