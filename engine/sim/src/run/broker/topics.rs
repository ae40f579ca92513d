//! A model of the topics across broker restarts, and the admin client that creates, alters, expands and deletes them.
//!
//! A request without a response may or may not have taken effect. The model learns the outcome after the broker's
//! next start.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use ::metadata::config::TopicSettings;
use base::{PartitionKey, TopicId};
use sim_machine::random::Random;
use uuid::Uuid;
use wire::{
    ErrorCode, Message, Reader, create_partitions, create_topics, delete_topics, incremental_alter_configs,
    metadata,
};

use super::clients::Clients;
use super::partition::{Partition, Presence};
use crate::node::Connection;
use crate::run::durability::draw_flush_messages;
use crate::run::topic::CheckResult;

/// The number of permanent topics, which the groups consume.
pub(super) const LASTING: usize = 3;
const LASTING_PARTITIONS: i32 = 2;

/// The permanent topic whose durability changes in some runs, and its initial `flush.messages` in those runs.
const SWITCHING: usize = LASTING - 1;
const SWITCHING_FLUSH_MESSAGES: u64 = 20;

/// The number of topic names that are repeatedly created and deleted.
pub(super) const PASSING: usize = 3;

/// The maximum number of partitions per topic.
const PARTITIONS_MAX: u64 = 5;

/// The exclusive upper bound on the random values of `index.interval.bytes`.
pub(super) const INDEX_INTERVAL_BYTES_MAX: u64 = 5_000;

/// The retry interval and the maximum number of retries after a disk error.
const AGAIN: Duration = Duration::from_millis(100);
const AGAIN_MAX: u32 = 300;

/// `resource_type` of a topic.
const OF_TOPIC: i8 = 2;

/// Returns the name of a permanent topic.
pub(super) fn topic_name(topic: usize) -> String {
    format!("topic-{topic}")
}

/// Picks a random topic setting and value. None of these settings affects the model.
fn draw_setting(random: &mut Random) -> (&'static str, u64) {
    match random.within(0..3) {
        0 => ("segment.ms", random.within(1..1_000)),
        1 => ("index.interval.bytes", random.within(0..INDEX_INTERVAL_BYTES_MAX)),
        _ => ("segment.index.bytes", random.within(4..10_000)),
    }
}

pub(super) struct Topic {
    pub(super) name: String,
    id: TopicId,
    presence: Rc<Cell<Presence>>,
    settings: TopicSettings,
    /// The highest `flush.messages` that may be in effect.
    flush_messages: Cell<u64>,
    partitions: RefCell<Vec<Rc<Partition>>>,
    /// The highest partition count that was requested.
    grown_max: Cell<i32>,
}

/// A topic whose creation has not been confirmed.
#[derive(Clone)]
struct UnconfirmedTopic {
    partitions: i32,
    flush_messages: u64,
}

#[derive(Default)]
pub(super) struct Topics {
    /// All topics that were ever created.
    list: RefCell<Vec<Rc<Topic>>>,
    wanted: RefCell<BTreeMap<String, UnconfirmedTopic>>,
    /// For each temporary topic name, whether a request is in flight or has an outcome that is unknown until the
    /// broker restarts.
    taken: [Cell<bool>; PASSING],
    /// Whether [`SWITCHING`] changes its durability in this run.
    changes_durability: bool,
    /// Whether a durability change is in flight, or has an outcome that is unknown until the broker restarts.
    is_switching: Cell<bool>,
    pub(super) created: Cell<u64>,
    pub(super) altered: Cell<u64>,
    pub(super) grown: Cell<u64>,
    pub(super) deleted: Cell<u64>,
}

impl Topic {
    fn new(id: Uuid, name: &str, wanted: &UnconfirmedTopic) -> Topic {
        let settings = TopicSettings { flush_messages: wanted.flush_messages, ..TopicSettings::default() };
        let topic = Topic {
            name: name.to_owned(),
            id: TopicId(id),
            presence: Rc::new(Cell::new(Presence::There)),
            settings,
            flush_messages: Cell::new(wanted.flush_messages),
            partitions: RefCell::default(),
            grown_max: Cell::new(wanted.partitions),
        };
        topic.grow(wanted.partitions);
        topic
    }

    fn set_flush_messages(&self, flush_messages: u64) {
        self.flush_messages.set(flush_messages);
        self.partitions.borrow().iter().for_each(|partition| partition.set_flush_messages(flush_messages));
    }

