//! One member's share sessions with one broker. The consumer accepts, releases, rejects, renews and abandons records at
//! random, and ends sessions both cleanly and by disconnecting.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use sim_machine::random::Random;
use wire::ErrorCode;

use super::member::ShareMember;
use super::model::{CompletedRequest, Confirmation, SharePartition};
use super::settings::{GROUP, ShareSettings};
use crate::node::Connection;
use crate::run::cluster::brokers::{Brokers, id};
use crate::run::cluster::fetch::decode;
use crate::run::cluster::history::History;
use crate::run::cluster::ledger::batches;
use crate::run::cluster::transactor;
use crate::run::topic::CheckResult;
use crate::share_session::{
    ACCEPT, Ack, CLOSE_EPOCH, GAP, PartitionResponse, REJECT, RELEASE, RENEW, ShareResponse, ShareSession,
    TopicPartition,
};

const RECONNECT_MS_MAX: u64 = 500;
const PROCESSING_MS_MAX: u64 = 150;
const WAIT_MS_MAX: u64 = 1_000;

/// The state that all consumers share.
pub(super) struct Subscription {
    pub(super) settings: ShareSettings,
    pub(super) partitions: Vec<Rc<SharePartition>>,
    pub(super) keyed_history: Option<Rc<History>>,
    /// While set, consumers accept every record and keep their sessions open. Abandoned records then become available
    /// only when their locks expire.
    pub(super) is_draining: Cell<bool>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Action {
    Fetch,
    Acknowledge,
    /// Acknowledges the records after a delay in which their locks may have expired.
    AcknowledgeLate,
    /// Forgets the acquired records, whose locks must then expire.
    Abandon,
    Close,
    Disconnect,
    DisconnectDuringFetch,
}

/// An offset that this consumer has acquired.
struct HeldOffset {
    fetch: CompletedRequest,
    /// The leader epoch of the record's batch, or `None` if there is no record at the offset.
    leader_epoch: Option<i32>,
    delivery_count: i16,
}

struct SessionPartition {
    shared: Rc<SharePartition>,
    held: BTreeMap<i64, HeldOffset>,
    /// The acknowledgements of the request in flight.
    unconfirmed: Vec<(i64, HeldOffset, i8)>,
    /// The value of [`ShareConsumer::led_epoch`] when the in-flight request was sent.
    partition_epoch: Option<i32>,
}

type SessionPartitions = BTreeMap<TopicPartition, SessionPartition>;

pub(super) struct ShareConsumer {
    pub(super) brokers: Rc<Brokers>,
    pub(super) subscription: Rc<Subscription>,
    pub(super) member: Rc<ShareMember>,
    pub(super) broker: usize,
    pub(super) random: Random,
}

impl ShareConsumer {
    pub(super) async fn run(mut self) {
        loop {
            self.pause(RECONNECT_MS_MAX).await;
            if self.wanted_partitions().is_empty() {
                continue;
            }
            let Some(connection) = self.brokers.connect_remotely(self.broker, &mut self.random) else {
                continue;
            };
            if let Err(error) = self.run_session(&connection).await {
                return self.brokers.fail(format!("{error}\n{}", self.name()));
            }
            self.brokers.trace(|| format!("{}: disconnects", self.name()));
            connection.close();
        }
    }

    async fn run_session(&mut self, connection: &Connection) -> CheckResult {
        let mut session = ShareSession::new(connection.clone(), GROUP, &self.member.id);
        let mut partitions = SessionPartitions::new();
        session.record_limit = self.random.coin();
        loop {
            let action = if session.epoch == 0 { Action::Fetch } else { self.process(&mut partitions).await };
            if action == Action::Disconnect || connection.is_closed() {
                return Ok(());
            }
            let sent_ms = self.now_ms();
            let Some(response) = self.send(&mut session, &mut partitions, action).await else {
                partitions
                    .values()
                    .for_each(|state| state.shared.model.borrow_mut().lose_fetch(self.now_ms()));
                return Ok(());
            };
            let (member, connection) = (self.member.number, connection.clone());
            let request = CompletedRequest {
                member,
                connection,
                sent_ms,
                received_ms: self.now_ms(),
                partition_epoch: None,
            };
            self.receive(&response, &mut partitions, request)?;
            let is_deposed =
                response.partitions.iter().any(|data| data.fetch_error == ErrorCode::NotLeaderOrFollower);
            if response.error != ErrorCode::None
                || action == Action::Close
                || is_deposed && self.random.coin()
            {
                return Ok(());
            }
        }
    }

    /// Simulates the time needed to process the acquired records, and chooses the next action.
    async fn process(&mut self, partitions: &mut SessionPartitions) -> Action {
        let has_records = partitions.values().any(|state| !state.held.is_empty());
        let action = match self.random.index(100) {
            _ if self.subscription.is_draining.get() => Action::Fetch,
            0 => Action::DisconnectDuringFetch,
            _ if !has_records => Action::Fetch,
            1..5 => Action::Disconnect,
            5..9 => Action::Close,
            9..14 => Action::Abandon,
            14..18 => Action::AcknowledgeLate,
            18..45 => Action::Acknowledge,
            _ => Action::Fetch,
        };
        if action == Action::Abandon {
            partitions.values_mut().for_each(|state| state.held.clear());
        }
        let late_ms = 2 * self.subscription.settings.lock_ms as u64;
        self.pause(if action == Action::AcknowledgeLate { late_ms } else { PROCESSING_MS_MAX }).await;
        action
    }

