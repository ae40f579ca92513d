//! Tests changes to the quorum's voters as brokers join, leave and have their disks replaced.

use std::time::Duration;

use uuid::Uuid;
use wire::{ErrorCode, Message, Reader, add_raft_voter, remove_raft_voter};

use crate::cluster::{Cluster, SETTLED, WHOLE, id};

impl Cluster {
    /// Returns the node and directory ID of each voter, according to `machine`. The list is empty during a change,
    /// and if the voters have not changed since bootstrap.
    fn voters(&self, machine: usize) -> Vec<(i32, Uuid)> {
        let image = self.nodes[machine].as_ref().expect("it runs").cores[0].catalog().image().clone();
        let set = image.voters().filter(|set| !set.is_joint());
        set.map_or_else(Vec::new, |set| set.voters.iter().map(|key| (key.node.0, key.directory)).collect())
    }

    fn wanted(&self, machines: &[usize]) -> Vec<(i32, Uuid)> {
        machines
            .iter()
            .map(|&machine| (id(machine), self.directories[machine].expect("it has one")))
            .collect()
    }
}

#[test]
fn quorum_grows_from_one_voter_to_three_and_survives_losing_the_first() {
    for seed in 0..6 {
        let mut cluster = Cluster::found(seed, 1, 3);
        assert_eq!(cluster.create(0, "old", 1), ErrorCode::None, "seed {seed}");
        assert_eq!(cluster.voters(0), [], "seed {seed}: it has always been alone");
        (1..3).for_each(|machine| cluster.give_directory(machine));
        cluster.start_all();
        cluster.universe.pass(WHOLE);
        for machine in 0..3 {
            assert_eq!(cluster.voters(machine), cluster.wanted(&[0, 1, 2]), "seed {seed}");
        }
        cluster.crash(0);
        cluster.universe.pass(SETTLED);
        assert_eq!(cluster.create(1, "without-it", 2), ErrorCode::None, "seed {seed}");
        // The first broker returns as a voter, so the quorum can tolerate another failure.
        cluster.start_all();
        cluster.universe.pass(SETTLED);
        cluster.kill(seed as usize % 2 + 1);
        cluster.universe.pass(SETTLED);
        assert_eq!(cluster.create(0, "with-it", 2), ErrorCode::None, "seed {seed}");
    }
}

#[test]
fn voter_with_a_replaced_disk_votes_again_after_catching_up() {
    for seed in 0..4 {
        let mut cluster = Cluster::start(seed);
        assert_eq!(cluster.create(0, "before", 1), ErrorCode::None);
        let exchanged = seed as usize % 3;
        cluster.kill(exchanged);
        cluster.universe.machine(exchanged).swap_in_empty_disk();
        cluster.give_directory(exchanged);
        cluster.start_all();
        cluster.universe.pass(WHOLE);
        let other = (exchanged + 1) % 3;
        assert_eq!(cluster.voters(other), cluster.wanted(&[0, 1, 2]), "seed {seed}");
        // Kill another voter. The quorum then keeps its majority only if the broker with the replaced disk votes.
        cluster.kill(other);
        cluster.universe.pass(SETTLED);
        assert_eq!(cluster.create(exchanged, "with-its-vote", 1), ErrorCode::None, "seed {seed}");
    }
}

#[test]
fn unregistered_voter_is_replaced_by_an_observer() {
    let mut cluster = Cluster::found(3, 3, 4);
    cluster.give_directory(3);
    cluster.start_all();
    cluster.universe.pass(SETTLED);
    cluster.kill(2);
    cluster.universe.pass(SETTLED);
    assert_eq!(cluster.remove(0, 3).0, ErrorCode::None);
    assert_eq!(cluster.voters(0), cluster.wanted(&[0, 1, 3]), "it is gone when that is answered");
    cluster.kill(3);
    cluster.universe.pass(SETTLED);
    assert_eq!(cluster.remove(1, 4).0, ErrorCode::None);
    let left = cluster.voters(0);
    assert!(left == cluster.wanted(&[0]) || left == cluster.wanted(&[1]), "one of two: {left:?}");
    // The removed brokers can join again.
    cluster.start_all();
    cluster.universe.pass(WHOLE);
    assert_eq!(cluster.voters(3).len(), 3);
}

