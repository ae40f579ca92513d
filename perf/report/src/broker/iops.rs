//! Advice for a broker whose disk allows too few operations for its number of shards.

use client::admin;
use serde::{Deserialize, Serialize};

/// The broker's default never goes below this count because of a slow disk, so neither does the advice.
const SHARDS_MIN: u64 = 4;

/// A disk whose known IOPS limit is below what the commits of its shards need.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct IopsShortage {
    /// The disk's limit.
    pub limit: u64,
    /// The IOPS that the shards on that disk need.
    pub needed: u64,
    /// The number of shards in the whole broker.
    pub shards: u64,
    /// The number of log directories, each of which needs a shard.
    pub log_dirs: u64,
    /// The `server.shards` that the broker advises, if it exports that metric.
    pub shards_advised: Option<u64>,
}

impl IopsShortage {
    /// The worst shortage on a `/metrics` page, if there is one.
    pub fn parse(page: &str) -> Option<Self> {
        let series = |wanted: &'static str| admin::samples(page).filter(move |(name, ..)| *name == wanted);
        let dirs = || series("ringlog_log_dir_iops_needed");
        let (shards, log_dirs) = (series("ringlog_log_dir_info").count() as u64, dirs().count() as u64);
        let shards_advised = series("ringlog_shards_advised").next().map(|(.., count)| count as u64);

        Self::worst(dirs().filter_map(|(_, dir, needed)| {
            let limits = series("ringlog_log_dir_iops_limit").filter(|(_, labels, limit)| {
                labels.starts_with(dir) && admin::label(labels, "io") != Some("read") && *limit > 0.0
            });
            let limit = limits.map(|(.., limit)| limit as u64).min()?;
            Some(Self { limit, needed: needed as u64, shards, log_dirs, shards_advised })
        }))
    }

    /// The disk that allows the fewest shards, among those whose limit is too low.
    pub fn worst(disks: impl Iterator<Item = Self>) -> Option<Self> {
        disks.filter(|disk| disk.limit < disk.needed).min_by_key(|disk| disk.shards_max())
    }

    /// The highest `server.shards` that suits the limit, or the lowest advisable one.
    pub fn shards_max(self) -> u64 {
        if let Some(advised) = self.shards_advised {
            return advised;
        }

        let fitting = self.shards.saturating_mul(self.limit) / self.needed.max(1);
        // Shards are divided evenly, and a remainder could land on this disk.
        (fitting - fitting % self.log_dirs.max(1)).max(self.log_dirs).max(SHARDS_MIN)
    }

    /// Describes the shortage and what to set.
    pub fn advice(self) -> String {
        let Self { limit, needed, shards, .. } = self;
        let fewer = match self.shards_max() {
            max if max < shards => format!("set server.shards={max}, or "),
            _ => String::new(),
        };
        format!(
            "commits may wait for the disk's limit of {limit} IOPS with server.shards at {shards}; {fewer}provision \
             {needed} IOPS and raise disk.max_iops or the cgroup's limit to match"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn advice(shards: usize, write: u64, total: u64) -> Option<String> {
        let limits = [("read", 1), ("write", write), ("total", total)]
            .map(|(io, limit)| format!("ringlog_log_dir_iops_limit{{log_dir=\"/a\",io=\"{io}\"}} {limit}\n"));
        let needed = format!("ringlog_log_dir_iops_needed{{log_dir=\"/a\"}} {}\n", shards * 750);
        let page = [limits.concat(), needed, "ringlog_log_dir_info 1\n".repeat(shards)].concat();
        IopsShortage::parse(&page).map(IopsShortage::advice)
    }

    #[test]
    fn the_count_that_the_broker_advises_replaces_the_estimate() {
        let disk = "ringlog_log_dir_iops_limit{log_dir=\"/a\",io=\"total\"} 1500\n\
                    ringlog_log_dir_iops_needed{log_dir=\"/a\"} 3000\n";
        let page = [
            disk,
            &disk.replace("/a", "/b"),
            &"ringlog_log_dir_info 1\n".repeat(8),
            "ringlog_shards_advised 8\n",
        ];

        let advice = IopsShortage::parse(&page.concat()).unwrap().advice();
        assert!(advice.contains("at 8; provision 3000 IOPS"), "{advice}");
    }

    #[test]
    fn advice_follows_the_lowest_limit_on_writes() {
        assert_eq!([advice(96, 0, 0), advice(4, 0, 3_000)], [None, None]);
        assert!(advice(48, 0, 12_000).unwrap().contains("set server.shards=16, or provision 36000 IOPS"));
        assert!(advice(48, 4_000, 12_000).unwrap().contains("server.shards=5,"));
        assert!(advice(48, 0, 1_500).unwrap().contains("server.shards=4,"));
        assert!(advice(1, 100, 0).unwrap().contains("; provision 750 IOPS"));
    }
}
