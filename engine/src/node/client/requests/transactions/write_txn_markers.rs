//! WriteTxnMarkers (27): writes transaction markers to partitions that this broker leads. In Ringlog only
//! administrators use this API, to end a hanging transaction.

use std::borrow::Cow;
use std::collections::BTreeMap;

use base::PartitionKey;
use base::io::Runtime;
use metadata::{CLUSTER_NAME, Operation, ResourceType};
use storage::shard;
use wire::ErrorCode;
use wire::write_txn_markers::{MarkerResult, PartitionResult, Request, Response, TopicResult};

use crate::node::client::requests::common::call::{ApiCall, RequestError, RequestPacer};
use crate::node::client::requests::common::partition_lookup;
use crate::node::context::peers::rpc_message::MarkerResults;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let (catalog, permit) = (call.core.catalog(), call.permit());
    let is_admin = permit.allows(Operation::Alter, ResourceType::Cluster, CLUSTER_NAME);
    let denied = if is_admin { None } else { permit.cluster(Operation::ClusterAction).err() };
    let mut markers = Vec::with_capacity(request.markers.len());
    let mut pacer = RequestPacer::begin(call.core);
    for requested in &request.markers {
        let marker = shard::Marker {
            producer_id: requested.producer_id,
            producer_epoch: requested.producer_epoch,
            coordinator_epoch: requested.coordinator_epoch.max(0),
            committed: requested.transaction_result,
            transaction_version: requested.transaction_version,
        };
        let find = |topic: &str, index| match denied {
            Some(code) => Err(code),
            None => partition_lookup::find(&catalog, topic, index).map(|(key, _)| key),
        };
        let listed = requested.topics.iter().flat_map(|t| t.partition_indexes.iter().map(|&i| (t.name, i)));
        let mut keys = Vec::new();
        for (topic, index) in listed {
            keys.extend(find(topic, index));
            pacer.step().await;
        }
        let marked = match marker.producer_id >= 0 && marker.producer_epoch >= 0 {
            true => call.core.markers.write_local_markers(marker, keys).await,
            false => MarkerResults::new(),
        };
        let marked: BTreeMap<PartitionKey, ErrorCode> = marked.into_iter().collect();
        call.audit_change(
            "ended a producer's transaction",
            marked.values().any(|code| !code.is_err()).then_some(requested.producer_id),
        );
        let result = |topic: &str, partition_index| {
            let error_code = match find(topic, partition_index).map(|key| marked.get(&key)) {
                Ok(Some(code)) => *code,
                Ok(None) => ErrorCode::InvalidRequest,
                Err(code) => code,
            };
            PartitionResult { partition_index, error_code }
        };
        let topics = requested.topics.iter().map(|topic| TopicResult {
            name: Cow::Borrowed(topic.name),
            partitions: topic.partition_indexes.iter().map(|&index| result(topic.name, index)).collect(),
        });
        markers.push(MarkerResult { producer_id: requested.producer_id, topics: topics.collect() });
    }
    call.respond(&Response { markers });
    Ok(())
}
