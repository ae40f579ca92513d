//! DescribeQuorum (55): reports the members of the metadata quorum and their replication progress. Any broker serves
//! it by querying the active controller, because clients keep retrying on the broker they are connected to.

use std::borrow::Cow;
use std::rc::Rc;

use base::io::Runtime;
use base::{CoreId, NodeId};
use cluster::controller::metadata_version;
use metadata::Operation;
use uuid::Uuid;
use wire::ErrorCode;
use wire::describe_quorum::{Listener, Node, PartitionResult, ReplicaState, Request, Response, TopicResult};

use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::context::peers::quorum_description::{FetchTimes, QuorumDescription};
use crate::node::core::Core;

/// Kafka's name for the single-partition metadata topic.
const METADATA_TOPIC: &str = "__cluster_metadata";

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    if let Err(code) = call.permit().cluster(Operation::Describe) {
        call.respond(&Response { error_code: code, ..Response::default() });
        return Ok(());
    }
    let checks_health = request.ringlog_check_health;
    let query = move |core: Rc<Core<R>>| async move {
        let is_available = |node: NodeId| core.liveness().is_broker_available(node);
        let quorum = core.quorum().describe_quorum(is_available).await;
        let problems = match &quorum {
            Some((leader, quorum)) if checks_health => {
                core.quorum().check_health(*leader, quorum.clone(), is_available).await
            }
            _ => Vec::new(),
        };

        let mut problems: Vec<String> = problems.iter().map(ToString::to_string).collect();
        if checks_health {
            problems.extend(core.quarantine_problem().await);
        }
        (quorum, problems, if checks_health { core.slowdowns() } else { Vec::new() })
    };
    let (quorum, problems, slowdowns) = call.core.clone().call(CoreId(0), query).await;
    let (catalog, node) = (call.core.catalog(), &call.core.node);
    let now = call.core.runtime.now().wall.0;
    // Converts a Raft log index, which starts at 1, to the offset after that entry.
    let offset_after = |index: u64| i64::try_from(index).unwrap_or(i64::MAX).saturating_add(1);
    let state = |id: NodeId, replica_directory_id: Uuid, end: u64| {
        let times = quorum.as_ref().and_then(|(leader, quorum)| {
            quorum
                .times_of(id)
                .or((*leader == id).then_some(FetchTimes { fetched_ms: now, caught_up_ms: now }))
        });
        let times = times.unwrap_or(FetchTimes::UNKNOWN);
        ReplicaState {
            replica_id: id.0,
            replica_directory_id,
            log_end_offset: offset_after(end),
            last_fetch_timestamp: times.fetched_ms,
            last_caught_up_timestamp: times.caught_up_ms,
        }
    };
    let directory =
        |node: NodeId| catalog.image().session(node).map_or(Uuid::nil(), |session| session.directory);
    let described = |partition_index, (leader, quorum): &(NodeId, QuorumDescription)| PartitionResult {
        partition_index,
        leader_id: leader.0,
        leader_epoch: i32::try_from(quorum.term).unwrap_or(i32::MAX),
        high_watermark: offset_after(quorum.committed),
        current_voters: quorum.voters.iter().map(|(key, end)| state(key.node, key.directory, *end)).collect(),
        observers: quorum.observers.iter().map(|(id, end)| state(*id, directory(*id), *end)).collect(),
        ..PartitionResult::default()
    };
    let failed = |partition_index, error_code| PartitionResult {
        partition_index,
        error_code,
        leader_id: -1,
        leader_epoch: -1,
        high_watermark: -1,
        ..PartitionResult::default()
    };
    // Refuse duplicates, because each description lists every node.
    let mut is_described = false;
    let topics = request.topics.iter().map(|topic| TopicResult {
        topic_name: Cow::Borrowed(topic.topic_name),
        partitions: topic
            .partitions
            .iter()
            .map(|p| match (p.partition_index, &quorum) {
                (0, _) if topic.topic_name != METADATA_TOPIC => failed(0, ErrorCode::UnknownTopicOrPartition),
                (0, _) if is_described => failed(0, ErrorCode::InvalidRequest),
                (0, Some(quorum)) => {
                    is_described = true;
                    described(0, quorum)
                }
                // This error makes clients try another broker.
                (0, None) => failed(0, ErrorCode::NotLeaderOrFollower),
                (index, _) => failed(index, ErrorCode::UnknownTopicOrPartition),
            })
            .collect(),
    });
    let endpoint = &node.advertised[call.session.listener];
    let listener = Listener {
        name: Cow::Borrowed(endpoint.name.as_str()),
        host: Cow::Borrowed(endpoint.host.as_str()),
        port: endpoint.port,
    };
    let mut nodes = vec![Node { node_id: node.id.0, listeners: vec![listener] }];
    let reachable = call.view().nodes(call.core.catalog().image());
    let voters = || quorum.iter().flat_map(|(_, quorum)| &quorum.voters);
    let is_voter = |id: i32| id != node.id.0 && voters().any(|(voter, _)| voter.node.0 == id);
    nodes.extend(reachable.into_iter().filter(|endpoint| is_voter(endpoint.id)).map(|other| Node {
        node_id: other.id,
        listeners: vec![Listener {
            name: endpoint.name.as_str().into(),
            host: other.host.into(),
            port: other.port,
        }],
    }));
    let controllers =
        catalog.image().brokers().filter(|(id, broker)| broker.is_dedicated_controller() && is_voter(id.0));
    nodes.extend(controllers.filter_map(|(id, _)| {
        let address = catalog.image().address(id)?;
        let listener =
            Listener { name: "CONTROLLER".into(), host: address.host.as_str().into(), port: address.port };
        Some(Node { node_id: id.0, listeners: vec![listener] })
    }));
    let response = Response {
        topics: topics.collect(),
        nodes,
        ringlog_metadata_version: if checks_health { metadata_version(catalog.image()).into() } else { 0 },
        ringlog_problems: problems.into_iter().map(Cow::Owned).collect(),
        ringlog_slowdowns: slowdowns.iter().map(|slowdown| slowdown.to_string().into()).collect(),
        ..Response::default()
    };
    call.respond(&response);
    Ok(())
}
