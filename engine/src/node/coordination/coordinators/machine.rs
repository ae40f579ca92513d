//! The interface between a coordinator's state machine and the runtime in `run` that hosts it.

use std::sync::Arc;
use std::time::Duration;

use base::{AppendId, Instant, Now, PartitionKey, ProducerId, Token};
use coordinator::budget::StateBudget;
use coordinator::group::TxnContext;
use storage::shard::Marker;
use wire::DecodeError;

use crate::node::context::catalog::Catalog;
use crate::node::context::process::Node;

/// A record's key and value. A value of `None` is a tombstone.
pub(crate) type CoordinatorRecord = (Vec<u8>, Option<Vec<u8>>);

/// Data that a coordinator appends to its partition of the internal topic.
pub(crate) enum CoordinatorWrite {
    /// Non-transactional records.
    Records(Vec<CoordinatorRecord>),
    /// Records that take effect when this transaction commits.
    InTransaction(TxnContext, Vec<CoordinatorRecord>),
    /// A commit or abort marker.
    Marker(Marker),
}

impl CoordinatorWrite {
    /// The size in bytes that counts against the limit of the write queue.
    pub(super) fn bytes(&self) -> usize {
        match self {
            CoordinatorWrite::Records(records) | CoordinatorWrite::InTransaction(_, records) => {
                records.iter().map(|(key, value)| key.len() + value.as_ref().map_or(0, Vec::len)).sum()
            }
            CoordinatorWrite::Marker(_) => size_of::<Marker>(),
        }
    }
}

/// Why a coordinator's write is not known to be committed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CoordinatorWriteError {
    /// Another broker or core leads the partition, or the partition does not accept writes now.
    NotCoordinator,
    /// The write exceeds the maximum batch size.
    TooLarge,
    /// The partition has seen a newer producer epoch or transaction coordinator epoch.
    Fenced,
    /// The partition has a marker that is newer than the write's verification, so its transaction may have ended.
    StaleVerification,
    /// The write would open a transaction, but too many are already open.
    TooManyTransactions,
}

/// An action that a coordinator requests from its host.
pub(crate) enum CoordinatorAction<M: CoordinatorMachine> {
    /// Responds to a request.
    Respond(Token, M::Response),
    /// Appends to the coordinator's partition and reports the outcome to [`CoordinatorMachine::appended`].
    Append(AppendId, CoordinatorWrite),
    /// Starts background work that involves other partitions, such as writing transaction markers.
    Spawn(M::Task),
}

/// The state machine of a group or transaction coordinator. It does no I/O and returns effects instead.
pub(crate) trait CoordinatorMachine: Sized + 'static {
    /// The internal topic that stores the coordinator's state.
    const TOPIC: &'static str;
    /// The name of this kind of coordinator in log messages.
    const KIND: &'static str;
    /// What an operator can do when the memory budget refuses requests, other than adding memory.
    const MEMORY_ADVICE: &'static str;
    /// A request to the coordinator.
    type Request;
    /// The coordinator's response to a request.
    type Response: 'static;
    /// An output of the state machine; see [`CoordinatorMachine::into_action`].
    type Effect;
    /// Background work that the coordinator can start.
    type Task;

    /// The memory budget that the broker's coordinators of this kind share.
    fn budget(node: &Node) -> &Arc<StateBudget>;
    /// Creates a coordinator without state, ready for replay.
    fn empty(catalog: &Catalog, budget: Arc<StateBudget>) -> Self;
    /// Applies the next record of the partition. `producer` is set for a transactional record. If the record was
    /// written in a newer format, skips it and returns its format version.
    fn replay(
        &mut self,
        producer: Option<ProducerId>,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<Option<i16>, DecodeError>;
    /// Applies a transaction marker during replay.
    fn replay_end(&mut self, _producer: ProducerId, _committed: bool) {}
    /// Called once the whole partition has been replayed.
    fn loaded(&mut self, now: Now, partition: PartitionKey, out: &mut Vec<Self::Effect>);
    /// Called when topics or settings may have changed.
    fn update_metadata(&mut self, catalog: &Catalog);
    /// Handles a request. The response is an effect with the same `token`, emitted now or later.
    fn handle_request(&mut self, now: Now, token: Token, request: Self::Request, out: &mut Vec<Self::Effect>);
    /// Whether a request may cause a write, and must therefore be rejected while writes cannot be committed.
    fn may_write(request: &Self::Request) -> bool;
    /// Reports the outcome of a write. Outcomes arrive in the order in which the writes were requested.
    fn appended(
        &mut self,
        now: Now,
        id: AppendId,
        result: Result<(), CoordinatorWriteError>,
        out: &mut Vec<Self::Effect>,
    );
    /// The latest time at which `tick` must next be called.
    fn next_deadline(&self) -> Option<Instant>;
    /// Handles the timeouts that are due at `now`.
    fn tick(&mut self, now: Now, out: &mut Vec<Self::Effect>);
    /// How often `expire` is called.
    fn expiration_interval(catalog: &Catalog) -> Duration;
    /// Removes state whose retention period has passed.
    fn expire(&mut self, now: Now, out: &mut Vec<Self::Effect>);
    /// Translates an effect into an action for the host.
    fn into_action(effect: Self::Effect) -> CoordinatorAction<Self>;
}
