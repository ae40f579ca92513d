//! Blocking requests for tests of share and streams groups.

use std::time::Duration;

use sim::node::Connection;
use sim::share_session::{Ack, ShareResponse, ShareSession};
use sim_machine::world::TaskHandle;
use uuid::Uuid;
use wire::{
    ErrorCode, Message, Reader, find_coordinator, incremental_alter_configs as alter, share_group_heartbeat,
};

use crate::cluster::Cluster;

const RETRY_BACKOFF: Duration = Duration::from_millis(100);
const ATTEMPTS_MAX: usize = 200;

pub(crate) fn decode<'a, M: Message<'a>>(version: i16, body: &'a [u8]) -> M {
    M::decode(version, &mut Reader::new(body)).expect("the response parses")
}

/// Sends any request on a new connection, and returns the body of its response.
pub(crate) fn call<'a, M: Message<'a>>(
    cluster: &Cluster,
    machine: usize,
    version: i16,
    request: &M,
) -> Vec<u8> {
    let (mut connection, key) = (cluster.connect(machine), M::KEY);
    connection.send(version, request);
    receive(cluster, machine, connection, (key, version))
}

fn receive(
    cluster: &Cluster,
    machine: usize,
    mut connection: Connection,
    (key, version): (wire::ApiKey, i16),
) -> Vec<u8> {
    cluster.universe.run_until(machine, async move {
        let body = connection.receive(key, version, connection.correlation()).await.expect("a response");
        connection.close();
        body
    })
}

/// Repeats `attempt` in virtual time until it returns a value.
pub(crate) fn eventually<T>(cluster: &Cluster, goal: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    for _ in 0..ATTEMPTS_MAX {
        if let Some(value) = attempt() {
            return value;
        }
        cluster.universe.pass(RETRY_BACKOFF);
    }
    panic!("timed out waiting for {goal}");
}

fn any_running(cluster: &Cluster) -> usize {
    cluster.nodes.iter().position(Option::is_some).expect("a running broker")
}

pub(crate) fn topic_id(cluster: &Cluster, name: &str) -> Uuid {
    let mut nodes = cluster.nodes.iter().flatten();
    nodes.find_map(|node| Some(node.cores[0].catalog().image().topic(name)?.id.0)).expect("the topic exists")
}

/// Waits until a running broker is the group's coordinator, and returns its machine. The coordinator may still be
/// loading.
pub(crate) fn coordinator(cluster: &Cluster, group: &str) -> usize {
    let request = find_coordinator::Request { coordinator_keys: vec![group], ..Default::default() };
    eventually(cluster, "a coordinator", || {
        let body = call(cluster, any_running(cluster), 4, &request);
        let node_id = decode::<find_coordinator::Response>(4, &body).coordinators[0].node_id;
        usize::try_from(node_id - 1).ok().filter(|machine| cluster.nodes[*machine].is_some())
    })
}

/// Changes a group's settings and gives all brokers time to apply them.
pub(crate) fn set_group_configs(cluster: &Cluster, group: &str, configs: &[(&str, &str)]) -> ErrorCode {
    let configs = configs.iter().map(|&(name, value)| alter::AlterableConfig {
        name,
        config_operation: alter::OPERATION_SET,
        value: Some(value),
    });
    let resource = alter::Resource {
        resource_type: wire::describe_configs::RESOURCE_GROUP,
        resource_name: group,
        configs: configs.collect(),
    };
    let request = alter::Request { resources: vec![resource], validate_only: false };
    let body = call(cluster, any_running(cluster), 1, &request);
    cluster.universe.pass(3 * RETRY_BACKOFF);
    decode::<alter::Response>(1, &body).responses[0].error_code
}

/// Joins a share group, which creates it. Returns the member epoch.
pub(crate) fn join(cluster: &Cluster, group: &str, member: &str, topics: &[&str]) -> i32 {
    heartbeat(
        cluster,
        share_group_heartbeat::Request {
            group_id: group,
            member_id: member,
            subscribed_topic_names: Some(topics.to_vec()),
            ..Default::default()
        },
    )
}

pub(crate) fn leave(cluster: &Cluster, group: &str, member: &str) {
    heartbeat(
        cluster,
        share_group_heartbeat::Request {
            group_id: group,
            member_id: member,
            member_epoch: -1,
            ..Default::default()
        },
    );
}

fn heartbeat(cluster: &Cluster, request: share_group_heartbeat::Request<'_>) -> i32 {
    eventually(cluster, "a successful heartbeat", move || {
        let body = call(cluster, coordinator(cluster, request.group_id), 1, &request);
        let response: share_group_heartbeat::Response = decode(1, &body);
        assert!(response.error_code == ErrorCode::None || response.error_code.is_retriable(), "{response:?}");
        (response.error_code == ErrorCode::None).then_some(response.member_epoch)
    })
}

/// A share session for one partition. The first fetch opens it.
pub(crate) struct ShareConsumer {
    /// The share session. Tests can set its public fields to change the options and the epoch of the next request.
    pub(crate) session: ShareSession,
    machine: usize,
    partition: (Uuid, i32),
}

impl ShareConsumer {
    /// Joins the group and connects to the leader of partition 0.
    pub(crate) fn new(cluster: &Cluster, group: &str, member: &str, topic: &'static str) -> ShareConsumer {
        join(cluster, group, member, &[topic]);
        let leader = eventually(cluster, "a leader", || cluster.leader(topic));
        ShareConsumer::at(cluster, leader, (group, member), (topic, 0))
    }

    /// Connects to any broker, without joining the group.
    pub(crate) fn at(
        cluster: &Cluster,
        machine: usize,
        (group, member): (&str, &str),
        (topic, index): (&str, i32),
    ) -> ShareConsumer {
        let session = ShareSession::new(cluster.connect(machine), group, member);
        ShareConsumer { session, machine, partition: (topic_id(cluster, topic), index) }
    }

    /// Sends a ShareFetch with these acknowledgements.
    pub(crate) fn fetch(&mut self, cluster: &Cluster, acks: &[Ack]) -> ShareResponse {
        let pending = self.start_fetch(cluster, acks);
        self.wait(cluster, pending)
    }

    /// Sends a ShareFetch without waiting for its response.
    pub(crate) fn start_fetch(
        &mut self,
        cluster: &Cluster,
        acks: &[Ack],
    ) -> TaskHandle<Option<ShareResponse>> {
        cluster.universe.machine(self.machine).start(self.session.fetch(&[(self.partition, acks.to_vec())]))
    }

    /// Sends a ShareAcknowledge, and returns the error of the request or else of the partition.
    pub(crate) fn acknowledge(&mut self, cluster: &Cluster, acks: &[Ack]) -> ErrorCode {
        let response = self.session.acknowledge(&[(self.partition, acks.to_vec())]);
        self.wait(cluster, cluster.universe.machine(self.machine).start(response)).first_error()
    }

    pub(crate) fn wait(
        &self,
        cluster: &Cluster,
        pending: TaskHandle<Option<ShareResponse>>,
    ) -> ShareResponse {
        cluster.universe.run_until(self.machine, async move { pending.join().await }).expect("a response")
    }
}
