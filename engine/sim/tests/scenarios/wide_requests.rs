//! Requests that list many topics, partitions or ACLs succeed in one piece.

use std::time::Duration;

use base::record::{BatchBuilder, Codec};
use base::{ProducerEpoch, ProducerId, SharedBudget};
use sim::SimNode;
use sim::node::{Connection, setup};
use sim_machine::World;
use wire::{
    ErrorCode, List, Message, Reader, Records, create_acls, create_partitions, create_topics, delete_acls,
    describe_acls, describe_configs, describe_producers, produce,
};

use crate::node::create;

const SETTINGS: &[(&str, &str)] = &[
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:ANONYMOUS"),
];

/// Kafka's codes in ACLs and their filters.
const ANY: i8 = 1;
const TOPIC: i8 = 2;
const MATCH: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const READ: i8 = 3;
const DENY: i8 = 2;
const ALLOW: i8 = 3;

fn with_broker(test: impl AsyncFnOnce((&World, &SimNode), &mut Connection) + 'static) {
    let owner = World::new(1);
    owner.disable_invariant_checks();
    let mut setup = setup(2, SETTINGS);
    setup.memory = SharedBudget::new(1 << 30);

    let world = owner.clone();
    owner.run_until(async move {
        let node = SimNode::start(&world, setup).await.expect("the broker starts");
        test((&world, &node), &mut node.connect(1)).await;
    });
}

fn decode<'a, M: Message<'a>>(version: i16, body: &'a [u8]) -> M {
    M::decode(version, &mut Reader::new(body)).expect("a valid response")
}

fn names(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("orders-{number}")).collect()
}

fn new_topics<'a>(
    names: &'a [String],
    partitions: i32,
    setting: (&'a str, &'a str),
) -> create_topics::Request<'a> {
    let topics = names.iter().map(|name| create_topics::Topic {
        name,
        num_partitions: partitions,
        replication_factor: -1,
        configs: vec![create_topics::TopicConfig { name: setting.0, value: Some(setting.1) }],
        ..Default::default()
    });
    create_topics::Request { topics: topics.collect(), ..Default::default() }
}

/// Returns the positions of the topics that failed.
async fn create_all(
    client: &mut Connection,
    version: i16,
    request: &create_topics::Request<'_>,
) -> Vec<usize> {
    let body = client.call(version, request).await.expect("a response");
    let results = decode::<create_topics::Response<'_>>(version, &body).topics;
    assert!(results.iter().map(|result| &*result.name).eq(request.topics.iter().map(|topic| topic.name)));

    (0..results.len()).filter(|&position| results[position].error_code.is_err()).collect()
}

/// Returns the value of one setting for each topic.
async fn values(client: &mut Connection, names: &[String], setting: &str) -> Vec<String> {
    let resources = names.iter().map(|name| describe_configs::Resource {
        resource_type: describe_configs::RESOURCE_TOPIC,
        resource_name: name,
        configuration_keys: None,
    });
    let request = describe_configs::Request {
        resources: resources.collect(),
        include_synonyms: true,
        include_documentation: true,
    };
    let body = client.call(4, &request).await.expect("a response");

    let results = decode::<describe_configs::Response<'_>>(4, &body).results;
    let values = results.iter().map(|result| {
        assert_eq!(result.error_code, ErrorCode::None, "{}", result.resource_name);
        let config = result.configs.iter().find(|config| config.name == setting).expect("the setting");
        config.value.as_deref().unwrap_or_default().to_owned()
    });
    values.collect()
}

#[test]
fn validation_foresees_what_later_steps_would_refuse() {
    with_broker(async move |_, client| {
        let mut names = names(2_500);
        names.extend(["orders.a", "orders_a"].map(str::to_owned));
        names.swap(0, 2_500);
        let mut request = new_topics(&names, 1, ("cleanup.policy", "delete"));

        for validate_only in [true, true, false] {
            request.validate_only = validate_only;
            assert_eq!(create_all(client, 7, &request).await, [2_501]);
        }
    });
}

#[test]
fn topics_are_created_with_their_settings_and_described() {
    for (count, version) in [(1_100, 4), (4_500, 7), (20_000, 7)] {
        with_broker(async move |_, client| {
            let names = names(count);
            let request = new_topics(&names, 1, ("cleanup.policy", "compact"));
            assert_eq!(create_all(client, version, &request).await, [0; 0]);
            assert_eq!(values(client, &names, "cleanup.policy").await, vec!["compact"; count]);
        });
    }
}

#[test]
fn another_client_creates_a_topic_between_the_steps_of_a_wide_request() {
    with_broker(async |(world, node), client| {
        let names = names(5_000);
        client.send(7, &new_topics(&names, 1, ("cleanup.policy", "compact")));

        let mut other = node.connect(0);
        let probe =
            create_topics::Request { validate_only: true, ..new_topics(&names[..1], 1, ("segment.ms", "9")) };
        while create_all(&mut other, 7, &probe).await.is_empty() {
            world.sleep(Duration::from_millis(1)).await;
        }
        assert_eq!(create(&mut other, &names[4_999], 1).await, ErrorCode::None);
    });
}

