//! The clients' access to one incarnation of the broker.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use engine::node::CloseReason;
use sim_machine::world::World;
use wire::{ApiKey, ErrorCode, Message};

use super::corruption::InjectedCorruption;
use crate::node::{Connection, SimNode};
use crate::run::topic::CheckResult;

/// The first failure that a client detected.
pub(super) type Verdict = Rc<RefCell<Option<String>>>;

type PendingRequests = Rc<RefCell<BTreeMap<u64, ApiKey>>>;

/// The state shared by all clients of one broker incarnation.
pub(super) struct Clients {
    pub(super) world: World,
    pub(super) node: SimNode,
    /// Whether this run injects disk faults.
    pub(super) is_rough: bool,
    /// The corruption that was injected while the broker was down.
    pub(super) damage: Rc<InjectedCorruption>,
    verdict: Verdict,
    /// The requests that await a response.
    waiting: PendingRequests,
    /// The number of requests sent.
    pub(super) sent: Cell<u64>,
}

/// A request in flight. A client drops this value if it expects no response, as with `acks=0` or a closed connection.
pub(super) struct InFlightRequest {
    number: u64,
    key: ApiKey,
    version: i16,
    correlation: i32,
    waiting: PendingRequests,
}

impl Drop for InFlightRequest {
    fn drop(&mut self) {
        self.waiting.borrow_mut().remove(&self.number);
    }
}

impl Clients {
    pub(super) fn new(
        world: World,
        node: SimNode,
        is_rough: bool,
        damage: Rc<InjectedCorruption>,
        verdict: Verdict,
    ) -> Rc<Clients> {
        let (waiting, sent) = (Rc::default(), Cell::new(0));
        Rc::new(Clients { world, node, is_rough, damage, verdict, waiting, sent })
    }

    /// Opens a connection to a random core.
    pub(super) fn connect(&self) -> Connection {
        let cores = self.node.cores.len();
        self.node.connect(self.world.random(|r| r.index(cores)))
    }

    /// Sends a request. Call [`Clients::hear`] on the same connection to receive the response.
    pub(super) fn ask<'a, M: Message<'a>>(
        &self,
        connection: &mut Connection,
        version: i16,
        body: &M,
    ) -> InFlightRequest {
        let number = self.sent.get();
        self.sent.set(number + 1);
        self.waiting.borrow_mut().insert(number, M::KEY);
        connection.send(version, body);
        InFlightRequest {
            number,
            key: M::KEY,
            version,
            correlation: connection.correlation(),
            waiting: self.waiting.clone(),
        }
    }

    /// Receives a response body. Returns `None` if the broker closed the connection for a legitimate reason.
    pub(super) async fn hear(&self, connection: &mut Connection, asked: InFlightRequest) -> Option<Vec<u8>> {
        let InFlightRequest { key, version, correlation, .. } = asked;
        let answer = connection.receive(key, version, correlation).await;
        match answer {
            Ok(body) => Some(body),
            // The broker closes the connection to report an error to an `acks=0` producer.
            Err(CloseReason::Stopping | CloseReason::Client | CloseReason::SilentError) => None,
            Err(CloseReason::Offline) if self.is_rough => None,
            Err(reason) => {
                self.fail(format!("{key:?} {version} is answered with a closed connection: {reason:?}"));
                None
            }
        }
    }

    /// Sends a request and waits for the response body.
    pub(super) async fn call<'a, M: Message<'a>>(
        &self,
        connection: &mut Connection,
        version: i16,
        body: &M,
    ) -> Option<Vec<u8>> {
        let asked = self.ask(connection, version, body);
        self.hear(connection, asked).await
    }

    /// Returns whether an error is expected: the partition is moving to another core, or this run injects disk
    /// faults.
    pub(super) fn excuses(&self, error: ErrorCode) -> bool {
        error == ErrorCode::NotLeaderOrFollower || self.is_rough && error == ErrorCode::KafkaStorageError
    }

    /// Records a failure, unless an earlier one is already recorded.
    pub(super) fn fail(&self, what: String) {
        self.verdict.borrow_mut().get_or_insert(what);
    }

    /// Spawns a client task, and records its error as a failure.
    pub(super) fn run(&self, client: impl Future<Output = CheckResult> + 'static) {
        let verdict = self.verdict.clone();
        self.world.spawn(async move {
            if let Err(error) = client.await {
                verdict.borrow_mut().get_or_insert(error);
            }
        });
    }

    /// Returns the API keys of the pending requests, except those that wait for other group members.
    pub(super) fn unanswered(&self) -> Vec<ApiKey> {
        let waits = |key: &ApiKey| matches!(key, ApiKey::JoinGroup | ApiKey::SyncGroup);
        self.waiting.borrow().values().copied().filter(|key| !waits(key)).collect()
    }
}
