//! Fetches and replication that are spliced from the record cache, and brokers that cannot splice.

use std::net::SocketAddr;

use seccompiler::{SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompRule};
use socket2::{Domain, Socket, Type};
use wire::{ApiKey, ErrorCode, List, fetch};

use crate::brokers::{self, ports, ringlog};
use crate::harness::{Client, Want, batch, directory, page, samples, until};
use crate::seccomp::{EPERM, filtered};
use crate::splicing::can_check_splicing;

const VALUE_BYTES: usize = 200_000;
const CACHE_BYTES: usize = 48 << 20;

/// How records leave the cache.
#[derive(PartialEq, Eq)]
enum Departure {
    Eviction,
    /// This invalidates entries in the same way as a truncation.
    Deletion,
}

/// A broker process with two shards and a small cache.
struct Rig {
    _broker: brokers::Broker,
    _dir: tempfile::TempDir,
    client: Client,
    listen: SocketAddr,
    admin: SocketAddr,
}

fn local(port: u16) -> SocketAddr {
    ([127, 0, 0, 1], port).into()
}

fn metric(admin: SocketAddr, name: &str) -> usize {
    samples(&page(admin, "/metrics"), &format!("ringlog_{name}")).iter().sum::<f64>() as usize
}

/// Uses epoll, so that no send tries `SENDMSG_ZC` first.
fn settings(admin: u16) -> Vec<String> {
    let mut settings =
        vec![format!("admin.listen={}", local(admin)), format!("memory.cache_bytes={CACHE_BYTES}")];
    settings.extend(["server.shards=2", "server.ring=epoll", "memory.pool_bytes=8388608"].map(str::to_owned));
    settings
}

impl Rig {
    fn start() -> Rig {
        let dir = directory();
        let [listen, admin] = ports();
        let broker = brokers::Broker::start_with(dir.path(), 1, listen, &settings(admin));
        broker.until_said("ready BROKERS=", 1);
        let client = Client::connect(local(listen));
        Rig { _broker: broker, _dir: dir, client, listen: local(listen), admin: local(admin) }
    }

    /// Writes a topic with a partition on each shard, whose values consist of `byte`.
    fn write(&mut self, topic: &str, byte: u8, bytes: usize) {
        assert_eq!(self.client.create_topic(topic, 2, &[]), ErrorCode::None);
        let batch = batch(&[&vec![byte; VALUE_BYTES]]);
        for partition in (0..2).cycle().take(bytes / VALUE_BYTES) {
            assert_eq!(self.client.produce(topic, partition, -1, &batch).0, ErrorCode::None);
        }
    }

    /// Returns a client that has fetched one batch of both partitions, so that one comes from another shard.
    fn fetch_without_reading(&self, topic: &str, offset: i64) -> Client {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        socket.set_recv_buffer_size(1 << 20).unwrap();
        socket.connect(&self.listen.into()).unwrap();
        let mut client = Client::over(socket.into());

        let partitions = [0, 1].map(|partition| fetch::Partition {
            partition,
            fetch_offset: offset,
            partition_max_bytes: VALUE_BYTES as i32 + 1000,
            ..Default::default()
        });
        let topics = [fetch::Topic { topic, partitions: List::of(&partitions), ..Default::default() }];
        client.send(
            12,
            &fetch::Request { max_bytes: 1 << 20, topics: List::of(&topics), ..Default::default() },
        );
        client.stream.peek(&mut [0]).unwrap();
        client
    }

    /// Leaves responses unread while their records leave the cache, and all of it is reused.
    fn assert_unread_responses_stay_intact(&mut self, departure: Departure) {
        self.write("first", 1, CACHE_BYTES / 2);
        let mut held = Vec::new();
        for offset in (10..40).step_by(10) {
            let expected =
                self.fetch_without_reading("first", offset).try_receive(ApiKey::Fetch, 12).unwrap().to_vec();
            assert!(expected.len() > 2 * VALUE_BYTES);
            held.push((self.fetch_without_reading("first", offset), expected));
        }

        if departure == Departure::Deletion {
            assert_eq!(self.client.delete_topic("first"), ErrorCode::None);
        }
        self.write("second", 2, 2 * CACHE_BYTES);

        for (mut client, expected) in held {
            assert!(client.try_receive(ApiKey::Fetch, 12).unwrap() == expected, "the response changed");
        }
        assert_eq!(self.client.fetch("second", 0, 0, Want::default()).0, ErrorCode::None);
    }

