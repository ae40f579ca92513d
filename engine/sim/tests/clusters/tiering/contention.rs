//! Metadata changes that compete with the commits of uploads.

use std::time::Duration;

use base::record::{BatchBuilder, Codec};
use base::{NodeId, Offset, PartitionKey};
use wire::create_topics::{Topic, TopicConfig};
use wire::{ErrorCode, List, Records, produce};

use super::fixture::{TOPIC, image, wait_for};
use crate::cluster::{Cluster, id};

const BROKERS: usize = 9;
const PARTITIONS: i32 = 1_000;
const SLOW: usize = BROKERS - 1;

fn led_by(cluster: &Cluster, machine: usize) -> Vec<i32> {
    let leaders = cluster.leaders(0, TOPIC).0;
    (0..PARTITIONS).filter(|index| leaders[*index as usize] == id(machine)).collect()
}

/// Writes to a broker's partitions in turn, and closes a segment with every other record.
fn keep_producing(cluster: &Cluster, machine: usize, partitions: Vec<i32>) {
    let (world, mut connection) = (cluster.universe.machine(machine).clone(), cluster.connect(machine));
    cluster.universe.machine(machine).spawn(async move {
        for index in partitions.into_iter().flat_map(|index| [index, index]).cycle() {
            let mut builder = BatchBuilder::new(Codec::None);
            builder.push(world.now().wall.0, None, Some(b"value"), &[]);
            let batch = builder.finish();
            let data = [produce::PartitionData { index, records: Records::copied(&batch) }];
            let topics =
                [produce::TopicData { name: TOPIC, partition_data: List::of(&data), ..Default::default() }];
            let request = produce::Request {
                acks: 1,
                timeout_ms: 30_000,
                topic_data: List::of(&topics),
                ..Default::default()
            };
            connection.call(9, &request).await.expect("a response");
            world.sleep(Duration::from_millis(100)).await;
        }
    });
}

#[test]
fn slow_broker_registers_changes_isrs_and_uploads_while_the_others_upload() {
    let mut cluster = Cluster::with_bucket(1, (3, BROKERS), &[]);
    // Checking every partition after every step would take most of the time.
    (0..BROKERS).for_each(|machine| cluster.universe.machine(machine).disable_invariant_checks());
    (3..BROKERS).for_each(|machine| cluster.give_directory(machine));
    cluster.start_all();
    wait_for(&cluster, "all brokers", || {
        (0..BROKERS).all(|machine| image(&cluster).is_live(NodeId(id(machine))))
    });
    let configs = [("remote.storage.enable", "true"), ("segment.ms", "1")];
    let configs = configs.map(|(name, value)| TopicConfig { name, value: Some(value) }).to_vec();
    let topic = Topic {
        name: TOPIC,
        num_partitions: PARTITIONS,
        replication_factor: 2,
        configs,
        ..Default::default()
    };
    assert_eq!(cluster.create_as(0, topic), ErrorCode::None);
    cluster.universe.pass(Duration::from_secs(1));

    let restarted = SLOW - 1;
    (0..restarted).for_each(|machine| keep_producing(&cluster, machine, led_by(&cluster, machine)));
    wait_for(&cluster, "steady uploads", || image(&cluster).remote().logs().count() > 2 * BROKERS);
    // These brokers need longer to store an entry than the others need to commit the next one.
    for machine in [restarted, SLOW] {
        cluster.universe.machine(machine).faults(|faults| faults.flushes_late = Duration::from_millis(150));
    }
    let key = PartitionKey {
        topic: image(&cluster).topic(TOPIC).expect("it exists").id,
        index: led_by(&cluster, SLOW)[0],
    };
    keep_producing(&cluster, SLOW, vec![key.index]);
    cluster.kill(restarted);
    let is_live = |cluster: &Cluster| image(cluster).is_live(NodeId(id(restarted)));
    wait_for(&cluster, "the fencing", || !is_live(&cluster));
    wait_for(&cluster, "an upload of the slow broker", || image(&cluster).remote().log(key).is_some());

    cluster.start_all();
    wait_for(&cluster, "the registration", || is_live(&cluster));
    wait_for(&cluster, "full ISRs", || {
        image(&cluster).topic(TOPIC).expect("it exists").partitions.iter().all(|state| state.isr.len() == 2)
    });
    let uploaded = || image(&cluster).remote().log(key).map_or(Offset::ZERO, |log| log.end());
    let before = uploaded();
    wait_for(&cluster, "further uploads", || uploaded() > before);
}
