//! DeleteGroups (42): deletes empty groups and their committed offsets.

use std::borrow::Cow;
use std::collections::BTreeSet;

use base::io::Runtime;
use coordinator::group::{GroupRequest, GroupResponse};
use metadata::Operation;
use wire::delete_groups::{GroupResult, Request, Response};

use super::group;
use crate::node::client::errors;
use crate::node::client::requests::common::call::{ApiCall, RequestError};

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let mut results = Vec::with_capacity(request.groups_names.len());
    let permit = call.permit();
    // Skip duplicates, because a second deletion would report the group as not found.
    let mut seen = BTreeSet::new();
    for name in request.groups_names.iter().filter(|name| seen.insert(**name)) {
        let outcome = match permit.group(Operation::Delete, name) {
            Ok(()) => {
                group::call_coordinator(call.core, name, GroupRequest::Delete { group: (*name).to_owned() })
                    .await
            }
            Err(code) => Err(code),
        };
        let error_code = match outcome {
            Ok(GroupResponse::Delete(result)) => errors::from_group_result(result),
            Ok(other) => unreachable!("unexpected coordinator response to DeleteGroups: {other:?}"),
            Err(code) => code,
        };
        // Leave the error message empty. Kafka sets one only for groups that another broker coordinates.
        results.push(GroupResult { group_id: Cow::Borrowed(name), error_code, error_message: None });
    }
    let deleted = results.iter().filter(|result| !result.error_code.is_err());
    call.audit_change("deleted groups", deleted.map(|result| &*result.group_id));
    call.respond(&Response { results, ..Response::default() });
    Ok(())
}
