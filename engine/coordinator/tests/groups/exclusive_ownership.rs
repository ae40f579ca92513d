//! Checks that no partition is ever consumed by two KIP-848 members, in any interleaving of heartbeats, responses and
//! client actions.
//!
//! The simulated clients behave like the Java client. Each has one heartbeat in flight, reports its owned partitions
//! only when they change, and may apply an assignment while its next heartbeat is in flight.

use std::collections::BTreeSet;
use std::time::Duration;

use base::PartitionKey;
use coordinator::group::ConsumerHeartbeatRequest;

use crate::harness::*;
use crate::inconsistent_records::Dice;
use crate::test_members::*;

const MEMBERS: usize = 8;
const TOPICS: [&str; 3] = ["orders", "payments", "refunds"];
const PARTITIONS: i32 = 4;

struct Client {
    mate: TestMember,
    /// The latest assignment received from the coordinator. The `mate` field holds the assignment that the client has
    /// already applied.
    told: BTreeSet<PartitionKey>,
    /// The owned partitions that the client last reported.
    said: BTreeSet<PartitionKey>,
    /// A new subscription that has not been sent yet.
    wants: Option<BTreeSet<String>>,
    call: Option<u64>,
}

impl Client {
    fn new(number: usize) -> Client {
        let mate = TestMember::new(&format!("member-{number}"), &TOPICS);
        Client { mate, told: BTreeSet::new(), said: BTreeSet::new(), wants: None, call: None }
    }

    fn calls(&mut self, world: &mut World) {
        let is_news = self.mate.epoch == 0 || self.mate.owned != self.said;
        let mut ask: ConsumerHeartbeatRequest = self.mate.asks();
        ask.owned = ask.owned.filter(|_| is_news);
        ask.names = self.wants.take().or(ask.names);
        self.said.clone_from(&self.mate.owned);
        self.call = Some(world.send(ask));
    }

    fn hears(&mut self, world: &mut World) {
        let Some(id) = self.call.filter(|id| !world.waits(*id)) else { return };
        self.call = None;
        let answer = world.told(id).expect("a heartbeat that is right");
        self.mate.epoch = answer.epoch;
        self.told = answer.assignment.unwrap_or_else(|| std::mem::take(&mut self.told));
    }

    fn takes(&mut self) {
        self.mate.owned.clone_from(&self.told);
    }
}

fn check(clients: &[Client], seed: u64) {
    let mut read = BTreeSet::new();
    for key in clients.iter().flat_map(|c| &c.mate.owned) {
        assert!(read.insert(key), "seed {seed}: {key} is read by two");
    }
}

/// Runs all clients until the assignment is stable.
fn settle(world: &mut World, clients: &mut [Client], seed: u64) {
    for _ in 0..50 {
        let before: Vec<_> = clients.iter().map(|c| (c.mate.epoch, c.mate.owned.clone())).collect();
        for place in 0..clients.len() {
            clients[place].hears(world);
            clients[place].takes();
            check(clients, seed);
            if clients[place].call.is_none() {
                clients[place].calls(world);
            }
        }
        world.pass(Duration::from_millis(100));
        let after = clients.iter().map(|c| (c.mate.epoch, c.mate.owned.clone()));
        if after.eq(before) && world.group_state() == Some("Stable") {
            return;
        }
    }
    panic!("seed {seed}: the group does not settle: {:?}", world.group_state());
}

#[test]
fn concurrent_subscription_changes_never_assign_a_partition_twice() {
    for seed in 0..400 {
        let mut dice = Dice(seed);
        let mut world = World::new(settings());
        world.topics(&TOPICS.map(|topic| (topic, PARTITIONS)));
        let mut clients: Vec<Client> = (0..MEMBERS).map(Client::new).collect();
        for _ in 0..300 {
            let client = &mut clients[dice.roll(MEMBERS as u64)];
            match dice.roll(16) {
                0 => {
                    // Choose a random non-empty subset of the topics.
                    let some = 1 + dice.roll((1 << TOPICS.len()) - 1);
                    let chosen = TOPICS.iter().enumerate().filter(|(n, _)| some >> n & 1 == 1);
                    client.wants = Some(chosen.map(|(_, topic)| (*topic).to_owned()).collect());
                }
                1..=5 if client.call.is_none() => client.calls(&mut world),
                6..=10 => client.hears(&mut world),
                11..=14 => client.takes(),
                // Delay the appends, and later make them durable together.
                15 if world.held.is_some() => world.let_go(Ok(())),
                15 => world.hold(),
                _ => {}
            }
            check(&clients, seed);
            world.pass(Duration::from_millis(1));
        }
        if world.held.is_some() {
            world.let_go(Ok(()));
        }
        settle(&mut world, &mut clients, seed);
        let read: usize = clients.iter().map(|c| c.mate.owned.len()).sum();
        let wanted: BTreeSet<PartitionKey> = world
            .coordinator
            .describe_consumer(GROUP)
            .expect("a group")
            .members
            .iter()
            .flat_map(|m| m.target.iter().copied())
            .collect();
        assert_eq!(read, wanted.len(), "seed {seed}: nobody reads a partition that somebody wants");
    }
}
