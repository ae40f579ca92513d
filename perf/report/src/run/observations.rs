//! The list of observed brokers, and the keys of `report.json` that are derived from it.

use text::units;

use super::data::{BrokerFacts, BufferMode, DurabilityMode};
use super::document::RunReport;
use crate::broker::backlog::JournalBacklog;
use crate::broker::iops::IopsShortage;
use crate::broker::observed::ObservedBroker;
use crate::broker::stages::NodeCores;
use crate::broker::topic::TopicDurability;

impl RunReport {
    /// Stores what was observed of the topics and the brokers, and derives the keys that sum it up or repeat it.
    pub fn set_observations(&mut self, topic: TopicDurability, brokers: Vec<ObservedBroker>) {
        self.topic = topic;
        self.brokers = brokers;

        if let Some(remote) = &mut self.remote {
            remote.topic = topic;
            remote.brokers.clone_from(&self.brokers);
        }
        if let Some(versions) = self.broker_versions().filter(|_| self.broker.name == BrokerFacts::UNKNOWN) {
            self.broker.name = versions;
        }
        summarize(&self.brokers, &mut self.broker);
    }

    /// The durability that follows from the topics' effective settings.
    pub fn observed_durability(&self) -> DurabilityMode {
        self.topic.mode(self.load.acks, self.broker_versions().is_some())
    }

    /// The distinct versions of the brokers; `None` if none is known.
    pub fn broker_versions(&self) -> Option<String> {
        let mut versions: Vec<&str> =
            self.brokers.iter().filter_map(|broker| broker.version.as_deref()).collect();
        versions.sort_unstable();
        versions.dedup();
        if versions.len() > 1 {
            // Drop bare product names, which come from brokers whose admin endpoint is unavailable.
            versions.retain(|version| version.contains(' '));
        }
        (!versions.is_empty()).then(|| versions.join(", "))
    }

    /// The cluster's size and the topic settings in one line.
    pub fn cluster_sentence(&self) -> String {
        let size = (!self.brokers.is_empty()).then(|| units::counted(self.brokers.len() as u64, "broker"));
        let settings = self.topic.rows().map(|(name, value)| format!("{name} {value}"));
        size.into_iter().chain(settings).collect::<Vec<_>>().join(" · ")
    }

    /// Whether a built-in fault affected broker `id`.
    pub fn is_victim(&self, id: i32) -> bool {
        self.faults.as_ref().is_some_and(|faults| faults.has_affected(id))
    }

    /// The notes of the cluster and its brokers. Brokers with the same note share a line. The victim of a built-in
    /// fault is left out, because the gap in its metrics is expected.
    pub fn broker_notes(&self) -> Vec<String> {
        let mut grouped: Vec<(&str, Vec<String>)> = Vec::new();
        for broker in self.brokers.iter().filter(|broker| !self.is_victim(broker.id)) {
            let Some(note) = broker.note.as_deref() else { continue };
            match grouped.iter_mut().find(|(known, _)| *known == note) {
                Some((_, ids)) => ids.push(broker.id.to_string()),
                None => grouped.push((note, vec![broker.id.to_string()])),
            }
        }
        let of_brokers = grouped.iter().map(|(note, ids)| {
            format!("{} {}: {note}", if ids.len() == 1 { "broker" } else { "brokers" }, ids.join(", "))
        });
        self.remote.iter().flat_map(|remote| remote.notes.iter().cloned()).chain(of_brokers).collect()
    }
}

fn summarize(brokers: &[ObservedBroker], facts: &mut BrokerFacts) {
    facts.backlog = JournalBacklog::total(brokers.iter().filter_map(|broker| broker.backlog));
    facts.iops_shortage = IopsShortage::worst(brokers.iter().filter_map(|broker| broker.iops_shortage));
    facts.shards = brokers.iter().filter_map(|broker| broker.shards.clone()).collect();
    facts.io_backend = brokers.iter().find_map(|broker| broker.io_backend.clone());

    let any_has = |mode: &BufferMode| brokers.iter().any(|broker| broker.buffers == *mode);
    facts.buffers =
        [BufferMode::Unregistered, BufferMode::Registered].into_iter().find(any_has).unwrap_or_default();

    // The stage latencies of several brokers cannot be combined.
    if let [only] = brokers {
        facts.stages.clone_from(&only.stages);
        facts.pool_bytes = only.pool_bytes;
    } else {
        facts.nodes = brokers.iter().filter_map(node).collect();
    }
}

fn node(broker: &ObservedBroker) -> Option<NodeCores> {
    // This key cannot say that the figures of a failed broker cover only a part of the measurement.
    let stages = broker.stages.as_ref().filter(|_| broker.note.is_none())?;
    Some(NodeCores {
        id: broker.id,
        cores: stages.cores.clone(),
        commit_wait_us: broker.commit_wait_us,
        acknowledge_us: broker.acknowledge_us,
        held_us: stages.held_us,
        sent_bytes: stages.sent_bytes,
    })
}

#[cfg(test)]
mod tests {
    use crate::sample;

    #[test]
    fn nodes_omits_a_broker_whose_figures_are_incomplete() {
        let mut report = sample::distributed::run(7).document;
        let mut brokers = vec![report.brokers[0].clone(); 2];
        brokers[0].note = None;
        brokers[1].id += 1;
        brokers[1].note = Some("the broker stopped responding".to_owned());

        let id = brokers[0].id;
        report.set_observations(report.topic, brokers);
        assert_eq!(report.broker.nodes.iter().map(|node| node.id).collect::<Vec<_>>(), [id]);
    }
}
