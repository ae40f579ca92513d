//! Fetches and replication with zero-copy sends forced on. Without io_uring, the same traffic must arrive by plain sends.

use std::net::{Shutdown, SocketAddr};

use rustix::process::{Resource, Rlimit, geteuid, prlimit};
use rustix::thread::{CapabilitySet, remove_capability_from_bounding_set};
use socket2::{Domain, Socket, Type};
use wire::{ApiKey, ErrorCode};

use crate::brokers::{self, ports, ringlog};
use crate::harness::{
    Broker, Client, Want, batch, can_check_io_uring, directory, fetched, page, samples, until, values,
};

const FORCED: &str = "net.zero_copy=always";

/// The size of a record's value. Its fetch response fits into the socket's send buffer, so a stalled reader pins the
/// response's memory without blocking the send.
const VALUE_BYTES: usize = 200_000;

fn local(port: u16) -> SocketAddr {
    ([127, 0, 0, 1], port).into()
}

fn metric(admin: SocketAddr, name: &str) -> usize {
    samples(&page(admin, "/metrics"), &format!("ringlog_{name}")).iter().sum::<f64>() as usize
}

fn value(offset: i64) -> Vec<u8> {
    (0..VALUE_BYTES).map(|at| (at % 251) as u8 ^ offset as u8).collect()
}

fn produce_and_fetch(client: &mut Client, offset: i64) {
    let value = value(offset);
    assert_eq!(client.produce("t", 0, -1, &batch(&[&value])), (ErrorCode::None, offset));
    let (_, _, records) = client.fetch("t", 0, offset, Want::default());
    assert!(values(&records) == [(offset, value)], "wrong records at offset {offset}");
}

/// Returns a broker, a client, and a reader that has requested the first record but not read it.
fn with_stalled_reader(send_stall: &str) -> (Broker, Client, Client) {
    let settings = [FORCED, send_stall, "admin.listen=127.0.0.1:0", "memory.pool_bytes=4194304"];
    let (broker, mut client) = Broker::with_topic(&settings, "t", 1);
    assert_eq!(client.produce("t", 0, -1, &batch(&[&value(0)])).0, ErrorCode::None);
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    socket.set_recv_buffer_size(32 * 1024).unwrap();
    socket.connect(&broker.addr().into()).unwrap();
    let mut reader = Client::over(socket.into());
    reader.send_fetch("t", 0, 0, Want::default());
    reader.stream.peek(&mut [0]).unwrap();
    (broker, client, reader)
}

#[test]
fn a_zero_copy_response_stays_intact_after_a_half_close_and_buffer_pool_reuse() {
    let (broker, mut client, mut reader) = with_stalled_reader("net.send_stall_ms=600000");
    reader.stream.shutdown(Shutdown::Write).unwrap();
    (1..50).for_each(|offset| produce_and_fetch(&mut client, offset));
    let held = [broker.counted("zero_copy_pinned_bytes"), broker.counted("lease_bytes")];
    let response = reader.try_receive(ApiKey::Fetch, 12).unwrap();
    assert!(values(fetched(response).2) == [(0, value(0))], "the response changed in flight");
    if can_check_io_uring("pinned responses") {
        assert!(held.iter().all(|bytes| *bytes > 0), "pinned memory must stay charged: {held:?}");
    } else {
        assert_eq!(held[0], 0);
    }
    until("the response is released", || metric(broker.admin().unwrap(), "lease_bytes") == 0);
}

#[test]
fn an_unread_response_that_fits_the_socket_survives_the_stall_timeout() {
    let (_broker, _client, mut reader) = with_stalled_reader("net.send_stall_ms=100");
    // The broker checks its connections twice a second.
    std::thread::sleep(std::time::Duration::from_millis(1500));
    let response = reader.try_receive(ApiKey::Fetch, 12).unwrap();
    assert!(values(fetched(response).2) == [(0, value(0))]);
}

