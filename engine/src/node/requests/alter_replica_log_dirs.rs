//! AlterReplicaLogDirs (34): a broker has a single data directory, so that is the only valid destination.

use std::borrow::Cow;

use wire::ErrorCode;
use wire::alter_replica_log_dirs::{PartitionResult, Request, Response, TopicResult};

use super::call::{ApiCall, RequestError};
use super::partition_lookup;
use crate::io::Runtime;
use crate::metadata::Operation;

pub(crate) fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    RequestError::check_item_counts(
        request.dirs.iter().flat_map(|dir| &dir.topics).map(|t| t.partitions.len()),
    )?;
    let catalog = call.core.catalog();
    let denied = call.permit().cluster(Operation::Alter).err();
    let data_dir = &call.core.node.data_dir;
    let results = request.dirs.iter().flat_map(|dir| {
        let catalog = &catalog;
        dir.topics.iter().map(move |topic| TopicResult {
            topic_name: Cow::Borrowed(topic.name),
            partitions: topic
                .partitions
                .iter()
                .map(|&partition_index| {
                    let error_code = if let Some(code) = denied {
                        code
                    } else if dir.path != data_dir {
                        ErrorCode::LogDirNotFound
                    } else {
                        partition_lookup::find(catalog, topic.name, partition_index).err().unwrap_or_default()
                    };
                    PartitionResult { partition_index, error_code }
                })
                .collect(),
        })
    });
    call.respond(&Response { results: results.collect(), ..Response::default() });
    Ok(())
}
