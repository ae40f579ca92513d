//! The report sections for a local cluster: the cost of replication and the effect of a failover.

use serde::{Deserialize, Serialize};

use crate::latency::figures::{Percentiles, Rates};
use crate::run::data::Arrivals;

/// A cluster of local brokers on one machine.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Cluster {
    /// The number of brokers.
    pub brokers: u32,
    /// The replication factor.
    pub replicas: u32,
    /// Number of CPUs that the brokers and the load generator shared.
    pub cpus: u32,
    /// The cost of replication, or `None` if nothing was replicated or no baseline was run.
    pub replication: Option<Replication>,
}

/// Compares the same load on the same brokers with one replica and with several.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Replication {
    /// The cost of replication, as a fraction of the median response time in an open loop, or of the throughput in a
    /// closed loop. Negative if the replicated run was better.
    pub share: Option<f64>,
    /// The results with one replica.
    pub without: ReplicationRun,
    /// The results with all replicas.
    pub with: ReplicationRun,
}

/// The results of one side of the replication comparison.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct ReplicationRun {
    /// Acknowledged throughput.
    pub throughput: Rates,
    /// Latency from the scheduled send to the acknowledgement.
    pub response_us: Option<Percentiles>,
}

impl Replication {
    /// Computes the cost of replication from the two sides.
    pub fn of(arrivals: Arrivals, without: ReplicationRun, with: ReplicationRun) -> Replication {
        let median = |side: &ReplicationRun| side.response_us.and_then(|us| us.p50);
        let (less, more) = match arrivals {
            Arrivals::Closed { .. } => (Some(with.throughput.mb_per_s), Some(without.throughput.mb_per_s)),
            Arrivals::Fixed { .. } | Arrivals::Poisson { .. } => (median(&without), median(&with)),
        };
        let share = less.zip(more).filter(|(_, more)| *more > 0.0).map(|(less, more)| 1.0 - less / more);
        Replication { share, without, with }
    }
}

/// The effect of partitions losing their leader under load.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Failover {
    /// The number of partitions that lost their leader.
    pub partitions: u32,
    /// The longest response time caused by the failover, measured from the scheduled send.
    pub pause_ms: f64,
    /// Number of acknowledged records missing in the final read-back, or `None` if there was no read-back.
    pub lost: Option<u64>,
    /// The first broker that this run killed, if any.
    pub killed: Option<KilledBroker>,
}

/// A broker that was killed.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct KilledBroker {
    /// The broker's node ID.
    pub node: i32,
    /// Number of partitions that the broker led.
    pub led: u32,
    /// Time of the kill, in seconds from the start of the measurement.
    pub after_s: f64,
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::sample;

    fn side(bytes: u64, p50: f64) -> ReplicationRun {
        let response_us =
            sample::run(7).document.produce.response_us.map(|us| Percentiles { p50: Some(p50), ..us });
        ReplicationRun { throughput: Rates::of(bytes / 1_000, bytes, Duration::from_secs(1)), response_us }
    }

    #[test]
    fn replication_cost_uses_latency_in_open_loops_and_throughput_in_closed_loops() {
        let (without, with) = (side(100_000_000, 300.0), side(80_000_000, 400.0));
        let share = |arrivals| Replication::of(arrivals, without, with).share.expect("a share");
        assert!((share(Arrivals::Fixed { records_per_s: 5.0 }) - 0.25).abs() < 1e-9);
        assert!((share(Arrivals::Closed { depth: 5 }) - 0.2).abs() < 1e-9);
    }
}