    fn count(&self) -> i32 {
        self.partitions.borrow().len() as i32
    }

    fn grow(&self, count: i32) {
        let mut partitions = self.partitions.borrow_mut();
        for index in partitions.len() as i32..count {
            let key = PartitionKey { topic: self.id, index };
            let one = Partition::new(key, &self.name, self.presence.clone(), &self.settings);
            one.set_flush_messages(self.flush_messages.get());
            partitions.push(Rc::new(one));
        }
    }
}

impl Topics {
    pub(super) fn new(changes_durability: bool) -> Topics {
        Topics { changes_durability, ..Topics::default() }
    }

    /// Returns the partitions of the topics that exist and are not being deleted.
    pub(super) fn there(&self) -> Vec<Rc<Partition>> {
        let list = self.list.borrow();
        let there = list.iter().filter(|topic| topic.presence.get() == Presence::There);
        there.flat_map(|topic| topic.partitions.borrow().clone()).collect()
    }

    /// Returns the partitions of the permanent topics.
    pub(super) fn lasting(&self) -> Vec<Rc<Partition>> {
        let list = self.list.borrow();
        list.iter().take(LASTING).flat_map(|topic| topic.partitions.borrow().clone()).collect()
    }

    /// Returns all partitions that ever existed.
    pub(super) fn all(&self) -> Vec<Rc<Partition>> {
        self.list.borrow().iter().flat_map(|topic| topic.partitions.borrow().clone()).collect()
    }

    /// Picks up to `most` distinct existing partitions at random.
    pub(super) fn draw(&self, random: &mut Random, most: u64) -> Vec<Rc<Partition>> {
        let mut there = self.there();
        let count = random.within(1..most + 1);
        let mut drawn = Vec::new();
        while (drawn.len() as u64) < count && !there.is_empty() {
            drawn.push(there.swap_remove(random.index(there.len())));
        }
        drawn.sort_by_key(|partition| partition.key);
        drawn
    }

    fn find(&self, name: &str) -> Option<Rc<Topic>> {
        let list = self.list.borrow();
        list.iter().find(|t| t.name == name && t.presence.get() != Presence::Gone).cloned()
    }

    /// Creates the permanent topics that do not exist yet.
    pub(super) async fn create_lasting(&self, clients: &Clients, connection: &mut Connection) -> CheckResult {
        for name in (0..LASTING).map(topic_name) {
            let switches = self.changes_durability && name == topic_name(SWITCHING);
            let flush_messages = if switches { SWITCHING_FLUSH_MESSAGES } else { 1 };
            for _ in 0..AGAIN_MAX {
                if self.find(&name).is_some() {
                    break;
                }
                let wanted = UnconfirmedTopic { partitions: LASTING_PARTITIONS, flush_messages };
                if !self.create(clients, connection, &name, wanted).await? {
                    self.compare(clients, connection).await?;
                }
            }
            self.find(&name).ok_or_else(|| format!("{name} is not created on a disk that works"))?;
        }
        Ok(())
    }

    /// Creates a topic. Returns false if the outcome is unknown.
    async fn create(
        &self,
        clients: &Clients,
        connection: &mut Connection,
        name: &str,
        wanted: UnconfirmedTopic,
    ) -> Result<bool, String> {
        const VERSION: i16 = 7;
        self.wanted.borrow_mut().insert(name.to_owned(), wanted.clone());
        let flush_messages = wanted.flush_messages.to_string();
        let config = |name, value| create_topics::TopicConfig { name, value: Some(value) };
        let topic = create_topics::Topic {
            name,
            num_partitions: wanted.partitions,
            replication_factor: -1,
            configs: vec![config("flush.messages", &flush_messages), config("segment.ms", "20")],
            ..create_topics::Topic::default()
        };
        let request = create_topics::Request { topics: vec![topic], ..create_topics::Request::default() };
        let Some(body) = clients.call(connection, VERSION, &request).await else { return Ok(false) };
        let response =
            create_topics::Response::decode(VERSION, &mut Reader::new(&body)).map_err(|e| e.to_string())?;
        let told = response.topics.first().ok_or("a creation is answered without the topic")?;
        match told.error_code {
            ErrorCode::None => {
                let topic = Topic::new(told.topic_id, name, &wanted);
                self.list.borrow_mut().push(Rc::new(topic));
                self.wanted.borrow_mut().remove(name);
                self.created.set(self.created.get() + 1);
                clients.world.note(&[20], || format!("{name} is created: {}", told.topic_id));
                Ok(true)
            }
            error if clients.excuses(error) => {
                clients.world.sleep(AGAIN).await;
                Ok(false)
            }
            error => Err(format!("the creation of {name} is refused: {error:?}, {:?}", told.error_message)),
        }
    }

