//! The part of the system that limited a run.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The part of the system that limited a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LimitingPart {
    /// A client quota, with which the brokers throttled the producers or consumers.
    Quota,
    /// A broker's core, CPU quota or host.
    BrokerCpu,
    /// A broker's disk.
    Disk,
    /// The followers of a broker's partitions, or the links to them.
    Replication,
    /// The link between the producers and a broker.
    Network,
    /// The requests that the producers may have in flight.
    ClientWindow,
    /// The load generator.
    Generator,
    /// The consumers read less than was produced.
    Consumers,
    /// The run reached its planned rate without a queue.
    Nothing,
    /// No measurement shows the limit.
    #[serde(other)]
    Unknown,
}

impl fmt::Display for LimitingPart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Quota => "quota",
            Self::BrokerCpu => "broker CPU",
            Self::Disk => "disk",
            Self::Replication => "replication",
            Self::Network => "network",
            Self::ClientWindow => "client window",
            Self::Generator => "generator",
            Self::Consumers => "consumers",
            Self::Nothing => "none",
            Self::Unknown => "unknown",
        })
    }
}

impl LimitingPart {
    /// Returns a phrase such as `limited by disk` or `no bottleneck`.
    pub fn phrase(self) -> String {
        match self {
            Self::Nothing => "no bottleneck".to_string(),
            Self::Unknown => "bottleneck unknown".to_string(),
            part => format!("limited by {part}"),
        }
    }
}

/// What limited a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LimitedBy {
    /// The limiting part.
    pub part: LimitingPart,
    /// The measurements that show the limit, as plain text.
    pub evidence: String,
}

impl fmt::Display for LimitedBy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.part.phrase(), self.evidence)
    }
}
