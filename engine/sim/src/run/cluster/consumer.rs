//! A consumer that reads all partitions, occasionally rewinds to the start, and records every batch that it sees.

use std::rc::Rc;
use std::time::Duration;

use sim_machine::random::Random;
use wire::{ErrorCode, List, Message, Reader, fetch};

use super::brokers::Brokers;
use super::ledger::{Partition, batches};

/// The Fetch request version. This version identifies topics by name.
const VERSION: i16 = 12;

/// The exclusive upper bound on the pause between requests, in ms.
const REST_MS: u64 = 80;

/// The exclusive upper bound on a fetch's `max_wait_ms`.
const WAIT_MS: u64 = 300;

/// One in this many fetches rewinds to the log start.
const AGAIN: usize = 25;

/// One in this many fetches goes to a random broker, because any replica serves records below the high watermark
/// (KIP-392).
const ANYWHERE: usize = 4;

/// The consumer's position in a partition.
#[derive(Clone, Copy)]
struct ConsumerPosition {
    next: i64,
    /// The highest leader epoch seen. The consumer never returns to an older leader.
    epoch: i32,
    /// The leader epoch of the previous record, or −1 if unknown. The leader uses it to detect truncation (KIP-320).
    last_epoch: i32,
}

/// Consumes until the run ends.
pub(super) async fn consume(brokers: Rc<Brokers>, partitions: Vec<Rc<Partition>>, mut random: Random) {
    let mut places = vec![ConsumerPosition { next: 0, epoch: 0, last_epoch: -1 }; partitions.len()];
    loop {
        let rest = Duration::from_millis(random.within(1..REST_MS));
        brokers.world.sleep(rest).await;
        let at = random.index(partitions.len());
        if random.index(AGAIN) == 0 {
            (places[at].next, places[at].last_epoch) = (partitions[at].ledger.borrow().deleted, -1);
        }
        if let Err(error) = read(&brokers, &partitions[at], &mut places[at], &mut random).await {
            return brokers.fail(partitions[at].told(&error));
        }
    }
}

async fn read(
    brokers: &Brokers,
    partition: &Partition,
    place: &mut ConsumerPosition,
    random: &mut Random,
) -> Result<(), String> {
    let leader = brokers.leader(&partition.topic, partition.index, random);
    let Some((leader, epoch)) = leader.filter(|(_, epoch)| *epoch >= place.epoch) else { return Ok(()) };
    place.epoch = epoch;
    // If the partition allows unclean elections, fetch only from the leader. A follower may still serve records that
    // such an election has discarded.
    let is_anywhere = !partition.may_lose && random.index(ANYWHERE) == 0;
    let broker = if is_anywhere { random.index(brokers.count) } else { leader };
    let Some(mut connection) = brokers.connect_remotely(broker, random) else { return Ok(()) };
    let asked = [fetch::Partition {
        partition: partition.index,
        current_leader_epoch: epoch,
        fetch_offset: place.next,
        last_fetched_epoch: place.last_epoch,
        partition_max_bytes: 1 << random.within(8..20),
        ..Default::default()
    }];
    let topics =
        [fetch::Topic { topic: &partition.topic, partitions: List::of(&asked), ..Default::default() }];
    let request = fetch::Request {
        max_wait_ms: random.within(1..WAIT_MS) as i32,
        min_bytes: 1,
        max_bytes: 1 << 20,
        topics: List::of(&topics),
        ..Default::default()
    };
    let Some(body) = brokers.call(&mut connection, VERSION, &request).await else { return Ok(()) };
    connection.close();
    let response = fetch::Response::decode(VERSION, &mut Reader::new(&body)).map_err(|e| e.to_string())?;
    let topic = response.responses.iter().next().ok_or("an answer without its topic")?;
    let told = topic.partitions.iter().next().ok_or("an answer without its partition")?;
    match told.error_code {
        ErrorCode::None => {}
        error if error.is_retriable() => return Ok(()),
        ErrorCode::FencedLeaderEpoch => return Ok(()),
        // The records at this position were deleted meanwhile.
        ErrorCode::OffsetOutOfRange if place.next < partition.ledger.borrow().deleted => {
            (place.next, place.last_epoch) = (partition.ledger.borrow().deleted, -1);
            return Ok(());
        }
        // An unclean election truncated the log, so restart from the beginning.
        ErrorCode::OffsetOutOfRange if brokers.has_lost(partition) => {
            (place.next, place.last_epoch) = (0, -1);
            return Ok(());
        }
        error => return Err(format!("a consumer asks for offset {} and is told {error:?}", place.next)),
    }
    if told.diverging_epoch.end_offset >= 0 && brokers.has_lost(partition) {
        let end = &told.diverging_epoch;
        (place.next, place.last_epoch) = (end.end_offset.min(place.next), end.epoch);
        return Ok(());
    }
    if told.diverging_epoch.end_offset >= 0 {
        let (next, end) = (place.next, &told.diverging_epoch);
        return Err(format!(
            "a consumer has read up to {next}, and is told that the log parts from that: {end:?}"
        ));
    }
    for batch in batches(told.records.as_bytes().unwrap_or_default()) {
        // The first batch may begin before the requested offset.
        if batch.next <= place.next || batch.first > place.next {
            return Err(format!("a consumer asks for offset {} and gets {batch:?}", place.next));
        }
        if batch.next > told.high_watermark {
            return Err(format!(
                "a consumer gets {batch:?}, and the high watermark is {}",
                told.high_watermark
            ));
        }
        partition.ledger.borrow_mut().see(batch, partition.may_lose)?;
        brokers.story.borrow_mut().read += 1;
        (place.next, place.last_epoch) = (batch.next, batch.epoch);
    }
    Ok(())
}