    async fn send(
        &mut self,
        session: &mut ShareSession,
        partitions: &mut SessionPartitions,
        action: Action,
    ) -> Option<ShareResponse> {
        for (key, shared) in self.wanted_partitions() {
            let (held, unconfirmed) = Default::default();
            partitions.entry(key).or_insert(SessionPartition {
                shared,
                held,
                unconfirmed,
                partition_epoch: None,
            });
        }
        let kinds = self.draw_ack_types(action);
        let mut acks = Vec::new();
        for (key, state) in partitions {
            state.partition_epoch = self.led_epoch(&state.shared);
            acks.push((*key, self.draw_acks(state, kinds)));
            if action == Action::Close {
                state.shared.model.borrow_mut().release_locks(self.member.number);
                session.epoch = CLOSE_EPOCH;
            }
        }
        if matches!(action, Action::Acknowledge | Action::AcknowledgeLate | Action::Close) {
            acks.retain(|(_, acks)| !acks.is_empty());
            return self.brokers.run_with_timeout(session.acknowledge(&acks)).await?;
        }
        session.max_wait_ms = self.random.within(0..WAIT_MS_MAX) as i32;
        session.max_records = 1 << self.random.within(0..9);
        session.max_bytes = 1 << self.random.within(8..21);
        let response = session.fetch(&acks);
        if action == Action::DisconnectDuringFetch {
            self.pause(PROCESSING_MS_MAX).await;
            return None;
        }
        self.brokers.run_with_timeout(response).await?
    }

    /// Returns the acknowledgement types that the next request picks from for each record. `None` leaves a record
    /// unacknowledged until a later request.
    fn draw_ack_types(&mut self, action: Action) -> &'static [Option<i8>] {
        match self.random.index(10) {
            _ if self.subscription.is_draining.get() => &[Some(ACCEPT)],
            0 => &[Some(RELEASE)],
            1 if action != Action::Close => &[Some(RENEW), Some(RENEW), Some(ACCEPT)],
            1..6 => &[Some(ACCEPT), Some(ACCEPT), Some(RELEASE), Some(RELEASE), Some(REJECT), None],
            _ => &[Some(ACCEPT)],
        }
    }

    fn draw_acks(&mut self, state: &mut SessionPartition, kinds: &[Option<i8>]) -> Vec<Ack> {
        let mut acks: Vec<Ack> = Vec::new();
        state.unconfirmed.clear();
        for (offset, held) in std::mem::take(&mut state.held) {
            let Some(kind) = held.leader_epoch.map_or(Some(GAP), |_| kinds[self.random.index(kinds.len())])
            else {
                state.held.insert(offset, held);
                continue;
            };
            if let Some(epoch) = held.leader_epoch {
                state.shared.model.borrow_mut().send_ack((offset, epoch), self.member.number, kind);
            }
            state.unconfirmed.push((offset, held, kind));
            match acks.last_mut().filter(|(offsets, _)| offsets.end() + 1 == offset) {
                Some((offsets, kinds)) => {
                    *offsets = *offsets.start()..=offset;
                    kinds.push(kind);
                }
                None => acks.push((offset..=offset, vec![kind])),
            }
        }
        for (_, kinds) in acks.iter_mut().filter(|(_, kinds)| kinds.iter().all(|kind| *kind == kinds[0])) {
            kinds.truncate(1);
        }
        if !acks.is_empty() {
            self.brokers
                .trace(|| state.shared.partition.told(&format!("{}: acknowledges {acks:?}", self.name())));
        }
        acks
    }

    fn receive(
        &self,
        response: &ShareResponse,
        partitions: &mut SessionPartitions,
        mut request: CompletedRequest,
    ) -> CheckResult {
        if response.error != ErrorCode::None {
            self.brokers.trace(|| format!("{}: {:?}", self.name(), response.error));
            return check_error(response.error);
        }
        for data in &response.partitions {
            let state =
                partitions.get_mut(&data.partition).ok_or("the response has an unrequested partition")?;
            let partition = state.shared.partition.clone();
            request.partition_epoch =
                state.partition_epoch.filter(|epoch| self.led_epoch(&state.shared) == Some(*epoch));
            if !state.unconfirmed.is_empty()
                || !data.acquired.is_empty()
                || data.fetch_error != ErrorCode::None
            {
                let result = (data.ack_error, data.fetch_error, &data.acquired);
                self.brokers.trace(|| partition.told(&format!("{}: receives {result:?}", self.name())));
            }
            self.confirm(data.ack_error, state, &request)
                .and_then(|()| self.acquire(data, state, &request))
                .map_err(|error| partition.told(&error))?;
        }
        match partitions.values().find(|state| !state.unconfirmed.is_empty()) {
            Some(state) => {
                Err(state.shared.partition.told("the response omits the acknowledgement's result"))
            }
            None => Ok(()),
        }
    }

