//! Tests that slow and stalled clients harm only themselves, on a broker whose network buffers they exhaust.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use base::SharedBudget;
use base::io::READERS_SHARE;
use engine::node::ConnectionTimeout;
use sim::SimNode;
use sim::client_link::{ClientLink, TIMEOUTS};
use sim::node::{Connection, POOL_BYTES, setup};
use sim::share_session::ShareSession;
use sim_machine::World;
use wire::{ErrorCode, List, Message, Reader, fetch, find_coordinator, share_group_heartbeat};

use crate::node::{create, send};

/// Each core's budget for requests, and for copied records.
const BUDGET: usize = 2 << 20;

/// The slow clients ask for several times the budget.
const SLOW_CLIENTS: usize = 40;

const FAST: u64 = 1 << 30;

/// The time within which a fast client is served. A slow client needs at least ten times as long for one transfer.
const PROMPTLY: Duration = Duration::from_millis(500);

struct Broker {
    world: World,
    node: SimNode,
    /// Empty unless a test resizes it.
    memory: SharedBudget,
}

impl Broker {
    fn start(world: World) -> Broker {
        world.disable_invariant_checks();
        let mut setup = setup(2, &[("message.max.bytes", "8000000"), ("offsets.topic.num.partitions", "1")]);
        (setup.sizes.receive_bytes, setup.sizes.copy_bytes) = (BUDGET, BUDGET);
        let (here, memory) = (world.clone(), setup.memory.clone());
        let node = world.run_until(async move { SimNode::start(&here, setup).await.expect("it starts") });
        Broker { world, node, memory }
    }

    /// Creates a topic with one partition, which holds `batches` batches of about `bytes`.
    fn fill(&self, topic: &'static str, batches: usize, bytes: usize) {
        let mut client = self.node.connect(0);
        self.world.run_until(async move {
            assert_eq!(create(&mut client, topic, 1).await, ErrorCode::None);
            for _ in 0..batches {
                assert_eq!(send(&mut client, topic, 0, &"x".repeat(bytes)).await.0, ErrorCode::None);
            }
        });
    }

    /// Starts the slow clients on core 0. Returns the number of them that have finished.
    fn crowd(
        &self,
        link: &Rc<ClientLink>,
        client: impl AsyncFnOnce(usize, Connection) + Clone + 'static,
    ) -> Rc<Cell<usize>> {
        let finished = Rc::new(Cell::new(0));
        for number in 0..SLOW_CLIENTS {
            let (connection, client, finished) =
                (self.node.connect_over(link, 0), client.clone(), finished.clone());
            self.world.spawn(async move {
                client(number, connection).await;
                finished.update(|count| count + 1);
            });
        }
        finished
    }

    /// Runs a fast client, and returns how long it took.
    fn time(&self, client: impl Future<Output = ()> + 'static) -> Duration {
        let began = self.world.now().mono;
        self.world.run_until(client);
        self.world.now().mono.since(began)
    }

    /// Lets the slow clients finish, and checks that they held bounded memory and that none was disconnected.
    /// `bytes_max` limits requests and copied records, and `pinned_max` limits pinned log buffers.
    fn finish(&self, link: &ClientLink, finished: &Cell<usize>, bytes_max: usize, pinned_max: usize) {
        for _ in 0..3000 {
            self.world.pass(Duration::from_millis(100));
            for core in &self.node.cores {
                let held = [core.buffers.held(), core.copy_budget.held()];
                assert!(held.iter().all(|held| *held <= bytes_max), "{held:?}");
                let pinned = core.leases.held();
                assert!(pinned <= pinned_max, "{pinned} bytes of log buffers are pinned");
            }
            if finished.get() == SLOW_CLIENTS {
                break;
            }
        }
        assert_eq!((finished.get(), link.timeouts.take()), (SLOW_CLIENTS, Vec::new()));
    }
}

