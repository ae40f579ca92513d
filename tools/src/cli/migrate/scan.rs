//! Reads the committed records of one partition, without joining a group.

use std::ops::Range;
use std::slice::from_ref;
use std::time::Duration;

use anyhow::ensure;
use base::record::{BatchHeader, Record, Records, crc_matches, payload};
use client::metadata::{NamedPartition, TopicInfo};
use client::retry::Retry;
use client::{ClientError, granted, refused};
use commands::cluster::Cluster;
use metadata::config::PLAIN_BYTES_MAX;
use wire::list_offsets::{EARLIEST, LATEST};
use wire::{ErrorCode, List, fetch};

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
    topic: &'a mut TopicInfo,
    partition: NamedPartition,
    /// Whether the last offsets may have no batch. Before KAFKA-17076, compaction could remove a log's last batch.
    pub(super) may_have_empty_tail: bool,
    empty_fetches: u32,
}

impl<'a> PartitionScanner<'a> {
    pub(super) fn new(
        cluster: &'a mut Cluster,
        topic: &'a mut TopicInfo,
        index: i32,
    ) -> PartitionScanner<'a> {
        let partition = (topic.name.clone(), index);
        PartitionScanner { cluster, topic, partition, may_have_empty_tail: false, empty_fetches: 0 }
    }

    /// Returns the offsets from the log start offset to the last stable offset.
    pub(super) fn committed_range(&mut self) -> anyhow::Result<Range<i64>> {
        let start = self.list_offset(EARLIEST, READ_COMMITTED)?;
        let end = self.list_offset(LATEST, READ_COMMITTED)?;
        Ok(start..end)
    }

    pub(super) fn high_watermark(&mut self) -> anyhow::Result<i64> {
        self.list_offset(LATEST, READ_UNCOMMITTED)
    }

    fn list_offset(&mut self, timestamp: i64, isolation_level: i8) -> anyhow::Result<i64> {
        self.cluster.isolation_level = isolation_level;
        self.with_retries(|scanner| {
            let offsets = scanner.cluster.offsets(
                from_ref(&*scanner.topic),
                from_ref(&scanner.partition),
                timestamp,
            )?;
            Ok(offsets.of(&scanner.partition)?)
        })
    }

    /// Visits the records of one fetch from the start of `unread`, and advances that start.
    pub(super) fn read(
        &mut self,
        unread: &mut Range<i64>,
        mut visit: impl FnMut(&Record<'_>) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let Err(error) = self.with_retries(|scanner| scanner.fetch(unread, &mut visit)) else {
            return Ok(());
        };

        // Retention may have deleted the next records since the scan began.
        if let Some(ClientError::Refused { code: ErrorCode::OffsetOutOfRange, .. }) =
            error.downcast_ref::<ClientError>()
        {
            let start = self.list_offset(EARLIEST, READ_COMMITTED)?;
            if start > unread.start {
                unread.start = start;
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
                *self.topic = topic;
            }
        }
    }

    fn fetch(
        &mut self,
        unread: &mut Range<i64>,
        visit: &mut impl FnMut(&Record<'_>) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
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
                visit_batches(bytes, aborted, unread, visit)?;
            }
        }

        self.empty_fetches = if is_tail_empty { self.empty_fetches + 1 } else { 0 };
        if self.may_have_empty_tail && self.empty_fetches >= EMPTY_TAIL_FETCHES {
            eprintln!(
                "warning: {}/{partition} returns no records from offset {fetch_offset} to {}; treating them as compacted",
                self.topic.name, unread.end
            );
            unread.start = unread.end;
        }

        // A throttled fetch or a slow tiered read returns nothing, and is retried.
        if unread.start == fetch_offset {
            let detail = Some("the leader returned no records".to_owned());
            return Err(refused(operation, ErrorCode::RequestTimedOut, detail).into());
        }
        Ok(())
    }
}

fn visit_batches(
    mut bytes: &[u8],
    mut aborted: AbortedTransactionFilter,
    unread: &mut Range<i64>,
    visit: &mut impl FnMut(&Record<'_>) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    while let Some(header) = BatchHeader::peek(bytes) {
        let offset = header.base_offset().0;
        ensure!(header.magic() == 2, "the records at offset {offset} have a format from before Kafka 0.11");
        // A response can end with a partial batch.
        let Some((batch, rest)) = header.total_bytes().and_then(|total| bytes.split_at_checked(total)) else {
            break;
        };
        ensure!(crc_matches(batch), "the batch at offset {offset} has a wrong checksum");

        if aborted.lets_through(header, batch) && header.record_count() > 0 {
            let records = payload(batch, PLAIN_BYTES_MAX)?;
            for record in Records::of(header, &records) {
                let record = record?;
                if unread.contains(&record.offset.0) {
                    visit(&record)?;
                }
            }
        }

        unread.start = unread.start.max(header.next_offset().0);
        bytes = rest;
    }
    Ok(())
}
