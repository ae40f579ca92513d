//! Distinguishes a misspelled broker setting from a setting of another vendor or of another Kafka version.

use super::def::{Def, Support};
use super::{plugin_defs, suggest, tables};

/// Returns the name that an unknown name was probably meant to be, if ignoring that setting would change what the
/// broker does.
#[must_use]
pub fn intended_name(name: &str) -> Option<String> {
    let Some(rest) = name.strip_prefix("listener.name.") else {
        return intended_def(name).map(|def| def.name.to_owned());
    };

    // The setting follows the listener's name, and for some SASL settings also the mechanism's.
    let (_, setting) = rest.split_once('.')?;
    let after_mechanism = setting.split_once('.').map(|(_, setting)| setting);
    [Some(setting), after_mechanism].into_iter().flatten().find_map(|setting| {
        let prefix = name.strip_suffix(setting)?;
        Some(format!("{prefix}{}", intended_def(setting)?.name))
    })
}

fn intended_def(name: &str) -> Option<&'static Def> {
    let def = tables::def(suggest::slip(name, tables::defs().iter().map(|def| def.name))?)?;
    let is_plugin = plugin_defs::DEFS.iter().any(|plugin| plugin.name == def.name);

    let is_misspelled = def.name != name && !differs_in_meaning(name, def.name);
    (is_misspelled && (def.support == Support::Works || is_plugin)).then_some(def)
}

/// Returns whether two similar names differ by a real word, as `node.ip` and `node.id` do, or as the consumer's
/// `fetch.min.bytes` and the broker's `fetch.max.bytes` do.
fn differs_in_meaning(name: &str, known: &str) -> bool {
    let mut words = name.split('.').zip(known.split('.'));
    words.any(|pair| matches!(pair, ("ip", "id") | ("min", "max") | ("max", "min")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn near_misses_of_settings_with_an_effect_are_misspellings() {
        for (name, intended) in [
            ("authoriser.class.name", "authorizer.class.name"),
            ("Authorizer_Class_Name", "authorizer.class.name"),
            ("log.retention.hour", "log.retention.hours"),
            ("min.insync.replcias", "min.insync.replicas"),
            ("max.connection.per.ip", "max.connections.per.ip"),
            ("create.topic.policy.classname", "create.topic.policy.class.name"),
            ("listener.name.external.ssl.client.auht", "listener.name.external.ssl.client.auth"),
            (
                "listener.name.external.plain.sasl.jass.config",
                "listener.name.external.plain.sasl.jaas.config",
            ),
        ] {
            assert_eq!(intended_name(name).as_deref(), Some(intended));
        }
    }

    #[test]
    fn other_names_are_not_misspellings() {
        for name in [
            "num.io.thread",
            "node.ip",
            "fetch.min.bytes",
            "port",
            "host.name",
            "advertised.host.name",
            "kafka.metrics.reporters",
            "confluent.license.topic",
            "confluent.tier.enable",
            "cruise.control.metrics.topic",
            "auto.create.topics",
            "security.protocol",
            "sasl.mechanism",
            "listener.name.internal.num.network.threads",
            "listener.name.internal.connections.max.idle.ms",
            "listener.name.internal",
        ] {
            assert_eq!(intended_name(name), None, "{name}");
        }
    }
}