#[test]
fn duplicates_in_different_steps_are_refused() {
    with_broker(async |_, client| {
        let mut names = names(2_500);
        names[2_400] = names[3].clone();
        assert_eq!(create_all(client, 7, &new_topics(&names, 1, ("segment.ms", "900000"))).await, [3, 2_400]);
    });
}

#[test]
fn steps_are_bounded_by_their_partitions_and_their_bytes() {
    with_broker(async |_, client| {
        let names = names(700);
        let wide = create_topics::Request {
            validate_only: true,
            ..new_topics(&names[..5], 7_000, ("segment.ms", "9"))
        };
        assert_eq!(create_all(client, 7, &wide).await, [0; 0]);

        // Together, these settings are twice as large as an append to the metadata log.
        let (setting, list) = ("leader.replication.throttled.replicas", ["0:10000"; 1_500].join(","));
        assert_eq!(create_all(client, 7, &new_topics(&names, 1, (setting, &list))).await, [0; 0]);
        assert!(values(client, &names, setting).await.iter().all(|value| value.starts_with("0:10000")));
    });
}

#[test]
fn partitions_are_added_to_many_topics() {
    with_broker(async |_, client| {
        let names = names(2_300);
        assert_eq!(create_all(client, 7, &new_topics(&names, 1, ("segment.ms", "900000"))).await, [0; 0]);

        let topics = names.iter().map(|name| create_partitions::Topic { name, count: 2, assignments: None });
        let request = create_partitions::Request { topics: topics.collect(), ..Default::default() };
        for expected in [ErrorCode::None, ErrorCode::InvalidPartitions] {
            let body = client.call(3, &request).await.expect("a response");
            let results = decode::<create_partitions::Response<'_>>(3, &body).results;
            assert_eq!(results.iter().filter(|result| result.error_code == expected).count(), names.len());
        }
    });
}

#[test]
fn all_producers_of_many_partitions_are_described() {
    with_broker(async |_, client| {
        assert_eq!(create(client, "load", 500).await, ErrorCode::None);
        for producer in 0..60 {
            let mut builder = BatchBuilder::new(Codec::None);
            builder.set_producer(ProducerId(producer), ProducerEpoch(0), 0);
            builder.push(-1, None, Some(b"value"), &[]);
            let batch = builder.finish();

            let partitions: Vec<_> = (0..500)
                .map(|index| produce::PartitionData { index, records: Records::copied(&batch) })
                .collect();
            let topics = [produce::TopicData {
                name: "load",
                partition_data: List::of(&partitions),
                ..Default::default()
            }];
            let request = produce::Request {
                acks: -1,
                timeout_ms: 30_000,
                topic_data: List::of(&topics),
                ..Default::default()
            };
            client.call(9, &request).await.expect("a response");
        }

        let topics = [0..450, 450..500]
            .map(|range| describe_producers::Topic { name: "load", partition_indexes: range.collect() });
        let body =
            client.call(0, &describe_producers::Request { topics: topics.into() }).await.expect("a response");
        let topics = decode::<describe_producers::Response<'_>>(0, &body).topics;
        let described = topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .map(|partition| partition.active_producers.len());
        assert_eq!(described.collect::<Vec<_>>(), [60; 500]);
    });
}

fn acl<'a>(name: &'a str, resource_pattern_type: i8, principal: &'a str) -> create_acls::Creation<'a> {
    create_acls::Creation {
        resource_type: TOPIC,
        resource_name: name,
        resource_pattern_type,
        principal,
        host: "*",
        operation: READ,
        permission_type: ALLOW,
    }
}

fn filter<'a>(name: Option<&'a str>, pattern: i8, principal: Option<&'a str>) -> delete_acls::Filter<'a> {
    delete_acls::Filter {
        resource_type_filter: ANY,
        resource_name_filter: name,
        pattern_type_filter: pattern,
        principal_filter: principal,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    }
}

async fn create_acls(client: &mut Connection, creations: Vec<create_acls::Creation<'_>>) {
    let count = creations.len();
    let body = client.call(3, &create_acls::Request { creations }).await.expect("a response");
    let results = decode::<create_acls::Response<'_>>(3, &body).results;
    assert_eq!(results.iter().filter(|result| result.error_code == ErrorCode::None).count(), count);
}

/// Returns the number of ACLs that each filter deleted.
async fn delete_acls(
    client: &mut Connection,
    version: i16,
    filters: Vec<delete_acls::Filter<'_>>,
) -> Vec<usize> {
    let body = client.call(version, &delete_acls::Request { filters }).await.expect("a response");
    let results = decode::<delete_acls::Response<'_>>(version, &body).filter_results;
    assert!(results.iter().all(|result| result.error_code == ErrorCode::None));

    results.iter().map(|result| result.matching_acls.len()).collect()
}

