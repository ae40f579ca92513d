//! The offset commits of a streams group's members, with and without a transaction.
//!
//! The offset of an aborted transaction must never become visible.

use std::time::Duration;

use sim_machine::random::Random;
use wire::{
    ErrorCode, Message, Reader, end_txn, find_coordinator, init_producer_id, offset_commit, offset_fetch,
    txn_offset_commit,
};

use super::brokers::Brokers;
use super::transactor::{TIMEOUT_MS, coordinator};
use crate::run::topic::CheckResult;

pub(super) const GROUP: &str = "app";
pub(super) const SOURCE: &str = "t0";

/// The version of the transactional requests, with which every transaction has its own producer epoch (KIP-890).
const TXN_VERSION: i16 = 5;

/// Only transactions that will be aborted write this offset. All other commits write 0.
const ABORTED_OFFSET: i64 = 1;

const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// One member's commit for one source partition. The member ID is also the transactional ID.
pub(super) struct StreamsCommit<'a> {
    pub(super) brokers: &'a Brokers,
    pub(super) group_coordinator: usize,
    pub(super) member_id: &'a str,
    pub(super) member_epoch: i32,
    pub(super) partition: i32,
}

impl StreamsCommit<'_> {
    pub(super) async fn send(&self, random: &mut Random) -> Result<ErrorCode, String> {
        const VERSION: i16 = 9;
        let partitions =
            vec![offset_commit::Partition { partition_index: self.partition, ..Default::default() }];
        let request = offset_commit::Request {
            group_id: GROUP,
            member_id: self.member_id,
            generation_id_or_member_epoch: self.member_epoch,
            topics: vec![offset_commit::Topic { name: SOURCE, partitions, ..Default::default() }],
            ..Default::default()
        };
        let Some(body) = self.brokers.request(self.group_coordinator, (VERSION, &request), random).await
        else {
            return Ok(ErrorCode::RequestTimedOut);
        };
        let response =
            offset_commit::Response::decode(VERSION, &mut Reader::new(&body)).map_err(|e| e.to_string())?;
        let result = response.topics.first().and_then(|topic| topic.partitions.first());
        Ok(result.ok_or("the OffsetCommit response lacks the partition")?.error_code)
    }

    /// Commits the offset in a transaction, and leaves no transaction open. Returns the same error codes as
    /// [`StreamsCommit::send`].
    pub(super) async fn send_in_transaction(&self, random: &mut Random) -> Result<ErrorCode, String> {
        let Some(producer) = self.init_producer(random).await else { return Ok(ErrorCode::RequestTimedOut) };
        let aborts = random.coin();
        let code = self.add_offset(producer, if aborts { ABORTED_OFFSET } else { 0 }, random).await?;
        if code == ErrorCode::None && self.end(producer, !aborts, random).await == Some(ErrorCode::None) {
            self.brokers.story.borrow_mut().streams_transactions += 1;
        }
        // InitProducerId waits for the transaction's markers, or aborts the transaction if it is still open.
        while self.init_producer(random).await.is_none() {
            self.brokers.world.sleep(RETRY_BACKOFF).await;
        }
        self.check_visible_offset(random).await?;
        Ok(match code {
            ErrorCode::IllegalGeneration => ErrorCode::StaleMemberEpoch,
            // An InitProducerId request that timed out can take effect later and fence the producer.
            ErrorCode::InvalidProducerEpoch | ErrorCode::InvalidProducerIdMapping => {
                ErrorCode::RequestTimedOut
            }
            code => code,
        })
    }

    async fn init_producer(&self, random: &mut Random) -> Option<(i64, i16)> {
        let request = init_producer_id::Request {
            transactional_id: Some(self.member_id),
            transaction_timeout_ms: TIMEOUT_MS,
            ..Default::default()
        };
        let body = self.call_transaction_coordinator(&request, random).await?;
        let response = init_producer_id::Response::decode(TXN_VERSION, &mut Reader::new(&body)).ok()?;
        (response.error_code == ErrorCode::None).then_some((response.producer_id, response.producer_epoch))
    }

    async fn add_offset(
        &self,
        (producer_id, producer_epoch): (i64, i16),
        committed_offset: i64,
        random: &mut Random,
    ) -> Result<ErrorCode, String> {
        let partitions = vec![txn_offset_commit::Partition {
            partition_index: self.partition,
            committed_offset,
            ..Default::default()
        }];
        let request = txn_offset_commit::Request {
            transactional_id: self.member_id,
            group_id: GROUP,
            producer_id,
            producer_epoch,
            member_id: self.member_id,
            generation_id: self.member_epoch,
            topics: vec![txn_offset_commit::Topic { name: SOURCE, partitions, ..Default::default() }],
            ..Default::default()
        };
        let Some(body) = self.brokers.request(self.group_coordinator, (TXN_VERSION, &request), random).await
        else {
            return Ok(ErrorCode::RequestTimedOut);
        };
        let response = txn_offset_commit::Response::decode(TXN_VERSION, &mut Reader::new(&body))
            .map_err(|e| e.to_string())?;
        let result = response.topics.first().and_then(|topic| topic.partitions.first());
        Ok(result.ok_or("the TxnOffsetCommit response lacks the partition")?.error_code)
    }

    async fn end(
        &self,
        (producer_id, producer_epoch): (i64, i16),
        committed: bool,
        random: &mut Random,
    ) -> Option<ErrorCode> {
        let request =
            end_txn::Request { transactional_id: self.member_id, producer_id, producer_epoch, committed };
        let body = self.call_transaction_coordinator(&request, random).await?;
        Some(end_txn::Response::decode(TXN_VERSION, &mut Reader::new(&body)).ok()?.error_code)
    }

    async fn call_transaction_coordinator<'m>(
        &self,
        request: &impl Message<'m>,
        random: &mut Random,
    ) -> Option<Vec<u8>> {
        let broker =
            coordinator(self.brokers, (find_coordinator::KEY_TRANSACTION, self.member_id), random).await?;
        self.brokers.request(broker, (TXN_VERSION, request), random).await
    }

    async fn check_visible_offset(&self, random: &mut Random) -> CheckResult {
        const VERSION: i16 = 7;
        let request = offset_fetch::Request { group_id: GROUP, topics: None, ..Default::default() };
        let Some(body) = self.brokers.request(self.group_coordinator, (VERSION, &request), random).await
        else {
            return Ok(());
        };
        let response =
            offset_fetch::Response::decode(VERSION, &mut Reader::new(&body)).map_err(|e| e.to_string())?;
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let aborted = partitions.find(|partition| partition.committed_offset == ABORTED_OFFSET);
        aborted.map_or(Ok(()), |partition| Err(format!("an aborted offset is visible: {partition:?}")))
    }
}
