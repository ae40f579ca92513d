//! Only one broker creates and deletes topics, as in a ZooKeeper cluster, and a mutation quota may apply.

use client::{Client, ClientError, controller, granted};
use wire::{create_topics, delete_topics};

use super::*;
use crate::provision;

/// Index of the controller, which is not the bootstrap broker.
const CONTROLLER: usize = 2;

#[derive(Default)]
pub(super) struct Controller {
    /// The broker's index, or `None` if every broker handles the controller's requests.
    pub(super) node: Option<usize>,
    /// The number of upcoming Metadata responses that name no controller.
    elections: usize,
    /// If set, each request changes only its first topic, and the others get this throttle time.
    throttle_time_ms: Option<i32>,
}

impl Controller {
    /// The controller's ID for a Metadata response.
    pub(super) fn named(&mut self) -> i32 {
        self.elections = self.elections.saturating_sub(1);
        self.node.filter(|_| self.elections == 0).map_or(-1, |node| node as i32 + 1)
    }

    fn admit(&self, node: usize, position: usize) -> ErrorCode {
        if self.node != Some(node) {
            ErrorCode::NotController
        } else if self.throttle_time_ms.is_some() && position > 0 {
            ErrorCode::ThrottlingQuotaExceeded
        } else {
            ErrorCode::None
        }
    }
}

impl Brokers {
    pub(super) fn create_topics<'a>(
        &mut self,
        node: usize,
        request: &create_topics::Request<'a>,
    ) -> create_topics::Response<'a> {
        let mut topics = Vec::new();
        for (position, topic) in request.topics.iter().enumerate() {
            let mut error_code = self.controller.admit(node, position);
            if self.state.named(topic.name).is_some() {
                error_code = ErrorCode::TopicAlreadyExists;
            } else if !error_code.is_err() {
                self.state.create(topic.name, topic.num_partitions);
            }
            topics.push(create_topics::TopicResult {
                name: topic.name.into(),
                error_code,
                ..Default::default()
            });
        }
        create_topics::Response { throttle_time_ms: self.controller.throttle_time_ms.unwrap_or(0), topics }
    }

    pub(super) fn delete_topics<'a>(
        &mut self,
        node: usize,
        request: &delete_topics::Request<'a>,
    ) -> delete_topics::Response<'a> {
        let mut responses = Vec::new();
        for (position, name) in request.topics.iter().filter_map(|topic| topic.name).enumerate() {
            let mut error_code = self.controller.admit(node, position);
            if self.state.named(name).is_none() {
                error_code = ErrorCode::UnknownTopicOrPartition;
            } else if !error_code.is_err() {
                self.state.delete(|topic| topic.name == name);
            }
            responses.push(delete_topics::TopicResult {
                name: Some(name.into()),
                error_code,
                ..Default::default()
            });
        }
        delete_topics::Response { throttle_time_ms: self.controller.throttle_time_ms.unwrap_or(0), responses }
    }
}

fn start(controller: Controller) -> (Cluster, Plan) {
    let cluster = Cluster::start();
    cluster.brokers().controller = Controller { node: Some(CONTROLLER), ..controller };
    let plan = Plan { topics: 3, ..cluster.plan() };
    (cluster, plan)
}

fn bootstrap(plan: &Plan) -> Client {
    Client::connect_any(&plan.brokers, &plan.access).expect("a connection")
}

#[test]
fn topics_are_created_and_deleted_through_the_controller_despite_an_election_or_a_quota() {
    for (elections, throttle_time_ms) in [(0, None), (3, None), (0, Some(1))] {
        let (cluster, plan) = start(Controller { elections, throttle_time_ms, node: None });

        provision::create(&mut bootstrap(&plan), &plan, &AtomicBool::new(false)).expect("new topics");
        assert_eq!(cluster.brokers().state.topics.len(), 3);

        provision::delete(&mut bootstrap(&plan), &plan.topic_names()).expect("a deletion");
        assert_eq!(cluster.brokers().state.topics.len(), 0);
    }
}

#[test]
fn an_interrupt_ends_the_wait_for_the_controller_or_the_quota_and_leaves_no_topic() {
    for (elections, throttle_time_ms) in [(usize::MAX, None), (0, Some(300_000))] {
        let (cluster, plan) = start(Controller { elections, throttle_time_ms, node: None });

        let created = provision::create(&mut bootstrap(&plan), &plan, &AtomicBool::new(true));
        assert!(matches!(created, Err(ClientError::Interrupted)), "{created:?}");
        assert_eq!(cluster.brokers().state.topics.len(), 0);
    }
}

#[test]
fn a_throttle_time_beyond_the_limit_fails_without_waiting() {
    let (_cluster, plan) = start(Controller { throttle_time_ms: Some(i32::MAX), ..Controller::default() });

    let created = provision::create(&mut bootstrap(&plan), &plan, &AtomicBool::new(false));
    assert!(matches!(created, Err(ClientError::MutationQuota { .. })), "{created:?}");
}

#[test]
fn an_optional_query_follows_the_controller_but_does_not_wait_for_an_election() {
    for (elections, is_answered) in [(0, true), (3, false)] {
        let (cluster, plan) = start(Controller { elections, ..Controller::default() });
        let address = cluster.brokers().nodes[CONTROLLER].to_string();

        let result = controller::request_without_waiting(&mut bootstrap(&plan), |client| {
            let code = if client.address() == address { ErrorCode::None } else { ErrorCode::NotController };
            granted("query", code, None)
        });
        assert_eq!(result.is_ok(), is_answered, "{result:?}");
    }
}