    fn assert_never_spliced(&self) {
        until("the responses count as copied", || {
            metric(self.admin, "socket_copied_bytes_total") > 12 * VALUE_BYTES
        });
        assert_eq!(metric(self.admin, "zero_copy_bytes_total"), 0);
        assert_eq!(metric(self.admin, "cache_slab_renewals_total"), 0);
    }
}

#[test]
fn unread_responses_from_two_shards_stay_intact_while_the_cache_is_reused() {
    let mut rig = Rig::start();
    rig.assert_unread_responses_stay_intact(Departure::Eviction);
    if can_check_splicing() {
        until("the spliced slabs are renewed", || metric(rig.admin, "cache_slab_renewals_total") > 0);
        assert!(metric(rig.admin, "zero_copy_spliced_bytes_total") > 2 * VALUE_BYTES);
    }
}

#[test]
fn unread_responses_stay_intact_after_their_records_are_deleted() {
    let mut rig = Rig::start();
    rig.assert_unread_responses_stay_intact(Departure::Deletion);
    assert_eq!(metric(rig.admin, "zero_copy_spliced_bytes_total") > 0, can_check_splicing());
}

#[test]
fn a_broker_that_may_not_call_vmsplice_copies() {
    let mut rig = filtered(&[libc::SYS_vmsplice], &[], EPERM, Rig::start);
    rig.assert_unread_responses_stay_intact(Departure::Eviction);
    rig.assert_never_spliced();
}

#[test]
fn a_broker_without_huge_pages_copies() {
    // The broker's allocator disables huge pages for the process. This filter keeps the cache from enabling them.
    let equals = |index, value| {
        SeccompCondition::new(index, SeccompCmpArgLen::Dword, SeccompCmpOp::Eq, value).unwrap()
    };
    let enables = SeccompRule::new(vec![equals(0, libc::PR_SET_THP_DISABLE as u64), equals(1, 0)]).unwrap();

    let mut rig = filtered(&[libc::SYS_prctl], &[enables], EPERM, Rig::start);
    rig.assert_unread_responses_stay_intact(Departure::Eviction);
    rig.assert_never_spliced();
}

#[test]
fn a_returning_follower_is_sent_spliced_records() {
    let dir = directory();
    let [peers, clients, admins] = [ports::<3>(), ports(), ports()];
    let voters = [0, 1, 2].map(|index| format!("{}@{}", index + 1, local(peers[index]))).join(",");
    let mut brokers = [0, 1, 2].map(|index| {
        let mut settings = settings(admins[index]);
        settings.push(format!("interbroker.listen={}", peers[index]));
        settings.push(format!("interbroker.secret={}", brokers::SECRET));
        settings.push(format!("controller.quorum.voters={voters}"));
        brokers::Broker::start_with(dir.path(), index + 1, clients[index], &settings)
    });
    brokers.iter().for_each(|broker| broker.until_said("ready BROKERS=", 1));
    let all = clients.map(|port| local(port).to_string()).join(",");
    ringlog(&all, "topic create t --partitions 1 --replication-factor 3", "");
    let total = |indices: &[usize], name| {
        indices.iter().map(|index| metric(local(admins[*index]), name)).sum::<usize>()
    };

    brokers[2].kill();
    let lines: String = (0..80).map(|line| format!("{line:05}").repeat(VALUE_BYTES / 5) + "\n").collect();
    ringlog(&all, "produce -t t", &lines);
    until("the follower has left the ISR", || total(&[0, 1], "under_replicated_partitions") > 0);
    let spliced_before = total(&[0, 1], "zero_copy_spliced_bytes_total");

    brokers[2].start_again();
    until("the follower has caught up", || total(&[0, 1], "under_replicated_partitions") == 0);
    if can_check_splicing() {
        until("the records count as spliced", || {
            total(&[0, 1], "zero_copy_spliced_bytes_total") > spliced_before
        });
    }

    ringlog(&all, "partition move t -p 0:3,1,2", "");
    ringlog(&all, "partition elect t", "");
    until("the follower leads", || total(&[2], "leader_count") == 1);
    assert!(ringlog(&all, "consume -t t --exit", "") == lines, "the follower's records differ");
}
