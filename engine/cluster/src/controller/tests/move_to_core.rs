use base::{CoreId, PartitionKey};

use super::*;

#[test]
fn a_partition_moves_only_to_an_existing_core_and_keeps_its_leader_epoch_and_isr() {
    let mut cluster = Cluster::new(&[]);
    let key = PartitionKey { topic: cluster.create_named("t", 2), index: 0 };
    let before = cluster.image.partition(key).unwrap().clone();
    let record = move_to_core(cluster.cx(), key, CoreId(1), false).unwrap();
    cluster.apply(&[record.unwrap()]);
    assert_eq!(
        move_to_core(cluster.cx(), key, CoreId(1), false),
        Ok(None),
        "the partition is already on core 1"
    );
    let after = cluster.image.partition(key).unwrap();
    assert_eq!(
        (after.core_number(NodeId(1)), after.partition_epoch),
        (CoreId(1), before.partition_epoch + 1)
    );
    assert_eq!((after.leader_epoch, &after.isr), (before.leader_epoch, &before.isr));
    assert_eq!(cluster.partitions_per_core(), [0, 2]);
    assert_eq!(
        error_kind(move_to_core(cluster.cx(), key, CoreId(2), false)),
        ControllerErrorKind::PolicyViolation
    );
    let gone = PartitionKey { index: 2, ..key };
    assert_eq!(
        error_kind(move_to_core(cluster.cx(), gone, CoreId(1), false)),
        ControllerErrorKind::UnknownTopicOrPartition
    );
}
