//! A replica that starts after a producer's batches knows that producer only from its transaction marker.

use base::record::{BatchBuilder, BatchHeader, Codec};
use base::{ProducerEpoch, ProducerId};
use coordinator::txn::ProducerIdAndEpoch;
use wire::ErrorCode;

use crate::cluster::{BROKERS, Cluster, SETTLED, WHOLE};
use crate::share_client::call;
use crate::tiering::fixture::delete_records;
use crate::txn_client::{NO_VERIFICATION, create, marker_errors, markers, replica, send};

const TOPIC: &str = "orders";
const PRODUCER: ProducerIdAndEpoch = ProducerIdAndEpoch { id: 9, epoch: 0 };

fn batch(sequence: i32) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.set_producer(ProducerId(PRODUCER.id), ProducerEpoch(PRODUCER.epoch), sequence);
    builder.set_transactional(true);
    builder.push(1_700_000_000_000, None, Some(b"order"), &[]);
    builder.finish()
}

#[test]
fn sequence_numbers_continue_on_a_leader_that_has_only_the_marker() {
    let mut cluster = Cluster::bootstrap_with_settings(1, (BROKERS, BROKERS), &[NO_VERIFICATION]);
    create(&cluster, TOPIC, &[0, 1, 2], &[]);
    let produce = |cluster: &Cluster, sequence| send(cluster, TOPIC, 9, vec![batch(sequence)])[0];
    cluster.kill(1);
    cluster.universe.pass(SETTLED);
    assert_eq!(produce(&cluster, 0), ErrorCode::None);
    assert_eq!(marker_errors(&call(&cluster, 0, 1, &markers(PRODUCER, true, &[TOPIC]))), [ErrorCode::None]);
    assert_eq!(delete_records(&cluster, TOPIC, 1), (ErrorCode::None, 1));
    cluster.start_all();
    cluster.universe.pass(WHOLE);
    cluster.kill(0);
    cluster.universe.pass(SETTLED);
    assert_eq!(cluster.leader(TOPIC), Some(1));

    // A later batch must still not overtake a rejected one.
    let (shard, key) = replica(&cluster, 1, TOPIC);
    shard.appender().record_rejected_batch(key, BatchHeader::peek(&batch(1)).expect("a batch"));
    let codes = [2, 1, 2].map(|sequence| produce(&cluster, sequence));
    assert_eq!(codes, [ErrorCode::OutOfOrderSequenceNumber, ErrorCode::None, ErrorCode::None]);
}
