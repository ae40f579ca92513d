//! The admin APIs of share groups, and the authorization of coordinator requests.

use engine::node::LagTimestampCache;
use metadata::{Operation, ResourceType};
use sim::share_session::{ACCEPT, ack};
use wire::{
    ErrorCode, alter_share_group_offsets as alter, create_acls, create_partitions, delete_records,
    delete_share_group_offsets as delete, describe_share_group_offsets as describe, find_coordinator,
    share_group_describe, share_group_heartbeat,
};

use crate::cluster::{BROKERS, Cluster, SETTLED};
use crate::share_client::{ShareConsumer, call, coordinator, decode, eventually, join, leave};

const GROUP: &str = "workers";
const TOPIC: &str = "jobs";
const ONE_COORDINATOR: (&str, &str) = ("offsets.topic.num.partitions", "1");

pub(crate) fn reset(cluster: &Cluster, machine: usize, partition_index: i32, start_offset: i64) -> ErrorCode {
    let partitions = vec![alter::RequestPartition { partition_index, start_offset }];
    let request = alter::Request {
        group_id: GROUP,
        topics: vec![alter::RequestTopic { topic_name: TOPIC, partitions }],
    };
    let body = call(cluster, machine, 0, &request);
    let response: alter::Response<'_> = decode(0, &body);
    response.responses.first().map_or(response.error_code, |topic| topic.partitions[0].error_code)
}

fn delete_offsets(cluster: &Cluster, machine: usize) -> ErrorCode {
    let request =
        delete::Request { group_id: GROUP, topics: vec![delete::RequestTopic { topic_name: TOPIC }] };
    let body = call(cluster, machine, 0, &request);
    let response: delete::Response<'_> = decode(0, &body);
    response.responses.first().map_or(response.error_code, |topic| topic.error_code)
}

/// The start offset and lag of every partition that the group uses.
fn offsets(cluster: &Cluster, machine: usize) -> Result<Vec<(i64, i64)>, ErrorCode> {
    let request = describe::Request {
        groups: vec![describe::RequestGroup { group_id: GROUP, topics: None }],
        ..Default::default()
    };
    let body = call(cluster, machine, 1, &request);
    let group = decode::<describe::Response<'_>>(1, &body).groups.remove(0);
    let rows = group.topics.iter().flat_map(|topic| &topic.partitions).map(|row| (row.start_offset, row.lag));
    if group.error_code.is_err() { Err(group.error_code) } else { Ok(rows.collect()) }
}

/// The lag of the last partition that has a start offset, as the metrics report it.
fn scraped_lag(cluster: &Cluster, machine: usize) -> Option<i64> {
    cluster.nodes[machine].as_ref()?.cores.iter().find_map(|core| {
        let core = core.clone();
        let query =
            async move { core.groups.group_lag(&mut LagTimestampCache::default(), |_, _| true).await };
        cluster.universe.run_until(machine, query).topics.first()?.commits.last()?.lag
    })
}

fn loaded_coordinator(cluster: &Cluster) -> usize {
    eventually(cluster, "a loaded coordinator", || {
        Some(coordinator(cluster, GROUP)).filter(|machine| offsets(cluster, *machine).is_ok())
    })
}

fn first_deliveries(cluster: &Cluster, consumer: &mut ShareConsumer) -> Vec<(i64, i16)> {
    eventually(cluster, "records", || {
        Some(consumer.fetch(cluster, &[]).deliveries()).filter(|records| !records.is_empty())
    })
}

pub(crate) fn broker_with_acls() -> Cluster {
    let authorizer = ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    Cluster::bootstrap_with_settings(
        932,
        (1, 1),
        &[ONE_COORDINATOR, authorizer, ("allow.everyone.if.no.acl.found", "true")],
    )
}

