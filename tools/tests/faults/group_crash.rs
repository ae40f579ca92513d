//! Tests that a broker killed during group rebalances keeps every acknowledged offset commit.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::harness::{Client, Gone, directory, until};
use crate::process::Process;
use wire::{ErrorCode, Message, Reader, join_group, leave_group, sync_group};

const GROUPS: usize = 10;

/// Number of acknowledged commits per group before the broker is killed.
const COMMITS_BEFORE: u64 = 12;

const SETTINGS: [&str; 5] = [
    "memory.pool_bytes=33554432",
    "journal.first_file_bytes=4194304",
    "group.initial.rebalance.delay.ms=0",
    // Allow short sessions, so that members from before the kill expire quickly.
    "group.min.session.timeout.ms=100",
    "offsets.topic.num.partitions=8",
];

/// A group member's connection.
struct Member(Client);

impl Member {
    fn to(addr: SocketAddr) -> Result<Member, Gone> {
        Client::try_connect(addr).map(Member)
    }

    /// Sends JoinGroup and SyncGroup, and assigns partitions if this member is the leader. Returns the member ID, and
    /// the generation if the rebalance completed.
    fn take_part(&mut self, group: &str, member: &str) -> Result<(String, Option<i32>), Gone> {
        let request = join_group::Request {
            group_id: group,
            session_timeout_ms: 2000,
            rebalance_timeout_ms: 1000,
            member_id: member,
            protocol_type: "consumer",
            protocols: vec![join_group::Protocol { name: "range", metadata: b"" }],
            ..Default::default()
        };
        let body = self.0.try_call(3, &request)?;
        let joined = join_group::Response::decode(3, &mut Reader::new(body)).expect("an answer");
        let (member, generation) = (joined.member_id.clone().into_owned(), joined.generation_id);
        if joined.error_code != ErrorCode::None {
            return Ok((String::new(), None));
        }
        let part = |m: &join_group::Member<'_>| (m.member_id.clone().into_owned(), b"part".to_vec());
        let parts: Vec<(String, Vec<u8>)> = joined.members.iter().map(part).collect();
        let request = sync_group::Request {
            group_id: group,
            generation_id: generation,
            member_id: &member,
            assignments: parts
                .iter()
                .map(|(member_id, assignment)| sync_group::Assignment { member_id, assignment })
                .collect(),
            ..Default::default()
        };
        let body = self.0.try_call(3, &request)?;
        let synced = sync_group::Response::decode(3, &mut Reader::new(body)).expect("an answer");
        Ok((member, (synced.error_code == ErrorCode::None).then_some(generation)))
    }

    fn leave(&mut self, group: &str, member: &str) -> Result<(), Gone> {
        let request = leave_group::Request { group_id: group, member_id: member, ..Default::default() };
        self.0.try_call(2, &request).map(|_| ())
    }
}

/// Waits until the coordinator of every group is available.
fn coordinators(addr: SocketAddr) {
    let mut client = Client::connect(addr);
    for number in 0..GROUPS {
        let group = format!("g{number}");
        until("its coordinator", || client.committed(&group, "t").is_some());
    }
}

/// The commit progress of one group.
#[derive(Debug, Default)]
struct Done {
    /// The last acknowledged offset.
    acknowledged: i64,
    /// The last offset sent.
    sent: i64,
    rebalances: u64,
}

/// Runs a long-lived member that commits three times per generation and then rejoins, until the broker dies.
fn stay(addr: SocketAddr, group: &str, commits: &AtomicU64, done: &mut Done) -> Result<(), Gone> {
    let mut line = Member::to(addr)?;
    let mut member = String::new();
    loop {
        let (id, generation) = line.take_part(group, &member)?;
        member = id;
        let Some(generation) = generation else { continue };
        done.rebalances += 1;
        for _ in 0..3 {
            done.sent += 1;
            if line.0.try_commit(group, (&member, generation), "t", done.sent)? == ErrorCode::None {
                done.acknowledged = done.sent;
                commits.fetch_add(1, Ordering::Relaxed);
            }
        }
    }
}

/// Runs a member that repeatedly joins and leaves, until the broker dies.
fn come_and_go(addr: SocketAddr, group: &str) -> Result<(), Gone> {
    let mut line = Member::to(addr)?;
    loop {
        let (member, _) = line.take_part(group, "")?;
        line.leave(group, &member)?;
    }
}

#[test]
fn no_offset_is_lost_when_the_broker_is_killed_while_ten_groups_rebalance() {
    let dir = directory();
    let data = dir.path().join("data");
    let mut process = Process::start(&data, "0,1", &SETTINGS);
    let addr = process.addr;
    Client::connect(addr).create_topic("t", 1, &[]);
    coordinators(addr);
    let mut floor = [0; GROUPS];
    let mut addr = addr;
    for round in 0..3 {
        let commits: [AtomicU64; GROUPS] = Default::default();
        let done: Vec<Done> = std::thread::scope(|scope| {
            let groups: Vec<_> = (0..GROUPS)
                .map(|number| {
                    let (commits, sent) = (&commits[number], floor[number]);
                    scope.spawn(move || come_and_go(addr, &format!("g{number}")));
                    scope.spawn(move || {
                        let mut done = Done { acknowledged: sent, sent, rebalances: 0 };
                        let ended = stay(addr, &format!("g{number}"), commits, &mut done);
                        assert!(ended.is_err(), "it ends with the broker");
                        done
                    })
                })
                .collect();
            while commits.iter().any(|c| c.load(Ordering::Relaxed) < COMMITS_BEFORE) {
                std::thread::sleep(Duration::from_millis(1));
                assert!(
                    !groups.iter().any(|g| g.is_finished()),
                    "round {round}: a group ended before the broker"
                );
            }
            process.kill();
            groups.into_iter().map(|g| g.join().expect("a group")).collect()
        });
        assert!(done.iter().all(|d| d.rebalances > 0), "{done:?}");
        process = Process::start(&data, "0,1", &SETTINGS);
        addr = process.addr;
        coordinators(addr);
        let mut client = Client::connect(addr);
        for (number, done) in done.iter().enumerate() {
            let kept = client.committed(&format!("g{number}"), "t").expect("its coordinator serves");
            assert!((done.acknowledged..=done.sent).contains(&kept), "g{number} kept {kept} of {done:?}");
            floor[number] = done.sent;
        }
    }
}
