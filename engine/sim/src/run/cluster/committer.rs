//! A consumer group that commits increasing offsets, and checks that acknowledged commits survive coordinator
//! changes.

use std::cell::Cell;
use std::time::Duration;

use engine::node::OFFSETS_TOPIC;
use metadata::Position;
use sim_machine::random::Random;
use wire::{ErrorCode, Message, Reader, find_coordinator, offset_commit, offset_fetch};

use super::brokers::Brokers;
use crate::run::topic::CheckResult;

/// The group ID, and the topic for which the group commits offsets. That topic exists in every run.
const GROUP: &str = "group";
const TOPIC: &str = "t0";

/// The exclusive upper bound on the pause between commits, in ms.
const REST_MS: u64 = 400;

/// The retry interval after an error, and the maximum number of retries in the final check.
const AGAIN: Duration = Duration::from_millis(100);
const AGAIN_MAX: u32 = 300;

#[derive(Default)]
pub(super) struct Committer {
    asked: Cell<i64>,
    promised: Cell<i64>,
    /// The latest metadata position at the time of the last acknowledged commit.
    position: Cell<Position>,
}

impl Committer {
    /// Commits offsets until the run ends.
    pub(super) async fn run(&self, brokers: &Brokers, mut random: Random) {
        loop {
            brokers.world.sleep(Duration::from_millis(random.within(1..REST_MS))).await;
            if let Err(error) = self.look(brokers, &mut random).await {
                return brokers.fail(error);
            }
            if random.coin() {
                continue;
            }
            let offset = self.asked.get() + 1;
            self.asked.set(offset);
            if commit(brokers, offset, &mut random).await == Some(ErrorCode::None) {
                self.promised.set(offset);
                self.position.set(brokers.newest().map_or(Position::default(), |image| image.position()));
            }
        }
    }

    /// Checks the offset that the coordinator reports. Responses that may come from a deposed coordinator are
    /// ignored.
    async fn look(&self, brokers: &Brokers, random: &mut Random) -> CheckResult {
        let promised = self.promised.get();
        let offsets = || Some(brokers.newest()?.topic(OFFSETS_TOPIC)?.clone());
        let (Some(image), before) = (brokers.newest(), offsets()) else { return Ok(()) };
        let knows =
            |broker: &usize| brokers.image(*broker).is_some_and(|known| known.position() == image.position());
        let Some(teller) = (0..brokers.count).find(knows) else { return Ok(()) };
        let committed = committed(brokers, teller, random).await;
        let is_current = image.position() >= self.position.get() && offsets() == before;
        match committed {
            Some(offset) if is_current && offset.max(0) < promised => {
                Err(format!("offset {promised} was committed, and its coordinator tells {offset}"))
            }
            _ => Ok(()),
        }
    }

    /// Checks the committed offset against the acknowledged one, after the cluster has stabilized.
    pub(super) async fn check(&self, brokers: &Brokers, mut random: Random) -> CheckResult {
        let promised = self.promised.get();
        for _ in 0..AGAIN_MAX {
            if let Some(committed) = committed(brokers, random.index(brokers.count), &mut random).await {
                let asked = self.asked.get();
                return if (promised..=asked).contains(&committed.max(0)) {
                    Ok(())
                } else {
                    Err(format!("offset {promised} was committed, and a later coordinator tells {committed}"))
                };
            }
            brokers.world.sleep(AGAIN).await;
        }
        Err("nobody tells what a group has committed".to_owned())
    }
}

/// Asks the broker `teller` for a group's coordinator.
pub(super) async fn coordinator(
    brokers: &Brokers,
    group: &str,
    teller: usize,
    random: &mut Random,
) -> Option<usize> {
    const VERSION: i16 = 4;
    let mut connection = brokers.connect(teller, random)?;
    let request = find_coordinator::Request { coordinator_keys: vec![group], ..Default::default() };
    let body = brokers.call(&mut connection, VERSION, &request).await?;
    connection.close();
    let response = find_coordinator::Response::decode(VERSION, &mut Reader::new(&body)).ok()?;
    let told = response.coordinators.first().filter(|told| told.error_code == ErrorCode::None)?;
    usize::try_from(told.node_id - 1).ok()
}

async fn commit(brokers: &Brokers, offset: i64, random: &mut Random) -> Option<ErrorCode> {
    const VERSION: i16 = 8;
    let teller = random.index(brokers.count);
    let mut connection = brokers.connect(coordinator(brokers, GROUP, teller, random).await?, random)?;
    let partition = offset_commit::Partition { committed_offset: offset, ..Default::default() };
    let topic = offset_commit::Topic { name: TOPIC, partitions: vec![partition], ..Default::default() };
    let request = offset_commit::Request {
        group_id: GROUP,
        generation_id_or_member_epoch: -1,
        topics: vec![topic],
        ..Default::default()
    };
    let body = brokers.call(&mut connection, VERSION, &request).await?;
    connection.close();
    let response = offset_commit::Response::decode(VERSION, &mut Reader::new(&body)).ok()?;
    Some(response.topics.first()?.partitions.first()?.error_code)
}

async fn committed(brokers: &Brokers, teller: usize, random: &mut Random) -> Option<i64> {
    const VERSION: i16 = 8;
    let mut connection = brokers.connect(coordinator(brokers, GROUP, teller, random).await?, random)?;
    let topic = offset_fetch::GroupTopic { name: TOPIC, partition_indexes: vec![0], ..Default::default() };
    let asked = offset_fetch::Group { group_id: GROUP, topics: Some(vec![topic]), ..Default::default() };
    let request = offset_fetch::Request { groups: vec![asked], ..Default::default() };
    let body = brokers.call(&mut connection, VERSION, &request).await?;
    connection.close();
    let response = offset_fetch::Response::decode(VERSION, &mut Reader::new(&body)).ok()?;
    let told = response.groups.first().filter(|told| told.error_code == ErrorCode::None)?;
    let partition = told.topics.first()?.partitions.first()?;
    (partition.error_code == ErrorCode::None).then_some(partition.committed_offset)
}
