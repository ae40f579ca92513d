//! What a run's named groups mean for its totals.

use load::interval::LATENCY_NS_MAX;
use text::units;

use super::groups::GroupRow;
use crate::RunReport;

impl RunReport {
    /// The number of consumers in all groups.
    pub fn total_consumers(&self) -> u64 {
        if self.per_group.is_empty() {
            return u64::from(self.load.consumers) * u64::from(self.load.groups);
        }
        self.per_group.iter().map(|group| u64::from(group.members)).sum()
    }

    /// Names the groups whose end-to-end latency was partly calculated, if any, with the share of such samples.
    pub fn calculated_note(&self) -> Option<String> {
        let describe = |group: &GroupRow| {
            let latency = group.end_to_end_us.filter(|_| group.calculated_samples > 0)?;
            let share = units::percent(group.calculated_samples as f64 / latency.count as f64);
            let cap = if latency.max * 1e3 >= LATENCY_NS_MAX as f64 { ", capped at one hour" } else { "" };
            Some(format!("{} ({share} of samples{cap})", group.name))
        };

        let groups: Vec<String> = self.per_group.iter().filter_map(describe).collect();
        (!groups.is_empty())
            .then(|| format!("backlog latency is calculated, not measured: {}", groups.join(", ")))
    }

    /// Names the groups that the run's own consumer figures leave out, if any.
    pub fn totals_note(&self) -> Option<String> {
        let left_out = self.per_group.iter().filter(|group| !group.in_totals);
        let names: Vec<&str> = left_out.map(|group| group.name.as_str()).collect();
        (!names.is_empty()).then(|| {
            format!("the run's end-to-end latency, read throughput and lag leave out {}", names.join(", "))
        })
    }
}
