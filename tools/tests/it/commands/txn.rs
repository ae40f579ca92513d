//! Tests transactions from the command line: producing, visibility to consumers, and administration of open
//! transactions.

use base::record::{BatchBuilder, Codec};
use base::{ProducerEpoch, ProducerId};
use wire::{List, Records, produce};

use crate::commands::World;

fn committed(world: &World) -> String {
    world.ok(&["consume", "-t", "orders", "-e", "-f", "%v "])
}

fn uncommitted(world: &World) -> String {
    world.ok(&["consume", "-t", "orders", "-e", "--isolation-level", "uncommitted", "-f", "%v "])
}

#[test]
fn transactional_produce_commits_all_input_or_none() {
    let world = World::start();
    world.ok(&["topic", "create", "orders", "-p", "2", "-c", "cleanup.policy=compact"]);
    let produce = ["produce", "-t", "orders", "-p", "0", "-K", ":", "--transactional-id", "pay"];
    let said = world.feed(&produce, b"k1:one\nk2:two\n");
    assert_eq!(said.code, Some(0), "{}", said.err);
    assert_eq!(committed(&world), "one two ");
    // A compacted topic rejects records without a key.
    let said = world.feed(&produce, b"k3:three\nfour\n");
    assert!(said.code != Some(0) && said.err.contains("no records were committed"), "{}", said.err);
    assert_eq!(committed(&world), "one two ");
    let said = world.feed(&produce, b"k5:five\n");
    assert_eq!(said.code, Some(0), "{}", said.err);
    assert_eq!(committed(&world), "one two five ");
    let listed = world.json(&["txn", "list"]);
    assert_eq!(listed["transactions"][0]["transactional_id"], "pay");
    assert_eq!(listed["transactions"][0]["coordinator"], 1);
}

#[test]
fn consume_with_exit_fails_while_an_open_transaction_hides_records() {
    let world = World::start();
    world.ok(&["topic", "create", "orders", "-p", "1"]);
    let send = |line: &[u8]| assert_eq!(world.feed(&["produce", "-t", "orders"], line).code, Some(0));
    send(b"before\n");
    let mut producer = world.spawn_fed(&["produce", "-t", "orders", "--transactional-id", "pay"]);
    producer.write("open\n");
    crate::harness::until("it is sent", || uncommitted(&world) == "before open ");
    send(b"after\n");

    let consume = |options: &[&str]| world.run(&[&["consume", "-t", "orders", "-e"], options].concat());
    for (options, printed, hidden) in [
        (&[][..], "before\n", "orders/0 from offset 1"),
        (&["-g", "audit"][..], "before\n", "orders/0 from offset 1"),
        (&["-o", "2"][..], "", "orders/0 from offset 2"),
    ] {
        let said = consume(options);
        assert_eq!((said.code, said.out.as_str()), (Some(1), printed), "{options:?}: {}", said.err);
        assert!(said.err.contains(hidden), "{}", said.err);
    }
    assert_eq!(consume(&["-n", "1"]).code, Some(0));

    assert_eq!(producer.finish().code, Some(0));
    assert_eq!(consume(&["-g", "audit"]).out, "open\nafter\n");
}

#[test]
fn an_export_from_a_read_only_broker_omits_aborted_records_and_lists_every_hidden_range() {
    let mut world = World::start();
    world.ok(&["topic", "create", "orders", "-p", "2"]);
    let produce = |id| ["produce", "-t", "orders", "-f", "json", "--transactional-id", id];
    let line = |partition: i32, value: &str| format!("{{\"partition\":{partition},\"value\":\"{value}\"}}\n");
    assert_eq!(world.feed(&produce("pay"), line(0, "paid").as_bytes()).code, Some(0));
    assert_ne!(world.feed(&produce("pay"), (line(0, "aborted") + "invalid\n").as_bytes()).code, Some(0));

    let mut producer = world.spawn_fed(&produce("pay"));
    producer.write(&(line(0, "open") + &line(1, "open")));
    crate::harness::until("both are sent", || uncommitted(&world).matches("open").count() == 2);
    drop(producer);
    assert_eq!(world.feed(&["produce", "-t", "orders", "-p", "0"], b"after\n").code, Some(0));

    world.broker.restart_with("server.read_only=true");
    world.address = world.broker.addr().to_string();
    let said = world.run(&["consume", "-t", "orders", "-e"]);
    assert_eq!((said.code, said.out.as_str()), (Some(1), "paid\n"), "{}", said.err);
    assert!(said.err.ends_with("  orders/0 from offset 4\n  orders/1 from offset 0\n"), "{}", said.err);

    let rest = ["consume", "-t", "orders", "-p", "0", "-o", "4", "--isolation-level", "uncommitted", "-e"];
    assert_eq!(world.ok(&rest), "open\nafter\n");
}

