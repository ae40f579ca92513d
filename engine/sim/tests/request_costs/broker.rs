//! A simulated broker with many topics, groups and open transactions.

use std::time::Duration;

use base::SharedBudget;
use futures_util::FutureExt;
use sim::SimNode;
use sim::node::{Connection, setup};
use sim_machine::World;
use uuid::Uuid;
use wire::{
    ErrorCode, Message, Reader, add_partitions_to_txn, create_acls, create_topics, find_coordinator,
    init_producer_id, join_group, offset_commit,
};

const SETTINGS: &[(&str, &str)] = &[
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("allow.everyone.if.no.acl.found", "true"),
    ("auto.create.topics.enable", "false"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("offsets.topic.num.partitions", "2"),
    ("transaction.state.log.num.partitions", "2"),
    ("transaction.max.timeout.ms", "86400000"),
];

/// Keeps the transactions open throughout the test.
const TRANSACTION_TIMEOUT_MS: i32 = 86_400_000;

/// The virtual time after which a request or the setup counts as stuck.
const STUCK_AFTER: Duration = Duration::from_secs(600);

/// The numbers that each request may use for new names. This exceeds the number of existing objects.
pub(crate) const NUMBERS_PER_REQUEST: usize = 10_000;

/// Whether the ACLs allow the client everything or nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ClientAccess {
    Allowed,
    Denied,
}

/// Returns the name that one topic, one group and one transaction share. All names have the same length.
pub(crate) fn name(number: usize) -> String {
    format!("n{number:09}")
}

pub(crate) struct Broker {
    pub(crate) node: SimNode,
    pub(crate) memory: SharedBudget,
    pub(crate) first_unused_number: usize,
    /// The leader's member ID in the group that [`Broker::form_group`] formed last.
    pub(crate) group_leader: String,
    topic_ids: Vec<Uuid>,
    producer_ids: Vec<i64>,
    pub(crate) world: World,
}

impl Broker {
    /// Starts a broker with `objects` topics, groups and transactions each. The first of each has `width` partitions,
    /// and the others have one.
    pub(crate) fn start(objects: usize, width: usize, access: ClientAccess) -> Broker {
        let owner = World::new(1);
        owner.disable_invariant_checks();

        // With small minimums, every large charge shows as a loan from the shared budget.
        let memory = SharedBudget::new(1 << 30);
        let mut setup = setup(2, SETTINGS);
        setup.memory = memory.clone();
        setup.sizes.fetch_bytes = 64 << 10;
        setup.sizes.group_bytes_max = 1 << 20;

        let world = owner.clone();
        let (node, topic_ids, producer_ids) = run(&owner, async move {
            let node = SimNode::start(&world, setup).await.expect("the broker starts");
            let mut client = node.connect(0);
            let partitions = |number| if number == 0 { width as i32 } else { 1 };
            let topics: Vec<_> = (0..objects).map(|number| (name(number), partitions(number))).collect();

            let topic_ids = create(&mut client, &topics).await;
            start_coordinators(&mut client).await;
            world.sleep(Duration::from_secs(5)).await;

            let mut producer_ids = Vec::new();
            for (name, partitions) in &topics {
                commit_offsets(&mut client, name, *partitions).await;
                producer_ids.push(begin_transaction(&mut client, name, *partitions).await);
            }
            if access == ClientAccess::Denied {
                deny_everything(&mut client).await;
            }

            client.close();
            world.sleep(Duration::from_secs(2)).await;
            (node, topic_ids, producer_ids)
        });

        Broker {
            node,
            memory,
            first_unused_number: NUMBERS_PER_REQUEST,
            group_leader: String::new(),
            topic_ids,
            producer_ids,
            world: owner,
        }
    }

    /// Forms a classic group with the first unused name and one static member per eight topics. The group then waits
    /// for the leader's assignment in generation 2, unless the client has no access.
    pub(crate) fn form_group(&mut self) {
        let (world, group) = (self.world.clone(), name(self.first_unused_number));
        let mut clients: Vec<_> = (0..self.topic_ids.len() / 8).map(|_| self.node.connect(0)).collect();

        self.group_leader = run(&self.world, async move {
            let body = clients[0].call(5, &join_request(&group, &name(0), "")).await.expect("a response");
            let leader = decode::<join_group::Response<'_>>(5, &body).member_id.into_owned();

            for (number, client) in clients.iter_mut().enumerate().skip(1) {
                client.send(5, &join_request(&group, &name(number), ""));
            }
            world.sleep(Duration::from_millis(100)).await;
            clients[0].call(5, &join_request(&group, &name(0), &leader)).await.expect("a response");

            clients.into_iter().for_each(Connection::close);
            world.sleep(Duration::from_millis(100)).await;
            leader
        });
    }

    /// Returns a topic's ID, or an unknown ID if there is no such topic.
    pub(crate) fn topic_id(&self, number: usize) -> Uuid {
        self.topic_ids.get(number).copied().unwrap_or_else(|| Uuid::from_u128(number as u128))
    }

