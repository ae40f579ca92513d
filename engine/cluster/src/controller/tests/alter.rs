use metadata::ConfigResource;
use metadata::config::{AlterOp, topic};

use super::*;

fn set(name: &str, value: &str) -> (String, AlterOp) {
    (name.to_owned(), AlterOp::Set(value.to_owned()))
}

fn of(target: AlterTarget, ops: &[(String, AlterOp)]) -> AlterConfigs {
    AlterConfigs { target, alteration: Alteration::Incremental(ops.to_vec()) }
}

fn all(target: AlterTarget, values: &[(&str, &str)]) -> AlterConfigs {
    let values = values.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
    AlterConfigs { target, alteration: Alteration::Replace(values) }
}

fn alter(cluster: &mut Cluster, requests: &[AlterConfigs]) -> Vec<Result<(), ControllerError>> {
    let decision = alter_configs(cluster.cx(), requests, false);
    cluster.apply(&decision.records);
    decision.replies
}

#[test]
fn only_changed_settings_produce_records() {
    let mut cluster = Cluster::new(&[]);
    cluster.create_named("t", 1);
    let target = AlterTarget::Topic("t".into());
    let first = of(target.clone(), &[set("retention.ms", "5"), set("segment.ms", "6")]);
    assert_eq!(alter(&mut cluster, &[first]), [Ok(())]);
    let second = of(
        target,
        &[set("retention.ms", "5"), ("segment.ms".into(), AlterOp::Delete), set("flush.messages", "100")],
    );
    let decision = alter_configs(cluster.cx(), std::slice::from_ref(&second), false);
    assert_eq!(decision.records.len(), 2, "{:?}", decision.records);
    cluster.apply(&decision.records);
    let configs = &cluster.image.topic("t").unwrap().configs;
    let settings = topic::parse(configs, &cluster.settings).unwrap();
    assert_eq!((settings.retention_ms, settings.segment_ms), (Some(5), 604_800_000));
    assert!(settings.is_relaxed());
    assert_eq!(alter_configs(cluster.cx(), &[second], false).records, []);
}

#[test]
fn an_invalid_setting_fails_only_its_own_resource() {
    let mut cluster = Cluster::new(&[]);
    cluster.create_named("t", 1);
    cluster.create_named("u", 1);
    let replies = alter(
        &mut cluster,
        &[
            of(AlterTarget::Topic("t".into()), &[set("retention.ms", "5"), set("segment.ms", "0")]),
            of(AlterTarget::Topic("u".into()), &[set("retention.ms", "5")]),
            of(AlterTarget::Topic("v".into()), &[set("retention.ms", "5")]),
        ],
    );
    let kinds: Vec<_> = replies.into_iter().map(|r| r.map_err(|e| e.kind)).collect();
    assert_eq!(
        kinds,
        [Err(ControllerErrorKind::InvalidConfig), Ok(()), Err(ControllerErrorKind::UnknownTopicOrPartition)]
    );
    assert!(cluster.image.topic("t").unwrap().configs.is_empty());
    assert_eq!(cluster.image.topic("u").unwrap().configs.len(), 1);
}

#[test]
fn duplicate_resources_and_settings_are_rejected() {
    let mut cluster = Cluster::new(&[]);
    cluster.create_named("t", 1);
    let target = AlterTarget::Topic("t".into());
    let once = of(target.clone(), &[set("retention.ms", "5")]);
    for reply in alter(&mut cluster, &[once.clone(), once]) {
        assert_eq!(error_kind(reply), ControllerErrorKind::InvalidRequest);
    }
    let twice = of(target, &[set("retention.ms", "5"), set("retention.ms", "6")]);
    assert_eq!(error_kind(alter(&mut cluster, &[twice]).pop().unwrap()), ControllerErrorKind::InvalidRequest);
}

#[test]
fn broker_settings_are_altered_per_broker_or_cluster_wide() {
    let mut cluster = Cluster::new(&[]);
    let replies = alter(
        &mut cluster,
        &[
            of(AlterTarget::Broker(NodeId(1)), &[set("log.retention.ms", "7")]),
            of(AlterTarget::AllBrokers, &[set("message.max.bytes", "2000")]),
            of(AlterTarget::Broker(NodeId(2)), &[set("log.retention.ms", "7")]),
        ],
    );
    let kinds: Vec<_> = replies.into_iter().map(|r| r.map_err(|e| e.kind)).collect();
    assert_eq!(kinds, [Ok(()), Ok(()), Err(ControllerErrorKind::InvalidRequest)]);
    let level = |resource| cluster.image.configs(resource).unwrap();
    let now = cluster
        .settings
        .with_dynamic(level(ConfigResource::AllBrokers), level(ConfigResource::Broker(NodeId(1))))
        .unwrap();
    let defaults = now.topic_defaults();
    assert_eq!((defaults.retention_ms, defaults.max_message_bytes), (Some(7), 2000));
}

