//! Reads the committed records of one partition, without joining a group.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::ops::Range;
use std::slice::from_ref;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Context;
use client::metadata::{NamedPartition, TopicInfo};
use client::retry::Retry;
use client::{ClientError, granted, refused};
use commands::cluster::Cluster;
use wire::list_offsets::{EARLIEST, LATEST};
use wire::{ErrorCode, List, fetch};

use super::batches::BatchDecoder;
use super::log::{LogEntry, PartitionLog};
use crate::cli::aborted::AbortedTransactionFilter;

const READ_UNCOMMITTED: i8 = 0;
const READ_COMMITTED: i8 = 1;
const FETCH_BYTES: i32 = 4 << 20;

/// How long a request is retried, for example during a leader election.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);

/// The number of consecutive empty responses after which the rest of a compacted partition counts as removed.
const EMPTY_TAIL_FETCHES: u32 = 3;

/// A reader of one partition that follows its leader.
pub(super) struct PartitionScanner<'a> {
    cluster: &'a mut Cluster,
    /// Names the cluster in errors.
    side: &'static str,
    topic: TopicInfo,
    partition: NamedPartition,
    /// Whether the last offsets may have no batch. Before KAFKA-17076, compaction could remove a log's last batch.
    pub(super) may_have_empty_tail: bool,
    empty_fetches: u32,
    pub(super) decoder: BatchDecoder,
    /// Whether retention has deleted records that were about to be read.
    pub(super) has_skipped: bool,
    bytes_read: &'a AtomicU64,
}

/// A partition that does not exist is `None`, and counts as empty.
impl PartitionLog for RefCell<Option<PartitionScanner<'_>>> {
    fn committed_range(&self) -> anyhow::Result<Range<i64>> {
        let Some(scanner) = &mut *self.borrow_mut() else { return Ok(0..0) };

        let start = scanner.list_offset(EARLIEST, READ_COMMITTED).context(scanner.side)?;
        let end = scanner.list_offset(LATEST, READ_COMMITTED).context(scanner.side)?;
        Ok(start..end)
    }

    fn read(&self, unread: &mut Range<i64>, entries: &mut VecDeque<LogEntry>) -> anyhow::Result<()> {
        let mut scanner = self.borrow_mut();
        let scanner = scanner.as_mut().expect("an empty log is not read");
        scanner.read(unread, entries).context(scanner.side)
    }
}

impl<'a> PartitionScanner<'a> {
    /// Returns `None` if the topic has no such partition.
    pub(super) fn new(
        (cluster, side): (&'a mut Cluster, &'static str),
        topic: &TopicInfo,
        index: i32,
        bytes_read: &'a AtomicU64,
    ) -> Option<PartitionScanner<'a>> {
        let at = topic.partitions.binary_search_by_key(&index, |partition| partition.index).ok()?;
        let partitions = vec![topic.partitions[at].clone()];

        Some(PartitionScanner {
            cluster,
            side,
            topic: TopicInfo { name: topic.name.clone(), partitions, ..*topic },
            partition: (topic.name.clone(), index),
            may_have_empty_tail: false,
            empty_fetches: 0,
            decoder: BatchDecoder::default(),
            has_skipped: false,
            bytes_read,
        })
    }

    pub(super) fn high_watermark(&mut self) -> anyhow::Result<i64> {
        self.list_offset(LATEST, READ_UNCOMMITTED).context(self.side)
    }

    fn list_offset(&mut self, timestamp: i64, isolation_level: i8) -> anyhow::Result<i64> {
        self.cluster.isolation_level = isolation_level;
        self.with_retries(|scanner| {
            let offsets =
                scanner.cluster.offsets(from_ref(&scanner.topic), from_ref(&scanner.partition), timestamp)?;
            Ok(offsets.of(&scanner.partition)?)
        })
    }

    fn read(&mut self, unread: &mut Range<i64>, entries: &mut VecDeque<LogEntry>) -> anyhow::Result<()> {
        let Err(error) = self.with_retries(|scanner| scanner.fetch(unread, entries)) else {
            return Ok(());
        };

        // Retention may have deleted the next records since the scan began.
        if let Some(ClientError::Refused { code: ErrorCode::OffsetOutOfRange, .. }) =
            error.downcast_ref::<ClientError>()
        {
            let start = self.list_offset(EARLIEST, READ_COMMITTED)?;
            if start > unread.start {
                (unread.start, self.has_skipped) = (start, true);
                return Ok(());
            }
        }
        Err(error)
    }

    fn with_retries<T>(
        &mut self,
        mut request: impl FnMut(&mut Self) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let retry = Retry::within(RETRY_TIMEOUT);
        loop {
            let error = match request(self) {
                Ok(result) => return Ok(result),
                Err(error) => error,
            };
            if !error.downcast_ref::<ClientError>().is_some_and(ClientError::is_retriable) || !retry.wait() {
                return Err(error);
            }

            self.cluster.forget(self.topic.leader_of(self.partition.1));
            // If the refresh fails, the next attempt reports the outage.
            let refreshed = self.cluster.topics(Some(from_ref(&self.partition.0))).unwrap_or_default();
            if let Some(topic) = refreshed.into_iter().find(|topic| topic.id == self.topic.id) {
                self.topic = topic;
            }
        }
    }

    fn fetch(&mut self, unread: &mut Range<i64>, entries: &mut VecDeque<LogEntry>) -> anyhow::Result<()> {
        let (partition, fetch_offset) = (self.partition.1, unread.start);
        let partitions = [fetch::Partition {
            partition,
            fetch_offset,
            partition_max_bytes: FETCH_BYTES,
            ..fetch::Partition::default()
        }];
        let topics = [fetch::Topic {
            topic: &self.topic.name,
            topic_id: self.topic.id,
            partitions: List::of(&partitions),
        }];
        let request = fetch::Request {
            max_wait_ms: 500,
            min_bytes: 1,
            max_bytes: FETCH_BYTES,
            isolation_level: READ_COMMITTED,
            topics: List::of(&topics),
            ..fetch::Request::default()
        };

        let operation = format!("fetch from offset {fetch_offset}");
        let response: fetch::Response<'_> =
            self.cluster.node(self.topic.leader_of(partition))?.call(&request)?;
        granted(operation.as_str(), response.error_code, None)?;

        let mut is_tail_empty = false;
        for topic in response.responses.iter() {
            for data in topic.partitions {
                granted(operation.as_str(), data.error_code, None)?;
                let bytes = data.records.as_bytes().unwrap_or_default();
                is_tail_empty = bytes.is_empty()
                    && response.throttle_time_ms == 0
                    && data.last_stable_offset >= unread.end;

                let aborted = AbortedTransactionFilter::of(data.aborted_transactions);
                self.decoder.decode(bytes, aborted, unread, entries)?;
                self.bytes_read.fetch_add(bytes.len() as u64, Ordering::Relaxed);
            }
        }

        self.empty_fetches = if is_tail_empty { self.empty_fetches + 1 } else { 0 };
        if self.may_have_empty_tail && self.empty_fetches >= EMPTY_TAIL_FETCHES {
            eprintln!(
                "warning: {}/{partition} returns no records from offset {fetch_offset} to {}; treating them as compacted",
                self.topic.name, unread.end
            );
            (unread.start, self.empty_fetches) = (unread.end, 0);
        }

        // A throttled fetch or a slow tiered read returns nothing, and is retried.
        if unread.start == fetch_offset {
            let detail = Some("the leader returned no records".to_owned());
            return Err(refused(operation, ErrorCode::RequestTimedOut, detail).into());
        }
        Ok(())
    }
}