#[test]
fn open_transaction_can_be_listed_and_aborted() {
    let world = World::start();
    world.ok(&["topic", "create", "orders", "-p", "1"]);
    let mut producer = world.spawn_fed(&["produce", "-t", "orders", "--transactional-id", "pay"]);
    producer.write("one\n");
    crate::harness::until("it is sent", || uncommitted(&world) == "one ");
    let open = world.json(&["txn", "list", "--state", "Ongoing"]);
    assert_eq!(open["transactions"].as_array().map(Vec::len), Some(1), "{open}");
    assert_eq!(world.json(&["txn", "list", "other*"])["transactions"].as_array().map(Vec::len), Some(0));
    let told = world.json(&["txn", "describe", "pay"])["transactions"][0].clone();
    assert_eq!((&told["state"], &told["partitions"]["orders"][0]), (&"Ongoing".into(), &0.into()), "{told}");
    assert!(told["started_ms"].as_i64().is_some_and(|at| at > 0), "{told}");
    world.ok(&["txn", "abort", "pay", "--yes"]);
    crate::harness::until("it is aborted", || {
        world.json(&["txn", "describe", "pay"])["transactions"][0]["started_ms"].is_null()
    });
    let said = producer.finish();
    assert!(said.code != Some(0), "it was fenced: {}", said.err);
    assert_eq!(committed(&world), "");
}

#[test]
fn hanging_transaction_is_found_and_aborted_in_its_partition() {
    let world = World::with("0", &["transaction.partition.verification.enable=false"]);
    world.ok(&["topic", "create", "orders", "-p", "1"]);
    let hanging = || world.json(&["txn", "hanging", "ord*", "--older-than", "0"])["hanging"].clone();
    let mut producer = world.spawn_fed(&["produce", "-t", "orders", "--transactional-id", "pay"]);
    producer.write("one\n");
    crate::harness::until("it is sent", || uncommitted(&world) == "one ");
    assert_eq!(hanging().as_array().map(Vec::len), Some(0), "its coordinator will end it");
    // With verification disabled, the broker accepts a transactional batch that no coordinator knows about.
    let mut builder = BatchBuilder::new(Codec::None);
    builder.set_producer(ProducerId(77), ProducerEpoch(0), 0);
    builder.set_transactional(true);
    builder.push(1_000, None, Some(b"two"), &[]);
    let batch = builder.finish();
    let partitions = [produce::PartitionData { index: 0, records: Records::copied(&batch) }];
    let topics =
        [produce::TopicData { name: "orders", partition_data: List::of(&partitions), ..Default::default() }];
    let request = produce::Request {
        transactional_id: Some("nobody"),
        acks: -1,
        timeout_ms: 10_000,
        topic_data: List::of(&topics),
    };
    world.broker.client().call(11, &request);
    let found = hanging();
    assert_eq!((&found[0]["producer_id"], &found[0]["start_offset"]), (&77.into(), &1.into()), "{found}");
    assert_eq!(found.as_array().map(Vec::len), Some(1));
    let here = ["txn", "abort", "--producer-id", "77", "--topic", "orders", "--partition", "0", "--yes"];
    world.ok(&here);
    world.refused(&here, 1, "has no transaction open in orders/0");
    assert_eq!(hanging().as_array().map(Vec::len), Some(0));
    assert_eq!(producer.finish().code, Some(0));
    assert_eq!(committed(&world), "one ");
}

#[test]
fn unknown_transactional_ids_and_states_are_rejected() {
    let world = World::start();
    world.refused(&["txn", "describe", "none"], 1, "TRANSACTIONAL_ID_NOT_FOUND");
    world.refused(&["txn", "abort", "none", "--yes"], 1, "TRANSACTIONAL_ID_NOT_FOUND");
    assert_eq!(world.json(&["txn", "list"])["transactions"].as_array().map(Vec::len), Some(0));
    world.refused(&["txn", "list", "--state", "Asleep"], 2, "unknown transaction state");
    world.refused(&["txn", "abort", "--yes"], 2, "<ID>");
}
