//! TxnOffsetCommit (28): writes offsets that take effect when the transaction commits. From version 5, producers do
//! not send AddOffsetsToTxn first.

use std::borrow::Cow;
use std::rc::Rc;

use base::io::Runtime;
use base::{CoreId, PartitionKey, ProducerEpoch, ProducerId, TopicId, Verification};
use coordinator::group::{
    CommitOffset, GroupRequest, GroupResponse, MemberRef, OffsetCommitRequest, TxnContext,
};
use coordinator::txn::ProducerIdAndEpoch;
use metadata::Operation;
use wire::txn_offset_commit::{PartitionResult, Request, Response, Topic, TopicResult};
use wire::{ApiKey, ErrorCode};

use crate::node::client::error_versions::error_for_version;
use crate::node::client::errors;
use crate::node::client::requests::common::call::{ApiCall, RequestError, RequestPacer};
use crate::node::client::requests::common::partition_lookup;
use crate::node::client::requests::groups::group;
use crate::node::client::requests::groups::group::CoordinatorLocation;
use crate::node::context::catalog::{Catalog, OFFSETS_TOPIC};
use crate::node::context::peers::rpc_message::VerifyTxnRequest;
use crate::node::core::Core;

/// The first version that supports topic IDs.
const VERSION_WITH_IDS: i16 = 6;

/// The first version that implicitly adds the offsets partition to the transaction.
const VERSION_WITH_IMPLICIT_ADD: i16 = 5;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let version = call.version();
    let request: Request<'_> = call.decode()?;
    let (catalog, permit) = (call.core.catalog(), call.permit());
    let denied = permit
        .transactional_id(Operation::Write, request.transactional_id)
        .and_then(|()| permit.group(Operation::Read, request.group_id))
        .err();
    let mut offsets = Vec::new();
    // One entry per partition, with the error found before the coordinator is called. `None` means that the
    // coordinator determines the result.
    let mut early_errors: Vec<Option<ErrorCode>> = Vec::new();
    let mut pacer = RequestPacer::begin(call.core);
    for topic in &request.topics {
        let name = denied.map_or_else(|| name_of(&catalog, topic, version), Err);
        let name = name.and_then(|name| permit.topic(Operation::Read, name).map(|()| name));
        for partition in &topic.partitions {
            pacer.step().await;
            let index = partition.partition_index;
            let found = name.and_then(|name| partition_lookup::find(&catalog, name, index).map(|_| name));
            early_errors.push(found.err());
            offsets.extend(found.ok().map(|name| CommitOffset {
                topic: name.to_owned(),
                partition: index,
                offset: partition.committed_offset,
                leader_epoch: partition.committed_leader_epoch,
                metadata: partition.committed_metadata.as_deref().unwrap_or_default().to_owned(),
            }));
        }
    }
    let codes = if offsets.is_empty() { Vec::new() } else { commit(&call, &request, offsets).await };
    let mut code = group::merge_error_codes(early_errors, codes);
    let topics = request.topics.iter().map(|topic| TopicResult {
        name: Cow::Borrowed(topic.name),
        topic_id: topic.topic_id,
        partitions: topic
            .partitions
            .iter()
            .map(|p| PartitionResult {
                partition_index: p.partition_index,
                error_code: error_for_version(ApiKey::TxnOffsetCommit, version, code()),
            })
            .collect(),
    });
    let topics = topics.collect();
    call.respond(&Response { topics, ..Response::default() });
    Ok(())
}

fn name_of<'a>(catalog: &'a Catalog, topic: &Topic<'a>, version: i16) -> Result<&'a str, ErrorCode> {
    if version < VERSION_WITH_IDS {
        return Ok(topic.name);
    }
    let entry = catalog.topic_by_id(TopicId(topic.topic_id)).ok_or(ErrorCode::UnknownTopicId)?;
    Ok(&entry.topic.name)
}

async fn commit<R: Runtime>(
    call: &ApiCall<'_, R>,
    request: &Request<'_>,
    offsets: Vec<CommitOffset>,
) -> Vec<ErrorCode> {
    let (version, count) = (call.version(), offsets.len());
    let fail_all = |code| vec![code; count];
    let CoordinatorLocation { partition, core: owner } =
        match group::coordinator_of(call.core, request.group_id) {
            Ok(location) => location,
            Err(unready) => return fail_all(errors::from_unavailable(unready)),
        };
    let adds = version >= VERSION_WITH_IMPLICIT_ADD;
    let verification = match adds {
        true => Some(Verification::ByEpoch),
        false => begin_verification(call.core, owner, partition, request.producer_id).await,
    };
    let Some(mut verification) = verification else { return fail_all(ErrorCode::CoordinatorLoadInProgress) };

    if adds || call.core.catalog().broker().transactions.verifies_partitions {
        let confirm = VerifyTxnRequest {
            transactional_id: request.transactional_id.to_owned(),
            producer: ProducerIdAndEpoch { id: request.producer_id, epoch: request.producer_epoch },
            adds,
            partitions: vec![(OFFSETS_TOPIC.to_owned(), partition)],
        };
        let confirmed = call.core.transactions.confirm_partitions(confirm).await;
        verification = verification.by(confirmed.coordinator_epoch);
        match confirmed.codes.first() {
            None | Some(ErrorCode::None) => {}
            Some(code) => return fail_all(map_verification_error(*code)),
        }
    }
    let command = OffsetCommitRequest {
        who: MemberRef {
            group: request.group_id.to_owned(),
            generation: request.generation_id,
            member: request.member_id.to_owned(),
            instance: request.group_instance_id.map(str::to_owned),
        },
        knows_epochs: true,
        retention_ms: None,
        transaction: Some(TxnContext {
            producer: ProducerId(request.producer_id),
            epoch: ProducerEpoch(request.producer_epoch),
            verification,
        }),
        offsets,
    };
    match group::call_coordinator(call.core, request.group_id, GroupRequest::Commit(command)).await {
        Ok(GroupResponse::Commit(results)) => results.into_iter().map(errors::from_group_result).collect(),
        Ok(other) => unreachable!("unexpected coordinator response to TxnOffsetCommit: {other:?}"),
        Err(code) => fail_all(code),
    }
}

/// Records the producer's state on the group's `__consumer_offsets` partition before the transaction coordinator is
/// queried, so that the append can detect a transaction that ended in between. Returns `None` if the partition has left
/// core `owner`.
async fn begin_verification<R: Runtime>(
    core: &Rc<Core<R>>,
    owner: CoreId,
    partition: i32,
    producer_id: i64,
) -> Option<Verification> {
    let topic = core.catalog().topic(OFFSETS_TOPIC)?.topic.id;
    let key = PartitionKey { topic, index: partition };
    core.call(owner, move |core| async move { core.shard.appender().verification_of(key, producer_id) }).await
}

/// Maps a transaction verification error to a code that the producer can handle.
fn map_verification_error(code: ErrorCode) -> ErrorCode {
    match code {
        // These errors refer to the transaction coordinator. The producer has reached the correct group coordinator
        // and only needs to retry.
        ErrorCode::ConcurrentTransactions
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::NotCoordinator => ErrorCode::CoordinatorLoadInProgress,
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        other => other,
    }
}
