//! Uploads keep the format of metadata version 10 until the version is raised.

use std::time::Duration;

use ::cluster::controller::upgrade_record;
use metadata::TIERING_LEVEL;

use super::fixture::*;

#[test]
fn a_single_broker_adds_timestamps_and_snapshots_after_the_time_for_a_rollback() {
    let (cluster, bucket) = start(1, (1, 1), &[("tiering.delete_delay_ms", "300000")]);
    let core = cluster.nodes[0].as_ref().expect("the broker runs").cores[0].clone();
    let raise = async move {
        core.metadata
            .change_metadata(|catalog| (Vec::from_iter(upgrade_record(catalog.image(), TIERING_LEVEL)), ()))
            .await
    };
    cluster.universe.run_until(0, raise).expect("the version is raised");
    create_tiered(&cluster, TOPIC, &[0], &[]);
    let upload = |timestamp| {
        produce_one(&cluster, TOPIC, (timestamp, RECORD_BYTES), None);
        let log = wait_until_tiered(&cluster, TOPIC);
        let object = bucket.object(bucket.segments().last().expect("an upload")).expect("it exists");
        (log.max_timestamp, object.len() as u32 > log.last.data_bytes + log.last.index_bytes)
    };
    let largest = wall_ms(&cluster);
    assert_eq!(upload(largest), (None, false));
    cluster.universe.pass(Duration::from_mins(10));
    assert_eq!(upload(largest - 1), (Some(largest), true));
}