#[test]
fn a_stalled_reader_is_reset_and_its_memory_is_released() {
    let (broker, _client, mut reader) = with_stalled_reader("net.send_stall_ms=1000");
    let admin = broker.admin().unwrap();
    // A send stalls only when the socket buffer is full, so send enough fetches to fill it.
    let fetches = 100;
    (1..fetches).for_each(|_| {
        reader.send_fetch("t", 0, 0, Want::default());
    });
    until("the reader is disconnected", || broker.metrics().contains("reason=\"slow_reader\"} 1"));
    until("its memory is released", || {
        metric(admin, "zero_copy_pinned_bytes") + metric(admin, "lease_bytes") == 0
    });
    assert!((0..fetches).any(|_| reader.try_receive(ApiKey::Fetch, 12).is_err()));
}

#[test]
fn fetches_are_copied_only_while_locked_memory_is_exhausted() {
    let (dir, [listen, admin]) = (directory(), ports());
    let settings = [FORCED.to_owned(), format!("admin.listen={}", local(admin))];
    // Drop CAP_IPC_LOCK, which would bypass the locked memory limit. Doing so on a separate thread leaves other tests
    // unaffected.
    let start = || {
        if geteuid().is_root() {
            remove_capability_from_bounding_set(CapabilitySet::IPC_LOCK).unwrap();
        }
        brokers::Broker::start_with(dir.path(), 1, listen, &settings)
    };
    let broker = std::thread::scope(|scope| scope.spawn(start).join().unwrap());
    broker.until_said("ready BROKERS=", 1);
    let original = rustix::process::getrlimit(Resource::Memlock);
    let limit = Some(16 * 1024);
    prlimit(Some(broker.pid()), Resource::Memlock, Rlimit { current: limit, maximum: original.maximum })
        .unwrap();
    let mut client = Client::connect(local(listen));
    assert_eq!(client.create_topic("t", 1, &[]), ErrorCode::None);
    (0..3).for_each(|offset| produce_and_fetch(&mut client, offset));
    until("the responses count as copied", || {
        metric(local(admin), "socket_copied_bytes_total") > 3 * VALUE_BYTES
    });
    let errors = metric(local(admin), "zero_copy_memory_errors_total");
    assert_eq!(errors > 0, can_check_io_uring("zero-copy memory errors"));

    prlimit(Some(broker.pid()), Resource::Memlock, original).unwrap();
    produce_and_fetch(&mut client, 3);
    until("zero-copy sends resume", || (metric(local(admin), "zero_copy_bytes_total") > 0) == (errors > 0));
}

#[test]
fn followers_receive_the_records_intact() {
    let (dir, peers, clients, admins) = (directory(), ports::<3>(), ports::<3>(), ports::<3>());
    let voters = [0, 1, 2].map(|index| format!("{}@{}", index + 1, local(peers[index]))).join(",");
    let mut brokers = [0, 1, 2].map(|index| {
        let settings = [
            FORCED.to_owned(),
            format!("admin.listen={}", local(admins[index])),
            format!("interbroker.listen={}", peers[index]),
            "interbroker.secret=shared by the test brokers".to_owned(),
            format!("controller.quorum.voters={voters}"),
        ];
        brokers::Broker::start_with(dir.path(), index + 1, clients[index], &settings)
    });
    brokers.iter().for_each(|broker| broker.until_said("ready BROKERS=", 1));
    let all = clients.map(|port| local(port).to_string()).join(",");
    ringlog(&all, "topic create t --partitions 1 --replication-factor 3", "");
    let lines: String = (0..10).map(|line| format!("{line:05}").repeat(VALUE_BYTES / 5) + "\n").collect();
    ringlog(&all, "produce -t t", &lines);
    let counter = if can_check_io_uring("zero-copy replication") {
        "zero_copy_bytes_total"
    } else {
        "socket_copied_bytes_total"
    };
    // No consumer has fetched yet, so the metric counts only replication traffic.
    let sent = |index: &usize| metric(local(admins[*index]), counter);
    until("the replicated bytes are counted", || [0, 1, 2].iter().map(sent).sum::<usize>() > lines.len());
    let leader = (0..3).max_by_key(sent).unwrap();
    until("the leader's buffers are released", || {
        metric(local(admins[leader]), "zero_copy_pinned_bytes") == 0
    });
    brokers[leader].kill();
    assert!(ringlog(&all, "consume -t t --exit", "") == lines, "the new leader's records differ");
}
