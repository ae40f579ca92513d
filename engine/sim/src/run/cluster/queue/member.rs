//! Sends the heartbeats of a share group member, and checks that the coordinator never forgets the member or lowers
//! its epoch.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use sim_machine::random::Random;
use wire::share_group_heartbeat::{Request, Response};
use wire::{ErrorCode, Message, Reader};

use super::settings::GROUP;
use crate::run::cluster::brokers::Brokers;
use crate::run::cluster::members::{HEARTBEAT_MS_MAX, LEAVE_EPOCH, current_coordinator};
use crate::run::topic::CheckResult;
use crate::share_session::TopicPartition;

const VERSION: i16 = 1;

/// While faults are injected, the member leaves the group on one in this many heartbeats.
const LEAVE_EVERY: usize = 20;

#[derive(Default)]
pub(super) struct ShareMember {
    pub(super) number: usize,
    pub(super) id: String,
    epoch: Cell<i32>,
    /// Whether the member's last leave received no response. A hung shard can process that request after the
    /// next join, which arrives on another connection.
    has_pending_leave: Cell<bool>,
    assignment: RefCell<Vec<TopicPartition>>,
}

impl ShareMember {
    pub(super) fn new(number: usize) -> ShareMember {
        // Kafka's clients use a base64-encoded UUID.
        ShareMember { number, id: format!("share-member-{number}-AAAAAAA"), ..Default::default() }
    }

    pub(super) fn is_assigned(&self, partition: TopicPartition) -> bool {
        self.assignment.borrow().contains(&partition)
    }

    /// Returns whether the member fetches a partition. Member 0 fetches every partition, as if its assignment were
    /// outdated, so that members compete for records.
    pub(super) fn fetches(&self, partition: TopicPartition) -> bool {
        self.is_assigned(partition) || self.number == 0 && self.epoch.get() > 0
    }

    pub(super) async fn run(self: Rc<Self>, brokers: Rc<Brokers>, topics: Vec<String>, mut random: Random) {
        let mut is_full = true;
        loop {
            brokers.world.sleep(Duration::from_millis(random.within(1..HEARTBEAT_MS_MAX))).await;
            let Some(broker) = current_coordinator(&brokers, GROUP, &mut random).await else { continue };
            let leaves = !brokers.is_healed.get() && random.index(LEAVE_EVERY) == 0;
            let request = Request {
                group_id: GROUP,
                member_id: &self.id,
                member_epoch: if leaves { LEAVE_EPOCH } else { self.epoch.get() },
                subscribed_topic_names: is_full.then(|| topics.iter().map(String::as_str).collect()),
                ..Request::default()
            };
            let body = brokers.request(broker, (VERSION, &request), &mut random).await;
            is_full = true;
            if leaves {
                brokers
                    .trace(|| format!("share member {} leaves, confirmed: {}", self.number, body.is_some()));
                self.has_pending_leave.set(body.is_none());
                self.reset();
            } else if let Some(Err(error)) = body.map(|body| self.apply(&body, &mut is_full)) {
                return brokers.fail(format!("share member {}: {error}", self.number));
            }
        }
    }

    fn apply(&self, body: &[u8], is_full: &mut bool) -> CheckResult {
        let response = Response::decode(VERSION, &mut Reader::new(body)).map_err(|e| e.to_string())?;
        match response.error_code {
            ErrorCode::None if response.member_epoch < self.epoch.get() => {
                return Err(format!("epoch {} follows epoch {}", response.member_epoch, self.epoch.get()));
            }
            ErrorCode::None => {
                // After a heartbeat that follows the join, a leave can no longer be waiting.
                if self.epoch.get() > 0 {
                    self.has_pending_leave.set(false);
                }
                self.epoch.set(response.member_epoch);
                *is_full = false;
            }
            // The coordinator may fence a member that lost responses and fell more than one epoch behind. The member
            // then rejoins.
            ErrorCode::FencedMemberEpoch => self.reset(),
            ErrorCode::UnknownMemberId if self.has_pending_leave.take() => self.reset(),
            code if code.is_retriable() => {}
            code => return Err(format!("the heartbeat failed with {code:?}")),
        }
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.iter();
            let assigned =
                topics.flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic_id, *index)));
            self.assignment.replace(assigned.collect());
        }
        Ok(())
    }

    fn reset(&self) {
        self.epoch.set(0);
        self.assignment.take();
    }
}
