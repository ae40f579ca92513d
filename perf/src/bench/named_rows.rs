//! Converts measurements into the report's rows for named groups and named topics.

use load::Outcome;
use load::named_stats::NamedStats;
use load::plan::Plan;
use report::RunReport;
use report::latency::figures::{Percentiles, Rates};
use report::traffic::groups::{GroupRow, TopicProduce, TopicRow};
use report::traffic::tail::ConsumerLag;

/// Replaces the report's rows for named groups and named topics.
pub(super) fn fill(report: &mut RunReport, outcome: &Outcome, plan: &Plan) {
    let Some(stats) = &outcome.named else {
        report.per_group.clear();
        report.per_topic.clear();
        return;
    };

    let rows = RowBuilder { stats, outcome, plan };
    report.per_group = (0..plan.named_groups.len()).filter_map(|index| rows.group(index)).collect();
    let topics = plan.named_topics().enumerate();
    report.per_topic = topics.filter_map(|(key, (index, name))| rows.topic(key, index, name)).collect();
}

struct RowBuilder<'a> {
    stats: &'a NamedStats,
    outcome: &'a Outcome,
    plan: &'a Plan,
}

impl RowBuilder<'_> {
    fn group(&self, index: usize) -> Option<GroupRow> {
        let group = &self.plan.named_groups[index];
        let stats = self.stats.groups.get(index)?;
        let found = self.outcome.group_findings.get(&index).copied().unwrap_or_default();
        let is_checked = self.outcome.checked && self.outcome.all_slices && found.unchecked == 0;

        Some(GroupRow {
            name: group.name.clone()?,
            protocol: group.protocol(),
            members: group.members as u32,
            topics: group.topics.clone(),
            in_totals: self.plan.is_in_totals(group),
            throughput_read: self.rates(stats.counts.records_out, stats.counts.bytes_out),
            end_to_end_us: Percentiles::of(stats.latency.end_to_end.as_ref()),
            calculated_samples: stats.calculated_samples,
            lag: self.lag(Some(index), &self.plan.topic_keys(index)),
            rebalance_s: stats.rebalance_time().as_secs_f64(),
            rebalance_pauses: stats.rebalance_pauses,
            restarts: stats.restarts,
            lost: (is_checked || found.lost > 0).then_some(found.lost),
            redelivered: found.redelivered,
        })
    }

    fn topic(&self, key: usize, index: usize, name: &str) -> Option<TopicRow> {
        let stats = self.stats.topics.get(key)?;
        let groups = &self.plan.named_groups;
        let readers: Vec<usize> =
            (0..groups.len()).filter(|group| self.plan.subscribes(&groups[*group], index)).collect();

        let lag = if groups.is_empty() {
            self.lag(None, &[key])
        } else {
            readers
                .iter()
                .filter_map(|group| self.lag(Some(*group), &[key]))
                .max_by_key(|lag| lag.max_records)
        };
        let rebalance_times =
            readers.iter().filter_map(|group| Some(self.stats.groups.get(*group)?.rebalance_time()));

        Some(TopicRow {
            name: name.to_owned(),
            partitions: self.plan.partition_count(index) as u32,
            throughput: self.rates(stats.counts.records_in, stats.counts.bytes_in),
            produce: TopicProduce { response_us: Percentiles::of(stats.latency.produce_response.as_ref()) },
            end_to_end_us: Percentiles::of(stats.latency.end_to_end.as_ref()),
            lag,
            rebalance_s: rebalance_times.max().map(|time| time.as_secs_f64()),
        })
    }

    fn rates(&self, records: u64, bytes: u64) -> Rates {
        Rates::of(records, bytes, self.outcome.measured.wall)
    }

    /// Like the run's own lag, this needs concurrent consumers and the counts of all workers.
    fn lag(&self, group: Option<usize>, topic_keys: &[usize]) -> Option<ConsumerLag> {
        self.outcome.start_backlog?;
        let points = self.stats.lag(self.plan, group, topic_keys, self.outcome.measured.wall);
        Some(ConsumerLag::from_points(points))
    }
}
