//! Advises more shards for a broker that was CPU-bound.

use super::saturation::BUSY_SHARE;
use crate::RunReport;
use crate::broker::shards::BrokerShards;
use crate::broker::stages::CoreBusy;

impl RunReport {
    /// Advises more shards if those that fit the disk were CPU-bound while other CPUs were idle.
    pub fn shard_advice(&self) -> Option<String> {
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
        Some(&self.observed(id)?.stages.as_ref()?.cores)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample::distributed;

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
    fn only_busy_shards_with_idle_spare_cpus_get_the_advice() {
        let (busy, skewed) = ([0.97, 0.95, 0.93, 0.6], [0.99, 0.3, 0.3, 0.2]);
        let mut report = distributed::run(7).document;

        for (shares, spare_cpus, host_share, expected) in
            [(busy, 11, 0.3, true), (busy, 0, 0.3, false), (busy, 11, 0.97, false), (skewed, 11, 0.3, false)]
        {
            let stages = report.brokers[2].stages.as_mut().unwrap();
            stages.cores = shares.map(|busy_share| CoreBusy { busy_share, ..CoreBusy::default() }).into();
            report.broker.shards = vec![shards(3, 4, spare_cpus)];
            report.hosts[1].mean.cpu_share = host_share;

            let is_advised =
                report.caveats().iter().any(|note| note.ends_with("raise server.shards, up to 15"));
            assert_eq!(is_advised, expected, "{shares:?}, {spare_cpus}, {host_share}");
        }
    }
}
