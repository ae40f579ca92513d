//! Consumer group lag: committed offsets compared with the high watermarks of partitions on any core.
//!
//! Lag is computed when metrics are scraped, in small steps that yield to requests, so commits and appends do no extra
//! work. The age of the first unread record comes from its batch header. Headers that are not in memory are read from
//! disk for at most [`LAG_COLD_READS_MAX`] partitions per scrape, and cached until the committed offset changes.
//!
//! Records below the log start offset can no longer be consumed, so they count towards neither lag nor age.

use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;

use super::run::Groups;
use crate::base::{CoreId, Offset, PartitionKey};
use crate::io::Runtime;
use crate::node::limits::{
    GROUP_SERIES_BYTES_MAX, GROUP_SERIES_MAX, LAG_COLD_READS_MAX, LAG_QUERY_PARTITIONS_MAX,
};

/// A group's committed offset and lag in one partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CommitLag {
    /// The group.
    pub group: String,
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The offset of the next record that the group reads.
    pub committed: i64,
    /// The number of unread offsets, or `None` if the partition was deleted or is not led by this broker.
    pub lag: Option<i64>,
    /// The timestamp of the first unread record in Unix milliseconds, or `None` if there is none or it is unknown.
    pub first_unread_ms: Option<i64>,
}

/// The lag of the groups that one core coordinates.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct GroupLag {
    /// The committed offsets, limited by [`GROUP_SERIES_MAX`] and [`GROUP_SERIES_BYTES_MAX`].
    pub commits: Vec<CommitLag>,
    /// The number of committed offsets omitted because of those limits.
    pub omitted: u64,
}

/// Caches the first unread record's timestamp between scrapes, by partition and committed offset.
#[derive(Default, Debug)]
pub struct LagTimestampCache(HashMap<(PartitionKey, i64), FirstUnread>);

/// The first record that a group has not read.
#[derive(Clone, Copy, Debug)]
struct FirstUnread {
    offset: Offset,
    /// The record's timestamp in Unix milliseconds.
    timestamp_ms: i64,
}

/// A lag query for the core that hosts a partition.
#[derive(Clone, Copy)]
struct LagQuery {
    row: usize,
    key: PartitionKey,
    committed: i64,
    cached: Option<FirstUnread>,
}

/// The result of a [`LagQuery`].
struct LagResult {
    lag: Option<i64>,
    unread: Option<FirstUnread>,
}

impl<R: Runtime> Groups<R> {
    /// Computes the lag of the groups that this core coordinates.
    pub async fn group_lag(self: &Rc<Self>, cache: &mut LagTimestampCache) -> GroupLag {
        let mut report = self.list_committed_offsets().await;
        let mut by_core: BTreeMap<u16, Vec<LagQuery>> = BTreeMap::new();
        for (nth, commits) in report.commits.chunks(LAG_QUERY_PARTITIONS_MAX).enumerate() {
            let work = self.context.begin_work();
            let catalog = self.context.catalog();
            for (row, commit) in (nth * LAG_QUERY_PARTITIONS_MAX..).zip(commits) {
                let Some(entry) = catalog.topic(&commit.topic) else { continue };
                let partition = usize::try_from(commit.partition).ok();
                let Some(state) = partition.and_then(|p| entry.topic.partitions.get(p)) else { continue };
                let key = PartitionKey { topic: entry.topic.id, index: commit.partition };
                let committed = commit.committed;
                let cached = cache.0.get(&(key, committed)).copied();
                let owner = self.context.node.core_of(state).0;
                by_core.entry(owner).or_default().push(LagQuery { row, key, committed, cached });
            }
            drop(catalog);
            self.context.end_work(work).await;
        }
        cache.0.clear();
        let mut cold_left = LAG_COLD_READS_MAX;
        for (core, queries) in by_core {
            for chunk in queries.chunks(LAG_QUERY_PARTITIONS_MAX) {
                let chunk: Vec<LagQuery> = chunk.to_vec();
                let rows: Vec<LagQuery> = chunk.clone();
                let work = move |groups: Rc<Self>| async move { groups.query_lag(chunk, cold_left).await };
                let (results, left) = self.context.call(self, CoreId(core), work).await;
                cold_left = left;
                for (query, result) in rows.into_iter().zip(results) {
                    let commit = &mut report.commits[query.row];
                    (commit.lag, commit.first_unread_ms) =
                        (result.lag, result.unread.map(|unread| unread.timestamp_ms));
                    if let Some(unread) = result.unread {
                        cache.0.insert((query.key, query.committed), unread);
                    }
                }
            }
        }
        report
    }

    /// Lists the committed offsets, up to the limits of one scrape, without their lag.
    async fn list_committed_offsets(&self) -> GroupLag {
        let mut report = GroupLag::default();
        let mut bytes = 0;
        for host in self.coordinators.partitions() {
            let work = self.context.begin_work();
            // A coordinator that is still loading is reported in a later scrape.
            let _ = self.coordinators.inspect(host, |coordinator| {
                let before = report.commits.len();
                for (group, topic, partition, committed) in coordinator.committed() {
                    bytes += group.len() + topic.len();
                    if report.commits.len() >= GROUP_SERIES_MAX || bytes > GROUP_SERIES_BYTES_MAX {
                        break;
                    }
                    let (group, topic) = (group.to_owned(), topic.to_owned());
                    report.commits.push(CommitLag {
                        group,
                        topic,
                        partition,
                        committed,
                        lag: None,
                        first_unread_ms: None,
                    });
                }
                let listed = report.commits.len() - before;
                report.omitted += (coordinator.committed_count() - listed) as u64;
            });
            self.context.end_work(work).await;
        }
        report
    }

    /// Runs lag queries on the core that hosts their partitions. Also returns the remaining budget of disk reads.
    async fn query_lag(
        self: &Rc<Self>,
        queries: Vec<LagQuery>,
        mut cold_left: usize,
    ) -> (Vec<LagResult>, usize) {
        let mut results = Vec::with_capacity(queries.len());
        for query in queries {
            let work = self.context.begin_work();
            let Ok(bounds) = self.shard.bounds(query.key) else {
                results.push(LagResult { lag: None, unread: None });
                continue;
            };
            let from = Offset(query.committed).max(bounds.log_start);
            let lag = bounds.high_watermark.0.saturating_sub(from.0).max(0);
            let mut unread = query.cached.filter(|cached| lag > 0 && cached.offset == from);
            if lag > 0 && unread.is_none() {
                let is_hot = self.shard.reader().is_in_memory(query.key, from);
                if is_hot || cold_left > 0 {
                    cold_left -= usize::from(!is_hot);
                    let timestamp_ms = self.shard.reader().time_at(query.key, from).await.ok().flatten();
                    unread = timestamp_ms.map(|timestamp_ms| FirstUnread { offset: from, timestamp_ms });
                }
            }
            results.push(LagResult { lag: Some(lag), unread });
            self.context.end_work(work).await;
        }
        (results, cold_left)
    }
}
