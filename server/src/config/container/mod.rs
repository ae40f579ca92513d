//! The conventions of the Apache, Confluent and Bitnami container images.
//!
//! | File | Purpose |
//! |---|---|
//! | `environment` | Maps variables to settings |
//! | `escapes` | Decodes properties escapes in their values |
//! | `implied` | Collects the settings that the images' start scripts would add |
//! | `stores` | Finds key stores, trust stores and their passwords |
//! | `users` | Bitnami's SASL users |
//! | `diagnostics` | Names variables in errors, and warns about ignored variables |
//!
//! A convention never overrides an explicit setting, whatever its source.

mod diagnostics;
mod environment;
mod escapes;
mod implied;
mod stores;
#[cfg(test)]
mod tests;
mod users;

pub(super) use diagnostics::{explain, ignored_variables, misspelled_variables};
pub(super) use environment::Environment;
use implied::ImpliedSettings;
use metadata::Credentials;
use metadata::config::Layer;

/// Returns the settings that the container images' conventions add to `layers`, and the SCRAM users to create.
pub(super) fn implied_settings(
    env: &Environment<'_>,
    layers: &[Layer],
) -> Result<(Layer, Credentials), String> {
    let mut settings = ImpliedSettings::new(layers);
    // Derive the default `listeners` from the advertised ports. Bitnami's image, which uses `KAFKA_CFG_` variables,
    // keeps Kafka's default listener instead.
    if env.get("KAFKA_ADVERTISED_LISTENERS").is_some() {
        let advertised = settings.get("advertised.listeners").unwrap_or_default();
        let listeners: Option<Vec<_>> =
            advertised.split(',').filter(|item| !item.trim().is_empty()).map(on_all_interfaces).collect();
        settings.add("listeners", listeners.map(|listeners| listeners.join(",")));
    }
    if settings.protocols().any(|protocol| protocol.is_encrypted()) {
        stores::add(env, &mut settings)?;
    }
    let has_logins = settings.protocols().any(|protocol| protocol.has_logins());
    let users = if has_logins { users::add(env, &mut settings)? } else { Credentials::new() };
    Ok((settings.into_layer(), users))
}

fn on_all_interfaces(listener: &str) -> Option<String> {
    let (name, address) = listener.trim().split_once("://")?;
    Some(format!("{name}://:{}", address.rsplit_once(':')?.1.parse::<u16>().ok()?))
}
