//! Repeats two steps until the faults end: an operator changes the group, and a consumer then catches up with the
//! topic.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use sim_machine::random::Random;
use wire::create_topics;

use super::client::{GroupClient, RecordPosition};
use super::member::GroupMember;
use super::{GROUP, GroupType, HEARTBEAT_MS, SESSION_MS, TOPIC};
use crate::run::cluster::admin::{create, set_group_configs};
use crate::run::cluster::brokers::Brokers;
use crate::run::cluster::features::Feature;
use crate::run::cluster::fetch::{FetchPosition, IsolationLevel, fetch};
use crate::run::cluster::ledger::Partition;
use crate::run::cluster::plan::Plan;
use crate::run::topic::CheckResult;
use crate::share_session::{ACCEPT, ShareSession, ack};

const PARTITIONS_MAX: i32 = 4;
const RETRY_BACKOFF: Duration = Duration::from_millis(HEARTBEAT_MS as u64);

pub(in crate::run::cluster) struct GroupOperations {
    seed: u64,
    replicas: i16,
    /// The step in progress, or `None` once the scenario has ended.
    step: Rc<Cell<Option<&'static str>>>,
}

impl GroupOperations {
    pub(in crate::run::cluster) fn new(plan: &Plan) -> GroupOperations {
        GroupOperations { seed: plan.seed, replicas: plan.first.min(3) as i16, step: Rc::default() }
    }

    /// Stores the group's settings and then creates its topic. With this order, every broker that knows the topic
    /// also knows the settings.
    pub(in crate::run::cluster) async fn configure(&self, brokers: &Brokers) -> CheckResult {
        let settings = [
            ("consumer.session.timeout.ms", SESSION_MS),
            ("consumer.heartbeat.interval.ms", HEARTBEAT_MS),
            ("share.session.timeout.ms", SESSION_MS),
            ("share.heartbeat.interval.ms", HEARTBEAT_MS),
            ("streams.session.timeout.ms", SESSION_MS),
            ("streams.heartbeat.interval.ms", HEARTBEAT_MS),
            // Use a high limit, so that lost responses cannot exhaust a record's delivery attempts.
            ("share.delivery.count.limit", 25),
        ];
        let random = &mut self.random();
        set_group_configs(brokers, GROUP, &settings.map(|(name, value)| (name, value.to_string())), random)
            .await?;
        let topic = create_topics::Topic {
            name: TOPIC,
            num_partitions: 1,
            replication_factor: self.replicas,
            ..Default::default()
        };
        create(brokers, &mut brokers.connect(0, random).ok_or("broker 1 is down")?, vec![topic]).await
    }

    pub(in crate::run::cluster) fn start(&self, brokers: &Rc<Brokers>) {
        let mut random = self.random();
        let group_type =
            [GroupType::Classic, GroupType::Consumer, GroupType::Share, GroupType::Streams][random.index(4)];
        let scenario = Scenario {
            client: GroupClient { brokers: brokers.clone(), group_type, random },
            member: GroupMember::default(),
            partitions: 1,
            acknowledged: Vec::new(),
            undelivered: BTreeSet::new(),
            step: self.step.clone(),
        };
        brokers.world.spawn(scenario.run());
    }

    pub(in crate::run::cluster) fn is_behind(&self) -> Option<String> {
        self.step.get().map(|step| format!("group {GROUP} is still {step}"))
    }

    fn random(&self) -> Random {
        Feature::GroupOperations.random(self.seed).split()
    }
}

struct Scenario {
    client: GroupClient,
    /// The only member that still sends heartbeats. The sessions of earlier members may not have expired yet.
    member: GroupMember,
    partitions: i32,
    acknowledged: Vec<RecordPosition>,
    /// The acknowledged records that the group still has to receive: new records, and those that an offset reset made
    /// it read again.
    undelivered: BTreeSet<RecordPosition>,
    step: Rc<Cell<Option<&'static str>>>,
}

impl Scenario {
    async fn run(mut self) {
        // Poll once before producing. With the default `share.auto.offset.reset`, a share group skips the records
        // that were written before it got a start offset.
        self.retry("starting", Self::poll).await;
        while !self.client.brokers.is_healed.get() {
            // Replace the member, add a partition, or do both before the consumer's next heartbeat.
            let grows = self.partitions < PARTITIONS_MAX && self.client.random.coin();
            if !grows || self.client.random.coin() {
                self.replace_member().await;
            }
            if grows {
                self.retry("adding a partition", async |this| {
                    this.client.add_partition(this.partitions).await
                })
                .await;
                self.partitions += 1;
                self.client.brokers.story.borrow_mut().partitions_added += 1;
            }
            for index in 0..self.partitions {
                let offset = self.retry("producing", async |this| this.client.produce(index).await).await;
                self.acknowledged.push((index, offset));
                self.undelivered.insert((index, offset));
            }
            self.retry("catching up", Self::poll).await;
        }
        self.step.set(None);
    }

