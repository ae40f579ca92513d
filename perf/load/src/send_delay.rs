//! Measures for how long the generator itself delays records.

use std::ops::Range;

use hdrhistogram::Histogram;

use super::interval::{LATENCY_NS_MAX, latency_histogram};

/// The send delays of one generator thread.
#[derive(Debug, Default)]
pub(super) struct SendDelays {
    /// Nanoseconds, with one sample per record.
    pub(super) samples: Option<Histogram<u64>>,
    /// The latest period in which the thread could have sent a request but did not.
    stall: Range<u64>,
}

impl SendDelays {
    /// Records a request with `records` measured records. It was ready at `ready_ns`, and the cluster could accept it
    /// from `free_ns` on.
    pub(super) fn record(&mut self, ready_ns: u64, free_ns: u64, now_ns: u64, records: u64) {
        let from_ns = ready_ns.max(free_ns);
        let own_ns = now_ns.saturating_sub(from_ns);
        // The first requests after a stall fill the connection. The rest then seem to wait for the cluster, although
        // the stall delayed them too.
        let inherited_ns = self.stall.end.saturating_sub(ready_ns.max(self.stall.start));
        if own_ns > inherited_ns {
            self.stall = from_ns..now_ns;
        }
        if records > 0 {
            let samples = self.samples.get_or_insert_with(latency_histogram);
            let delay_ns = own_ns.max(inherited_ns).min(LATENCY_NS_MAX);
            samples.record_n(delay_ns, records).expect("the histogram grows as needed");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stall_delays_queued_requests_but_waiting_for_the_cluster_does_not() {
        let mut delays = SendDelays::default();
        for (ready, free, now, delay) in
            [(0, 90, 92, 2), (100, 95, 600, 500), (200, 610, 611, 400), (700, 900, 901, 1)]
        {
            delays.record(ready, free, now, 3);
            assert_eq!(delays.samples.take().map(|samples| (samples.max(), samples.len())), Some((delay, 3)));
        }
    }
}
