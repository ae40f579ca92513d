//! Tests DescribeConfigs, AlterConfigs and IncrementalAlterConfigs for topics and brokers.

use std::collections::BTreeMap;

use crate::harness::{Broker, Client, batch, batch_at, until};
use wire::describe_configs::{
    RESOURCE_BROKER, RESOURCE_BROKER_LOGGER, RESOURCE_GROUP, RESOURCE_TOPIC, SOURCE_DEFAULT,
    SOURCE_DYNAMIC_BROKER, SOURCE_DYNAMIC_DEFAULT_BROKER, SOURCE_GROUP, SOURCE_STATIC_BROKER, SOURCE_TOPIC,
};
use wire::incremental_alter_configs::{
    OPERATION_APPEND, OPERATION_DELETE, OPERATION_SET, OPERATION_SUBTRACT,
};
use wire::{
    ErrorCode, Message, Reader, alter_configs, consumer_group_heartbeat, describe_configs, find_coordinator,
    incremental_alter_configs, list_config_resources,
};

/// A DescribeConfigs entry, without its documentation text.
#[derive(Debug, PartialEq, Clone)]
struct Told {
    value: Option<String>,
    source: i8,
    read_only: bool,
    config_type: i8,
    synonyms: Vec<(String, Option<String>, i8)>,
    documented: bool,
}

fn describe(
    client: &mut Client,
    version: i16,
    resource_type: i8,
    resource_name: &str,
    keys: Option<Vec<&str>>,
) -> (ErrorCode, BTreeMap<String, Told>) {
    let request = describe_configs::Request {
        resources: vec![describe_configs::Resource {
            resource_type,
            resource_name,
            configuration_keys: keys,
        }],
        include_synonyms: true,
        include_documentation: true,
    };
    let body = client.call(version, &request);
    let mut response = describe_configs::Response::decode(version, &mut Reader::new(&body)).unwrap();
    let result = response.results.remove(0);
    assert_eq!((result.resource_type, &*result.resource_name), (resource_type, resource_name));
    let told = result.configs.into_iter().map(|c| {
        assert!(!c.is_sensitive || c.value.is_none(), "{}", c.name);
        let synonyms = c.synonyms.into_iter();
        let told = Told {
            value: c.value.map(|v| v.into_owned()),
            source: c.config_source,
            read_only: c.read_only,
            config_type: c.config_type,
            synonyms: synonyms
                .map(|s| (s.name.into_owned(), s.value.map(|v| v.into_owned()), s.source))
                .collect(),
            documented: c.documentation.is_some_and(|d| !d.is_empty()),
        };
        (c.name.into_owned(), told)
    });
    (result.error_code, told.collect())
}

fn setting(client: &mut Client, resource_type: i8, name: &str, key: &str) -> (Option<String>, i8) {
    let (error, told) = describe(client, 4, resource_type, name, Some(vec![key]));
    assert_eq!(error, ErrorCode::None);
    let told = &told[key];
    (told.value.clone(), told.source)
}

/// Sends IncrementalAlterConfigs, and returns the error code and message.
fn change(
    client: &mut Client,
    (resource_type, resource_name): (i8, &str),
    ops: &[(&str, i8, Option<&str>)],
    validate_only: bool,
) -> (ErrorCode, String) {
    let configs = ops
        .iter()
        .map(|&(name, config_operation, value)| incremental_alter_configs::AlterableConfig {
            name,
            config_operation,
            value,
        })
        .collect();
    let resources = vec![incremental_alter_configs::Resource { resource_type, resource_name, configs }];
    let body = client.call(1, &incremental_alter_configs::Request { resources, validate_only });
    let mut response = incremental_alter_configs::Response::decode(1, &mut Reader::new(&body)).unwrap();
    let result = response.responses.remove(0);
    assert_eq!((result.resource_type, &*result.resource_name), (resource_type, resource_name));
    (result.error_code, result.error_message.unwrap_or_default().into_owned())
}

