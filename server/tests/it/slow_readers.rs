//! Tests consumers that send fetches but read the responses slowly or not at all.

use std::io::Read;
use std::time::Duration;

use crate::harness::{Broker, Client, Want, batch, until, values};
use wire::{ErrorCode, Message, Reader, metadata};

/// The number of stalled consumers. Each leaves more data unread than its socket buffers hold.
const DEAF: usize = 16;

/// The number of fetches that each stalled consumer sends.
const ASKED: usize = 12;

/// The value size of the single batch that all consumers fetch.
const VALUE_BYTES: usize = 900_000;

/// Returns the port of the core that owns partition 0, and the port of another core.
fn ports(client: &mut Client, topic: &str) -> (u16, u16) {
    let topic = metadata::RequestTopic { name: Some(topic), ..Default::default() };
    let body = client.call(12, &metadata::Request { topics: Some(vec![topic]), ..Default::default() });
    let response = metadata::Response::decode(12, &mut Reader::new(&body)).unwrap();
    let leader = response.topics[0].partitions[0].leader_id;
    let port = |leads: bool| {
        let node = response.brokers.iter().find(|node| (node.node_id == leader) == leads).expect("two cores");
        u16::try_from(node.port).unwrap()
    };
    (port(true), port(false))
}

fn closed_slow_readers(broker: &Broker) -> u64 {
    let page = broker.metrics();
    let closed = page.lines().filter(|l| l.contains("connections_closed_total") && l.contains("slow_reader"));
    closed.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum()
}

#[test]
fn stalled_consumers_do_not_pin_memory_borrowed_from_another_core() {
    let broker = Broker::start_on(
        "0,1",
        &[
            "listeners=PLAINTEXT://127.0.0.1:0,CORES://127.0.0.1:0",
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CORES:PLAINTEXT",
            "net.core_direct=CORES",
            "admin.listen=127.0.0.1:0",
            // With this pool size, the unread responses use more than half of the response budget.
            "memory.pool_bytes=8388608",
            "net.send_stall_ms=2000",
        ],
    );
    let mut client = Client::connect(broker.bound()[1]);
    assert_eq!(client.create_topic("t", 1, &[]), ErrorCode::None);
    let (owner, other) = ports(&mut client, "t");
    let value = vec![7; VALUE_BYTES];
    assert_eq!(client.produce("t", 0, -1, &batch(&[&value])).0, ErrorCode::None);

    let connect = |port: u16| Client::connect(([127, 0, 0, 1], port).into());
    let mut deaf: Vec<Client> = (0..DEAF).map(|_| connect(other)).collect();
    for reader in &mut deaf {
        for _ in 0..ASKED {
            reader.send_fetch("t", 0, 0, Want::default());
        }
    }
    let (error, _, records) = connect(owner).fetch("t", 0, 0, Want::default());
    assert_eq!((error, values(&records)), (ErrorCode::None, vec![(0, value)]));
    until("all stalled consumers are disconnected", || closed_slow_readers(&broker) == DEAF as u64);
    until("their memory is released", || broker.counted("lease_bytes") == 0);
}

#[test]
fn consumer_that_reads_steadily_is_not_disconnected_while_its_socket_stays_full() {
    let (broker, mut client) =
        Broker::with_topic(&["net.send_stall_ms=2000", "admin.listen=127.0.0.1:0"], "t", 1);
    assert_eq!(client.produce("t", 0, -1, &batch(&[&vec![7; VALUE_BYTES]])).0, ErrorCode::None);
    for _ in 0..ASKED {
        client.send_fetch("t", 0, 0, Want::default());
    }
    // The socket accepts more data only after a third of its buffer has drained, which takes longer than the timeout.
    for _ in 0..70 {
        client.stream.read_exact(&mut [0; 10_000]).unwrap();
        std::thread::sleep(Duration::from_millis(50));
    }
    assert_eq!(closed_slow_readers(&broker), 0);
}
