//! Consumer group lag: committed offsets compared with the high watermarks of the partition leaders.
//!
//! The coordinator computes lag on request, in small steps that yield to clients, so commits and appends do no extra
//! work. If a leader does not respond, a local in-sync replica stands in for it.
//!
//! The age of the first unread record comes from its batch header. Headers that are not in memory are read from disk
//! for at most [`LAG_COLD_READS_MAX`] partitions per request, and cached until the committed offset changes.
//! A header in the bucket is loaded in the background, so the age may be missing until a later request.
//! Records below the log start offset can no longer be consumed, so they count towards neither lag nor age.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::rc::Rc;

use base::io::{Runtime, join_all_boxed};
use base::{CoreId, NodeId, Offset, PartitionKey};
use futures_util::FutureExt;

use super::lag_report::{CommitLag, GroupLag};
use super::lag_selection::LagSelection;
use super::run::Groups;
use crate::node::context::limits::{LAG_COLD_READS_MAX, LAG_QUERY_PARTITIONS_MAX, LAG_QUERY_TIMEOUT};
use crate::node::context::peers::lag_query::{FirstUnread, LagQuery, LagResult};
use crate::node::context::peers::queues::PeerCore;
use crate::node::context::peers::rpc_message::RpcMessage;

/// Caches the first unread record's timestamp between scrapes, by partition and committed offset.
#[derive(Default, Debug)]
pub struct LagTimestampCache(HashMap<(PartitionKey, i64), FirstUnread>);

/// The queries for one leader, each with the entry of the report that receives its result.
type LeaderQueries<'a> = Vec<(LagQuery, &'a mut CommitLag)>;

impl<R: Runtime> Groups<R> {
    /// Computes the lag of the groups that this core coordinates, for each group and topic that `is_wanted` accepts.
    pub async fn group_lag(
        self: &Rc<Self>,
        cache: &mut LagTimestampCache,
        is_wanted: impl Fn(&str, &str) -> bool,
    ) -> GroupLag {
        let mut report = self.list_committed_offsets(is_wanted).await;
        let by_leader = self.plan_lag_queries(&mut report, cache).await;
        let results =
            join_all_boxed(by_leader.iter().map(|(leader, queries)| self.query_leader(*leader, queries)))
                .await;
        cache.0.clear();
        for ((query, commit), result) in by_leader.into_values().flatten().zip(results.into_iter().flatten())
        {
            let work = self.context.begin_work();
            commit.lag = match commit.share_state.take() {
                Some(snapshot) => result.offsets().map(|readable| snapshot.lag_within(readable)),
                None => result.lag,
            };
            commit.first_unread_ms = result.timestamp_ms;
            if let Some(timestamp_ms) = result.timestamp_ms {
                cache
                    .0
                    .insert((query.key, query.committed), FirstUnread { offset: result.from, timestamp_ms });
            }
            self.context.end_work(work).await;
        }
        report
    }

    /// Returns, for each partition and offset, the range of readable offsets that starts there. An entry is `None` if
    /// no in-sync replica could be queried.
    pub(in crate::node) async fn offsets_after(
        self: &Rc<Self>,
        offsets: &[(PartitionKey, Offset)],
    ) -> Vec<Option<Range<Offset>>> {
        let catalog = self.context.catalog();
        let mut by_leader: BTreeMap<NodeId, Vec<(LagQuery, usize)>> = BTreeMap::new();
        for (row, &(key, offset)) in offsets.iter().enumerate() {
            let leader = catalog.image().partition(key).and_then(|state| state.leader);
            // The timestamp is not needed here. Pass a dummy cached value, so that the leader does not read it from
            // the log.
            let query =
                LagQuery { key, committed: offset.0, cached: Some(FirstUnread { offset, timestamp_ms: 0 }) };
            by_leader.entry(leader.unwrap_or(self.context.node.id)).or_default().push((query, row));
        }
        let results =
            join_all_boxed(by_leader.iter().map(|(leader, queries)| self.query_leader(*leader, queries)))
                .await;
        let mut readable = vec![None; offsets.len()];
        for ((_, row), result) in by_leader.values().flatten().zip(results.into_iter().flatten()) {
            readable[*row] = result.offsets();
        }
        readable
    }

    /// Responds to the lag queries of a group coordinator on another broker.
    pub(in crate::node) async fn handle_lag_queries(
        self: Rc<Self>,
        from: PeerCore,
        request_id: u64,
        queries: Vec<LagQuery>,
    ) {
        let response = RpcMessage::LagResults {
            request_id,
            results: self.query_local_replicas(&queries).boxed_local().await,
        };
        self.peers.respond(from, LAG_QUERY_TIMEOUT, response.encode()).await;
    }

    /// Lists the committed offsets and share start offsets, up to the limits of one scrape, without their lag.
    async fn list_committed_offsets(&self, is_wanted: impl Fn(&str, &str) -> bool) -> GroupLag {
        let mut selection = LagSelection::default();
        let (catalog, now) = (self.context.catalog(), self.context.runtime.now().wall);
        for host in self.coordinators.partitions() {
            let work = self.context.begin_work();
            // Ignore the error of a coordinator that is still loading. A later scrape reports its groups.
            let _ = self.coordinators.inspect(host, |coordinator| {
                let shares = coordinator.share_snapshots().filter_map(|(group, key, snapshot)| {
                    let topic = catalog.image().topic_by_id(key.topic)?.name.as_str();
                    Some(((group, topic, key.index, snapshot.start_offset().0), Some(snapshot)))
                });
                let all = coordinator.committed().map(|commit| (commit, None)).chain(shares);
                let mut previous = None;
                for ((group, topic, partition, committed), snapshot) in all {
                    if !is_wanted(group, topic) {
                        continue;
                    }
                    let activity = match previous {
                        Some((name, activity)) if name == group => activity,
                        _ => coordinator.activity(group, now),
                    };
                    previous = Some((group, activity));
                    let share_state = snapshot.cloned().map(Box::new);
                    let commit =
                        CommitLag { partition, committed, share_state, lag: None, first_unread_ms: None };
                    selection.add(group, activity, topic, commit);
                }
            });
            self.context.end_work(work).await;
        }
        selection.finish()
    }