fn set(client: &mut Client, resource: (i8, &str), name: &str, value: &str) -> (ErrorCode, String) {
    change(client, resource, &[(name, OPERATION_SET, Some(value))], false)
}

/// Sends AlterConfigs, which replaces all settings of the resource.
fn replace(
    client: &mut Client,
    version: i16,
    (resource_type, resource_name): (i8, &str),
    values: &[(&str, Option<&str>)],
    validate_only: bool,
) -> ErrorCode {
    let configs = values.iter().map(|&(name, value)| alter_configs::Config { name, value }).collect();
    let resources = vec![alter_configs::Resource { resource_type, resource_name, configs }];
    let body = client.call(version, &alter_configs::Request { resources, validate_only });
    let response = alter_configs::Response::decode(version, &mut Reader::new(&body)).unwrap();
    response.responses[0].error_code
}

const THIS: (i8, &str) = (RESOURCE_BROKER, "1");
const ALL: (i8, &str) = (RESOURCE_BROKER, "");
const T: (i8, &str) = (RESOURCE_TOPIC, "t");
const G: (i8, &str) = (RESOURCE_GROUP, "g");

#[test]
fn describe_configs_returns_type_source_synonyms_and_docs_in_every_version() {
    let broker = Broker::start(&["log.retention.minutes=3"]);
    let mut client = broker.client();
    client.create_topic("t", 1, &[("segment.ms", "9")]);
    for version in 1..=4 {
        for (resource, fewest) in [(T, 35), (THIS, 70)] {
            let (error, told) = describe(&mut client, version, resource.0, resource.1, None);
            assert_eq!(error, ErrorCode::None);
            assert!(told.len() >= fewest, "{} settings of {resource:?}", told.len());
            for (name, told) in &told {
                assert!((SOURCE_TOPIC..=SOURCE_DEFAULT).contains(&told.source), "{name}");
                assert_eq!((told.config_type > 0, told.documented), (version >= 3, version >= 3), "{name}");
            }
            // An empty list of names is treated like a null list.
            let same = describe(&mut client, version, resource.0, resource.1, Some(Vec::new()));
            assert_eq!(same.1, told);
        }
    }
    let (_, told) = describe(&mut client, 4, T.0, T.1, Some(vec!["retention.ms", "segment.ms", "no.such"]));
    assert_eq!(told.len(), 2);
    let name = |s: &str, v: &str, source| (s.to_owned(), Some(v.to_owned()), source);
    assert_eq!((told["retention.ms"].value.as_deref(), told["retention.ms"].source), (Some("180000"), 4));
    let levels = [
        name("log.retention.minutes", "3", SOURCE_STATIC_BROKER),
        name("log.retention.hours", "168", SOURCE_DEFAULT),
    ];
    assert_eq!(told["retention.ms"].synonyms, levels);
    assert_eq!(told["segment.ms"].synonyms[0], name("segment.ms", "9", SOURCE_TOPIC));
    let (_, told) = describe(&mut client, 4, THIS.0, THIS.1, None);
    assert!(told["node.id"].read_only && !told["log.retention.ms"].read_only);
    assert_eq!(told["offsets.topic.replication.factor"].value.as_deref(), Some("3"));
}

#[test]
fn describe_configs_matches_kafka_for_unknown_or_invalid_resources() {
    let broker = Broker::start(&[]);
    let mut client = broker.client();
    let mut ask = |kind, name| describe(&mut client, 4, kind, name, None);
    assert_eq!(ask(RESOURCE_BROKER_LOGGER, "1"), (ErrorCode::None, BTreeMap::new()));
    assert_eq!(ask(RESOURCE_TOPIC, "gone").0, ErrorCode::UnknownTopicOrPartition);
    assert_eq!(ask(RESOURCE_TOPIC, "no/name").0, ErrorCode::InvalidTopicException);
    for (kind, name) in [(RESOURCE_BROKER, "2"), (RESOURCE_BROKER, "x"), (RESOURCE_GROUP, ""), (3, "")] {
        assert_eq!(ask(kind, name).0, ErrorCode::InvalidRequest, "{kind} {name}");
    }
}

