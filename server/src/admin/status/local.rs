//! Builds this broker's status report. The cores only copy their figures; a worker thread merges and encodes them.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use base::io::{Runtime, join_all_boxed};
use base::{CoreId, NodeId};
use bytes::Bytes;
use coordinator::group::GroupListing;
use engine::node::limits::GROUP_SERIES_BYTES_MAX;
use engine::node::{
    ClientTraffic, GroupLag, GroupMember, LagTimestampCache, PartitionCounts, TopicLag, TopicLogs,
};
use futures_util::FutureExt;
use metadata::Image;

use super::report::{
    BrokerReport, LatencyBuckets, MemberReport, OffsetReport, PartitionLog, PartitionTiers, StatusQuery,
};
use crate::admin::health;
use crate::admin::state::{AdminState, CoreReport};
use crate::runtime::{Core, Stage, clock};

/// Latencies are rounded up to this many bits, which overstates them by at most 1/16.
const LATENCY_BITS: u32 = 5;

/// One core's share of a report.
struct CoreStatus {
    traffic: ClientTraffic,
    replicated_bytes: u64,
    logs: Vec<TopicLogs>,
    groups: Vec<GroupListing>,
    omits_groups: bool,
    members: Vec<GroupMember>,
    lag: GroupLag,
}

/// Makes core 0 respond to status queries, whether or not this broker has an admin endpoint.
pub(crate) fn install_reporter(core: &Rc<Core>, state: Arc<AdminState>) {
    let caches: Rc<[RefCell<LagTimestampCache>]> = (0..core.node.cores).map(|_| RefCell::default()).collect();
    let weak = Rc::downgrade(core);
    core.status.set_reporter(move |query| {
        let (core, state, caches) = (weak.upgrade(), state.clone(), caches.clone());
        async move {
            match (core, serde_json::from_slice(&query)) {
                (Some(core), Ok(query)) => build_report(&core, state, &caches, query).await,
                _ => Bytes::new(),
            }
        }
        .boxed_local()
    });
}

async fn build_report(
    core: &Rc<Core>,
    state: Arc<AdminState>,
    caches: &[RefCell<LagTimestampCache>],
    query: StatusQuery,
) -> Bytes {
    let mut report = BrokerReport::default();
    report.traffic.at_ms = clock::monotonic().0 / 1_000_000;
    let calls = (0..).zip(caches).map(|(id, slot)| {
        let (state, query, mut cache) = (state.clone(), query.clone(), slot.take());
        let call = core.call(CoreId(id), move |core| async move {
            state.publish(&core, core.node.slots.count(core.id));
            (core_status(&core, &query, &mut cache).await, cache)
        });
        call.map(move |(status, cache)| {
            slot.replace(cache);
            status
        })
    });
    let cores = join_all_boxed(calls).await;
    let (image, node, now_ms) = (core.catalog().image().clone(), core.node.id, clock::now().wall.0);
    let mut builder = ReportBuilder { query, image, node, now_ms, report };
    let encode = move || {
        builder.add_process(&state);
        cores.into_iter().for_each(|status| builder.add_core(status));
        Bytes::from(serde_json::to_vec(&builder.report).unwrap_or_default())
    };
    core.runtime.run_offloaded(encode).await
}

async fn core_status(core: &Core, query: &StatusQuery, cache: &mut LagTimestampCache) -> CoreStatus {
    let counters = &core.counters;
    let mut traffic = ClientTraffic {
        produced_records: counters.produce_records.get(),
        produced_bytes: counters.produce_bytes.get(),
        fetched_bytes: counters.fetch_bytes.get(),
    };
    let replicated_bytes = counters.replication_bytes_in.get();
    let mut logs = if query.group.is_none() { core.topic_logs().await } else { Vec::new() };
    if let Some(topic) = &query.topic {
        logs.retain(|logs| logs.topic == *topic);
        traffic = logs.first().map(|logs| logs.traffic).unwrap_or_default();
    }
    let ((mut groups, is_loading), mut name_bytes) = (core.groups.group_list(), 0);
    groups.retain(|listing| query.wants_group(&listing.group));
    groups.retain(|listing| {
        name_bytes += listing.group.len();
        name_bytes <= GROUP_SERIES_BYTES_MAX
    });
    let members = query.group.as_ref().map(|group| core.groups.members(group)).unwrap_or_default();
    let lag = core
        .groups
        .group_lag(cache, |group, topic| query.wants_group(group) && query.wants_topic(topic))
        .await;
    let omits_groups = is_loading || name_bytes > GROUP_SERIES_BYTES_MAX || lag.omitted > 0;
    CoreStatus { traffic, replicated_bytes, logs, groups, omits_groups, members, lag }
}

struct ReportBuilder {
    query: StatusQuery,
    image: Image,
    node: NodeId,
    now_ms: i64,
    report: BrokerReport,
}