/// Allows only another user to access a resource, which denies access to the anonymous test client.
pub(crate) fn restrict(cluster: &Cluster, resource: ResourceType, resource_name: &str) {
    const ALLOW: i8 = 3;
    let creation = create_acls::Creation {
        resource_type: resource as i8,
        resource_name,
        principal: "User:other",
        host: "*",
        operation: Operation::Read as i8,
        permission_type: ALLOW,
        ..Default::default()
    };
    let body = call(cluster, 0, 1, &create_acls::Request { creations: vec![creation] });
    assert_eq!(decode::<create_acls::Response<'_>>(1, &body).results[0].error_code, ErrorCode::None);
}

#[test]
fn offsets_and_lag_follow_resets_and_survive_a_coordinator_crash() {
    let mut cluster = Cluster::bootstrap_with_settings(932, (BROKERS, BROKERS), &[ONE_COORDINATOR]);
    cluster.create_replicated(TOPIC, 2, 3);
    for text in ["a", "b", "c", "d"] {
        eventually(&cluster, "an append", || cluster.produce(TOPIC, text));
    }
    let machine = loaded_coordinator(&cluster);
    assert_eq!(reset(&cluster, (machine + 1) % BROKERS, 0, 1), ErrorCode::NotCoordinator);
    assert_eq!(reset(&cluster, machine, 0, 1), ErrorCode::None);
    assert_eq!(reset(&cluster, machine, 0, -2), ErrorCode::InvalidRequest);
    assert_eq!(reset(&cluster, machine, 2, 0), ErrorCode::UnknownTopicOrPartition);

    let mut consumer = ShareConsumer::new(&cluster, GROUP, "first", TOPIC);
    assert_eq!(first_deliveries(&cluster, &mut consumer), [(1, 1), (2, 1), (3, 1)]);
    assert_eq!(consumer.acknowledge(&cluster, &[ack(2..=2, ACCEPT)]), ErrorCode::None);
    assert_eq!(offsets(&cluster, machine), Ok(vec![(1, 2), (-1, -1)]));
    assert_eq!(
        [reset(&cluster, machine, 0, 0), delete_offsets(&cluster, machine)],
        [ErrorCode::NonEmptyGroup; 2]
    );

    // Reset the offset while the partition leader still has the group's old state in memory.
    leave(&cluster, GROUP, "first");
    assert_eq!(reset(&cluster, machine, 0, 2), ErrorCode::None);
    let mut consumer = ShareConsumer::new(&cluster, GROUP, "second", TOPIC);
    assert_eq!(first_deliveries(&cluster, &mut consumer), [(2, 1), (3, 1)]);
    assert_eq!(consumer.acknowledge(&cluster, &[ack(3..=3, ACCEPT)]), ErrorCode::None);

    cluster.crash(machine);
    cluster.universe.pass(SETTLED);
    let machine = loaded_coordinator(&cluster);
    assert_eq!(offsets(&cluster, machine), Ok(vec![(2, 1), (-1, -1)]));
    leave(&cluster, GROUP, "second");
    assert_eq!(delete_offsets(&cluster, machine), ErrorCode::None);
    assert_eq!(offsets(&cluster, machine), Ok(vec![]));
}

#[test]
fn only_added_partitions_start_at_their_first_record() {
    for is_stopped in [false, true] {
        let mut cluster = Cluster::bootstrap_with_settings(932, (BROKERS, BROKERS), &[ONE_COORDINATOR]);
        cluster.create_replicated(TOPIC, 2, 3);
        eventually(&cluster, "an append", || cluster.produce_to(TOPIC, 1, "older than the group"));
        assert_eq!(ShareConsumer::new(&cluster, GROUP, "first", TOPIC).fetch(&cluster, &[]).deliveries(), []);
        if is_stopped {
            leave(&cluster, GROUP, "first");
        }
        let topics = vec![create_partitions::Topic { name: TOPIC, count: 3, assignments: None }];
        call(
            &cluster,
            0,
            3,
            &create_partitions::Request { topics, timeout_ms: 10_000, validate_only: false },
        );
        cluster.universe.pass(SETTLED);
        eventually(&cluster, "an append", || cluster.produce_to(TOPIC, 2, "job"));
        if is_stopped {
            cluster.crash(loaded_coordinator(&cluster));
            cluster.universe.pass(SETTLED);
        }
        let machine = loaded_coordinator(&cluster);
        assert_eq!(offsets(&cluster, machine), Ok(vec![(0, 0), (-1, -1), (0, 1)]));
        assert_eq!(scraped_lag(&cluster, machine), Some(1));
        let deliveries = [1, 2].map(|index| {
            let leader = cluster.leader_of(TOPIC, index as usize).expect("a leader");
            ShareConsumer::at(&cluster, leader, (GROUP, "first"), (TOPIC, index))
                .fetch(&cluster, &[])
                .deliveries()
        });
        assert_eq!(deliveries, [vec![], vec![(0, 1)]]);
    }
}

#[test]
fn lag_excludes_deleted_records() {
    let cluster = Cluster::bootstrap_with_settings(932, (BROKERS, BROKERS), &[ONE_COORDINATOR]);
    cluster.create_replicated(TOPIC, 1, 3);
    for _ in 0..4 {
        eventually(&cluster, "an append", || cluster.produce(TOPIC, "delivered"));
    }
    let machine = loaded_coordinator(&cluster);
    assert_eq!(reset(&cluster, machine, 0, 0), ErrorCode::None);
    let (mut consumer, mut acquired) = (ShareConsumer::new(&cluster, GROUP, "first", TOPIC), 0);
    while acquired < 4 {
        acquired += first_deliveries(&cluster, &mut consumer).len();
    }
    assert_eq!(consumer.acknowledge(&cluster, &[ack(1..=1, ACCEPT), ack(3..=3, ACCEPT)]), ErrorCode::None);
    drop(consumer);
    for _ in 0..2 {
        eventually(&cluster, "an append", || cluster.produce(TOPIC, "waiting"));
    }
    cluster.universe.pass(SETTLED);

    for (offset, lag) in [(0, 4), (1, 3), (2, 3), (3, 2), (5, 1), (6, 0)] {
        let partitions = vec![delete_records::Partition { partition_index: 0, offset }];
        let topics = vec![delete_records::Topic { name: TOPIC, partitions }];
        let leader = cluster.leader(TOPIC).expect("a leader");
        call(&cluster, leader, 2, &delete_records::Request { topics, timeout_ms: 10_000 });
        let described = offsets(&cluster, machine).expect("the group's offsets")[0].1;
        assert_eq!(
            (described, scraped_lag(&cluster, machine)),
            (lag, Some(lag)),
            "log start offset {offset}"
        );
    }
}

#[test]
fn requests_need_permission_for_the_group_and_its_topics() {
    let cluster = broker_with_acls();
    cluster.create_replicated(TOPIC, 1, 1);
    assert_eq!(reset(&cluster, loaded_coordinator(&cluster), 0, 0), ErrorCode::None);
    join(&cluster, GROUP, "first", &[TOPIC]);
    let membership_errors = || {
        let subscribed_topic_names = Some(vec![TOPIC]);
        let request = share_group_heartbeat::Request {
            group_id: GROUP,
            member_id: "first",
            subscribed_topic_names,
            ..Default::default()
        };
        let joined = call(&cluster, 0, 1, &request);
        let described = call(
            &cluster,
            0,
            1,
            &share_group_describe::Request { group_ids: vec![GROUP], ..Default::default() },
        );
        [
            decode::<share_group_heartbeat::Response<'_>>(1, &joined).error_code,
            decode::<share_group_describe::Response<'_>>(1, &described).groups[0].error_code,
        ]
    };
    let admin_errors = || [reset(&cluster, 0, 0, 1), delete_offsets(&cluster, 0)];
    assert_eq!(membership_errors(), [ErrorCode::None; 2]);

    restrict(&cluster, ResourceType::Topic, TOPIC);
    assert_eq!(membership_errors(), [ErrorCode::TopicAuthorizationFailed; 2]);
    leave(&cluster, GROUP, "first");
    assert_eq!(admin_errors(), [ErrorCode::TopicAuthorizationFailed; 2]);
    assert_eq!(offsets(&cluster, 0), Ok(vec![]));

    restrict(&cluster, ResourceType::Group, GROUP);
    assert_eq!([membership_errors(), admin_errors()], [[ErrorCode::GroupAuthorizationFailed; 2]; 2]);
    assert_eq!(offsets(&cluster, 0), Err(ErrorCode::GroupAuthorizationFailed));
}

#[test]
fn only_an_authorized_find_coordinator_creates_the_internal_topic() {
    let cluster = broker_with_acls();
    let exists = |topic| cluster.nodes[0].as_ref().unwrap().cores[0].catalog().image().topic(topic).is_some();
    for (key_type, resource, topic) in [
        (find_coordinator::KEY_GROUP, ResourceType::Group, "__consumer_offsets"),
        (find_coordinator::KEY_TRANSACTION, ResourceType::TransactionalId, "__transaction_state"),
    ] {
        restrict(&cluster, resource, "secret");
        call(&cluster, 0, 3, &find_coordinator::Request { key_type, key: "secret", ..Default::default() });
        for (coordinator_keys, creates) in
            [(vec![], false), (vec!["secret"], false), (vec!["secret", "public"], true)]
        {
            call(
                &cluster,
                0,
                4,
                &find_coordinator::Request { key_type, coordinator_keys, ..Default::default() },
            );
            assert_eq!(exists(topic), creates, "{topic}");
        }
    }
}