/// Describes many resources in one request. Returns the error code, the number of settings and the number of topic
/// overrides for each.
fn describe_all(
    client: &mut Client,
    resources: Vec<describe_configs::Resource<'_>>,
) -> Vec<(ErrorCode, usize, usize)> {
    let request = describe_configs::Request { resources, ..Default::default() };
    let body = client.call(4, &request);
    let response = describe_configs::Response::decode(4, &mut Reader::new(&body)).unwrap();
    let of_topic = |c: &&describe_configs::Config<'_>| c.config_source == SOURCE_TOPIC;
    let told = response.results.iter();
    told.map(|r| (r.error_code, r.configs.len(), r.configs.iter().filter(of_topic).count())).collect()
}

#[test]
fn describe_configs_handles_very_many_resources_and_removes_duplicates() {
    let broker = Broker::start(&[]);
    let mut client = broker.client();
    for (name, configs) in [("a", &[][..]), ("b", &[("segment.ms", "9")]), ("c", &[])] {
        assert_eq!(client.create_topic(name, 1, configs), ErrorCode::None);
    }
    // Group settings can be described even if the group does not exist.
    let names: Vec<String> = (0..19_000).map(|n| format!("g{n}")).collect();
    let of = |resource_type, resource_name| describe_configs::Resource {
        resource_type,
        resource_name,
        configuration_keys: None,
    };
    let mut all: Vec<_> = names.iter().map(|name| of(RESOURCE_GROUP, name)).collect();
    all.extend(["a", "b", "c"].repeat(300).into_iter().map(|name| of(RESOURCE_TOPIC, name)));
    let told = describe_all(&mut client, all);
    assert_eq!(told.len(), 19_003);
    assert!(told.iter().all(|(error, settings, _)| *error == ErrorCode::None && *settings > 0));
    let own: Vec<usize> = told[19_000..].iter().map(|(_, _, own)| *own).collect();
    assert_eq!(own, [0, 1, 0], "what one topic has of its own is told of no other");
}

#[test]
fn resources_beyond_the_response_size_limit_fail_individually() {
    // With this little memory, a response has its lowest limit.
    let broker = Broker::start(&["memory.limit_bytes=268435456"]);
    let mut client = broker.client();
    let list = "leader.replication.throttled.replicas";
    let long = (10_000..12_000).map(|n| format!("0:{n}")).collect::<Vec<_>>().join(",");
    assert_eq!(client.create_topic("t", 1, &[(list, &long)]), ErrorCode::None);
    // Request a different extra setting in each entry, so that the broker does not treat the entries as duplicates.
    let others: Vec<String> = (0..8_000).map(|n| format!("no.such.{n}")).collect();
    let ask = others.iter().map(|other| describe_configs::Resource {
        resource_type: RESOURCE_TOPIC,
        resource_name: "t",
        configuration_keys: Some(vec![list, other]),
    });
    let told = describe_all(&mut client, ask.collect());
    let held = told.iter().take_while(|t| **t == (ErrorCode::None, 1, 1)).count();
    assert!((3_000..5_000).contains(&held), "{held} of 16 KB each");
    assert!(told[held..].iter().all(|t| *t == (ErrorCode::PolicyViolation, 0, 0)));
    assert_eq!(told.len(), 8_000);
}