impl ReportBuilder {
    fn add_process(&mut self, state: &AdminState) {
        let (mut cores, report) = (state.read(), &mut self.report);
        // Clear the per-replica partition counts, because the pages count each unhealthy partition once, from the
        // metadata.
        cores.iter_mut().for_each(|core| core.partitions = PartitionCounts::default());
        let health = health::of(state.log_dirs(), &cores);
        report.version = crate::VERSION.to_owned();
        report.faults = health.faults.lines().map(str::to_owned).collect();
        report.warnings =
            health.warnings.lines().map(|line| line.trim_start_matches("warning: ").to_owned()).collect();
        report.connections = cores.iter().map(|core| core.connections).sum();
        report.disk_free_bytes = cores.iter().map(|core| core.shard.disk_bytes_free).min().unwrap_or(0);
        report.traffic.produce_latency = latency_buckets(&cores, Stage::ProduceTotal);
        report.traffic.fetch_latency = latency_buckets(&cores, Stage::FetchTotal);
    }

    fn add_core(&mut self, core: CoreStatus) {
        let traffic = &mut self.report.traffic;
        traffic.produced_records += core.traffic.produced_records;
        traffic.produced_bytes += core.traffic.produced_bytes;
        traffic.fetched_bytes += core.traffic.fetched_bytes;
        traffic.replicated_bytes += core.replicated_bytes;
        self.report.omits_groups |= core.omits_groups;
        core.logs.into_iter().for_each(|logs| self.add_logs(logs));
        for listing in core.groups {
            let group = self.report.groups.entry(listing.group).or_default();
            (group.state, group.protocol) = (listing.state.to_owned(), listing.group_type.to_owned());
        }
        core.lag.topics.into_iter().for_each(|lag| self.add_lag(lag));
        if let Some(group) = self.query.group.as_ref().and_then(|name| self.report.groups.get_mut(name)) {
            for GroupMember { id, client_id, host, partitions } in core.members {
                group.members.push(MemberReport { id, client_id, host, partitions });
            }
        }
    }

    fn add_logs(&mut self, logs: TopicLogs) {
        let Some(topic) = self.image.topic(&logs.topic) else { return };
        let totals = self.report.topics.entry(logs.topic).or_default();
        for (index, log) in logs.logs {
            totals.bytes += log.bytes;
            if topic.partitions.get(index as usize).is_none_or(|state| state.leader != Some(self.node)) {
                continue;
            }
            totals.led += 1;
            totals.records += (log.end.0 - log.start.0).max(0).unsigned_abs();
            if self.query.topic.is_some() {
                let log = PartitionLog { start: log.start.0, high_watermark: log.end.0, bytes: log.bytes };
                self.report.partitions.insert(index, log);
            }
        }
        for (index, tier) in logs.tiers {
            totals.remote_bytes += tier.remote_bytes;
            totals.upload_lag_bytes += tier.upload_lag.bytes;
            totals.upload_lag_seconds = totals.upload_lag_seconds.max(tier.upload_lag.seconds);
            if self.query.topic.is_some() {
                let tiers = PartitionTiers {
                    local_start: tier.local_start.0,
                    remote: (!tier.remote.is_empty()).then(|| (tier.remote.start.0, tier.remote.end.0 - 1)),
                    remote_bytes: tier.remote_bytes,
                    upload_lag_bytes: tier.upload_lag.bytes,
                    upload_lag_seconds: tier.upload_lag.seconds,
                };
                self.report.tiers.insert(index, tiers);
            }
        }
    }

    fn add_lag(&mut self, lag: TopicLag) {
        let Some(group) = self.report.groups.get_mut(&lag.group) else { return };
        group.partitions += lag.commits.len();
        group.unknown += lag.unknown();
        group.lag = group.lag.saturating_add(lag.total());
        group.age_ms = group.age_ms.max(lag.age_ms(self.now_ms));
        if self.query.group.is_some() {
            let offsets = lag.commits.iter().map(|commit| OffsetReport {
                partition: commit.partition,
                committed: commit.committed,
                lag: commit.lag,
                age_ms: commit.age_ms(self.now_ms),
            });
            group.offsets.insert(lag.topic, offsets.collect());
        }
    }
}

pub(in crate::admin) fn latency_buckets(cores: &[CoreReport], stage: Stage) -> LatencyBuckets {
    let mut buckets = LatencyBuckets::new();
    for core in cores {
        let mut recorded = core.histograms.stages[stage as usize].buckets().iter().copied().peekable();
        while let Some((nanos, count)) = recorded.next() {
            let micros = nanos.div_ceil(1000).max(1);
            let bound = micros.next_multiple_of(1 << (micros.ilog2() + 1).saturating_sub(LATENCY_BITS));
            let total = buckets.entry(bound).or_default();
            *total += count;

            // The recorded buckets ascend, so those under the same bound need no further look-up.
            while let Some((_, count)) = recorded.next_if(|&(nanos, _)| nanos <= bound * 1000) {
                *total += count;
            }
        }
    }
    buckets
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latencies_of_all_cores_are_merged_and_rounded_up() {
        let (mut core, mut live) = (CoreReport::default(), engine::node::Histograms::default());
        for nanos in [500, 999, 1_001, 1_000_000, 1_010_000] {
            live.stages[Stage::ProduceTotal as usize].record(nanos).unwrap();
        }
        core.histograms.copy_from(&live);
        let buckets = latency_buckets(&[core.clone(), core], Stage::ProduceTotal);
        assert_eq!(buckets, LatencyBuckets::from([(1, 4), (2, 2), (1024, 4)]));
    }
}
