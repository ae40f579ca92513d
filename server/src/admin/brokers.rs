//! The cluster as the page for people shows it: worked out beside the cores, from the metadata that one of them knows.

use std::collections::BTreeMap;

use engine::base::NodeId;
use engine::metadata::{Image, Partition};

/// What core 0 knows of the cluster.
#[derive(Clone, Debug)]
pub struct ClusterView {
    /// The metadata.
    pub image: Image,
    /// This broker.
    pub own: NodeId,
    /// Who leads the quorum.
    pub leader: Option<NodeId>,
    /// Who votes in it.
    pub voters: Vec<NodeId>,
}

/// One broker.
pub(super) struct BrokerRow {
    /// Its id, and where clients find it.
    pub(super) name: String,
    pub(super) role: &'static str,
    /// Partitions that each of its cores leads.
    pub(super) leads: Vec<usize>,
    pub(super) replicas: usize,
}

impl ClusterView {
    /// Every broker, by id.
    pub(super) fn rows(&self) -> Vec<BrokerRow> {
        let (leads, shares) = (self.image.leads_by_core(), self.image.shares().collect::<BTreeMap<_, _>>());
        let row = |(node, broker): (NodeId, &engine::metadata::Broker)| {
            let role = match self.image.is_live(node) {
                false => "offline",
                true if self.leader == Some(node) => "controller",
                true if self.voters.contains(&node) => "voter",
                true => "observer",
            };
            let at = broker.endpoints.first().map(|at| format!(" · {}:{}", at.host, at.port));
            let rack = broker.rack.as_ref().map(|rack| format!(" · rack {rack}"));
            let own = (node == self.own).then(|| " (this broker)".to_owned());
            let name = [Some(node.0.to_string()), own, at, rack].into_iter().flatten().collect();
            let replicas = shares.get(&node).map_or(0, |share| share.replicas.values().sum());
            BrokerRow { name, role, leads: leads[&node].clone(), replicas }
        };
        self.image.brokers().map(row).collect()
    }

    /// Partitions without a leader, and then those with fewer in-sync replicas than replicas: each with its topic and index.
    pub(super) fn unwell(&self) -> Vec<(&str, i32, &Partition)> {
        let all = self.image.topics().flat_map(|t| t.keyed().map(|(key, p)| (t.name.as_str(), key.index, p)));
        let lacks = |p: &Partition| p.leader.is_none() || p.isr.len() < p.replication_factor();
        let mut unwell: Vec<_> = all.filter(|(_, _, partition)| lacks(partition)).collect();
        unwell.sort_by_key(|(_, _, partition)| partition.leader.is_some());
        unwell
    }
}