#[test]
fn append_and_subtract_work_only_on_list_settings() {
    let (_broker, mut client) = Broker::with_topic(&[], "t", 1);
    let list = "leader.replication.throttled.replicas";
    let mut step = |op, value| {
        assert_eq!(change(&mut client, T, &[(list, op, value)], false).0, ErrorCode::None);
        setting(&mut client, T.0, T.1, list).0.unwrap()
    };
    assert_eq!(step(OPERATION_APPEND, Some("0:1,0:2")), "0:1,0:2");
    assert_eq!(step(OPERATION_APPEND, Some("0:2,1:1")), "0:1,0:2,1:1");
    assert_eq!(step(OPERATION_SUBTRACT, Some("0:1,9:9")), "0:2,1:1");
    assert_eq!(step(OPERATION_SET, Some("3:1")), "3:1");
    assert_eq!(step(OPERATION_DELETE, None), "");
    let cases: [(&str, i8, Option<&str>, ErrorCode); 6] = [
        ("retention.ms", OPERATION_APPEND, Some("1"), ErrorCode::InvalidConfig),
        ("retention.ms", OPERATION_SUBTRACT, Some("1"), ErrorCode::InvalidConfig),
        ("cleanup.policy", OPERATION_APPEND, Some("erase"), ErrorCode::InvalidConfig),
        // An empty cleanup policy is valid, and means that no records are removed.
        ("cleanup.policy", OPERATION_SUBTRACT, Some("delete"), ErrorCode::None),
        ("retention.ms", OPERATION_SET, None, ErrorCode::InvalidRequest),
        ("retention.ms", 4, Some("1"), ErrorCode::InvalidRequest),
    ];
    for (name, op, value, expected) in cases {
        assert_eq!(change(&mut client, T, &[(name, op, value)], false).0, expected, "{name} {op}");
    }
    let twice = [("retention.ms", OPERATION_SET, Some("1")), ("retention.ms", OPERATION_DELETE, None)];
    assert_eq!(change(&mut client, T, &twice, false).0, ErrorCode::InvalidRequest);
    assert_eq!(setting(&mut client, T.0, T.1, "retention.ms").1, SOURCE_DEFAULT);
}

#[test]
fn alter_configs_resets_omitted_settings_in_every_version() {
    let (_broker, mut client) = Broker::with_topic(&[], "t", 1);
    for version in 0..=2 {
        let values = [("retention.ms", Some("5")), ("segment.ms", Some("6"))];
        assert_eq!(replace(&mut client, version, T, &values, false), ErrorCode::None);
        assert_eq!(setting(&mut client, T.0, T.1, "segment.ms"), (Some("6".to_owned()), SOURCE_TOPIC));
        assert_eq!(replace(&mut client, version, T, &values[..1], true), ErrorCode::None);
        assert_eq!(setting(&mut client, T.0, T.1, "segment.ms").1, SOURCE_TOPIC, "only validated");
        assert_eq!(replace(&mut client, version, T, &values[..1], false), ErrorCode::None);
        assert_eq!(setting(&mut client, T.0, T.1, "segment.ms").1, SOURCE_DEFAULT);
        assert_eq!(setting(&mut client, T.0, T.1, "retention.ms"), (Some("5".to_owned()), SOURCE_TOPIC));
    }
    let refused = [
        (T, ("no.such", Some("1")), ErrorCode::InvalidConfig),
        (T, ("retention.ms", Some("x")), ErrorCode::InvalidConfig),
        (T, ("retention.ms", None), ErrorCode::InvalidRequest),
        ((RESOURCE_TOPIC, "gone"), ("retention.ms", Some("1")), ErrorCode::UnknownTopicOrPartition),
        (THIS, ("node.id", Some("2")), ErrorCode::InvalidRequest),
        ((RESOURCE_BROKER, "7"), ("log.retention.ms", Some("1")), ErrorCode::InvalidRequest),
        ((RESOURCE_BROKER_LOGGER, "1"), ("root", Some("DEBUG")), ErrorCode::InvalidConfig),
        (G, ("consumer.session.timeout.ms", Some("1")), ErrorCode::InvalidConfig),
        (G, ("consumer.session.timeout.ms", Some("60001")), ErrorCode::InvalidConfig),
        (G, ("consumer.heartbeat.interval.ms", Some("4999")), ErrorCode::InvalidConfig),
        (G, ("consumer.assignment.interval.ms", Some("-1")), ErrorCode::InvalidConfig),
        (G, ("a.setting.of.tomorrow", Some("1")), ErrorCode::InvalidConfig),
        ((RESOURCE_GROUP, ""), ("consumer.session.timeout.ms", Some("50000")), ErrorCode::InvalidRequest),
    ];
    for (resource, value, expected) in refused {
        assert_eq!(replace(&mut client, 2, resource, &[value], false), expected, "{resource:?} {value:?}");
    }
    assert_eq!(setting(&mut client, T.0, T.1, "retention.ms"), (Some("5".to_owned()), SOURCE_TOPIC));
}

