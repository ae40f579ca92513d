//! ListGroups (16).

use std::borrow::Cow;

use base::CoreId;
use base::io::Runtime;
use metadata::{CLUSTER_NAME, Operation, ResourceType};
use wire::ErrorCode;
use wire::list_groups::{ListedGroup, Request, Response};

use crate::node::requests::common::call::{ApiCall, RequestError};

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let (mut groups, permit) = (Vec::new(), call.permit());
    let can_describe_all = permit.allows(Operation::Describe, ResourceType::Cluster, CLUSTER_NAME);
    let mut error_code = ErrorCode::None;
    let matches_filter = |filter: &[&str], value: &str| {
        filter.is_empty() || filter.iter().any(|f| f.eq_ignore_ascii_case(value))
    };
    for core in 0..call.core.node.cores {
        let (list, loading) =
            call.core.call(CoreId(core), |core| async move { core.groups.group_list() }).await;
        if loading {
            error_code = ErrorCode::CoordinatorLoadInProgress;
        }
        for listed in list {
            if !matches_filter(&request.states_filter, listed.state)
                || !matches_filter(&request.types_filter, listed.group_type)
                || !(can_describe_all
                    || permit.allows(Operation::Describe, ResourceType::Group, &listed.group))
            {
                continue;
            }
            groups.push(ListedGroup {
                group_id: Cow::Owned(listed.group),
                protocol_type: Cow::Owned(listed.protocol_type),
                group_state: Cow::Borrowed(listed.state),
                group_type: Cow::Borrowed(listed.group_type),
            });
        }
    }
    if error_code != ErrorCode::None {
        groups.clear();
    }
    call.respond(&Response { groups, error_code, ..Response::default() });
    Ok(())
}
