//! Test helpers: simulated KIP-848 group members and the topics that they consume.

use std::collections::BTreeSet;
use std::time::Duration;

use base::{CoreId, NodeId, PartitionKey, TopicId};
use coordinator::group::{
    ConsumerHeartbeatRequest, ConsumerHeartbeatResponse, GroupError, GroupRequest, GroupResponse,
};
use metadata::{Image, MetadataRecord, PartitionState, Position};
use uuid::Uuid;

use crate::harness::*;

/// The client-side state of a group member.
#[derive(Clone, Debug)]
pub(crate) struct TestMember {
    pub(crate) ask: ConsumerHeartbeatRequest,
    pub(crate) epoch: i32,
    pub(crate) owned: BTreeSet<PartitionKey>,
}

impl TestMember {
    pub(crate) fn new(id: &str, topics: &[&str]) -> TestMember {
        let ask = ConsumerHeartbeatRequest {
            group: GROUP.to_owned(),
            member: id.to_owned(),
            rebalance: Some(REBALANCE),
            names: Some(topics.iter().map(|t| (*t).to_owned()).collect()),
            client_id: "client".to_owned(),
            client_host: "/127.0.0.1".to_owned(),
            ..ConsumerHeartbeatRequest::default()
        };
        TestMember { ask, epoch: 0, owned: BTreeSet::new() }
    }

    pub(crate) fn fixed(id: &str, instance: &str, topics: &[&str]) -> TestMember {
        let mut mate = TestMember::new(id, topics);
        mate.ask.instance = Some(instance.to_owned());
        mate
    }

    pub(crate) fn by_pattern(id: &str, pattern: &str) -> TestMember {
        let mut mate = TestMember::new(id, &[]);
        mate.ask.names = None;
        mate.ask.regex = Some(pattern.to_owned());
        mate
    }

    /// Builds the member's next heartbeat: all fields when joining, and afterwards the owned partitions.
    pub(crate) fn asks(&self) -> ConsumerHeartbeatRequest {
        if self.epoch == 0 {
            return ConsumerHeartbeatRequest { owned: Some(BTreeSet::new()), ..self.ask.clone() };
        }
        ConsumerHeartbeatRequest {
            epoch: self.epoch,
            owned: Some(self.owned.clone()),
            rebalance: None,
            names: None,
            regex: None,
            assignor: None,
            rack: None,
            ..self.ask.clone()
        }
    }

    /// Builds a heartbeat that leaves the group, permanently (epoch -1) or temporarily (epoch -2).
    pub(crate) fn goes(&self, epoch: i32) -> ConsumerHeartbeatRequest {
        ConsumerHeartbeatRequest { epoch, owned: None, ..self.asks() }
    }

    pub(crate) fn takes(&mut self, answer: &ConsumerHeartbeatResponse) {
        self.epoch = answer.epoch;
        if let Some(assignment) = &answer.assignment {
            self.owned.clone_from(assignment);
        }
    }
}

impl World {
    /// Replaces the cluster's topics with these names and partition counts.
    pub(crate) fn topics(&mut self, topics: &[(&str, i32)]) {
        self.next += 1;
        self.coordinator.follow(image(topics, self.next));
    }

    /// Sends a heartbeat without waiting for the response, and returns the request ID.
    pub(crate) fn send(&mut self, ask: ConsumerHeartbeatRequest) -> u64 {
        self.ask(GroupRequest::ConsumerHeartbeat(ask))
    }

    pub(crate) fn told(&mut self, id: u64) -> Result<ConsumerHeartbeatResponse, GroupError> {
        match self.answer(id) {
            GroupResponse::ConsumerHeartbeat(answer) => answer.map_err(|refusal| refusal.error),
            other => panic!("not a heartbeat: {other:?}"),
        }
    }

    pub(crate) fn beat_as(
        &mut self,
        ask: ConsumerHeartbeatRequest,
    ) -> Result<ConsumerHeartbeatResponse, GroupError> {
        let id = self.send(ask);
        self.told(id)
    }

    /// Sends the member's next heartbeat and applies the response.
    pub(crate) fn sleep_until_tick(&mut self, mate: &mut TestMember) -> ConsumerHeartbeatResponse {
        let answer = self.beat_as(mate.asks()).expect("a heartbeat that is right");
        mate.takes(&answer);
        answer
    }

    /// Sends heartbeats from all members until the assignment is stable. Asserts that no partition ever has two
    /// owners.
    pub(crate) fn settle(&mut self, crew: &mut [TestMember]) {
        for _ in 0..20 {
            let before = crew.to_vec();
            for place in 0..crew.len() {
                self.sleep_until_tick(&mut crew[place]);
                nothing_twice(crew);
            }
            self.pass(Duration::from_millis(100));
            if crew.iter().zip(&before).all(|(a, b)| a.epoch == b.epoch && a.owned == b.owned) {
                return;
            }
        }
        panic!("the group does not settle: {crew:?}");
    }

    pub(crate) fn group_state(&self) -> Option<&'static str> {
        self.coordinator.list().find(|l| l.group == GROUP).map(|l| l.state)
    }

    pub(crate) fn group_type(&self) -> Option<&'static str> {
        self.coordinator.list().find(|l| l.group == GROUP).map(|l| l.group_type)
    }
}

pub(crate) fn nothing_twice(crew: &[TestMember]) {
    let all: usize = crew.iter().map(|m| m.owned.len()).sum();
    let different: BTreeSet<_> = crew.iter().flat_map(|m| &m.owned).collect();
    assert_eq!(all, different.len(), "a partition is read by two: {crew:?}");
}

/// Derives a topic ID from the topic name.
pub(crate) fn topic_id(name: &str) -> TopicId {
    let mut bytes = [0; 16];
    bytes[..name.len().min(16)].copy_from_slice(&name.as_bytes()[..name.len().min(16)]);
    TopicId(Uuid::from_bytes(bytes))
}

pub(crate) fn keys(topic: &str, indexes: impl IntoIterator<Item = i32>) -> BTreeSet<PartitionKey> {
    indexes.into_iter().map(|index| PartitionKey { topic: topic_id(topic), index }).collect()
}

pub(crate) fn image(topics: &[(&str, i32)], version: u64) -> Image {
    let mut image = Image::default();
    for (name, partitions) in topics {
        let id = topic_id(name);
        image.apply(&MetadataRecord::TopicCreated { id, name: (*name).to_owned() }).expect("new");
        for index in 0..*partitions {
            let state = PartitionState::new(vec![NodeId(1)], CoreId(0));
            let key = PartitionKey { topic: id, index };
            image.apply(&MetadataRecord::PartitionCreated { key, state }).expect("new");
        }
    }
    image.advance(Position { index: version, term: 1 });
    image
}