    /// Creates, alters, expands or deletes the temporary topic with this number.
    pub(super) async fn change(
        self: Rc<Self>,
        clients: Rc<Clients>,
        number: usize,
        draw: u64,
    ) -> CheckResult {
        if self.taken[number].replace(true) {
            return Ok(());
        }
        let random = &mut Random::new(draw);
        let name = format!("passing-{number}");
        let mut connection = clients.connect();
        let is_known = match self.find(&name) {
            None => {
                let partitions = random.within(1..PARTITIONS_MAX) as i32;
                let relaxed = random.within(0..3) == 0;
                let flush_messages = if relaxed { random.within(2..100) } else { 1 };
                self.create(&clients, &mut connection, &name, UnconfirmedTopic { partitions, flush_messages })
                    .await?
            }
            Some(topic) => match random.within(0..4) {
                0 => self.delete(&clients, &mut connection, &topic).await?,
                1 if topic.count() < PARTITIONS_MAX as i32 => {
                    self.grow(&clients, &mut connection, &topic).await?
                }
                2 if topic.settings.is_relaxed() => {
                    self.set_durability(&clients, &mut connection, &topic, draw_flush_messages(random))
                        .await?
                }
                _ => self.alter(&clients, &mut connection, &topic, draw_setting(random)).await?,
            },
        };
        connection.close();
        self.taken[number].set(!is_known);
        Ok(())
    }

    /// Changes `flush.messages` of the topic [`SWITCHING`].
    pub(super) async fn switch(self: Rc<Self>, clients: Rc<Clients>, flush_messages: u64) -> CheckResult {
        if self.is_switching.replace(true) {
            return Ok(());
        }
        let topic = self.find(&topic_name(SWITCHING)).expect("every start creates the lasting topics");
        let mut connection = clients.connect();
        let is_known = self.set_durability(&clients, &mut connection, &topic, flush_messages).await?;
        connection.close();
        self.is_switching.set(!is_known);
        Ok(())
    }

    /// Sets a topic's `flush.messages`, and returns whether the broker confirmed the change. Until it does, the model
    /// assumes the weaker of the old and the new durability.
    async fn set_durability(
        &self,
        clients: &Clients,
        connection: &mut Connection,
        topic: &Topic,
        flush_messages: u64,
    ) -> Result<bool, String> {
        topic.set_flush_messages(topic.flush_messages.get().max(flush_messages));
        let is_confirmed = self.alter(clients, connection, topic, ("flush.messages", flush_messages)).await?;
        if is_confirmed {
            topic.set_flush_messages(flush_messages);
        }
        Ok(is_confirmed)
    }

    async fn delete(
        &self,
        clients: &Clients,
        connection: &mut Connection,
        topic: &Topic,
    ) -> Result<bool, String> {
        const VERSION: i16 = 6;
        topic.presence.set(Presence::Doubtful);
        topic.partitions.borrow().iter().for_each(|one| one.left_damaged.set(clients.is_damaged(one)));
        let asked = delete_topics::Topic { name: Some(&topic.name), ..delete_topics::Topic::default() };
        let request = delete_topics::Request { topics: vec![asked], ..delete_topics::Request::default() };
        let Some(body) = clients.call(connection, VERSION, &request).await else { return Ok(false) };
        let response =
            delete_topics::Response::decode(VERSION, &mut Reader::new(&body)).map_err(|e| e.to_string())?;
        match response.responses.first().map(|told| told.error_code) {
            Some(ErrorCode::None) => {
                topic.presence.set(Presence::Gone);
                self.deleted.set(self.deleted.get() + 1);
                clients.world.note(&[21], || format!("{} is deleted", topic.name));
                Ok(true)
            }
            Some(error) if clients.excuses(error) => Ok(false),
            other => Err(format!("the deletion of {} is refused: {other:?}", topic.name)),
        }
    }