#[test]
fn altered_broker_default_applies_on_every_core_and_survives_a_restart() {
    let mut broker = Broker::start_on("0,1", &[]);
    let mut client = broker.client();
    client.create_topic("t", 4, &[]);
    assert_eq!(set(&mut client, ALL, "message.max.bytes", "4000").0, ErrorCode::None);
    assert_eq!(set(&mut client, THIS, "message.max.bytes", "1000").0, ErrorCode::None);
    let large = batch(&[&vec![1; 2000]]);
    for _ in 0..2 {
        let mut client = broker.client();
        for partition in 0..4 {
            assert_eq!(client.produce("t", partition, -1, &large).0, ErrorCode::MessageTooLarge);
        }
        let value = |v: &str| Some(v.to_owned());
        assert_eq!(
            setting(&mut client, T.0, T.1, "max.message.bytes"),
            (value("1000"), SOURCE_DYNAMIC_BROKER)
        );
        assert_eq!(setting(&mut client, THIS.0, THIS.1, "message.max.bytes").0, value("1000"));
        // The cluster-wide broker resource lists only the settings that were set cluster-wide, with their
        // cluster-wide values.
        let (_, told) = describe(&mut client, 4, ALL.0, ALL.1, None);
        assert_eq!(told.keys().collect::<Vec<_>>(), ["message.max.bytes"]);
        let told = &told["message.max.bytes"];
        assert_eq!((told.value.clone(), told.source), (value("4000"), SOURCE_DYNAMIC_DEFAULT_BROKER));
        broker.restart();
    }
    let mut client = broker.client();
    let back = [("message.max.bytes", OPERATION_DELETE, None)];
    assert_eq!(change(&mut client, THIS, &back, false).0, ErrorCode::None);
    assert_eq!(client.produce("t", 3, -1, &large), (ErrorCode::None, 0));
}

#[test]
fn altering_a_static_broker_setting_is_an_invalid_request() {
    let broker = Broker::start(&[]);
    let mut client = broker.client();
    let fixed = ["node.id", "listeners", "num.partitions", "log.retention.check.interval.ms", "server.cores"];
    for resource in [THIS, ALL] {
        for name in fixed {
            let (code, message) = set(&mut client, resource, name, "1");
            let expected = format!("Cannot update these configs dynamically: {name}");
            assert_eq!((code, message), (ErrorCode::InvalidRequest, expected));
        }
        assert_eq!(set(&mut client, resource, "log.retention.ms", "x").0, ErrorCode::InvalidRequest);
        assert_eq!(set(&mut client, resource, "log.retention.mss", "1").0, ErrorCode::InvalidConfig);
    }
    let validated = [("log.retention.ms", OPERATION_SET, Some("5"))];
    assert_eq!(change(&mut client, THIS, &validated, true).0, ErrorCode::None);
    assert_eq!(setting(&mut client, THIS.0, THIS.1, "log.retention.ms"), (None, SOURCE_DEFAULT));
}

