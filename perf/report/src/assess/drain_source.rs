//! Infers whether the brokers read a drained backlog from memory or from disk.

use crate::RunReport;
use crate::host::disk::DiskUse;
use crate::traffic::drain::{BacklogDrain, BacklogSource};

impl RunReport {
    /// Infers the drain's source from the disk activity that the report already contains.
    pub fn infer_drain_source(&mut self) {
        let Some((drain, rates)) = self.drain.zip(self.catch_up.filter(|rates| rates.bytes > 0)) else {
            return;
        };

        let stored_bytes = rates.bytes as f64 / self.compression_ratio.unwrap_or(1.0);
        let read_bytes = self.disk_read_bytes(drain.start_s, drain.start_s + rates.wall_s);
        let disk_read_ratio = read_bytes.map(|bytes| bytes / stored_bytes);

        self.drain =
            Some(BacklogDrain { disk_read_ratio, source: disk_read_ratio.map(BacklogSource::of), ..drain });
    }

    /// Returns an upper bound on the brokers' disk reads in a period, or `None` unless all of them were monitored.
    fn disk_read_bytes(&self, from_s: f64, until_s: f64) -> Option<f64> {
        let overlaps = |start_s: f64, length_s: f64| start_s < until_s && start_s + length_s > from_s;

        // The device's counters include other programs, and those of the process cover the whole measurement.
        let of_disk = |disk: &DiskUse| {
            let outside = disk.intervals.iter().filter(|one| !overlaps(one.start_s, one.length_s));
            let device = disk.total.read_bytes.saturating_sub(outside.map(|one| one.work.read_bytes).sum());
            device.min(disk.broker_read_bytes.unwrap_or(u64::MAX)) as f64
        };
        if let Some(disk) = &self.disk {
            return Some(of_disk(disk));
        }

        let brokers = self.brokers.len();
        let sum_of_all = |bytes: Vec<f64>| (bytes.len() >= brokers.max(1)).then(|| bytes.iter().sum::<f64>());
        let reported = self.brokers.iter().filter_map(|broker| broker.disk.as_ref().map(of_disk));
        let sampled =
            self.broker_hosts().filter(|host| host.covers(self.throughput.wall_s)).filter_map(|host| {
                let inside = host.timeline.iter().filter(|one| overlaps(one.start_s, one.length_s));
                inside
                    .filter_map(|one| Some(one.rates.disk_read_mb_per_s? * 1e6 * one.length_s))
                    .reduce(|a, b| a + b)
            });
        [reported.collect(), sampled.collect()].into_iter().filter_map(sum_of_all).reduce(f64::min)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::BacklogSource::{Disk, Memory, Mixed};
    use super::*;
    use crate::broker::observed::ObservedBroker;
    use crate::latency::figures::Rates;
    use crate::sample;

    /// A drain of 1,000 bytes from 10 s to 12 s, on a disk that reads only in one second.
    fn report(second: usize, device_bytes: u64, broker_bytes: u64) -> RunReport {
        let mut report = sample::with_drain(sample::run(7)).document;
        report.catch_up = Some(Rates::of(1, 1_000, Duration::from_secs(2)));
        report.compression_ratio = None;

        let disk = report.disk.as_mut().unwrap();
        disk.intervals.iter_mut().for_each(|interval| interval.work.read_bytes = 0);
        disk.intervals[second].work.read_bytes = device_bytes;
        (disk.total.read_bytes, disk.broker_read_bytes) = (device_bytes, Some(broker_bytes));
        report
    }

    fn source(mut report: RunReport) -> Option<BacklogSource> {
        report.infer_drain_source();
        report.drain.unwrap().source
    }

    #[test]
    fn the_source_follows_from_the_brokers_disk_reads_during_the_drain() {
        assert_eq!(source(report(11, 1_000, 1_000)), Some(Disk));
        assert_eq!(source(report(11, 500, 500)), Some(Mixed));
        assert_eq!(source(RunReport { compression_ratio: Some(2.0), ..report(11, 500, 500) }), Some(Disk));
        assert_eq!(source(report(11, 1_000, 50)), Some(Memory), "another program read");
        assert_eq!(source(report(5, 1_000, 1_000)), Some(Memory), "the broker read before the drain");
    }

    #[test]
    fn the_source_is_unknown_unless_every_broker_was_monitored() {
        let mut report = report(11, 500, 500);
        let monitored = ObservedBroker { disk: report.disk.take(), ..ObservedBroker::default() };
        assert_eq!(source(report.clone()), None);

        for (second, expected) in [(monitored.clone(), Some(Disk)), (ObservedBroker::default(), None)] {
            report.brokers = vec![monitored.clone(), second];
            assert_eq!(source(report.clone()), expected);
        }
    }
}