    /// Returns a transaction's producer ID, or an unknown ID if there is no such transaction.
    pub(crate) fn producer_id(&self, number: usize) -> i64 {
        self.producer_ids.get(number).copied().unwrap_or((1 << 40) + number as i64)
    }
}

/// Like [`World::run_until`], but limits the virtual time, because the whole test may exceed the limit on steps.
pub(crate) fn run<T: 'static>(world: &World, task: impl Future<Output = T> + 'static) -> T {
    let (started, task) = (world.now().mono, world.start(task));
    while !task.is_ready() {
        world.run_steps(1);
        assert!(world.now().mono.since(started) < STUCK_AFTER, "the broker did not respond");
    }
    task.join().now_or_never().expect("the task has completed")
}

fn decode<'a, M: Message<'a>>(version: i16, body: &'a [u8]) -> M {
    M::decode(version, &mut Reader::new(body)).expect("a valid response")
}

fn join_request<'a>(group_id: &'a str, instance_id: &'a str, member_id: &'a str) -> join_group::Request<'a> {
    join_group::Request {
        group_id,
        session_timeout_ms: 300_000,
        rebalance_timeout_ms: 300_000,
        member_id,
        group_instance_id: Some(instance_id),
        protocol_type: "connect",
        protocols: vec![join_group::Protocol { name: "default", metadata: b"metadata" }],
        reason: None,
    }
}

async fn create(client: &mut Connection, topics: &[(String, i32)]) -> Vec<Uuid> {
    let mut ids = Vec::new();
    for chunk in topics.chunks(500) {
        let topics = chunk.iter().map(|(name, partitions)| create_topics::Topic {
            name,
            num_partitions: *partitions,
            replication_factor: -1,
            ..Default::default()
        });
        let request = create_topics::Request { topics: topics.collect(), ..Default::default() };
        let body = client.call(7, &request).await.expect("a response");

        for topic in decode::<create_topics::Response<'_>>(7, &body).topics {
            assert_eq!(topic.error_code, ErrorCode::None);
            ids.push(topic.topic_id);
        }
    }
    ids
}

async fn start_coordinators(client: &mut Connection) {
    for key_type in [0, 1] {
        let request = find_coordinator::Request { key: "any", key_type, ..Default::default() };
        client.call(3, &request).await.expect("a response");
    }
}

async fn commit_offsets(client: &mut Connection, name: &str, partitions: i32) {
    let partitions = (0..partitions)
        .map(|partition_index| offset_commit::Partition { partition_index, ..Default::default() });
    let topics = vec![offset_commit::Topic { name, partitions: partitions.collect(), ..Default::default() }];
    let request = offset_commit::Request { group_id: name, topics, ..Default::default() };

    let body = client.call(8, &request).await.expect("a response");
    let response: offset_commit::Response<'_> = decode(8, &body);
    assert_eq!(response.topics[0].partitions[0].error_code, ErrorCode::None);
}

/// Returns the transaction's producer ID.
async fn begin_transaction(client: &mut Connection, name: &str, partitions: i32) -> i64 {
    let request = init_producer_id::Request {
        transactional_id: Some(name),
        transaction_timeout_ms: TRANSACTION_TIMEOUT_MS,
        ..Default::default()
    };
    let body = client.call(4, &request).await.expect("a response");
    let producer: init_producer_id::Response = decode(4, &body);
    assert_eq!((producer.error_code, producer.producer_epoch), (ErrorCode::None, 0));

    let request = add_partitions_to_txn::Request {
        v3_and_below_transactional_id: name,
        v3_and_below_producer_id: producer.producer_id,
        v3_and_below_topics: vec![add_partitions_to_txn::Topic {
            name,
            partitions: (0..partitions).collect(),
        }],
        ..Default::default()
    };
    let body = client.call(3, &request).await.expect("a response");
    let topics = decode::<add_partitions_to_txn::Response<'_>>(3, &body).results_by_topic_v3_and_below;
    assert_eq!(topics[0].results_by_partition[0].partition_error_code, ErrorCode::None);

    producer.producer_id
}

async fn deny_everything(client: &mut Connection) {
    use metadata::ResourceType::{Cluster, Group, Topic, TransactionalId};
    const ALL_OPERATIONS: i8 = 2;
    const DENY: i8 = 2;

    let resources = [(Topic, "*"), (Group, "*"), (TransactionalId, "*"), (Cluster, metadata::CLUSTER_NAME)];
    let creations = resources.map(|(resource_type, resource_name)| create_acls::Creation {
        resource_type: resource_type as i8,
        resource_name,
        principal: "User:*",
        host: "*",
        operation: ALL_OPERATIONS,
        permission_type: DENY,
        ..Default::default()
    });

    let body =
        client.call(1, &create_acls::Request { creations: creations.into() }).await.expect("a response");
    for result in decode::<create_acls::Response<'_>>(1, &body).results {
        assert_eq!(result.error_code, ErrorCode::None);
    }
}