    fn confirm(
        &self,
        code: ErrorCode,
        state: &mut SessionPartition,
        request: &CompletedRequest,
    ) -> CheckResult {
        let lock_ms = self.subscription.settings.lock_ms;
        let may_have_lost_lock =
            state.unconfirmed.iter().any(|(_, held, _)| !held.fetch.holds_locks_at(request, lock_ms));
        for (offset, held, kind) in state.unconfirmed.drain(..).filter(|_| code == ErrorCode::None) {
            let Some(epoch) = held.leader_epoch else { continue };
            let held_lock = held.fetch.holds_locks_at(request, lock_ms)
                && offset >= state.shared.partition.ledger.borrow().deleted;
            let confirmation = Confirmation {
                kind,
                delivery_count: held.delivery_count,
                at_ms: request.received_ms,
                held_lock,
            };
            state.shared.model.borrow_mut().confirm_ack((offset, epoch), confirmation, request)?;
            self.brokers.story.borrow_mut().share_acks += 1;
            state.held.extend((kind == RENEW).then_some((offset, held)));
        }
        match code {
            // These errors are expected if the lock was lost. After an unclean election, the acknowledged offsets can
            // even be beyond the log end.
            ErrorCode::InvalidRecordState | ErrorCode::InvalidRequest if may_have_lost_lock => Ok(()),
            code => check_error(code),
        }
    }

    fn acquire(
        &self,
        data: &PartitionResponse,
        state: &mut SessionPartition,
        fetch: &CompletedRequest,
    ) -> CheckResult {
        check_error(data.fetch_error)?;
        let partition = &state.shared.partition;
        let history =
            self.subscription.keyed_history.as_ref().filter(|_| partition.topic == transactor::TOPIC);
        for batch in batches(&data.records).into_iter().filter(|_| history.is_none()) {
            partition.ledger.borrow_mut().see(batch, partition.may_lose)?;
        }
        let records = decode(&data.records, &[], 0)?.records;
        if !records.is_sorted_by(|a, b| a.offset < b.offset)
            || !data.deliveries().is_sorted_by(|a, b| a.0 < b.0)
        {
            return Err(format!("the response is not in offset order: {:?}", data.acquired));
        }
        for (offset, delivery_count) in data.deliveries() {
            let record =
                records.binary_search_by_key(&offset, |record| record.offset).ok().map(|at| &records[at]);
            let leader_epoch = record.map(|record| record.leader_epoch);
            state.held.insert(offset, HeldOffset { fetch: fetch.clone(), leader_epoch, delivery_count });
            let Some(record) = record else { continue };
            if let Some(history) = history {
                history.observe(partition.index, record, self.subscription.settings.isolation)?;
            }
            state.shared.model.borrow_mut().deliver((offset, record.leader_epoch), delivery_count, fetch)?;
            self.brokers.story.borrow_mut().redeliveries += u64::from(delivery_count > 1);
        }
        Ok(())
    }

    /// Returns the partitions that the member should fetch from this broker. Leadership is taken from the broker's
    /// own metadata, which may be stale.
    fn wanted_partitions(&self) -> Vec<(TopicPartition, Rc<SharePartition>)> {
        let Some(image) = self.brokers.image(self.broker) else {
            return Vec::new();
        };
        let wanted = |shared: &Rc<SharePartition>| {
            let (topic, index) = (image.topic(&shared.partition.topic)?, shared.partition.index);
            let leads = topic.partitions.get(index as usize)?.leader == Some(id(self.broker));
            (leads && self.member.fetches((topic.id.0, index))).then(|| ((topic.id.0, index), shared.clone()))
        };
        self.subscription.partitions.iter().filter_map(wanted).collect()
    }

    /// Returns the latest partition epoch if this broker is the partition's leader and its own metadata has reached
    /// that epoch.
    fn led_epoch(&self, shared: &SharePartition) -> Option<i32> {
        let (key, state) = self.brokers.partition(&shared.partition)?;
        let known = self.brokers.replica_image(self.broker, &state)?.partition(key)?.partition_epoch;
        (state.leader == Some(id(self.broker)) && known == state.partition_epoch).then_some(known)
    }

    async fn pause(&mut self, ms_max: u64) {
        self.brokers.world.sleep(Duration::from_millis(self.random.within(1..ms_max))).await;
    }

    fn now_ms(&self) -> i64 {
        self.brokers.world.now().wall.0
    }

    fn name(&self) -> String {
        format!("share member {} at broker {}", self.member.number, id(self.broker).0)
    }
}

fn check_error(code: ErrorCode) -> CheckResult {
    if code == ErrorCode::None || code.is_retriable() {
        Ok(())
    } else {
        Err(format!("a share request failed with {code:?}"))
    }
}