#[test]
fn group_settings_must_be_consistent_and_within_broker_bounds() {
    let (session, heartbeat) = ("consumer.session.timeout.ms", "consumer.heartbeat.interval.ms");
    let mut cluster = Cluster::new(&[
        ("group.consumer.min.session.timeout.ms", "10000"),
        ("group.consumer.max.heartbeat.interval.ms", "20000"),
    ]);
    let group = || AlterTarget::Group("g".into());
    let replies = alter(&mut cluster, &[of(group(), &[set(session, "15000"), set(heartbeat, "14000")])]);
    assert_eq!(replies, [Ok(())]);
    let kept = cluster.image.group_configs().clone();
    assert_eq!(kept["g"].len(), 2);
    let cases = [
        (session, "9999", "must be greater than or equal to group.consumer.min.session.timeout.ms"),
        (session, "60001", "must be less than or equal to group.consumer.max.session.timeout.ms"),
        (heartbeat, "4999", "must be greater than or equal to group.consumer.min.heartbeat.interval.ms"),
        (heartbeat, "20001", "must be less than or equal to group.consumer.max.heartbeat.interval.ms"),
        (heartbeat, "15000", "must be greater than consumer.heartbeat.interval.ms"),
        ("consumer.sesion.timeout.ms", "50000", "did you mean consumer.session.timeout.ms?"),
    ];
    for (name, value, expected) in cases {
        let refused = alter(&mut cluster, &[of(group(), &[set(name, value)])]).pop().unwrap().unwrap_err();
        assert_eq!(refused.kind, ControllerErrorKind::InvalidConfig, "{name}={value}");
        assert!(refused.message.contains(expected), "{}", refused.message);
    }
    for id in [String::new(), "g".repeat(1025)] {
        let reply =
            alter(&mut cluster, &[of(AlterTarget::Group(id), &[set(session, "50000")])]).pop().unwrap();
        assert_eq!(error_kind(reply), ControllerErrorKind::InvalidRequest);
    }
    assert_eq!(*cluster.image.group_configs(), kept);
    let reply =
        alter(&mut cluster, &[AlterConfigs { target: group(), alteration: Alteration::Replace(vec![]) }]);
    assert_eq!(reply, [Ok(())]);
    assert!(cluster.image.group_configs().is_empty(), "a group without settings is not kept");
}

#[test]
fn altering_static_broker_settings_is_rejected_and_lists_them() {
    let mut cluster = Cluster::new(&[]);
    let target = AlterTarget::Broker(NodeId(1));
    let fixed = [set("listeners", "PLAINTEXT://h:1"), set("log.retention.ms", "5"), set("node.id", "2")];
    let refused = alter(&mut cluster, &[of(target.clone(), &fixed)]).pop().unwrap().unwrap_err();
    assert_eq!(refused.kind, ControllerErrorKind::InvalidRequest);
    assert_eq!(refused.message, "Cannot update these configs dynamically: listeners, node.id");
    let typo = ("log.retention.mss", "1", ControllerErrorKind::InvalidConfig);
    let cases = [("log.retention.ms", "soon", ControllerErrorKind::InvalidRequest), typo];
    for (name, value, expected) in cases {
        let reply = alter(&mut cluster, &[of(target.clone(), &[set(name, value)])]).pop().unwrap();
        assert_eq!(error_kind(reply), expected, "{name}");
    }
    assert!(cluster.image.configs(ConfigResource::Broker(NodeId(1))).unwrap().is_empty());
}

#[test]
fn replacing_all_settings_removes_unlisted_overrides() {
    let mut cluster = Cluster::new(&[]);
    let id = cluster.create_named("t", 1);
    let target = AlterTarget::Topic("t".into());
    let level = |cluster: &Cluster| cluster.image.configs(ConfigResource::Topic(id)).unwrap().clone();
    let first = all(target.clone(), &[("retention.ms", "5"), ("segment.ms", "6")]);
    assert_eq!(alter(&mut cluster, &[first]), [Ok(())]);
    let second = all(target.clone(), &[("segment.ms", "7"), ("flush.ms", "8")]);
    assert_eq!(alter(&mut cluster, &[second]), [Ok(())]);
    let set: Vec<_> = level(&cluster).into_iter().collect();
    assert_eq!(set, [("flush.ms".into(), "8".into()), ("segment.ms".into(), "7".into())]);
    for bad in [&[("segment.ms", "0")][..], &[("no.such", "1")], &[("flush.ms", "1"), ("flush.ms", "2")]] {
        assert!(alter(&mut cluster, &[all(target.clone(), bad)]).pop().unwrap().is_err(), "{bad:?}");
    }
    assert_eq!(level(&cluster).len(), 2);
    assert_eq!(alter(&mut cluster, &[all(target, &[])]), [Ok(())]);
    assert!(level(&cluster).is_empty());
}

#[test]
fn validate_only_alter_produces_no_records() {
    let mut cluster = Cluster::new(&[]);
    cluster.create_named("t", 1);
    let request = of(AlterTarget::Topic("t".into()), &[set("retention.ms", "5")]);
    let decision = alter_configs(cluster.cx(), &[request], true);
    assert_eq!((decision.records, decision.replies), (vec![], vec![Ok(())]));
}

#[test]
fn one_request_cannot_exceed_the_limit_of_configured_groups() {
    let mut cluster = Cluster::new(&[]);
    let name = "consumer.session.timeout.ms";
    let stored = |id: i32| metadata::MetadataRecord::GroupConfigSet {
        group: id.to_string(),
        name: name.into(),
        value: "45000".into(),
    };
    cluster.apply(&(1..10_000).map(stored).collect::<Vec<_>>());
    let requests =
        ["last", "too many", "1"].map(|id| of(AlterTarget::Group(id.into()), &[set(name, "50000")]));
    let accepted: Vec<bool> = alter(&mut cluster, &requests).iter().map(Result::is_ok).collect();
    assert_eq!(accepted, [true, false, true]);
    assert_eq!(cluster.image.group_configs().len(), 10_000);
}
