//! The number of shards of each Ringlog broker, and the advice to raise it.

use serde::{Deserialize, Serialize};

use super::json::RunReport;
use super::saturation::BUSY_SHARE;
use super::stages::CoreBusy;

/// A broker's shards, as its `/host` page describes them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BrokerShards {
    /// The broker's node ID.
    pub broker: i32,
    /// The number of shards.
    pub count: usize,
    /// What decided the count of each log directory, such as `cpus` or `disk_measured`.
    pub reasons: Vec<String>,
    /// The CPUs that would have a shard if the disks were known to be fast.
    pub spare_cpus: usize,
    /// The count, its reason and the setting that overrides it, in one line.
    pub description: String,
}

impl BrokerShards {
    /// Reads the shards from a `/host` page.
    pub(crate) fn parse(page: &str) -> Option<Self> {
        #[derive(Deserialize)]
        struct HostPage {
            node_id: i32,
            shards: BrokerShards,
        }

        let HostPage { node_id, shards } = serde_json::from_str(page).ok()?;
        Some(BrokerShards { broker: node_id, ..shards })
    }

    /// Returns one line if all brokers have the same count for the same reasons, and otherwise one for each broker.
    pub(crate) fn lines(all: &[Self]) -> Vec<String> {
        let is_like = |a: &Self, b: &Self| a.count == b.count && a.reasons == b.reasons;
        match all {
            [only] => vec![only.description.clone()],
            [first, rest @ ..] if rest.iter().all(|other| is_like(first, other)) => {
                vec![format!("each broker has {}", first.description)]
            }
            _ => all.iter().map(|one| format!("broker {} has {}", one.broker, one.description)).collect(),
        }
    }
}

impl RunReport {
    /// Advises more shards if those that fit the disk were CPU-bound while other CPUs were idle.
    pub(crate) fn shard_advice(&self) -> Option<String> {
        if self.busy_polls() || self.busy_host().is_some() {
            return None;
        }

        // As in the broker's own warning, a minority of busy shards counts as a hot partition or connection.
        let is_cpu_bound = |shards: &&BrokerShards| {
            let cores = self.cores_of(shards.broker).unwrap_or_default();
            2 * cores.iter().filter(|core| core.busy_share >= BUSY_SHARE).count() >= shards.count
        };
        let BrokerShards { broker, count, spare_cpus, .. } =
            self.broker.shards.iter().filter(|shards| shards.spare_cpus > 0).find(is_cpu_bound)?;

        Some(format!(
            "the {count} shards of broker {broker} were CPU-bound while other CPUs had none; raise server.shards, up \
             to {}",
            count.saturating_add(*spare_cpus)
        ))
    }

    fn cores_of(&self, id: i32) -> Option<&[CoreBusy]> {
        if let Some(node) = self.broker.nodes.iter().find(|node| node.id == id) {
            return Some(&node.cores);
        }

        let remote = self.remote_brokers().find(|broker| broker.id == id);
        Some(&remote.map_or(&self.broker.stages, |broker| &broker.stages).as_ref()?.cores)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::sample_distributed;

    fn shards(broker: i32, count: usize, spare_cpus: usize) -> BrokerShards {
        BrokerShards {
            broker,
            count,
            spare_cpus,
            reasons: Vec::new(),
            description: format!("{count} shards"),
        }
    }

    #[test]
    fn brokers_share_a_line_unless_their_counts_differ() {
        let lines = |count| BrokerShards::lines(&[shards(1, 4, 0), shards(2, count, 0)]);

        assert_eq!(lines(4), ["each broker has 4 shards"]);
        assert_eq!(lines(7), ["broker 1 has 4 shards", "broker 2 has 7 shards"]);
    }

    #[test]
    fn only_busy_shards_with_idle_spare_cpus_get_the_advice() {
        let (busy, skewed) = ([0.97, 0.95, 0.93, 0.6], [0.99, 0.3, 0.3, 0.2]);
        let mut report = sample_distributed::run(7).document;

        for (shares, spare_cpus, host_share, expected) in
            [(busy, 11, 0.3, true), (busy, 0, 0.3, false), (busy, 11, 0.97, false), (skewed, 11, 0.3, false)]
        {
            let stages = report.remote.as_mut().unwrap().brokers[2].stages.as_mut().unwrap();
            stages.cores = shares.map(|busy_share| CoreBusy { busy_share, ..CoreBusy::default() }).into();
            report.broker.shards = vec![shards(3, 4, spare_cpus)];
            report.hosts[1].mean.cpu_share = host_share;

            let is_advised =
                report.caveats().iter().any(|note| note.ends_with("raise server.shards, up to 15"));
            assert_eq!(is_advised, expected, "{shares:?}, {spare_cpus}, {host_share}");
        }
    }
}