#[test]
fn unknown_setting_can_be_deleted_from_any_resource_and_set_on_a_broker() {
    let (mut broker, mut client) = Broker::with_topic(&[], "t", 1);
    let unset = ("a.setting.of.tomorrow", OPERATION_DELETE, None);
    for (resource, name) in
        [(T, "retention.ms"), (THIS, "log.retention.ms"), (G, "consumer.session.timeout.ms")]
    {
        let ops =
            [unset, ("ringlog.durability", OPERATION_DELETE, None), (name, OPERATION_SET, Some("50000"))];
        assert_eq!(change(&mut client, resource, &ops, false).0, ErrorCode::None, "{name}");
        assert_eq!(setting(&mut client, resource.0, resource.1, name).0.as_deref(), Some("50000"));
    }
    // The broker also accepts deleting a static setting, and changing a setting that has no effect.
    let ops = [("node.id", OPERATION_DELETE, None), ("num.io.threads", OPERATION_SET, Some("9"))];
    assert_eq!(change(&mut client, THIS, &ops, false).0, ErrorCode::None);
    assert_eq!(setting(&mut client, THIS.0, THIS.1, "num.io.threads").0.as_deref(), Some("9"));
    for resource in [THIS, ALL] {
        assert_eq!(set(&mut client, resource, "a.setting.of.tomorrow", "1").0, ErrorCode::None);
    }
    broker.restart();
    let told = setting(&mut broker.client(), THIS.0, THIS.1, "a.setting.of.tomorrow");
    assert_eq!(told, (None, SOURCE_DYNAMIC_BROKER), "nobody knows whether it is a secret");
    assert_eq!(setting(&mut broker.client(), THIS.0, THIS.1, "log.retention.ms").0.as_deref(), Some("50000"));
}

#[test]
fn a_per_ip_override_replaces_the_connection_limit_for_that_address() {
    const OVERRIDES: &str = "max.connections.per.ip.overrides";
    let broker = Broker::start(&["max.connections.per.ip=1", &format!("{OVERRIDES}=localhost:9")]);
    let [_first, mut client] = [broker.client(), broker.client()];
    assert_eq!(set(&mut client, THIS, "max.connections.per.ip", "9").0, ErrorCode::None);
    assert_eq!(set(&mut client, THIS, OVERRIDES, "host.example:0").0, ErrorCode::InvalidRequest);
    assert_eq!(set(&mut client, THIS, OVERRIDES, "host.example:99,[::1]:5,127.0.0.1:0").0, ErrorCode::None);
    assert!(broker.client().is_closed());
}

#[test]
fn a_listener_has_its_own_connection_limit() {
    const LIMIT: &str = "listener.name.plaintext.max.connections";
    let broker = Broker::start(&[&format!("{LIMIT}=1")]);
    let mut client = broker.client();
    assert_eq!(client.metadata_of("t").0, ErrorCode::None);
    assert!(broker.client().is_closed());
    assert_eq!(set(&mut client, THIS, LIMIT, "2").0, ErrorCode::None);
    assert_eq!(broker.client().metadata_of("t").0, ErrorCode::None);
    crate::harness::until("a closed connection no longer counts", || {
        broker.client().try_call(3, &wire::api_versions::Request::default()).is_ok()
    });
}

#[test]
fn a_listener_has_its_own_connection_rate() {
    const RATE: &str = "listener.name.plaintext.max.connection.creation.rate";
    let broker = Broker::start(&[]);
    let serves_burst = || {
        let mut burst: Vec<Client> = (0..30).map(|_| broker.client()).collect();
        burst
            .iter_mut()
            .rev()
            .all(|client| client.try_call(3, &wire::api_versions::Request::default()).is_ok())
    };
    let mut client = broker.client();
    assert_eq!(
        set(&mut client, THIS, "listener.name.other.max.connection.creation.rate", "1").0,
        ErrorCode::None
    );
    assert!(serves_burst());
    assert_eq!(set(&mut client, THIS, RATE, "1").0, ErrorCode::None);
    assert!(!serves_burst());
    assert_eq!(set(&mut client, THIS, RATE, "fast").0, ErrorCode::InvalidRequest);
}