#[test]
fn any_broker_accepts_add_voter_and_remove_voter() {
    let mut cluster = Cluster::found(4, 3, 4);
    cluster.give_directory(3);
    cluster.start_all();
    cluster.universe.pass(SETTLED);
    let directory = |machine: usize| cluster.directories[machine].expect("it has one");
    let add = |asked: usize, voter_id: i32, voter_directory_id: Uuid| {
        cluster.ask(asked, async move |connection| {
            let request = add_raft_voter::Request { voter_id, voter_directory_id, ..Default::default() };
            let bytes = connection.call(1, &request).await.expect("an answer");
            add_raft_voter::Response::decode(1, &mut Reader::new(&bytes)).expect("it parses").error_code
        })
    };
    let remove = |asked: usize, voter_id: i32, voter_directory_id: Uuid| {
        cluster.ask(asked, async move |connection| {
            let request = remove_raft_voter::Request { cluster_id: None, voter_id, voter_directory_id };
            let bytes = connection.call(0, &request).await.expect("an answer");
            remove_raft_voter::Response::decode(0, &mut Reader::new(&bytes)).expect("it parses").error_code
        })
    };
    assert_eq!(add(0, 4, Uuid::from_u128(9)), ErrorCode::VoterNotFound, "another directory");
    assert_eq!(add(0, 1, directory(0)), ErrorCode::DuplicateVoter);
    assert_eq!(add(3, 4, directory(3)), ErrorCode::None);
    cluster.universe.pass(SETTLED);
    assert_eq!(cluster.voters(0), cluster.wanted(&[0, 1, 2, 3]));
    // One of these voters is the active controller, which must transfer leadership before it is removed.
    for machine in 0..3 {
        assert_eq!(remove(3, id(machine), Uuid::from_u128(9)), ErrorCode::VoterNotFound, "another directory");
    }
    assert_eq!(remove(1, 1, directory(0)), ErrorCode::None);
    cluster.universe.pass(SETTLED);
    assert_eq!(cluster.voters(2), cluster.wanted(&[1, 2, 3]));
}

#[test]
fn unreachable_voter_is_replaced_after_ten_minutes() {
    let mut cluster = Cluster::found(5, 3, 4);
    cluster.give_directory(3);
    cluster.start_all();
    cluster.universe.pass(SETTLED);
    cluster.kill(2);
    cluster.universe.pass(Duration::from_mins(9));
    assert_eq!(cluster.voters(0), [], "the voters are those of the founding");
    cluster.universe.pass(Duration::from_mins(2));
    assert_eq!(cluster.voters(0), cluster.wanted(&[0, 1, 3]));
    // The former voter restarts, learns the new voter set and becomes an observer.
    cluster.start_all();
    cluster.universe.pass(WHOLE);
    assert_eq!(cluster.voters(2), cluster.wanted(&[0, 1, 3]));
    assert_eq!(cluster.create(2, "later", 4), ErrorCode::None);
}

#[test]
fn initial_voter_with_a_replaced_disk_rejoins_after_another_was_removed() {
    for seed in 0..3 {
        let mut cluster = Cluster::found(seed, 3, 4);
        cluster.give_directory(3);
        cluster.start_all();
        cluster.universe.pass(SETTLED);
        cluster.kill(0);
        cluster.universe.pass(SETTLED);
        assert_eq!(cluster.remove(1, 1).0, ErrorCode::None, "seed {seed}");
        cluster.kill(2);
        cluster.universe.machine(2).swap_in_empty_disk();
        cluster.give_directory(2);
        cluster.start_some(vec![2]);
        cluster.universe.pass(WHOLE);
        assert_eq!(cluster.voters(1), cluster.wanted(&[1, 2, 3]), "seed {seed}");
    }
}
