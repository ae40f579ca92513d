//! ShareAcknowledge (79): accepts, releases or rejects acquired records, or renews their locks.

use base::PartitionKey;
use base::io::Runtime;
use wire::ErrorCode;
use wire::share_acknowledge::{AcknowledgementBatch, PartitionData, Request, Response, TopicResponse};

use super::share_request::{
    PartitionResolver, ShareRequest, by_topic, check_member, error_fields, item_count, partition_key,
};
use crate::node::client::connection::reply::Reply;
use crate::node::client::errors::ApiError;
use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::coordination::share_fetch_sessions::INITIAL_EPOCH;
use crate::node::coordination::share_leader::acknowledge::AckResults;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    RequestError::check_item_counts(listed(&request).map(|(_, batches)| item_count(batches)))?;
    call.core.counters.share_acknowledge_requests.add(1);
    if let Err(error) = start(&mut call, &request).await {
        let (error_code, error_message) = error_fields(Err(error));
        call.respond(&Response { error_code, error_message, ..Response::default() });
    }
    Ok(())
}

fn listed<'a>(request: &'a Request<'_>) -> impl Iterator<Item = (PartitionKey, &'a [AcknowledgementBatch])> {
    request.topics.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|p| (partition_key(topic.topic_id, p.partition_index), &p.acknowledgement_batches[..]))
    })
}

async fn start<R: Runtime>(call: &mut ApiCall<'_, R>, request: &Request<'_>) -> Result<(), ApiError> {
    let member = check_member(&call.permit(), request.group_id, request.member_id)?;
    if request.share_session_epoch == INITIAL_EPOCH {
        return Err((
            ErrorCode::InvalidShareSessionEpoch,
            "Only ShareFetch can open a share session.".to_owned(),
        ));
    }
    let share = ShareRequest::begin(call, member, request.share_session_epoch).await?;
    let acks = PartitionResolver::new(call).acknowledgements(listed(request), request.is_renew_ack);
    share.spawn(call, async move |share: &mut ShareRequest<R>| {
        let results = share.acknowledge(acks).await;
        let response = response(share, results);
        Reply::new(share.encode(&response))
    });
    Ok(())
}

fn response<R: Runtime>(share: &mut ShareRequest<R>, results: AckResults) -> Response<'static> {
    let partitions = results.into_iter().map(|(key, result)| {
        let (error_code, error_message) = error_fields(result);
        let current_leader = share.leader_hint(key, &[error_code]);
        (key, PartitionData { partition_index: key.index, error_code, error_message, current_leader })
    });
    let topics = by_topic(partitions.collect());
    Response {
        throttle_time_ms: share.throttle.throttle_time_ms(&share.core),
        acquisition_lock_timeout_ms: share.lock_timeout_ms(),
        responses: topics.map(|(topic_id, partitions)| TopicResponse { topic_id, partitions }).collect(),
        node_endpoints: share.leader_endpoints(),
        ..Response::default()
    }
}
