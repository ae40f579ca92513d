//! The number of shards of each Ringlog broker.

use serde::{Deserialize, Serialize};

/// A broker's shards, as its `/host` page describes them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
// That page omits `broker`.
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
    pub fn parse(page: &str) -> Option<Self> {
        #[derive(Deserialize)]
        struct HostPage {
            node_id: i32,
            shards: BrokerShards,
        }

        let HostPage { node_id, shards } = serde_json::from_str(page).ok()?;
        Some(BrokerShards { broker: node_id, ..shards })
    }

    /// Returns one line if all brokers have the same count for the same reasons, and otherwise one for each broker.
    pub fn lines(all: &[Self]) -> Vec<String> {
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

#[cfg(test)]
mod tests {
    use super::*;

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
    fn the_host_page_names_its_broker_outside_the_shards() {
        let page = r#"{"node_id": 3, "shards": {"count": 2, "reasons": ["cpus"], "spare_cpus": 0, "description": "2"}}"#;
        assert_eq!(BrokerShards::parse(page).map(|shards| (shards.broker, shards.count)), Some((3, 2)));
    }

    #[test]
    fn brokers_share_a_line_unless_their_counts_differ() {
        let lines = |count| BrokerShards::lines(&[shards(1, 4, 0), shards(2, count, 0)]);

        assert_eq!(lines(4), ["each broker has 4 shards"]);
        assert_eq!(lines(7), ["broker 1 has 4 shards", "broker 2 has 7 shards"]);
    }
}
