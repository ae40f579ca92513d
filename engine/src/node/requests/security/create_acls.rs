//! CreateAcls (30): adds ACLs to the cluster metadata.

use base::io::Runtime;
use metadata::{Acl, MetadataRecord, Operation};
use wire::ErrorCode;
use wire::create_acls::{CreationResult, Request, Response};

use super::acl::parse_creation;
use super::describe_acls::NO_AUTHORIZER;
use crate::node::errors::{ApiError, authorization_failure, error_fields, from_control_error};
use crate::node::quorum::requested_change::ChangeTimeout;
use crate::node::requests::common::call::{ApiCall, RequestError};

/// The maximum number of ACLs in a cluster, well above practical needs. It bounds memory: an authorization check
/// examines only the ACLs for one name, but every core stores all of them.
const ACLS_MAX: usize = 200_000;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let permit = call.permit();
    let authorized = match call.core.catalog().authorizer() {
        None => Err((ErrorCode::SecurityDisabled, NO_AUTHORIZER.to_owned())),
        Some(_) => permit.cluster(Operation::Alter).map_err(authorization_failure),
    };
    let mut outcomes: Vec<Result<Acl, ApiError>> =
        request.creations.iter().map(|new| authorized.clone().and_then(|()| parse_creation(new))).collect();
    let valid: Vec<Acl> = outcomes.iter().flatten().cloned().collect();
    if !valid.is_empty() {
        let change = call.core.metadata.change_metadata_within(ChangeTimeout::DEFAULT, move |catalog| {
            let existing = catalog.image().acls();
            if existing.len() + valid.len() > ACLS_MAX {
                let message = format!("the request would exceed the limit of {ACLS_MAX} ACLs per cluster");
                return (Vec::new(), Err((ErrorCode::PolicyViolation, message)));
            }
            let new = valid.iter().filter(|acl| !existing.contains(acl));
            (new.map(|acl| MetadataRecord::AclAdded { acl: acl.clone() }).collect(), Ok(()))
        });
        if let Err(api_error) = change.await.unwrap_or_else(|error| Err(from_control_error(&error))) {
            outcomes
                .iter_mut()
                .filter(|outcome| outcome.is_ok())
                .for_each(|failed| *failed = Err(api_error.clone()));
        }
    }
    call.audit_change("created ACLs", outcomes.iter().flatten());
    let result = |outcome: Result<Acl, ApiError>| {
        let (error_code, error_message) = error_fields(outcome.map(|_| ()));
        CreationResult { error_code, error_message }
    };
    call.respond(&Response { results: outcomes.into_iter().map(result).collect(), ..Response::default() });
    Ok(())
}
