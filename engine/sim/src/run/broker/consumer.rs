//! Simulated consumers. Each reads some partitions from a random offset for a while, in a fetch session (KIP-227).

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use base::{Offset, PartitionKey, TopicId};
use sim_machine::random::Random;
use uuid::Uuid;
use wire::{ErrorCode, List, Message, Reader, delete_records as deletion, fetch, list_offsets};

use super::clients::Clients;
use super::partition::{Partition, Presence};
use super::topics::Topics;
use crate::node::Connection;
use crate::run::topic::CheckResult;

/// The Fetch request version that the consumers use. This version identifies topics by ID.
const VERSION: i16 = 16;

/// The maximum number of partitions per consumer.
const PLACES_MAX: u64 = 8;

/// The maximum number of fetches per consumer.
const FETCHES_MAX: u64 = 12;

/// The session epochs that open a fetch session (`FULL`) and close it (`LAST`).
const FULL: i32 = 0;
const LAST: i32 = -1;

/// A partition that the consumer reads.
struct FollowedPartition {
    partition: Rc<Partition>,
    position: i64,
    high_watermark: i64,
}

/// A consumer's positions and the state of its fetch session.
struct Session {
    id: i32,
    epoch: i32,
    followed: BTreeMap<PartitionKey, FollowedPartition>,
    /// The partitions whose position has changed since the last request.
    changed: BTreeSet<PartitionKey>,
    /// The partitions to remove from the session.
    forgotten: Vec<PartitionKey>,
}

/// Runs one short-lived consumer.
pub(super) async fn consume(clients: Rc<Clients>, topics: Rc<Topics>, draw: u64) -> CheckResult {
    let random = &mut Random::new(draw);
    let mut connection = clients.connect();
    let mut session = Session {
        id: 0,
        epoch: FULL,
        followed: BTreeMap::new(),
        changed: BTreeSet::new(),
        forgotten: Vec::new(),
    };
    for partition in topics.draw(random, PLACES_MAX) {
        if random.within(0..4) == 0 && !look_at_end(&clients, &mut connection, &partition).await? {
            return Ok(());
        }
        let (start, end) = partition.ledger.borrow().known();
        let position =
            if random.coin() { end } else { start + random.within(0..(end - start) as u64 + 1) as i64 };
        session.changed.insert(partition.key);
        session.followed.insert(partition.key, FollowedPartition { partition, position, high_watermark: 0 });
    }
    for _ in 0..random.within(1..FETCHES_MAX) {
        let (wait_ms, bytes) = ([0, 5, 500][random.index(3)], random.within(1..200_000) as i32);
        let Some(body) = session.fetch(&clients, &mut connection, wait_ms, bytes).await else {
            return Ok(());
        };
        session.hear(&clients, &body)?;
        if session.followed.is_empty() {
            break;
        }
    }
    if session.id != 0 && random.coin() {
        session.epoch = LAST;
        session.changed.clear();
        let Some(_) = session.fetch(&clients, &mut connection, 0, 1).await else { return Ok(()) };
    }
    connection.close();
    Ok(())
}

/// Looks up the log end offset, as for `auto.offset.reset=latest`, and checks that it is not below any offset seen so
/// far. Returns false if the lookup fails.
async fn look_at_end(
    clients: &Clients,
    connection: &mut Connection,
    partition: &Partition,
) -> Result<bool, String> {
    let (_, known) = partition.ledger.borrow().known();
    match partition.offset_at(clients, connection, list_offsets::LATEST).await {
        Ok(end)
            if end < known && partition.presence.get() == Presence::There && !partition.is_given_up.get() =>
        {
            Err(partition.told(&format!("it ends at {end}, and {known} was seen")))
        }
        Ok(_) => Ok(true),
        // The topic may have been deleted, or the broker may have stopped.
        Err(_) => Ok(false),
    }
}

impl Session {
    async fn fetch(
        &mut self,
        clients: &Clients,
        connection: &mut Connection,
        max_wait_ms: i32,
        max_bytes: i32,
    ) -> Option<Vec<u8>> {
        let mut wanted: BTreeMap<Uuid, Vec<fetch::Partition>> = BTreeMap::new();
        for key in std::mem::take(&mut self.changed) {
            let Some(followed) = self.followed.get(&key) else { continue };
            wanted.entry(key.topic.0).or_default().push(fetch::Partition {
                partition: key.index,
                fetch_offset: followed.position,
                partition_max_bytes: max_bytes,
                ..fetch::Partition::default()
            });
        }
        let topics: Vec<fetch::Topic<'_>> = wanted
            .iter()
            .map(|(&topic_id, partitions)| fetch::Topic {
                topic_id,
                partitions: List::of(partitions),
                ..fetch::Topic::default()
            })
            .collect();
        let indexes: Vec<(Uuid, [i32; 1])> =
            self.forgotten.drain(..).map(|key| (key.topic.0, [key.index])).collect();
        let forgotten: Vec<fetch::ForgottenTopic<'_>> = indexes
            .iter()
            .map(|(topic_id, index)| fetch::ForgottenTopic {
                topic_id: *topic_id,
                partitions: List::of(index),
                ..fetch::ForgottenTopic::default()
            })
            .collect();
        let request = fetch::Request {
            max_wait_ms,
            min_bytes: 1,
            max_bytes,
            session_id: self.id,
            session_epoch: self.epoch,
            topics: List::of(&topics),
            forgotten_topics_data: List::of(&forgotten),
            ..fetch::Request::default()
        };
        clients.call(connection, VERSION, &request).await
    }

