//! Finds copied settings that are less safe than the target's defaults, which they override permanently.

use client::ClientError;
use wire::describe_configs::RESOURCE_BROKER;

use super::topic_settings::SettingValues;
use crate::cluster::Cluster;
use crate::config::settings::{Resource, settings};

const UNCLEAN_ELECTION: &str = "unclean.leader.election.enable";
const MIN_ISR: &str = "min.insync.replicas";
const REPLICAS: &str = "default.replication.factor";

/// The values that the target gives a new topic. Zero means unknown.
#[derive(Default)]
pub(super) struct DurabilityDefaults {
    min_isr: usize,
    replicas: usize,
}

impl DurabilityDefaults {
    /// Reads the defaults from one of the target's brokers.
    pub(super) fn read(target: &mut Cluster) -> Result<DurabilityDefaults, ClientError> {
        let name = target.members.keys().next().map(i32::to_string).unwrap_or_default();
        let names = [MIN_ISR.to_owned(), REPLICAS.to_owned()];
        let described = settings(target, &[Resource { kind: RESOURCE_BROKER, name }], Some(&names), false)?;

        let number = |name: &str| {
            let setting = described.iter().flat_map(|(_, found)| found).find(|setting| setting.name == name);
            setting.and_then(|setting| setting.value.as_ref()?.parse().ok()).unwrap_or(0)
        };
        Ok(DurabilityDefaults { min_isr: number(MIN_ISR), replicas: number(REPLICAS) })
    }

    /// Describes how a topic with these settings could lose acknowledged records. `replicas` is its replication
    /// factor, if that is copied too.
    pub(super) fn weaknesses(&self, topic: &SettingValues, replicas: Option<usize>) -> Vec<String> {
        let mut found = Vec::new();
        if topic.get(UNCLEAN_ELECTION).is_some_and(|value| value.eq_ignore_ascii_case("true")) {
            found.push(format!(
                "{UNCLEAN_ELECTION}=true is copied, so an election can lose acknowledged records; after the \
                 switch, run `ringlog config set topic/NAME {UNCLEAN_ELECTION}=false`"
            ));
        }

        let min_isr = topic.get(MIN_ISR).and_then(|value| value.parse::<usize>().ok());
        if let Some(min_isr) = min_isr.filter(|min_isr| *min_isr < self.min_isr) {
            found.push(format!(
                "{MIN_ISR}={min_isr} is copied, which is less durable than the target's default of {}; after the \
                 switch, run `ringlog config delete topic/NAME {MIN_ISR}`",
                self.min_isr
            ));
        }

        if let Some(replicas) = replicas.filter(|replicas| *replicas < self.replicas) {
            found.push(format!(
                "replication factor {replicas} is copied, which is less durable than the target's default of {}; \
                 before copying, delete the topic on the target and pass --replication-factor",
                self.replicas
            ));
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_values_below_the_defaults_are_weak() {
        let defaults = DurabilityDefaults { min_isr: 3, replicas: 5 };
        for (unclean, min_isr, replicas, expected) in [
            ("false", "3", Some(5), None),
            ("false", "10", None, None),
            ("TRUE", "3", Some(6), Some(UNCLEAN_ELECTION)),
            ("false", "2", Some(5), Some("min.insync.replicas=2")),
            ("false", "4", Some(4), Some("replication factor 4")),
        ] {
            let topic = [(UNCLEAN_ELECTION, unclean), (MIN_ISR, min_isr)];
            let topic = topic.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
            let found = defaults.weaknesses(&topic, replicas);

            assert_eq!(found.len(), usize::from(expected.is_some()), "{found:?}");
            assert!(expected.is_none_or(|start| found[0].starts_with(start)), "{found:?}");
        }
    }
}
