//! Blocking appends to and reads from the control topic, a single-partition topic through which workers coordinate.

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use base::record::{BatchBuilder, BatchHeader, Codec, Records, payload};
use client::connection_config::ConnectionConfig;
use client::setup::{TopicSpec, await_topic, create_topics, delete_topics, view_topic};
use client::{Client, ClientError};
use uuid::Uuid;
use wire::{ErrorCode, List, fetch, produce};

use super::roster::ControlRecord;
use crate::LoadError;
use crate::clock::wall_ms;
use crate::plan::Plan;

/// The request timeout. It is short enough for a worker to find a new leader before the other workers consider that
/// worker lost.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The maximum size of a fetch and of a decompressed batch. The largest control record, which has an offset per
/// partition, is below 1 MiB.
const BYTES_MAX: usize = 16 << 20;

#[derive(Debug)]
pub(super) struct ControlTopic {
    name: String,
    id: Uuid,
    brokers: Vec<String>,
    access: ConnectionConfig,
    /// The connection to the partition's leader. It is dropped after any error, so that the next request looks up the
    /// leader again.
    leader: Option<Client>,
    position: i64,
}

impl ControlTopic {
    /// Creates the topic unless another worker has done so.
    pub(super) fn open(
        client: &mut Client,
        plan: &Plan,
        name: String,
        stop: &AtomicBool,
    ) -> Result<ControlTopic, ClientError> {
        let spec = TopicSpec { partitions: 1, replication: plan.replication, configs: &[] };
        match create_topics(client, std::slice::from_ref(&name), spec, Some(stop), &mut Vec::new()) {
            Ok(()) | Err(ClientError::Refused { code: ErrorCode::TopicAlreadyExists, .. }) => {}
            Err(error) => return Err(error),
        }
        let view = await_topic(client, &name, Some(1))?;
        let brokers = plan.brokers.iter().cloned().chain(view.nodes.into_values()).collect();
        Ok(ControlTopic {
            name,
            id: view.id,
            brokers,
            access: plan.access.clone(),
            leader: None,
            position: 0,
        })
    }

    pub(super) fn delete(&self) -> Result<(), ClientError> {
        delete_topics(
            &mut Client::connect_any(&self.brokers, &self.access)?,
            std::slice::from_ref(&self.name),
        )
    }

    pub(super) fn append(&mut self, record: &ControlRecord) -> Result<(), LoadError> {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.push(wall_ms(), None, Some(&serde_json::to_vec(record).map_err(std::io::Error::from)?), &[]);
        let batch = builder.finish();
        let mut leader = self.take_leader()?;
        let partitions = [produce::PartitionData { index: 0, records: wire::Records::copied(&batch) }];
        let topics = [produce::TopicData {
            name: &self.name,
            topic_id: self.id,
            partition_data: List::of(&partitions),
        }];
        let timeout_ms = REQUEST_TIMEOUT.as_millis() as i32;
        let request =
            produce::Request { acks: -1, timeout_ms, topic_data: List::of(&topics), transactional_id: None };
        let response: produce::Response<'_> = leader.call(&request)?;
        for partition in response.responses.iter().flat_map(|topic| topic.partition_responses.iter()) {
            self.check(partition.error_code)?;
        }
        self.leader = Some(leader);
        Ok(())
    }

    /// Returns the control records that are available now, without waiting for more.
    pub(super) fn read(&mut self) -> Result<Vec<ControlRecord>, LoadError> {
        let mut leader = self.take_leader()?;
        let max_bytes = BYTES_MAX as i32;
        let partitions = [fetch::Partition {
            fetch_offset: self.position,
            partition_max_bytes: max_bytes,
            ..fetch::Partition::default()
        }];
        let topics =
            [fetch::Topic { topic: &self.name, topic_id: self.id, partitions: List::of(&partitions) }];
        let request = fetch::Request {
            max_wait_ms: 0,
            max_bytes,
            topics: List::of(&topics),
            ..fetch::Request::default()
        };
        let response: fetch::Response<'_> = leader.call(&request)?;
        self.check(response.error_code)?;
        let mut records = Vec::new();
        for partition in response.responses.iter().flat_map(|topic| topic.partitions.iter()) {
            self.check(partition.error_code)?;
            let Some(bytes) = partition.records.as_bytes() else { continue };
            self.position = decode(bytes, self.position, &mut records).ok_or_else(|| {
                LoadError::Workers(format!(
                    "topic {} has an unreadable record; run the same version on all workers",
                    self.name
                ))
            })?;
        }
        self.leader = Some(leader);
        Ok(records)
    }

    fn take_leader(&mut self) -> Result<Client, LoadError> {
        if let Some(leader) = self.leader.take() {
            return Ok(leader);
        }
        let view = view_topic(&mut Client::connect_any(&self.brokers, &self.access)?, &self.name)?;
        let address = view.as_ref().and_then(|view| view.nodes.get(view.leaders.first()?));
        let address = address.ok_or_else(|| self.refused(ErrorCode::LeaderNotAvailable))?;
        let mut leader = Client::connect(address, &self.access)?;
        leader.set_patience(REQUEST_TIMEOUT)?;
        Ok(leader)
    }

    fn check(&self, code: ErrorCode) -> Result<(), ClientError> {
        if code.is_err() { Err(self.refused(code)) } else { Ok(()) }
    }

    fn refused(&self, code: ErrorCode) -> ClientError {
        ClientError::Refused {
            what: format!("cannot coordinate workers through topic {}", self.name),
            code,
            detail: None,
        }
    }
}

/// Decodes the complete batches from `position` on, and returns the next position.
fn decode(mut bytes: &[u8], mut position: i64, records: &mut Vec<ControlRecord>) -> Option<i64> {
    while let Some(header) = BatchHeader::peek(bytes)
        && let Some((batch, rest)) = bytes.split_at_checked(header.total_bytes()?)
    {
        bytes = rest;
        for record in Records::of(header, &payload(batch, BYTES_MAX).ok()?) {
            let record = record.ok()?;
            if record.offset.0 >= position {
                records.push(serde_json::from_slice(record.value?).ok()?);
            }
        }
        position = position.max(header.next_offset().0);
    }
    Some(position)
}
