//! Batches share state requests by group coordinator, and routes each batch to that coordinator's broker and core.
//!
//! A batch takes the requests of all tasks that are ready to run, and never waits for a timer or an earlier batch.
//! The coordinator combines concurrent batches into one append, and its fencing makes reordering harmless.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use base::{PartitionKey, Signal};
use coordinator::group::{
    Coordinator, GroupRequest, GroupResponse, ShareStateError, ShareStateOperation, ShareStateRequest,
    ShareStateResult,
};

use crate::node::context::catalog::OFFSETS_TOPIC;
use crate::node::context::core_context::CoreContext;
use crate::node::context::peers::queues::{PeerCore, PeerRpc};
use crate::node::context::peers::rpc_message::RpcMessage;
use crate::node::coordination::coordinators::state::CoordinatorRuntime;
use crate::node::replication::replicas::state::ReplicaManager;

/// Kafka's default for `share.coordinator.write.timeout.ms`.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The maximum number of requests in a batch. It bounds the size of the response, which can hold one stored state per
/// request. `BATCH_BYTES` also ends a batch, and keeps the coordinator's append below the smallest segment size.
const BATCH_REQUESTS_MAX: usize = 128;
const BATCH_BYTES: usize = 256 << 10;

#[derive(Default)]
struct Batch {
    requests: RefCell<Vec<ShareStateRequest>>,
    /// The coordinator's results in request order. Empty if the coordinator was unavailable.
    results: RefCell<Vec<ShareStateResult>>,
    completed: Signal,
}

/// Loads share group state from the group coordinators and writes it back, for the partitions that one core leads.
pub(in crate::node) struct ShareStateClient<R: Runtime> {
    context: Rc<CoreContext<R>>,
    peers: Rc<PeerRpc<R>>,
    replicas: Rc<ReplicaManager<R>>,
    coordinators: Rc<CoordinatorRuntime<R, Coordinator>>,
    /// For each `__consumer_offsets` partition, the batch that still accepts requests and its size in bytes.
    open: RefCell<BTreeMap<i32, (Rc<Batch>, usize)>>,
}

impl<R: Runtime> ShareStateClient<R> {
    pub(in crate::node) fn new(
        context: &Rc<CoreContext<R>>,
        peers: &Rc<PeerRpc<R>>,
        replicas: &Rc<ReplicaManager<R>>,
        coordinators: &Rc<CoordinatorRuntime<R, Coordinator>>,
    ) -> Rc<Self> {
        context.register(ShareStateClient {
            context: context.clone(),
            peers: peers.clone(),
            replicas: replicas.clone(),
            coordinators: coordinators.clone(),
            open: RefCell::default(),
        })
    }

    /// Sends a share state request to the group's coordinator, without retrying. Dropping the future does not cancel
    /// the request.
    pub(in crate::node) async fn call(self: &Rc<Self>, request: ShareStateRequest) -> ShareStateResult {
        // A group ID longer than a protocol string can be neither stored nor sent.
        if request.group.len() > i16::MAX as usize {
            return Err(ShareStateError::UnknownGroup);
        }

        // The first member's join creates the offsets topic, but this broker's metadata may be stale.
        let coordinator =
            self.context.catalog().coordinator_partition(OFFSETS_TOPIC, &request.group).map(|found| found.0);
        let partition = coordinator.ok_or(ShareStateError::Unavailable)?;

        let (batch, index) = self.enqueue(partition, request);
        let completed = batch.completed.wait();
        if index == 0 {
            self.context.runtime.spawn(self.clone().send(partition, batch.clone()));
        }
        completed.await;
        batch.results.borrow().get(index).cloned().unwrap_or(Err(ShareStateError::Unavailable))
    }

    fn enqueue(&self, partition: i32, request: ShareStateRequest) -> (Rc<Batch>, usize) {
        let mut open = self.open.borrow_mut();
        let (batch, bytes) = open.entry(partition).or_default();
        *bytes += request.group.len();
        if let ShareStateOperation::Write { snapshot, .. } = &request.operation {
            *bytes += snapshot.heap_bytes();
        }
        let (batch, index) = (batch.clone(), batch.requests.borrow().len());
        batch.requests.borrow_mut().push(request);
        if index + 1 >= BATCH_REQUESTS_MAX || *bytes >= BATCH_BYTES {
            open.remove(&partition);
        }
        (batch, index)
    }

    async fn send(self: Rc<Self>, partition: i32, batch: Rc<Batch>) {
        // Stop adding requests to the open batch. If that is already a newer batch, its own task still sends it.
        self.open.borrow_mut().remove(&partition);
        let results = self.route(partition, batch.requests.take()).await;
        batch.results.replace(results.unwrap_or_default());
        batch.completed.notify();
    }

    async fn route(
        self: &Rc<Self>,
        partition: i32,
        requests: Vec<ShareStateRequest>,
    ) -> Option<Vec<ShareStateResult>> {
        let leader =
            self.context.catalog().topic(OFFSETS_TOPIC)?.topic.partitions.get(partition as usize)?.leader?;
        if leader == self.context.node.id {
            return self.submit_on_this_broker(partition, requests).await;
        }
        let build = move |request_id| RpcMessage::ShareState { request_id, partition, requests };
        match self.peers.query(leader, TIMEOUT, build).await? {
            RpcMessage::ShareStateResponse { results, .. } => Some(results),
            _ => None,
        }
    }

    /// Serves a batch of share state requests from another broker.
    pub(in crate::node) async fn handle_requests(
        self: Rc<Self>,
        from: PeerCore,
        request_id: u64,
        partition: i32,
        requests: Vec<ShareStateRequest>,
    ) {
        let results = self.submit_on_this_broker(partition, requests).await.unwrap_or_default();
        self.peers
            .respond(from, TIMEOUT, RpcMessage::ShareStateResponse { request_id, results }.encode())
            .await;
    }

    async fn submit_on_this_broker(
        self: &Rc<Self>,
        partition: i32,
        requests: Vec<ShareStateRequest>,
    ) -> Option<Vec<ShareStateResult>> {
        let (core, key) = {
            let (catalog, node) = (self.context.catalog(), &self.context.node);
            let topic = &catalog.topic(OFFSETS_TOPIC)?.topic;
            let state = topic.partitions.get(partition as usize)?;
            (
                node.leads(state).then(|| node.core_of(state))?,
                PartitionKey { topic: topic.id, index: partition },
            )
        };

        let submit = move |client: Rc<Self>| async move {
            let response = client.coordinators.submit(partition, GroupRequest::ShareState(requests));
            match client.context.runtime.run_with_timeout(TIMEOUT, response).await?.ok()? {
                GroupResponse::ShareState(results) => Some(client.retry_if_stale(key, results)),
                other => unreachable!("unexpected response to ShareState: {other:?}"),
            }
        };
        self.context.call(self, core, submit).await
    }

    /// A coordinator that may have been replaced cannot tell whether a group exists.
    fn retry_if_stale(&self, key: PartitionKey, mut results: Vec<ShareStateResult>) -> Vec<ShareStateResult> {
        if self.replicas.may_be_stale_leader(key) {
            for result in results.iter_mut().filter(|result| **result == Err(ShareStateError::UnknownGroup)) {
                *result = Err(ShareStateError::Unavailable);
            }
        }
        results
    }
}