/// Fetches from the start of a topic. Returns the size of the records, or `None` if the connection was closed.
async fn fetch(client: &mut Connection, topic: &str) -> Option<usize> {
    let partitions = [fetch::Partition { partition_max_bytes: 1 << 20, ..Default::default() }];
    let topics = [fetch::Topic { topic, partitions: List::of(&partitions), ..Default::default() }];
    let request = fetch::Request { max_bytes: 50 << 20, topics: List::of(&topics), ..Default::default() };
    let body = client.call(12, &request).await.ok()?;
    let response = fetch::Response::decode(12, &mut Reader::new(&body)).unwrap();
    let data = response.responses.iter().next()?.partitions.iter().next()?;
    assert_eq!(data.error_code, ErrorCode::None);
    Some(data.records.as_bytes().map_or(0, <[u8]>::len))
}

#[test]
fn waiting_clients_borrow_the_memory_that_another_core_frees_and_return_it() {
    for is_producing in [true, false] {
        let broker = Broker::start(World::new(1));
        broker.fill("t", 1, 400_000);
        broker.memory.resize(4 * BUDGET);
        let other_core = broker.memory.account(0);
        other_core.set(4 * BUDGET);
        let link = ClientLink::new(1_000_000);
        let finished = broker.crowd(&link, async move |_, mut client| match is_producing {
            true => assert_eq!(send(&mut client, "t", 0, &"x".repeat(400_000)).await.0, ErrorCode::None),
            false => while fetch(&mut client, "t").await == Some(0) {},
        });
        let core = &broker.node.cores[0];
        let held = || if is_producing { core.buffers.held() } else { core.copy_budget.held() };
        // By then, the requests have outgrown their first buffers and wait for memory.
        broker.world.pass(Duration::from_secs(2));
        assert!(held() <= BUDGET, "{}", held());
        drop(other_core);
        broker.world.pass(Duration::from_millis(100));
        assert!(held() > 2 * BUDGET, "{} bytes, producing: {is_producing}", held());
        broker.finish(&link, &finished, 4 * BUDGET, POOL_BYTES);
        broker.world.pass(Duration::from_secs(1));
        assert_eq!(broker.memory.lent(), 0);
    }
}

#[test]
fn slow_producers_are_served_and_do_not_delay_a_fast_one() {
    let broker = Broker::start(World::new(1));
    broker.fill("t", 0, 0);
    let link = ClientLink::new(200_000);
    let finished = broker.crowd(&link, async |_, mut client| {
        assert_eq!(send(&mut client, "t", 0, &"x".repeat(200_000)).await.0, ErrorCode::None);
    });
    let fast = broker.node.connect_over(&ClientLink::new(FAST), 0);
    for bytes in [200_000, 100, 30_000, 400_000] {
        broker.world.pass(Duration::from_secs(3));
        let mut fast = fast.clone();
        let took = broker.time(async move {
            assert_eq!(send(&mut fast, "t", 0, &"x".repeat(bytes)).await.0, ErrorCode::None)
        });
        assert!(took < PROMPTLY, "{bytes} bytes took {took:?}");
    }
    assert!(finished.get() < SLOW_CLIENTS / 2, "the slow producers did not exhaust the budget");
    broker.finish(&link, &finished, BUDGET, BUDGET);
}

#[test]
fn slow_consumers_are_served_and_do_not_delay_a_fast_one() {
    // The largest batches exceed the whole budget, and two of them may be held at once.
    for (batches, batch_bytes, from_disk) in [(100, 10_000, true), (4, 250_000, false), (1, 2_200_000, true)]
    {
        let mut broker = Broker::start(World::new(2));
        broker.fill("slow", batches, batch_bytes);
        broker.fill("fast", 30, 10_000);
        if from_disk {
            let Broker { world, node, .. } = broker;
            world.run_until(async move { node.stop().await.expect("a sound disk") });
            world.crash();
            broker = Broker::start(world);
        }
        let link = ClientLink::new(400_000);
        let finished = broker.crowd(&link, async |_, mut client| {
            let mut bytes = 0;
            while bytes < 200_000 {
                bytes += fetch(&mut client, "slow").await.expect("the connection is open");
            }
        });
        // With small batches, the first large response pins read buffers and needs no copy. The budget runs short
        // when the other consumers fetch again, after about a second.
        broker.world.pass(Duration::from_secs(2));
        let is_short_soon = (0..200).any(|_| {
            broker.world.pass(Duration::from_millis(10));
            broker.node.cores.iter().any(|core| core.copy_budget.is_short())
        });
        assert!(is_short_soon, "{batch_bytes}");

        for core in [0, 1] {
            let mut fast = broker.node.connect_over(&ClientLink::new(FAST), core);
            let took = broker.time(async move {
                let mut sizes = Vec::new();
                for _ in 0..8 {
                    sizes.push(fetch(&mut fast, "fast").await.expect("the connection is open"));
                }
                assert!(sizes[0] > 0 && sizes[7] > 200_000, "responses must grow: {sizes:?}");
            });
            assert!(took < PROMPTLY, "beside batches of {batch_bytes} bytes, the fetches took {took:?}");
        }
        link.bytes_per_second.set(4_000_000);
        let bytes_max = BUDGET + 2 * batch_bytes;
        // Until a consumer is known to be slow, its records in memory are pinned, within their own budget.
        let pinned_max = if from_disk { bytes_max } else { POOL_BYTES / READERS_SHARE };
        broker.finish(&link, &finished, bytes_max, pinned_max);
    }
}

