//! Finds a cluster's active controller and its unreachable brokers, using standard Kafka requests.

use std::collections::BTreeMap;

use client::metadata::{BrokerInfo, TopicInfo};
use client::{Client, ClientError};
use wire::{ApiKey, ErrorCode, describe_cluster, describe_quorum};

use super::cluster::Cluster;

/// The name of Kafka's metadata topic, which has one partition.
const METADATA_TOPIC: &str = "__cluster_metadata";

/// The first DescribeCluster version that can include fenced brokers (KIP-1073).
const VERSION_WITH_FENCED: i16 = 2;

/// The state of the metadata quorum.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Quorum {
    /// The active controller, or `None` if no reachable node leads the quorum.
    pub(super) leader: Option<i32>,
    /// The IDs of the voters. Empty if there is no active controller.
    pub(super) voters: Vec<i32>,
    /// If there is no active controller, the listed brokers that did not respond. The metadata still lists them,
    /// because it cannot change without a quorum.
    pub(super) silent: Vec<i32>,
    /// The quorum's problems, each of which makes it unsafe to stop another node, and the responding broker's
    /// quarantined partitions.
    pub(super) problems: Vec<String>,
    /// The brokers that slow producers down, each with the cause.
    pub(super) slowdowns: Vec<String>,
    /// The level of `ringlog.metadata.version`, if the broker reports it.
    pub(super) metadata_version: Option<i32>,
}

/// A node with `process.roles=controller`.
pub(super) struct DedicatedController {
    /// The inter-broker address and the rack.
    pub(super) info: BrokerInfo,
    pub(super) is_fenced: bool,
}

impl Cluster {
    /// The dedicated controllers by ID. Only Ringlog lists them, and only to clients that may describe the cluster.
    pub(super) fn dedicated_controllers(
        &mut self,
    ) -> Result<BTreeMap<i32, DedicatedController>, ClientError> {
        let client = self.first();
        if client.versions().of(ApiKey::DescribeCluster) < Some(VERSION_WITH_FENCED) {
            return Ok(BTreeMap::new());
        }
        let endpoint_type = describe_cluster::ENDPOINT_CONTROLLER;
        let request =
            describe_cluster::Request { endpoint_type, ringlog_include_cores: true, ..Default::default() };
        let response: describe_cluster::Response<'_> = client.call(&request)?;
        let controllers = response.brokers.into_iter().map(|node| {
            let rack = node.rack.map(std::borrow::Cow::into_owned);
            let info = BrokerInfo { host: node.host.into_owned(), port: node.port, rack };
            (node.broker_id, DedicatedController { info, is_fenced: node.is_fenced })
        });
        Ok(controllers.collect())
    }

    /// Describes the metadata quorum. Returns `None` if the cluster does not report one, as with ZooKeeper.
    pub(super) fn quorum(&mut self) -> Result<Option<Quorum>, ClientError> {
        match ask(self.first())? {
            QuorumResponse::Leader(quorum) => return Ok(Some(quorum)),
            QuorumResponse::Nothing => return Ok(None),
            QuorumResponse::NotLeader => {}
        }
        let mut headless = Quorum::default();
        // Kafka brokers forward this request to the controller, but Ringlog brokers do not, so try each broker.
        for node in self.nodes() {
            match self.node(node).and_then(ask) {
                Ok(QuorumResponse::Leader(mut quorum)) => {
                    // The status may be stale, because the partition states come from the bootstrap broker, which did
                    // not find the active controller.
                    quorum.problems.push("the bootstrap broker cannot reach the active controller, so this status may be stale".to_owned());
                    return Ok(Some(quorum));
                }
                Ok(_) => {}
                Err(error) if error.is_connection() => {
                    self.forget(node);
                    headless.silent.push(node);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(Some(headless))
    }

    /// Returns the brokers that the Metadata response omits because they are unreachable, with their last address if
    /// it is known.
    pub(super) fn out_of_reach(
        &mut self,
        topics: &[TopicInfo],
    ) -> Result<BTreeMap<i32, Option<BrokerInfo>>, ClientError> {
        let replicas = topics.iter().flat_map(|t| &t.partitions).flat_map(|p| &p.replicas);
        let unlisted = replicas.filter(|node| !self.members.contains_key(node));
        let mut found: BTreeMap<i32, Option<BrokerInfo>> = unlisted.map(|node| (*node, None)).collect();
        let client = self.first();
        if client.versions().of(ApiKey::DescribeCluster).is_some_and(|newest| newest >= VERSION_WITH_FENCED) {
            let request = describe_cluster::Request {
                include_fenced_brokers: true,
                ..describe_cluster::Request::default()
            };
            let answer: describe_cluster::Response<'_> = client.call(&request)?;
            found.extend(answer.brokers.into_iter().filter(|broker| broker.is_fenced).map(|broker| {
                let rack = broker.rack.map(std::borrow::Cow::into_owned);
                (
                    broker.broker_id,
                    Some(BrokerInfo { host: broker.host.into_owned(), port: broker.port, rack }),
                )
            }));
        }
        Ok(found)
    }

    /// Returns the number of partitions that each core of each broker leads. Only Ringlog reports this, and only to
    /// clients that may describe the cluster.
    pub(super) fn leads_by_core(&mut self) -> Result<BTreeMap<i32, Vec<i32>>, ClientError> {
        let client = self.first();
        if client.versions().of(ApiKey::DescribeCluster).is_none() {
            return Ok(BTreeMap::new());
        }
        let request = describe_cluster::Request { ringlog_include_cores: true, ..Default::default() };
        let answer: describe_cluster::Response<'_> = client.call(&request)?;
        let told = answer.brokers.into_iter().map(|broker| (broker.broker_id, broker.ringlog_leads_by_core));
        Ok(told.filter(|(_, cores)| !cores.is_empty()).collect())
    }
}

/// One broker's response to DescribeQuorum.
enum QuorumResponse {
    Leader(Quorum),
    /// This broker is not the active controller. Another may be, or there may be none.
    NotLeader,
    Nothing,
}

fn ask(client: &mut Client) -> Result<QuorumResponse, ClientError> {
    if client.versions().of(ApiKey::DescribeQuorum).is_none() {
        return Ok(QuorumResponse::Nothing);
    }
    let partitions = vec![describe_quorum::Partition { partition_index: 0 }];
    let topics = vec![describe_quorum::Topic { topic_name: METADATA_TOPIC, partitions }];
    let answer: describe_quorum::Response<'_> =
        client.call(&describe_quorum::Request { topics, ringlog_check_health: true })?;
    let Some(told) = answer.topics.into_iter().flat_map(|topic| topic.partitions).next() else {
        return Ok(QuorumResponse::Nothing);
    };
    Ok(match told.error_code {
        ErrorCode::None => {
            let mut voters: Vec<i32> = told.current_voters.iter().map(|voter| voter.replica_id).collect();
            voters.sort_unstable();
            let leader = Some(told.leader_id).filter(|node| *node >= 0);
            let problems = answer.ringlog_problems.into_iter().map(String::from).collect();
            let metadata_version = Some(answer.ringlog_metadata_version).filter(|level| *level > 0);
            let slowdowns = answer.ringlog_slowdowns.into_iter().map(String::from).collect();
            QuorumResponse::Leader(Quorum {
                leader,
                voters,
                silent: Vec::new(),
                problems,
                slowdowns,
                metadata_version,
            })
        }
        ErrorCode::NotLeaderOrFollower => QuorumResponse::NotLeader,
        _ => QuorumResponse::Nothing,
    })
}