    async fn retry<T>(
        &mut self,
        step: &'static str,
        mut attempt: impl AsyncFnMut(&mut Self) -> Option<T>,
    ) -> T {
        self.step.set(Some(step));
        loop {
            self.client
                .brokers
                .trace(|| format!("{:?} group: {step}, {:?}", self.client.group_type, self.member));
            if let Some(result) = attempt(self).await {
                return result;
            }
            self.client.brokers.world.sleep(RETRY_BACKOFF).await;
        }
    }

    fn fail(&self, error: &str) {
        self.client.brokers.fail(format!("{:?} group: {error}", self.client.group_type));
    }

    /// Abandons the current member, and sometimes resets the group's offset. The abandoned member's session must
    /// expire before a reset can succeed or a new member can get all partitions.
    async fn replace_member(&mut self) {
        let expired = std::mem::take(&mut self.member);
        self.client.brokers.story.borrow_mut().members_expired += 1;
        if self.acknowledged.is_empty() || self.client.random.index(3) == 0 {
            return;
        }
        let (index, offset) = self.acknowledged[self.client.random.index(self.acknowledged.len())];
        self.retry("resetting", async |this| this.client.reset((index, offset)).await).await;
        self.undelivered
            .extend(self.acknowledged.iter().filter(|record| record.0 == index && record.1 >= offset));
        self.client.brokers.story.borrow_mut().offsets_reset += 1;
        if self.client.commit((&expired.id, expired.epoch), (index, offset + 1)).await.is_some() {
            self.fail(&format!("an expired member committed an offset: {expired:?}"));
        }
    }

    /// Reads from one partition. Succeeds once the member is assigned all partitions and the group has consumed all
    /// their records.
    async fn poll(&mut self) -> Option<()> {
        self.member.heartbeat(&mut self.client, self.partitions).await?;
        let offsets = self.client.offsets().await?;
        let is_finished =
            |(index, offset): &RecordPosition| offsets.get(index).is_some_and(|next| next > offset);
        if let Some((index, offset)) = self.undelivered.iter().find(|record| is_finished(record)) {
            self.fail(&format!("skipped offset {offset} of {TOPIC}-{index}; its offsets are {offsets:?}"));
        }
        let lags = |index: &i32| {
            !offsets.contains_key(index)
                || self.acknowledged.iter().any(|record| record.0 == *index && !is_finished(record))
        };
        match self.member.assigned.iter().copied().find(lags) {
            None => return (self.member.assigned.len() == self.partitions as usize).then_some(()),
            Some(index) if self.client.group_type == GroupType::Share => self.fetch_and_accept(index).await,
            Some(index) => self.fetch_and_commit((index, offsets.get(&index).copied().unwrap_or(0))).await,
        };
        None
    }

    async fn fetch_and_commit(&mut self, (index, offset): RecordPosition) -> Option<()> {
        let GroupClient { brokers, random, .. } = &mut self.client;
        let (broker, leader_epoch) = brokers.leader(TOPIC, index, random)?;
        let partition = Partition {
            topic: TOPIC.to_owned(),
            index,
            in_sync_min: 1,
            may_lose: false,
            ledger: Default::default(),
        };
        let position =
            FetchPosition { broker, leader_epoch, offset, isolation: IsolationLevel::ReadUncommitted };
        let response = fetch(brokers, &partition, position, random).await;
        let range = response.inspect_err(|error| self.fail(error)).ok()?.ok()?;
        for record in &range.records {
            self.undelivered.remove(&(index, record.offset));
        }
        self.client.commit((&self.member.id, self.member.epoch), (index, range.next)).await
    }

    async fn fetch_and_accept(&mut self, index: i32) -> Option<()> {
        let GroupClient { brokers, random, .. } = &mut self.client;
        let partition = (brokers.newest()?.topic(TOPIC)?.id.0, index);
        let (leader, _) = brokers.leader(TOPIC, index, random)?;
        let mut session = ShareSession::new(brokers.connect(leader, random)?, GROUP, &self.member.id);
        if let Some(response) =
            brokers.run_with_timeout(session.fetch(&[(partition, Vec::new())])).await.flatten()
        {
            let mut acks = Vec::new();
            for (offset, _) in response.deliveries() {
                self.undelivered.remove(&(index, offset));
                acks.push(ack(offset..=offset, ACCEPT));
            }
            brokers.run_with_timeout(session.acknowledge(&[(partition, acks)])).await;
        }
        session.disconnect();
        Some(())
    }
}
