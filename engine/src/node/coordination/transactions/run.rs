//! Routes requests to the transaction coordinators on this broker.

use std::rc::Rc;

use base::io::Runtime;
use base::{CoreId, LeaderEpoch};
use coordinator::txn::{
    ProducerIdAndEpoch, Transaction, TransactionError, TxnCoordinator, TxnOperation, TxnRequest,
};
use metadata::Partition;
use storage::shard::Shard;

use crate::node::context::catalog::{Catalog, TRANSACTIONS_TOPIC};
use crate::node::context::core_context::CoreContext;
use crate::node::context::peers::queues::PeerRpc;
use crate::node::control::quorum::client::QuorumClient;
use crate::node::control::quorum::error::ControlError;
use crate::node::coordination::coordinators::host::CoordinatorNotReady;
use crate::node::coordination::coordinators::state::CoordinatorRuntime;
use crate::node::replication::replicas::state::ReplicaManager;

/// Why a request to a transaction coordinator failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum TxnCoordinatorError {
    /// The coordinator rejected the request.
    Transaction(TransactionError),
    /// The coordinator cannot serve requests now.
    NotReady(CoordinatorNotReady),
    /// No producer id could be allocated.
    Control(ControlError),
}

impl From<TransactionError> for TxnCoordinatorError {
    fn from(error: TransactionError) -> TxnCoordinatorError {
        TxnCoordinatorError::Transaction(error)
    }
}

impl From<CoordinatorNotReady> for TxnCoordinatorError {
    fn from(error: CoordinatorNotReady) -> TxnCoordinatorError {
        TxnCoordinatorError::NotReady(error)
    }
}

/// The index and metadata of the `__transaction_state` partition that stores a transactional ID.
pub(crate) fn partition_of_transaction<'a>(
    catalog: &'a Catalog,
    transactional_id: &str,
) -> Result<(i32, &'a Partition), CoordinatorNotReady> {
    catalog
        .coordinator_partition(TRANSACTIONS_TOPIC, transactional_id)
        .ok_or(CoordinatorNotReady::Unavailable)
}

/// Routes requests to transaction coordinators and verifies transactional batches.
pub(in crate::node) struct Transactions<R: Runtime> {
    pub(super) context: Rc<CoreContext<R>>,
    pub(super) shard: Shard<R::Disk>,
    pub(super) peers: Rc<PeerRpc<R>>,
    pub(super) metadata: Rc<QuorumClient<R>>,
    pub(super) replicas: Rc<ReplicaManager<R>>,
    pub(super) coordinators: Rc<CoordinatorRuntime<R, TxnCoordinator>>,
}

impl<R: Runtime> Transactions<R> {
    pub(in crate::node) fn new(
        context: &Rc<CoreContext<R>>,
        shard: &Shard<R::Disk>,
        peers: &Rc<PeerRpc<R>>,
        metadata: &Rc<QuorumClient<R>>,
        replicas: &Rc<ReplicaManager<R>>,
        coordinators: &Rc<CoordinatorRuntime<R, TxnCoordinator>>,
    ) -> Rc<Self> {
        context.register(Transactions {
            context: context.clone(),
            shard: shard.clone(),
            peers: peers.clone(),
            metadata: metadata.clone(),
            replicas: replicas.clone(),
            coordinators: coordinators.clone(),
        })
    }

    /// The partition index and core of a transactional ID's coordinator.
    ///
    /// # Errors
    /// If this broker is not the coordinator.
    fn coordinator_of_transaction(
        &self,
        transactional_id: &str,
    ) -> Result<(i32, CoreId), CoordinatorNotReady> {
        let catalog = self.context.catalog();
        let (partition, state) = partition_of_transaction(&catalog, transactional_id)?;
        let core = self.context.node.serving_core(state).ok_or(CoordinatorNotReady::Unavailable)?;
        Ok((partition, core))
    }

    /// Sends a request to a transactional ID's coordinator on this broker, allocating a producer ID if it needs one.
    ///
    /// # Errors
    /// See [`TxnCoordinatorError`].
    pub(in crate::node) async fn call_txn_coordinator(
        self: &Rc<Self>,
        mut request: TxnRequest,
    ) -> Result<ProducerIdAndEpoch, TxnCoordinatorError> {
        loop {
            let (partition, at) = self.coordinator_of_transaction(&request.transactional_id)?;
            let attempt = request.clone();
            let work = move |transactions: Rc<Self>| async move {
                // Make the client retry if this broker does not know a partition yet, since another broker may have
                // learned of a new topic first. If the partition were added now, this broker would treat it as
                // deleted and skip its marker.
                if let TxnOperation::AddPartitions { partitions, .. } = &attempt.operation
                    && !transactions.all_partitions_exist(partitions)
                {
                    return Err(CoordinatorNotReady::Loading);
                }
                transactions.coordinators.submit(partition, attempt).await
            };
            match self.context.call(self, at, work).await? {
                Err(TransactionError::NeedsProducerId) => {
                    let id =
                        self.metadata.allocate_producer_id().await.map_err(TxnCoordinatorError::Control)?;
                    match &mut request.operation {
                        TxnOperation::InitProducerId { new_producer_id: fresh, .. }
                        | TxnOperation::EndTxn { new_producer_id: fresh, .. } => *fresh = Some(id),
                        TxnOperation::AddPartitions { .. } | TxnOperation::ConfirmCoordinator => {
                            return Err(TransactionError::UnknownServerError.into());
                        }
                    }
                }
                response => return Ok(response?),
            }
        }
    }

    fn all_partitions_exist(&self, partitions: &[(String, i32)]) -> bool {
        let catalog = self.context.catalog();
        partitions.iter().all(|(topic, index)| {
            catalog.topic(topic).is_some_and(|entry| {
                usize::try_from(*index).is_ok_and(|index| index < entry.topic.partitions.len())
            })
        })
    }

    /// Calls `inspect` with a transactional ID's coordinator on this broker. Returns the coordinator
    /// epoch and the result.
    ///
    /// # Errors
    /// See [`CoordinatorNotReady`].
    pub(in crate::node) async fn inspect_txn_coordinator<T: Send + 'static>(
        self: &Rc<Self>,
        transactional_id: &str,
        inspect: impl FnOnce(&TxnCoordinator) -> T + Send + 'static,
    ) -> Result<(LeaderEpoch, T), CoordinatorNotReady> {
        let (partition, at) = self.coordinator_of_transaction(transactional_id)?;
        let inspect = move |transactions: Rc<Self>| async move {
            let host = transactions.coordinators.host(partition)?;
            let epoch = host.epoch;
            if transactions.replicas.has_stepped_down(host.key, epoch) {
                return Err(CoordinatorNotReady::Unavailable);
            }
            Ok((epoch, transactions.coordinators.inspect(partition, inspect)?))
        };
        self.context.call(self, at, inspect).await
    }

    /// Lists this core's transactions that match `filter`. The flag is true if a coordinator is still loading.
    pub(in crate::node) fn transaction_list(
        &self,
        filter: impl Fn(&str, &Transaction) -> bool,
    ) -> (Vec<(String, Transaction)>, bool) {
        let mut list = Vec::new();
        let all_loaded = self.coordinators.inspect_all(|coordinator| {
            let found = coordinator.list().filter(|(id, transaction)| filter(id, transaction));
            list.extend(found.map(|(id, transaction)| (id.to_owned(), transaction.clone())));
        });
        (list, !all_loaded)
    }
}
