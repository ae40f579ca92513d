//! Turns a host's samples into rates.

use std::collections::BTreeMap;

use report::host::usage::{BrokerProcessUsage, HostInterval, HostRates, HostRole, HostUsage, rounded};

use super::counters::{DiskCounters, HostCounters, InterfaceCounters};
use super::devices::HostDevices;
use crate::host::cpu::worst_steal;

/// CPU time advances in ticks of 10 ms, so shorter intervals would show mostly rounding errors.
const INTERVAL_S_MIN: f64 = 0.5;

/// One host's samples since the start of the measurement.
#[derive(Debug, Default)]
pub(super) struct HostHistory {
    pub(super) devices: HostDevices,
    pub(super) samples: Vec<HostCounters>,
}

impl HostHistory {
    pub(super) fn push(&mut self, mut sample: HostCounters) {
        sample.disks.retain(|name, _| self.devices.disks.contains(name));
        sample.interfaces.retain(|name, _| self.devices.interfaces.contains(name));
        if matches!(&self.samples[..], [_, .., last] if sample.uptime_s - last.uptime_s < INTERVAL_S_MIN) {
            self.samples.pop();
        }
        self.samples.push(sample);
    }

    /// Drops the samples after the one that is nearest to the end of a measurement of `wall_s` seconds.
    pub(super) fn truncate(&mut self, wall_s: f64) {
        while let [first, .., previous, last] = &self.samples[..]
            && f64::midpoint(previous.uptime_s, last.uptime_s) > first.uptime_s + wall_s
        {
            self.samples.pop();
        }
    }

    /// Returns `None` until two samples span some time.
    pub(super) fn usage(&self, host: &str, role: HostRole) -> Option<HostUsage> {
        let (first, last) = (self.samples.first()?, self.samples.last()?);
        let timeline = self.samples.windows(2).filter_map(|pair| {
            Some(HostInterval {
                start_s: rounded(pair[0].uptime_s - first.uptime_s),
                length_s: rounded(pair[1].uptime_s - pair[0].uptime_s),
                rates: self.rates(&pair[0], &pair[1])?,
            })
        });
        Some(HostUsage {
            host: host.to_string(),
            role,
            cpus: last.cpus.len(),
            disks: self.devices.disks.iter().cloned().collect(),
            interfaces: self.devices.interfaces.iter().cloned().collect(),
            window_s: rounded(last.uptime_s - first.uptime_s),
            mean: self.rates(first, last)?,
            broker_process: self.process(),
            timeline: timeline.collect(),
        })
    }

    fn process(&self) -> Option<BrokerProcessUsage> {
        let readings: Vec<_> = self.samples.iter().map(|sample| sample.process).collect::<Option<_>>()?;
        Some(BrokerProcessUsage {
            cpu_seconds: rounded(readings.last()?.cpu_seconds - readings.first()?.cpu_seconds).max(0.0),
            cpus_available: self.devices.cpus_in_use.len(),
            rss_bytes: readings.iter().map(|reading| reading.rss_bytes).max()?,
        })
    }

    fn rates(&self, start: &HostCounters, end: &HostCounters) -> Option<HostRates> {
        let seconds = Some(end.uptime_s - start.uptime_s).filter(|seconds| *seconds > 0.0)?;
        let (mut busy, mut steal) = (Vec::new(), Vec::new());
        for (cpu, before) in &start.cpus {
            let Some(times) = end.cpus.get(cpu).and_then(|after| after.since(before)) else { continue };
            busy.push(times.busy / times.total());
            if self.devices.cpus_in_use.contains(cpu) {
                steal.push(times.stolen / times.total());
            }
        }
        let per_s = |amount: f64| rounded(amount / seconds);
        let disks = |of: fn(&DiskCounters) -> f64| increases(&start.disks, &end.disks, of);
        let disk_rate = |of| disks(of).reduce(|a, b| a + b).map(per_s);
        let network_rate = |of: fn(&InterfaceCounters) -> f64| {
            increases(&start.interfaces, &end.interfaces, of).reduce(|a, b| a + b).map(per_s)
        };
        Some(HostRates {
            busiest_cpu_share: rounded(busy.iter().copied().reduce(f64::max)?),
            cpu_share: rounded(busy.iter().sum::<f64>() / busy.len() as f64),
            steal_share: rounded(worst_steal(steal)),
            disk_write_mb_per_s: disk_rate(|disk| disk.written_bytes / 1e6),
            disk_read_mb_per_s: disk_rate(|disk| disk.read_bytes / 1e6),
            disk_iops: disk_rate(|disk| disk.requests),
            disk_busy_share: disks(|disk| disk.busy_s).reduce(f64::max).map(|busy| per_s(busy).min(1.0)),
            network_in_mb_per_s: network_rate(|interface| interface.received_bytes / 1e6),
            network_out_mb_per_s: network_rate(|interface| interface.sent_bytes / 1e6),
        })
    }
}

/// The increase of a counter for each device. Omits a device that was removed or whose counter was reset.
fn increases<T>(
    start: &BTreeMap<String, T>,
    end: &BTreeMap<String, T>,
    of: fn(&T) -> f64,
) -> impl Iterator<Item = f64> {
    let changes = start.iter().filter_map(move |(name, before)| Some(of(end.get(name)?) - of(before)));
    changes.filter(|change| *change >= 0.0)
}
