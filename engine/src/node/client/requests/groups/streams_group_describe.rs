//! StreamsGroupDescribe (89): the topology, members and tasks of streams groups (KIP-1071).

use base::io::Runtime;
use metadata::{Operation, ResourceType};
use wire::ErrorCode;
use wire::streams_group_describe::{DescribedGroup, Request, Response};

use super::group::{GroupResponseBudget, inspect_coordinator};
use crate::node::client::errors;
use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::client::requests::common::operations;
use crate::node::client::requests::common::permit::Permit;

/// The status that reports that no topology description is stored. Every client that requests one gets it, as on a
/// Kafka broker without a storage plug-in.
const DESCRIPTION_NOT_STORED: i8 = 1;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let permit = call.permit();
    let (mut groups, mut budget) = (Vec::new(), GroupResponseBudget::default());
    for &name in &request.group_ids {
        if !budget.insert(name) {
            continue;
        }
        let result = match permit.group(Operation::Describe, name) {
            Err(code) => Err(code),
            Ok(()) if name.is_empty() => Err(ErrorCode::InvalidGroupId),
            Ok(()) if budget.is_full() => Err(ErrorCode::CoordinatorNotAvailable),
            Ok(()) => {
                inspect_coordinator(call.core, name, |coordinator, name| coordinator.describe_streams(name))
                    .await
            }
        };
        groups.push(match result {
            Ok(Ok((group, bytes))) => {
                budget.bytes += bytes;
                authorized(group, &request, &permit)
            }
            Ok(Err(rejection)) => {
                failed(name, errors::from_group_error(rejection.error), Some(&rejection.text))
            }
            Err(code) => failed(name, code, None),
        });
    }
    call.respond(&Response { groups, ..Response::default() });
    Ok(())
}

/// Returns the finished description of a streams group, or withholds it if the group uses a topic that the client may
/// not describe.
fn authorized(
    group: DescribedGroup<'static>,
    request: &Request<'_>,
    permit: &Permit,
) -> DescribedGroup<'static> {
    for subtopology in group.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten()) {
        let internal =
            subtopology.repartition_source_topics.iter().chain(&subtopology.state_changelog_topics);
        let named = subtopology.source_topics.iter().chain(&subtopology.repartition_sink_topics);
        let mut names = named.chain(internal.map(|topic| &topic.name));
        if let Err(code) = names.try_for_each(|name| permit.topic(Operation::Describe, name)) {
            let text = "The described group uses topics that the client is not authorized to describe.";
            return failed(&group.group_id, code, Some(text));
        }
    }
    let allowed = permit.operations(operations::GROUP, ResourceType::Group, &group.group_id);
    DescribedGroup {
        authorized_operations: operations::if_requested(request.include_authorized_operations, allowed),
        topology_description_status: if request.include_topology_description {
            DESCRIPTION_NOT_STORED
        } else {
            0
        },
        ..group
    }
}

fn failed(name: &str, error_code: ErrorCode, message: Option<&str>) -> DescribedGroup<'static> {
    let error_message = message.map(|text| text.to_owned().into());
    DescribedGroup {
        error_code,
        error_message,
        group_id: name.to_owned().into(),
        ..DescribedGroup::default()
    }
}
