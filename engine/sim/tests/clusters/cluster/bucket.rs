//! Clusters whose brokers share a simulated bucket.

use sim::bucket::SimBucket;

use super::Cluster;

impl Cluster {
    /// Starts a cluster in which the first `founders` machines are the initial voters, and every machine has the same
    /// bucket. `settings` override [`sim::bucket::BUCKET_SETTINGS`].
    pub(crate) fn with_bucket(
        seed: u64,
        (founders, machines): (usize, usize),
        settings: &[(&'static str, &'static str)],
    ) -> Cluster {
        let mut cluster = Cluster::unstarted(seed, founders, vec![2; machines], 1, settings);
        cluster.buckets.fill(Some(SimBucket::new(seed, cluster.universe.machine(0))));
        cluster.start_all();
        cluster
    }

    /// Returns the bucket of the first machine that has one.
    pub(crate) fn bucket(&self) -> SimBucket {
        self.buckets.iter().flatten().next().expect("a machine has a bucket").clone()
    }
}
