//! Keeps `--listen` from silently removing the authentication or encryption of the configured listeners.

use metadata::config::{BrokerSettings, Layer, Origin, listener_protocol};

use super::InvalidConfig;

/// Checks whether `--listen` replaces a configured listener with a less secure one. Dropping TLS or SASL is an error
/// if the flag is a bare address, and only a warning if the flag names a listener, which is a deliberate choice.
/// Keeping the protocol but losing the old listener's own TLS or SASL settings is also an error.
pub(super) fn check(layers: &[Layer], broker: &BrokerSettings) -> Result<Option<String>, InvalidConfig> {
    let mut values =
        layers.iter().rev().filter_map(|layer| Some((layer.origin, layer.values.get("listeners")?)));
    let (Some((Origin::Flag, flag)), Some((_, configured))) = (values.next(), values.next()) else {
        return Ok(None);
    };
    let setting = |name| broker.given(name).map(|given| given.value).unwrap_or_default();
    let (map, controllers) =
        (setting("listener.security.protocol.map"), setting("controller.listener.names"));
    let is_controller =
        |name: &str| items(&controllers).any(|controller| controller.eq_ignore_ascii_case(name));
    let mut warning = None;
    for old in items(configured).map(listener_name).filter(|old| !is_controller(old)) {
        if broker.listeners.iter().any(|kept| kept.name.eq_ignore_ascii_case(old)) {
            continue;
        }
        for new in items(flag).filter(|new| !is_controller(listener_name(new))) {
            let [before, after] =
                [old, listener_name(new)].map(|name| listener_protocol(&map, name).unwrap_or_default());
            if (before.has_logins() && !after.has_logins())
                || (before.is_encrypted() && !after.is_encrypted())
            {
                let problem = format!("--listen {new} replaces the listener {old} and drops its SASL or TLS");
                if !new.contains("://") {
                    return Err(InvalidConfig(format!(
                        "{problem}: write --listen {old}://HOST:PORT to keep it, or --listen PLAINTEXT://HOST:PORT to drop it"
                    )));
                }
                warning = Some(problem);
            } else if let Some(setting) = dropped_security_setting(layers, old, listener_name(new)) {
                return Err(InvalidConfig(format!(
                    "--listen {new} replaces the listener {old} and drops {setting}: write --listen {old}://HOST:PORT to keep it, \
                     or set it for the new listener too"
                )));
            }
        }
    }
    Ok(warning)
}

/// A TLS or SASL setting of the listener `old` that the listener `new` does not have.
fn dropped_security_setting<'a>(layers: &'a [Layer], old: &str, new: &str) -> Option<&'a String> {
    let [old, new] = [old, new].map(|name| format!("listener.name.{}.", name.to_ascii_lowercase()));
    let names = || layers.iter().flat_map(|layer| layer.values.keys());
    names().find(|name| {
        name.to_ascii_lowercase().strip_prefix(&old).is_some_and(|setting| {
            setting.split('.').any(|word| matches!(word, "ssl" | "sasl"))
                && !names().any(|other| other.eq_ignore_ascii_case(&format!("{new}{setting}")))
        })
    })
}

fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty())
}

fn listener_name(address: &str) -> &str {
    address.split_once("://").map_or("PLAINTEXT", |(name, _)| name)
}
