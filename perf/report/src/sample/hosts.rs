//! Synthetic usage figures of three broker hosts and two client hosts.

use crate::host::usage::{BrokerProcessUsage, HostInterval, HostRates, HostRole, HostUsage, rounded};

/// The hosts of a run that replicates `mb_per_s` three times for `seconds`.
pub fn hosts(seconds: usize, mb_per_s: f64) -> Vec<HostUsage> {
    let host = |(index, name): (usize, &str)| {
        let is_broker = name.starts_with("broker");
        let (network, disk) = if is_broker { (mb_per_s, 1.1 * mb_per_s) } else { (mb_per_s / 2.0, 0.0) };
        let rates = |level: f64| HostRates {
            cpu_share: rounded(level * (0.3 - 0.05 * index as f64)),
            busiest_cpu_share: rounded(level * (0.6 - 0.08 * index as f64)),
            steal_share: 0.0,
            disk_write_mb_per_s: Some(rounded(level * disk)),
            disk_read_mb_per_s: Some(0.0),
            disk_iops: Some(rounded(level * disk * 60.0)),
            disk_busy_share: Some(rounded((level * disk / 200.0).min(1.0))),
            network_in_mb_per_s: Some(rounded(level * network)),
            network_out_mb_per_s: Some(rounded(level * network)),
        };
        let interval = |second: usize| HostInterval {
            start_s: second as f64,
            length_s: 1.0,
            rates: rates(0.95 + 0.01 * ((second + 3 * index) * 7 % 11) as f64),
        };
        let cpu_seconds = rounded(30.0 * rates(1.0).cpu_share * seconds as f64);
        HostUsage {
            host: name.to_string(),
            role: if is_broker { HostRole::Broker } else { HostRole::Client },
            cpus: 32,
            disks: vec!["nvme1n1".to_string(), "nvme2n1".to_string()],
            interfaces: vec!["ens5".to_string()],
            window_s: seconds as f64,
            mean: rates(1.0),
            broker_process: is_broker.then_some(BrokerProcessUsage {
                cpu_seconds,
                cpus_available: 32,
                rss_bytes: 2 << 30,
            }),
            timeline: (0..seconds).map(interval).collect(),
        }
    };
    ["broker1", "broker2", "broker3", "client0", "client1"].into_iter().enumerate().map(host).collect()
}