    fn hear(&mut self, clients: &Clients, body: &[u8]) -> CheckResult {
        let response = fetch::Response::decode(VERSION, &mut Reader::new(body)).map_err(|e| e.to_string())?;
        match response.error_code {
            ErrorCode::None => {}
            // The session was evicted, so start over with a full fetch.
            ErrorCode::FetchSessionIdNotFound => {
                self.begin_anew();
                return Ok(());
            }
            error => {
                return Err(format!("a fetch in epoch {} of its session is refused: {error:?}", self.epoch));
            }
        }
        if self.epoch == FULL {
            self.id = response.session_id;
        }
        for topic in &response.responses {
            for told in &topic.partitions {
                self.hear_partition(clients, topic.topic_id, &told)?;
            }
        }
        if self.id == 0 {
            self.begin_anew();
        } else {
            self.epoch += 1;
        }
        Ok(())
    }

    fn begin_anew(&mut self) {
        (self.id, self.epoch) = (0, FULL);
        self.changed = self.followed.keys().copied().collect();
        self.forgotten.clear();
    }

    fn hear_partition(
        &mut self,
        clients: &Clients,
        topic: Uuid,
        told: &fetch::PartitionData<'_>,
    ) -> CheckResult {
        let key = PartitionKey { topic: TopicId(topic), index: told.partition_index };
        let Some(followed) = self.followed.get_mut(&key) else {
            return Err(format!("a fetch is answered for {key}, which it did not ask for"));
        };
        let partition = followed.partition.clone();
        if let Some(end) = clients.pass_over(&partition, followed.position, told.error_code)? {
            followed.position = end;
            self.changed.insert(key);
            return Ok(());
        }
        match told.error_code {
            ErrorCode::None => {
                if told.high_watermark < followed.high_watermark {
                    let before = followed.high_watermark;
                    let now = told.high_watermark;
                    return Err(partition.told(&format!("the high watermark went from {before} to {now}")));
                }
                followed.high_watermark = told.high_watermark;
                let bytes = told.records.as_bytes().unwrap_or_default();
                if !bytes.is_empty() {
                    let from = followed.position;
                    clients.world.note(&[3, from as u64, bytes.len() as u64], || {
                        partition.told(&format!("shows {} bytes from {from}", bytes.len()))
                    });
                    followed.position = partition.read(from, told.high_watermark, bytes)?;
                    self.changed.insert(key);
                }
                Ok(())
            }
            // A client has deleted the records at this position.
            ErrorCode::OffsetOutOfRange if followed.position < partition.ledger.borrow().start_asked() => {
                followed.position = partition.ledger.borrow().start_asked();
                self.changed.insert(key);
                Ok(())
            }
            error if partition.excuses(error) => {
                self.followed.remove(&key);
                self.changed.remove(&key);
                self.forgotten.push(key);
                Ok(())
            }
            error if clients.excuses(error) => Ok(()),
            error => Err(partition.told(&format!("a read at {} is refused: {error:?}", followed.position))),
        }
    }
}

/// Sends a DeleteRecords request for a random known offset of a partition.
pub(super) async fn delete_records(clients: Rc<Clients>, topics: Rc<Topics>, draw: u64) -> CheckResult {
    const VERSION: i16 = 2;
    let random = &mut Random::new(draw);
    // Use only permanent topics. The request identifies topics by name, and a deleted topic's name may be reused.
    let lasting = topics.lasting();
    let partition = lasting[random.index(lasting.len())].clone();
    let (start, end) = partition.ledger.borrow().known();
    let offset = if random.coin() { end } else { start + random.within(0..(end - start) as u64 + 1) as i64 };
    partition.ledger.borrow_mut().ask_start(Offset(offset), false);
    let mut connection = clients.connect();
    let asked = deletion::Partition { partition_index: partition.key.index, offset };
    let topic = deletion::Topic { name: &partition.name, partitions: vec![asked] };
    let request = deletion::Request { topics: vec![topic], timeout_ms: 1_000 };
    let Some(body) = clients.call(&mut connection, VERSION, &request).await else { return Ok(()) };
    connection.close();
    let response = deletion::Response::decode(VERSION, &mut Reader::new(&body));
    let response = response.map_err(|e| e.to_string())?;
    let told = response.topics.first().and_then(|topic| topic.partitions.first());
    let told = told.ok_or("a deletion of records is answered without its partition")?;
    match told.error_code {
        ErrorCode::None => {
            let (asked, start) = (Offset(offset), Offset(told.low_watermark));
            partition.ledger.borrow_mut().promise_start(asked, start).map_err(|e| partition.told(&e))
        }
        error if partition.excuses(error) || clients.excuses(error) => Ok(()),
        error => Err(partition.told(&format!("records below {offset} are not deleted: {error:?}"))),
    }
}