    async fn plan_lag_queries<'a>(
        &self,
        report: &'a mut GroupLag,
        cache: &LagTimestampCache,
    ) -> BTreeMap<NodeId, LeaderQueries<'a>> {
        let catalog = self.context.catalog();
        let mut by_leader: BTreeMap<NodeId, LeaderQueries<'a>> = BTreeMap::new();
        for lag in &mut report.topics {
            let Some(entry) = catalog.topic(&lag.topic) else { continue };
            for commit in &mut lag.commits {
                let work = self.context.begin_work();
                let (key, committed) =
                    (PartitionKey { topic: entry.topic.id, index: commit.partition }, commit.committed);
                let leader = catalog.image().partition(key).and_then(|state| state.leader);
                let query = LagQuery { key, committed, cached: cache.0.get(&(key, committed)).copied() };
                by_leader.entry(leader.unwrap_or(self.context.node.id)).or_default().push((query, commit));
                self.context.end_work(work).await;
            }
        }
        by_leader
    }

    /// Sends lag queries to a leader, and returns one result per query. After one request times out, the leader is
    /// not asked again, so an unresponsive leader costs only one timeout.
    async fn query_leader<T>(self: &Rc<Self>, leader: NodeId, queries: &[(LagQuery, T)]) -> Vec<LagResult> {
        let mut asks_leader = leader != self.context.node.id;
        let mut all = Vec::with_capacity(queries.len());
        for chunk in queries.chunks(LAG_QUERY_PARTITIONS_MAX) {
            let chunk: Vec<LagQuery> = chunk.iter().map(|(query, _)| *query).collect();
            let build = |request_id| RpcMessage::QueryLag { request_id, queries: chunk.clone() };
            if asks_leader
                && let Some(RpcMessage::LagResults { results, .. }) =
                    self.peers.query(leader, LAG_QUERY_TIMEOUT, build).await
                && results.len() == chunk.len()
            {
                all.extend(results);
            } else {
                asks_leader = false;
                all.extend(self.query_local_replicas(&chunk).boxed_local().await);
            }
        }
        all
    }

    /// Returns one result per query, from this broker's in-sync replicas. Other replicas would understate the lag.
    async fn query_local_replicas(self: &Rc<Self>, queries: &[LagQuery]) -> Vec<LagResult> {
        let (catalog, node) = (self.context.catalog(), &self.context.node);
        let mut by_core: BTreeMap<CoreId, Vec<usize>> = BTreeMap::new();
        for (row, query) in queries.iter().enumerate() {
            if let Some(state) =
                catalog.image().partition(query.key).filter(|state| state.isr.contains(&node.id))
            {
                by_core.entry(node.core_of(state)).or_default().push(row);
            }
        }
        let (mut all, mut cold_left) = (vec![LagResult::default(); queries.len()], LAG_COLD_READS_MAX);
        for (core, rows) in by_core {
            let hosted = rows.iter().map(|&row| queries[row]).collect();
            let work = move |groups: Rc<Self>| async move { groups.query_shard(hosted, cold_left).await };
            let (results, left) = self.context.call(self, core, work).await;
            cold_left = left;
            rows.into_iter().zip(results).for_each(|(row, result)| all[row] = result);
        }
        all
    }

    /// Runs lag queries on the core that hosts their partitions. Also returns the remaining budget of disk reads.
    async fn query_shard(&self, queries: Vec<LagQuery>, mut cold_left: usize) -> (Vec<LagResult>, usize) {
        let mut results = Vec::with_capacity(queries.len());
        for query in queries {
            let work = self.context.begin_work();
            let Ok(bounds) = self.shard.bounds(query.key) else {
                results.push(LagResult::default());
                continue;
            };
            let tiers = self.remote_reads.tiers(query.key, bounds.log_start);
            let from = Offset(query.committed).max(tiers.reported_log_start());
            let lag = bounds.high_watermark.0.saturating_sub(from.0).max(0);
            let cached = query.cached.filter(|cached| lag > 0 && cached.offset == from);
            let mut timestamp_ms = cached.map(|cached| cached.timestamp_ms);
            if lag > 0 && cached.is_none() && from < bounds.log_start {
                timestamp_ms = self.remote_reads.time_at(&tiers, from);
            } else if lag > 0 && cached.is_none() {
                let is_hot = self.shard.reader().is_in_memory(query.key, from);
                if is_hot || cold_left > 0 {
                    cold_left -= usize::from(!is_hot);
                    timestamp_ms = self.shard.reader().time_at(query.key, from).await.ok().flatten();
                }
            }
            results.push(LagResult { lag: Some(lag), from, timestamp_ms });
            self.context.end_work(work).await;
        }
        (results, cold_left)
    }
}
