//! How clients reach the broker, in one life of it.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use engine::node::CloseReason;
use sim_machine::world::World;
use wire::{ApiKey, ErrorCode, Message};

use super::corruption::InjectedCorruption;
use crate::node::{Connection, SimNode};
use crate::run::topic::CheckResult;

/// The first thing that was wrong.
pub(super) type Verdict = Rc<RefCell<Option<String>>>;

type PendingRequests = Rc<RefCell<BTreeMap<u64, ApiKey>>>;

/// Everybody who talks to one life of the broker.
pub(super) struct Clients {
    pub(super) world: World,
    pub(super) node: SimNode,
    /// Its disk may fail.
    pub(super) is_rough: bool,
    /// What was done to it while the broker was down.
    pub(super) damage: Rc<InjectedCorruption>,
    verdict: Verdict,
    /// Requests without an answer.
    waiting: PendingRequests,
    /// All that were sent.
    pub(super) sent: Cell<u64>,
}

/// A request in flight. A client drops it if it expects no response, as with `acks=0` or a closed connection.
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

    /// A new connection, to whichever core.
    pub(super) fn connect(&self) -> Connection {
        let cores = self.node.cores.len();
        self.node.connect(self.world.random(|r| r.index(cores)))
    }

    /// Sends a request. Its answer is what [`Clients::hear`] hears next on this connection.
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

    /// The body of the answer; `None` if the broker closed the connection, for a reason that it may have.
    pub(super) async fn hear(&self, connection: &mut Connection, asked: InFlightRequest) -> Option<Vec<u8>> {
        let InFlightRequest { key, version, correlation, .. } = asked;
        let answer = connection.receive(key, version, correlation).await;
        match answer {
            Ok(body) => Some(body),
            // A producer that wants no answer is refused like that.
            Err(CloseReason::Stopping | CloseReason::Client | CloseReason::SilentError) => None,
            Err(CloseReason::Offline) if self.is_rough => None,
            Err(reason) => {
                self.fail(format!("{key:?} {version} is answered with a closed connection: {reason:?}"));
                None
            }
        }
    }

    /// Sends a request and waits for the body of its answer.
    pub(super) async fn call<'a, M: Message<'a>>(
        &self,
        connection: &mut Connection,
        version: i16,
        body: &M,
    ) -> Option<Vec<u8>> {
        let asked = self.ask(connection, version, body);
        self.hear(connection, asked).await
    }

    /// Whether an error passes: a partition is on its way to another core, or the disk fails, which it may in this run.
    pub(super) fn excuses(&self, error: ErrorCode) -> bool {
        error == ErrorCode::NotLeaderOrFollower || self.is_rough && error == ErrorCode::KafkaStorageError
    }

    /// Something is wrong.
    pub(super) fn fail(&self, what: String) {
        self.verdict.borrow_mut().get_or_insert(what);
    }

    /// Lets a client act beside the others.
    pub(super) fn run(&self, client: impl Future<Output = CheckResult> + 'static) {
        let verdict = self.verdict.clone();
        self.world.spawn(async move {
            if let Err(error) = client.await {
                verdict.borrow_mut().get_or_insert(error);
            }
        });
    }

    /// Requests that are neither answered nor refused, but for those that wait for other members of their group.
    pub(super) fn unanswered(&self) -> Vec<ApiKey> {
        let waits = |key: &ApiKey| matches!(key, ApiKey::JoinGroup | ApiKey::SyncGroup);
        self.waiting.borrow().values().copied().filter(|key| !waits(key)).collect()
    }
}