#[test]
fn connection_limit_can_be_changed_without_closing_connections() {
    let mut broker = Broker::start_on("0,1", &[]);
    let mut client = broker.client();
    assert_eq!(set(&mut client, THIS, "max.connections.per.ip", "1").0, ErrorCode::None);
    assert!(broker.client().is_closed());
    assert_eq!(client.metadata_of("t").0, ErrorCode::None, "the one that was there stays");
    drop(client);
    broker.restart();
    let mut client = broker.client();
    assert_eq!(client.metadata_of("t").0, ErrorCode::None);
    assert!(broker.client().is_closed(), "after a restart too");
    assert_eq!(set(&mut client, THIS, "max.connections.per.ip", "10").0, ErrorCode::None);
    assert_eq!(broker.client().metadata_of("t").0, ErrorCode::None);
}

#[test]
fn retention_runs_at_the_configured_interval() {
    let broker = Broker::start_on("0,1", &["log.retention.check.interval.ms=20"]);
    let mut client = broker.client();
    client.create_topic("t", 2, &[("retention.ms", "-1")]);
    for partition in 0..2 {
        client.produce("t", partition, -1, &batch_at(1, &[b"old"]));
    }
    assert_eq!(set(&mut client, T, "retention.ms", "3600000").0, ErrorCode::None);
    until("retention", || (0..2).all(|p| client.list_offset("t", p, -2).offset == 1));
    assert_eq!(client.produce("t", 0, -1, &batch(&[b"new"])), (ErrorCode::None, 1));
}

#[test]
fn alter_request_with_too_many_settings_closes_the_connection() {
    let broker = Broker::start(&[]);
    let mut client = broker.client();
    let config = incremental_alter_configs::AlterableConfig {
        name: "retention.ms",
        config_operation: OPERATION_SET,
        value: Some("1"),
    };
    let resource = incremental_alter_configs::Resource {
        resource_type: RESOURCE_TOPIC,
        resource_name: "t",
        configs: vec![config; 200_001],
    };
    let request = incremental_alter_configs::Request { resources: vec![resource], ..Default::default() };
    client.send(1, &request);
    assert!(client.is_closed());
    let config = alter_configs::Config { name: "retention.ms", value: Some("1") };
    let resource = alter_configs::Resource {
        resource_type: RESOURCE_TOPIC,
        resource_name: "t",
        configs: vec![config; 200_001],
    };
    let mut client = broker.client();
    client.send(2, &alter_configs::Request { resources: vec![resource], ..Default::default() });
    assert!(client.is_closed());
}

#[test]
fn topic_override_that_conflicts_with_a_broker_setting_is_ignored_and_others_still_apply() {
    let mut broker = Broker::start(&[
        "admin.listen=127.0.0.4:0",
        "log.retention.ms=1",
        "log.retention.check.interval.ms=200",
    ]);
    let mut client = broker.client();
    let settings = &[("retention.ms", "3153600000000"), ("min.compaction.lag.ms", "100")];
    assert_eq!(client.create_topic("kept", 1, settings), ErrorCode::None);
    let old = batch_at(1_000, &[b"old"]);
    assert_eq!(client.produce("kept", 0, -1, &old), (ErrorCode::None, 0));
    broker.restart_with("log.cleaner.max.compaction.lag.ms=50");
    let mut client = broker.client();
    assert_eq!(client.create_topic("expiring", 1, &[]), ErrorCode::None);
    assert_eq!(client.produce("expiring", 0, -1, &old), (ErrorCode::None, 0));
    until("retention", || client.list_offset("expiring", 0, -2).offset == 1);
    assert_eq!(client.list_offset("kept", 0, -2).offset, 0, "a hundred years are not over");
    until("the count", || broker.metrics().contains("ringlog_settings_ignored{core=\"0\"} 1\n"));
}

