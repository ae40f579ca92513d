//! DeleteShareGroupOffsets (92): deletes an empty share group's state for whole topics.

use base::io::Runtime;
use coordinator::group::{GroupRequest, GroupResponse};
use metadata::Operation;
use wire::ErrorCode;
use wire::delete_share_group_offsets::{Request, Response, ResponseTopic};

use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::client::requests::groups::group;
use crate::node::client::requests::groups::group::GroupFailure;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let response = match delete(&call, &request).await {
        Ok(responses) => Response { responses, ..Response::default() },
        Err(GroupFailure { error_code, error_message }) => {
            Response { error_code, error_message, ..Response::default() }
        }
    };
    call.respond(&response);
    Ok(())
}

async fn delete<'a, R: Runtime>(
    call: &ApiCall<'_, R>,
    request: &Request<'a>,
) -> Result<Vec<ResponseTopic<'a>>, GroupFailure> {
    let (permit, catalog) = (call.permit(), call.core.catalog());
    permit.group(Operation::Delete, request.group_id)?;
    if request.group_id.is_empty() {
        return Err(ErrorCode::InvalidGroupId.into());
    }
    let ids: Vec<_> = request
        .topics
        .iter()
        .map(|topic| group::readable_topic(topic.topic_name, &permit, catalog.image()))
        .collect();
    let topics = ids.iter().flatten().copied().collect();
    let command = GroupRequest::DeleteShareOffsets { group: request.group_id.to_owned(), topics };
    let deleted = match group::call_coordinator(call.core, request.group_id, command).await? {
        GroupResponse::DeleteShareOffsets(result) => result?,
        other => unreachable!("unexpected coordinator response to DeleteShareGroupOffsets: {other:?}"),
    };
    call.audit_change("deleted share group offsets", (!deleted.is_empty()).then_some(request.group_id));
    let responses = request.topics.iter().zip(ids).map(|(topic, id)| {
        let GroupFailure { error_code, error_message } = match id {
            Ok(id) if deleted.contains(&id) => GroupFailure::default(),
            Ok(_) => GroupFailure::new(
                ErrorCode::UnknownTopicOrPartition,
                "The group has no offsets for this topic.",
            ),
            Err(code) => code.into(),
        };
        ResponseTopic {
            topic_name: topic.topic_name.into(),
            topic_id: id.unwrap_or_default().0,
            error_code,
            error_message,
        }
    });
    Ok(responses.collect())
}