#[test]
fn share_consumers_reserve_memory_before_they_acquire_a_large_batch() {
    const BATCH_BYTES: usize = 600_000;
    let broker = Broker::start(World::new(3));
    broker.fill("t", 0, 0);
    let id = broker.node.cores[0].catalog().image().topic("t").expect("it was created").id;
    let link = ClientLink::new(2_000_000);
    let (mut admin, world) = (broker.node.connect(0), broker.world.clone());
    broker.world.run_until(async move {
        let request = find_coordinator::Request { coordinator_keys: vec!["g"], ..Default::default() };
        admin.call(4, &request).await.expect("the offsets topic is created");
        world.sleep(Duration::from_secs(1)).await;
        let subscribed_topic_names = Some(vec!["t"]);
        let request = share_group_heartbeat::Request {
            group_id: "g",
            member_id: "m",
            subscribed_topic_names,
            ..Default::default()
        };
        admin.call(1, &request).await.expect("the group is created");
    });
    broker.world.pass(Duration::from_secs(1));
    let finished = broker.crowd(&link, async move |number, client| {
        let mut session = ShareSession::new(client, "g", &format!("m{number}"));
        (session.max_records, session.max_bytes) = (1, 1000);
        let partitions = [((id.0, 0), Vec::new())];
        while session.fetch(&partitions).await.expect("the connection is open").deliveries().is_empty() {}
    });
    broker.world.pass(Duration::from_secs(1));
    let mut producer = broker.node.connect(0);
    broker.world.spawn(async move {
        for _ in 0..SLOW_CLIENTS {
            send(&mut producer, "t", 0, &"x".repeat(BATCH_BYTES)).await;
        }
    });
    broker.finish(&link, &finished, 2 * BUDGET + BATCH_BYTES, 2 * BUDGET + BATCH_BYTES);
}

#[test]
fn stalled_clients_are_disconnected_and_sooner_if_they_block_others() {
    let broker = Broker::start(World::new(4));
    broker.fill("t", 1, 2_200_000);
    let link = ClientLink::new(2_000_000);
    // The first consumer gets the common share, and the second the trial share.
    for _ in 0..2 {
        let mut client = broker.node.connect_over(&link, 0);
        broker.world.spawn(async move { assert_eq!(fetch(&mut client, "t").await, None) });
    }
    broker.world.pass(Duration::from_millis(300));
    link.bytes_per_second.set(0);
    let mut fast = broker.node.connect_over(&ClientLink::new(FAST), 0);
    let took = broker.time(async move { while fetch(&mut fast, "t").await == Some(0) {} });
    assert!(took < TIMEOUTS.send_stall / 2, "{took:?}");
    assert_eq!(link.timeouts.take(), [ConnectionTimeout::BlockingResponse]);
    broker.world.pass(TIMEOUTS.send_stall);
    assert_eq!(link.timeouts.take(), [ConnectionTimeout::Response(TIMEOUTS.send_stall)]);
    assert!(broker.node.cores.iter().all(|core| core.copy_budget.held() + core.leases.held() == 0));
}
