//! CreateAcls (30): adds ACLs to the cluster metadata.

use base::io::Runtime;
use metadata::{Acl, MetadataRecord, Operation};
use wire::ErrorCode;
use wire::create_acls::{CreationResult, Request, Response};

use super::acl::parse_creation;
use super::describe_acls::NO_AUTHORIZER;
use crate::node::catalog::Catalog;
use crate::node::errors::{ApiError, authorization_failure, error_fields};
use crate::node::quorum::requested_change::ChangeTimeout;
use crate::node::requests::common::call::{ApiCall, RequestError};
use crate::node::requests::common::stepped_change::{StepDecision, change_in_steps};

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
    let requested = request.creations.iter().map(|new| authorized.clone().and_then(|()| parse_creation(new)));

    let outcomes =
        change_in_steps(call.core, ChangeTimeout::DEFAULT, requested.collect(), |_| 1, decide).await;

    call.audit_change("created ACLs", outcomes.iter().flatten());
    let result = |outcome: Result<Acl, ApiError>| {
        let (error_code, error_message) = error_fields(outcome.map(|_| ()));
        CreationResult { error_code, error_message }
    };
    call.respond(&Response { results: outcomes.into_iter().map(result).collect(), ..Response::default() });
    Ok(())
}

/// Adds the ACLs that do not exist yet.
fn decide(catalog: &Catalog, acls: &[Acl]) -> StepDecision<Acl> {
    let existing = catalog.image().acls();
    let mut records = Vec::new();
    let outcomes = acls.iter().map(|acl| {
        if !existing.contains(acl) {
            if existing.len() + records.len() >= ACLS_MAX {
                let message = format!("the cluster has reached its limit of {ACLS_MAX} ACLs");
                return Err((ErrorCode::PolicyViolation, message));
            }
            records.push(MetadataRecord::AclAdded { acl: acl.clone() });
        }
        Ok(acl.clone())
    });

    let outcomes = outcomes.collect();
    (records, outcomes)
}
