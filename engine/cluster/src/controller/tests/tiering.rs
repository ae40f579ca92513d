//! Enabling and disabling tiered storage.

use metadata::config::{AlterOp, TieredSettings, topic};
use metadata::storage::{decode_snapshot, encode_snapshot};
use metadata::{RemoteLog, RemoteObject, RemoteRecord, RemoteStore};

use super::*;

const ENABLE: (&str, &str) = ("remote.storage.enable", "true");
const DISABLE: (&str, &str) = ("remote.storage.enable", "false");

fn with_store() -> Cluster {
    Cluster::new(&[("tiering.url", "file:///bucket")])
}

fn create(cluster: &mut Cluster, configs: &[(&str, &str)]) -> Result<TopicId, ControllerError> {
    let configs = configs.iter().map(|(name, value)| (name.to_string(), Some(value.to_string()))).collect();
    cluster.create_one(CreateTopic { configs, ..topic_request("t", 1) }).map(|topic| topic.id)
}

fn alter(cluster: &mut Cluster, alteration: Alteration) -> Result<(), ControllerError> {
    let request = AlterConfigs { target: AlterTarget::Topic("t".into()), alteration };
    let mut decision = alter_configs(cluster.cx(), &[request], false);
    cluster.apply(&decision.records);
    let index = cluster.image.position().index + 1;
    cluster.image.advance(metadata::Position { index, term: 1 });
    decision.replies.remove(0)
}

fn set(cluster: &mut Cluster, configs: &[(&str, &str)]) -> Result<(), ControllerError> {
    let ops = configs.iter().map(|(name, value)| (name.to_string(), AlterOp::Set(value.to_string())));
    alter(cluster, Alteration::Incremental(ops.collect()))
}

fn upload(cluster: &mut Cluster, topic: TopicId) -> base::PartitionKey {
    let (key, start) = (base::PartitionKey { topic, index: 0 }, base::Offset(3));
    let last = RemoteObject {
        id: Uuid::from_u128(7),
        base: start,
        end: base::Offset(10),
        position: 11,
        data_bytes: 100,
        index_bytes: 50,
        index_crc: 9,
        max_timestamp: 5,
        retention_time: base::WallMs(6),
    };
    let (expired_below, last_epoch) = (base::Offset(2), base::LeaderEpoch(4));
    let log = RemoteLog {
        start,
        start_position: 11,
        expired_below,
        last,
        before_last: Some(last),
        last_epoch,
        max_timestamp: Some(5),
    };
    let store = RemoteStore { id: Uuid::from_u128(8), claims: vec![Uuid::from_u128(9)] };
    cluster.apply(
        &[RemoteRecord::StoreSet(store), RemoteRecord::LogSet(key, Box::new(log))]
            .map(MetadataRecord::Remote),
    );
    key
}

#[test]
fn invalid_combinations_are_rejected() {
    assert!(create(&mut Cluster::new(&[]), &[ENABLE]).unwrap_err().message.contains("tiering.url"));
    let cases: [&[(&str, &str)]; 4] = [
        &[ENABLE, ("cleanup.policy", "delete,compact")],
        &[ENABLE, ("retention.ms", "5"), ("local.retention.ms", "6")],
        &[ENABLE, ("retention.bytes", "5"), ("local.retention.bytes", "-1")],
        &[ENABLE, ("remote.log.copy.disable", "true"), ("local.retention.ms", "6")],
    ];
    for configs in cases {
        assert_eq!(error_kind(create(&mut with_store(), configs)), ControllerErrorKind::InvalidConfig);
        assert!(create(&mut with_store(), &configs[1..]).is_ok(), "{configs:?} is valid without tiering");
    }
}

#[test]
fn disabling_needs_consent_and_enabling_again_starts_a_new_generation() {
    let mut cluster = with_store();
    let id = create(&mut cluster, &[ENABLE]).unwrap();
    let (first, key) = (cluster.image.remote().generation(id).unwrap(), upload(&mut cluster, id));
    assert!(set(&mut cluster, &[DISABLE]).is_err());
    assert!(alter(&mut cluster, Alteration::Replace(Vec::new())).is_err());
    assert!(cluster.image.remote_partition(key).is_some());
    assert_eq!(decode_snapshot(&encode_snapshot(&cluster.image)).unwrap(), cluster.image);

    set(&mut cluster, &[DISABLE, ("remote.log.delete.on.disable", "true")]).unwrap();
    set(&mut cluster, &[ENABLE]).unwrap();
    assert!(cluster.image.remote().generation(id).unwrap() > first);
    assert_eq!((cluster.image.remote().log(key), cluster.image.remote().retired().len()), (None, 1));
    assert_eq!(decode_snapshot(&encode_snapshot(&cluster.image)).unwrap(), cluster.image);

    upload(&mut cluster, id);
    cluster.apply(&[MetadataRecord::TopicDeleted { id }]);
    assert_eq!((cluster.image.remote().logs().count(), cluster.image.remote().retired().len()), (0, 2));
}

#[test]
fn changed_broker_defaults_neither_compact_a_tiered_topic_nor_delete_records_that_are_not_uploaded() {
    let broker =
        Cluster::new(&[("log.cleanup.policy", "compact,delete"), ("log.local.retention.ms", "1")]).settings;
    let configs = [ENABLE, ("remote.log.copy.disable", "true"), ("retention.ms", "50")];
    let (settings, _) =
        topic::stored(&configs.map(|(name, value)| (name.into(), value.into())).into(), &broker);
    assert!(!settings.cleanup.compacts());
    let tiered =
        TieredSettings { local_retention_ms: Some(50), local_retention_bytes: None, copy_disabled: true };
    assert_eq!(settings.tiered, Some(tiered));
}
