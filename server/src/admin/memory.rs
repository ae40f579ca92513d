//! Exports the limit and the use of each share of the memory plan.

use std::fmt::Write;
use std::sync::Arc;

use base::SharedBudget;
use engine::memory::MemoryPlan;
use runtime::CacheBudget;

use super::state::CoreReport;

/// The sources of the memory metrics, other than the cores' reports.
pub struct MemoryMetrics {
    /// The plan that the broker started with.
    pub plan: MemoryPlan,
    /// The budget that the shares borrow from.
    pub shared: SharedBudget,
    /// The record cache's current limit and size.
    pub cache: Arc<CacheBudget>,
}

/// A core's use of the memory plan's shares, in the order of [`MemoryPlan::shares`].
fn used(report: &CoreReport) -> [u64; 9] {
    [
        report.shard.pool_bytes.saturating_sub(report.shard.pool_bytes_free),
        report.receive_bytes as u64,
        report.response_bytes as u64,
        report.shard.compaction_map_bytes,
        report.groups.used_bytes,
        report.transactions.used_bytes,
        report.shard.producer_bytes,
        report.fetch_bytes as u64,
        report.tiering.memory_bytes,
    ]
}

impl MemoryMetrics {
    pub(super) fn render(&self, out: &mut String, reports: &[CoreReport]) {
        let sum = |value: &dyn Fn(&CoreReport) -> u64| reports.iter().map(value).sum::<u64>();
        let mut family = |name: &str, kind: &str, doc: &str, shares: &[(&str, u64)]| {
            let _ = writeln!(out, "# HELP {name} {doc}\n# TYPE {name} {kind}");
            for (share, value) in shares {
                let _ = writeln!(out, "{name}{{share=\"{share}\"}} {value}");
            }
        };
        let mut limits = self.plan.shares();
        let of_share =
            |(index, (share, _)): (usize, &(&'static str, u64))| (*share, sum(&|r| used(r)[index]));
        let mut uses: Vec<_> = limits.iter().enumerate().map(of_share).collect();
        for ((share, limit), (_, used)) in limits.iter_mut().zip(&uses) {
            *limit = match *share {
                "pool" | "tiering" => *limit,
                "groups" => sum(&|r| r.groups.limit_bytes).max(*limit),
                "transactions" => sum(&|r| r.transactions.limit_bytes).max(*limit),
                _ => (*limit).max(*used) + self.shared.free() as u64,
            };
        }
        limits.push(("cache", self.cache.limit() as u64));
        uses.push(("cache", self.cache.used() as u64));
        let doc =
            "Upper bound of each share of the memory plan, including the free memory that it may borrow.";
        family("ringlog_memory_limit_bytes", "gauge", doc, &limits);
        let doc = "Memory in use by each share. It is estimated for groups, transactions and producers.";
        family("ringlog_memory_used_bytes", "gauge", doc, &uses);
        let refusals = [
            ("groups", sum(&|r| r.groups.refusals)),
            ("transactions", sum(&|r| r.transactions.refusals)),
            ("producers", sum(&|r| r.shard.producers_refused)),
        ];
        let doc = "Requests, offsets and batches that got a retriable error because their share of memory was full.";
        family("ringlog_memory_refusals_total", "counter", doc, &refusals);
        for (name, doc, value) in [
            (
                "ringlog_memory_shared_bytes",
                "Memory that the shares may borrow together. It falls under memory pressure.",
                self.shared.size(),
            ),
            (
                "ringlog_memory_borrowed_bytes",
                "Memory that the shares have borrowed beyond their minimums.",
                self.shared.lent(),
            ),
        ] {
            let _ = writeln!(out, "# HELP {name} {doc}\n# TYPE {name} gauge\n{name} {value}");
        }
        let name = "ringlog_producer_state_fill_ratio";
        let doc = "Stored producer state of the fullest partition or shard, as a fraction of its limit.";
        let percent = reports.iter().map(|r| r.shard.producers_stored_percent).max().unwrap_or(0);
        let _ = writeln!(out, "# HELP {name} {doc}\n# TYPE {name} gauge\n{name} {}", percent as f64 / 100.0);
    }
}