/// Joins a group and returns the heartbeat interval from the response, in milliseconds.
fn interval(client: &mut Client, group: &str) -> i32 {
    let member = format!("m-{group}");
    let request = consumer_group_heartbeat::Request {
        group_id: group,
        member_id: &member,
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec!["t"]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    let mut told = None;
    until("a group that is loaded", || {
        let body = client.call(1, &request);
        let answer = consumer_group_heartbeat::Response::decode(1, &mut Reader::new(&body)).unwrap();
        told = (answer.error_code == ErrorCode::None).then_some(answer.heartbeat_interval_ms);
        told.is_some()
    });
    told.expect("until it is")
}

#[test]
fn group_settings_are_described_applied_listed_and_survive_a_restart() {
    let mut broker = Broker::start_on("0,1", &["group.consumer.max.heartbeat.interval.ms=20000"]);
    let mut client = broker.client();
    client.create_topic("t", 1, &[]);
    let find = find_coordinator::Request { coordinator_keys: vec!["g", "h"], ..Default::default() };
    client.call(4, &find);
    let (session, heartbeat) = ("consumer.session.timeout.ms", "consumer.heartbeat.interval.ms");
    assert_eq!(setting(&mut client, G.0, G.1, session), (Some("45000".to_owned()), SOURCE_DEFAULT));
    assert_eq!(interval(&mut client, "g"), 5_000);
    assert_eq!(set(&mut client, G, session, "50000").0, ErrorCode::None);
    assert_eq!(set(&mut client, G, heartbeat, "20000").0, ErrorCode::None);
    assert_eq!(set(&mut client, G, heartbeat, "20001").0, ErrorCode::InvalidConfig);
    for _ in 0..2 {
        assert_eq!(setting(&mut client, G.0, G.1, session), (Some("50000".to_owned()), SOURCE_GROUP));
        until("the interval of the group's own", || interval(&mut client, "g") == 20_000);
        assert_eq!(interval(&mut client, "h"), 5_000, "another group has the broker's");
        let request = list_config_resources::Request { resource_types: vec![RESOURCE_GROUP] };
        let body = client.call(1, &request);
        let listed = list_config_resources::Response::decode(1, &mut Reader::new(&body)).unwrap();
        let names: Vec<_> = listed.config_resources.iter().map(|r| &*r.resource_name).collect();
        assert_eq!(names, ["g"]);
        broker.restart();
        client = broker.client();
    }
    assert_eq!(change(&mut client, G, &[(heartbeat, OPERATION_DELETE, None)], false).0, ErrorCode::None);
    until("the broker's interval", || interval(&mut client, "g") == 5_000);
}

#[test]
fn wide_alteration_keeps_the_order_of_results_and_finds_distant_duplicates() {
    let (_broker, mut client) = Broker::with_topic(&[], "t", 1);
    let mut names: Vec<String> = (0..2500).map(|index| format!("unknown-{}", index % 2499)).collect();
    "t".clone_into(&mut names[1500]);
    let resources = names.iter().map(|name| alter_configs::Resource {
        resource_type: RESOURCE_TOPIC,
        resource_name: name,
        configs: vec![alter_configs::Config { name: "retention.ms", value: Some("5") }],
    });

    let body =
        client.call(2, &alter_configs::Request { resources: resources.collect(), validate_only: false });
    let response = alter_configs::Response::decode(2, &mut Reader::new(&body)).unwrap();

    let mut expected = vec![ErrorCode::UnknownTopicOrPartition; 2500];
    expected[0] = ErrorCode::InvalidRequest;
    expected[1500] = ErrorCode::None;
    expected[2499] = ErrorCode::InvalidRequest;
    assert_eq!(response.responses.iter().map(|result| result.error_code).collect::<Vec<_>>(), expected);
    assert_eq!(setting(&mut client, T.0, T.1, "retention.ms"), (Some("5".to_owned()), SOURCE_TOPIC));
}
