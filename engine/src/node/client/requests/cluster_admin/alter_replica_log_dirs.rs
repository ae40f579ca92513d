//! AlterReplicaLogDirs (34): queues moves of this broker's replicas to other log directories (KIP-113).

use std::borrow::Cow;
use std::path::Path;

use base::io::Runtime;
use base::{CoreId, PartitionKey};
use cluster::controller::is_directory_cordoned;
use metadata::{DirectoryHealth, Operation};
use uuid::Uuid;
use wire::ErrorCode;
use wire::alter_replica_log_dirs::{PartitionResult, Request, Response, TopicResult};

use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::client::requests::common::partition_lookup;
use crate::node::context::catalog::Catalog;
use crate::node::context::process::Node;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let (catalog, node) = (call.core.catalog(), &call.core.node);
    let permitted = call.permit().cluster(Operation::Alter);
    let (mut results, mut moves) = (Vec::new(), Vec::new());
    for dir in &request.dirs {
        let found = node.log_dirs.iter().position(|known| Path::new(&known.path) == Path::new(dir.path));
        let target = permitted.and(found.ok_or(ErrorCode::LogDirNotFound));
        for topic in &dir.topics {
            let partitions = topic.partitions.iter().map(|&partition_index| {
                let checked =
                    target.and_then(|target| validate(node, &catalog, target, topic.name, partition_index));
                moves.extend(checked.ok());
                PartitionResult { partition_index, error_code: checked.err().unwrap_or_default() }
            });
            results.push(TopicResult {
                topic_name: Cow::Borrowed(topic.name),
                partitions: partitions.collect(),
            });
        }
    }
    if !moves.is_empty() && node.log_dirs.len() > 1 && !node.read_only {
        let queued =
            call.core.call(CoreId(0), move |core| async move { core.directory_mover().request(moves).await });
        if let Err(error) = queued.await {
            tracing::warn!(%error, "failed to store the requested moves between log directories");
            let accepted =
                results.iter_mut().flat_map(|t| &mut t.partitions).filter(|p| !p.error_code.is_err());
            accepted.for_each(|partition| partition.error_code = ErrorCode::KafkaStorageError);
        }
    }
    call.respond(&Response { results, ..Response::default() });
    Ok(())
}

/// Validates one requested move. Returns the partition and the ID of the destination log directory.
fn validate(
    node: &Node,
    catalog: &Catalog,
    dir_index: usize,
    topic: &str,
    index: i32,
) -> Result<(PartitionKey, Uuid), ErrorCode> {
    let image = catalog.image();
    let dir = &node.log_dirs[dir_index];
    let (key, state) = partition_lookup::find(catalog, topic, index)?;
    if !state.replicas.contains(&node.id) {
        // `kafka-reassign-partitions` retries on this error until the reassignment has created the replica on this
        // broker.
        return Err(ErrorCode::ReplicaNotAvailable);
    }
    if node.directory_of(state) == dir.id {
        return Ok((key, dir.id));
    }
    if dir.is_metadata_only {
        return Err(ErrorCode::LogDirNotFound);
    }
    let is_offline = image.directory_health(node.id, state) == DirectoryHealth::Offline
        || image
            .directories(node.id)
            .iter()
            .any(|known| known.id == dir.id && known.health == DirectoryHealth::Offline);
    if is_offline || dir.cores == 0 || node.read_only {
        return Err(ErrorCode::KafkaStorageError);
    }
    if is_directory_cordoned(image, node.id, &dir.path) {
        return Err(ErrorCode::InvalidReplicaAssignment);
    }
    Ok((key, dir.id))
}