async fn count_acls(client: &mut Connection) -> usize {
    count_acls_of(client, ANY).await
}

async fn count_acls_of(client: &mut Connection, permission_type: i8) -> usize {
    let request = describe_acls::Request {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type,
    };
    let body = client.call(3, &request).await.expect("a response");
    decode::<describe_acls::Response<'_>>(3, &body).resources.iter().map(|resource| resource.acls.len()).sum()
}

#[test]
fn acls_are_created_and_deleted_in_one_request_each() {
    for (count, version) in [(25_000, 1), (100_000, 3)] {
        with_broker(async move |_, client| {
            let (names, principal) = (names(count), "User:CN=billing,OU=payments,O=example");
            create_acls(client, names.iter().map(|name| acl(name, LITERAL, principal)).collect()).await;
            assert_eq!(count_acls(client).await, count);

            let exact = names[..3_000].iter().map(|name| filter(Some(name), LITERAL, Some(principal)));
            assert_eq!(delete_acls(client, version, exact.collect()).await, [1; 3_000]);
            assert_eq!(count_acls(client).await, count - 3_000);

            assert_eq!(
                delete_acls(client, version, vec![filter(None, ANY, Some(principal))]).await,
                [count - 3_000]
            );
            assert_eq!(count_acls(client).await, 0);
        });
    }
}

#[test]
fn each_filter_lists_all_of_its_matches() {
    with_broker(async |_, client| {
        let applying = [("orders", LITERAL), ("*", LITERAL), ("o", PREFIXED), ("orders", PREFIXED)];
        let others = [("ord", LITERAL), ("orders-1", PREFIXED), ("*", PREFIXED)];
        let acls = applying.into_iter().chain(others).map(|(name, pattern)| acl(name, pattern, "User:a"));
        create_acls(client, acls.collect()).await;

        let filters = [(MATCH, None), (ANY, None), (ANY, Some("User:b"))];
        let filters = filters.map(|(pattern, principal)| filter(Some("orders"), pattern, principal));
        assert_eq!(delete_acls(client, 3, filters.into()).await, [4, 2, 0]);
        assert_eq!(count_acls(client).await, others.len());
    });
}

#[test]
fn no_step_leaves_an_allow_without_the_deny_of_its_request() {
    with_broker(async |(world, node), client| {
        let (names, mut other) = (names(35_000), node.connect(0));
        let deny = |name| create_acls::Creation { permission_type: DENY, ..acl(name, LITERAL, "User:a") };

        // One DENY is last in the request, and the other is first in the stored order. The empty name is invalid.
        let allows = names.iter().map(|name| acl(name, LITERAL, "User:a"));
        let creations = allows.chain([deny(""), deny("a"), deny("z")]).collect();
        client.send(3, &create_acls::Request { creations });
        while count_acls_of(&mut other, ALLOW).await == 0 {
            world.sleep(Duration::from_micros(100)).await;
        }
        assert_eq!(count_acls_of(&mut other, DENY).await, 2);
        while count_acls_of(&mut other, ALLOW).await < names.len() {
            world.sleep(Duration::from_millis(1)).await;
        }

        let mut deleter = node.connect(1);
        deleter.send(3, &delete_acls::Request { filters: vec![filter(None, ANY, None)] });
        while count_acls_of(&mut other, DENY).await == 2 {
            world.sleep(Duration::from_micros(100)).await;
        }
        assert_eq!(count_acls_of(&mut other, ALLOW).await, 0);
    });
}

#[test]
fn acl_results_keep_the_order_of_the_request() {
    with_broker(async |_, client| {
        let deny = |name| create_acls::Creation { permission_type: DENY, ..acl(name, LITERAL, "User:a") };
        let creations = vec![acl("a", LITERAL, "User:a"), deny(""), deny("b")];
        let body = client.call(3, &create_acls::Request { creations }).await.expect("a response");

        let results = decode::<create_acls::Response<'_>>(3, &body).results;
        assert!(results.iter().map(|result| result.error_code.is_err()).eq([false, true, false]));
    });
}

#[test]
fn steps_share_the_timeout_of_their_request() {
    with_broker(async |_, client| {
        let names = names(20_000);
        let request = create_topics::Request { timeout_ms: 1, ..new_topics(&names, 1, ("segment.ms", "9")) };
        let failed = create_all(client, 7, &request).await;

        let first = *failed.first().expect("the timeout expires");
        assert!(first >= 1_000 && failed.iter().copied().eq(first..names.len()));
        assert_eq!(create(client, &names[first - 1], 1).await, ErrorCode::TopicAlreadyExists);
        assert_eq!(create(client, &names[first], 1).await, ErrorCode::None);
    });
}
