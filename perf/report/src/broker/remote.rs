//! The cluster of a run with `--brokers` or `--broker-hosts`.

use serde::{Deserialize, Serialize};

use super::observed::ObservedBroker;
use super::topic::TopicDurability;

/// A cluster other than the benchmark's default local brokers.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct RemoteCluster {
    /// The cluster id from Metadata.
    pub cluster_id: Option<String>,
    /// A copy of the report's `topic`.
    pub topic: TopicDurability,
    /// A copy of the report's `brokers`.
    pub brokers: Vec<ObservedBroker>,
    /// Notes on cluster information that could not be obtained.
    pub notes: Vec<String>,
}