    async fn grow(
        &self,
        clients: &Clients,
        connection: &mut Connection,
        topic: &Topic,
    ) -> Result<bool, String> {
        const VERSION: i16 = 3;
        let count = topic.count() + 1;
        topic.grown_max.set(count);
        let asked = create_partitions::Topic { name: &topic.name, count, assignments: None };
        let request =
            create_partitions::Request { topics: vec![asked], ..create_partitions::Request::default() };
        let Some(body) = clients.call(connection, VERSION, &request).await else { return Ok(false) };
        let response = create_partitions::Response::decode(VERSION, &mut Reader::new(&body))
            .map_err(|e| e.to_string())?;
        match response.results.first().map(|told| told.error_code) {
            Some(ErrorCode::None) => {
                topic.grow(count);
                self.grown.set(self.grown.get() + 1);
                Ok(true)
            }
            Some(error) if clients.excuses(error) => Ok(false),
            other => Err(format!("{} does not grow to {count}: {other:?}", topic.name)),
        }
    }

    async fn alter(
        &self,
        clients: &Clients,
        connection: &mut Connection,
        topic: &Topic,
        (name, value): (&str, u64),
    ) -> Result<bool, String> {
        const VERSION: i16 = 1;
        let value = value.to_string();
        let config = incremental_alter_configs::AlterableConfig {
            name,
            config_operation: incremental_alter_configs::OPERATION_SET,
            value: Some(&value),
        };
        let resource = incremental_alter_configs::Resource {
            resource_type: OF_TOPIC,
            resource_name: &topic.name,
            configs: vec![config],
        };
        let request = incremental_alter_configs::Request { resources: vec![resource], validate_only: false };
        let Some(body) = clients.call(connection, VERSION, &request).await else { return Ok(false) };
        let response = incremental_alter_configs::Response::decode(VERSION, &mut Reader::new(&body))
            .map_err(|e| e.to_string())?;
        match response.responses.first().map(|told| told.error_code) {
            Some(ErrorCode::None) => {
                self.altered.set(self.altered.get() + 1);
                Ok(true)
            }
            Some(error) if clients.excuses(error) => Ok(false),
            other => Err(format!("{name} of {} is not altered: {other:?}", topic.name)),
        }
    }

    /// Checks after a broker start that all acknowledged topic changes took effect, and finds out which
    /// unacknowledged changes did.
    pub(super) async fn compare(&self, clients: &Clients, connection: &mut Connection) -> CheckResult {
        const VERSION: i16 = 12;
        self.taken.iter().for_each(|name| name.set(false));
        self.is_switching.set(false);
        let request = metadata::Request {
            topics: None,
            allow_auto_topic_creation: false,
            ..metadata::Request::default()
        };
        let body = clients.call(connection, VERSION, &request).await.ok_or("no metadata after a start")?;
        let response =
            metadata::Response::decode(VERSION, &mut Reader::new(&body)).map_err(|e| e.to_string())?;
        let told: BTreeMap<Uuid, &metadata::Topic<'_>> =
            response.topics.iter().filter(|t| !t.is_internal).map(|t| (t.topic_id, t)).collect();
        for topic in self.list.borrow().iter() {
            let (name, presence) = (&topic.name, topic.presence.get());
            let Some(now) = told.get(&topic.id.0) else {
                if presence == Presence::There {
                    return Err(format!("{name} is gone: nobody deleted it"));
                }
                topic.presence.set(Presence::Gone);
                continue;
            };
            if presence == Presence::Gone {
                return Err(format!("{name} was deleted and is back"));
            }
            topic.presence.set(Presence::There);
            let count = now.partitions.len() as i32;
            if count < topic.count() || count > topic.grown_max.get() {
                let (least, most) = (topic.count(), topic.grown_max.get());
                return Err(format!("{name} has {count} partitions: {least} to {most} were asked for"));
            }
            topic.grow(count);
            topic.grown_max.set(count);
        }
        let wanted = std::mem::take(&mut *self.wanted.borrow_mut());
        for now in told.values() {
            if self.list.borrow().iter().any(|topic| topic.id.0 == now.topic_id) {
                continue;
            }
            let name = now.name.as_deref().unwrap_or_default();
            let Some(wanted) = wanted.get(name).filter(|w| w.partitions == now.partitions.len() as i32)
            else {
                return Err(format!("{name} is there and was never asked for like that"));
            };
            self.list.borrow_mut().push(Rc::new(Topic::new(now.topic_id, name, wanted)));
        }
        Ok(())
    }
}
