//! CreateAcls (30): adds ACLs to the cluster metadata.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use base::io::Runtime;
use metadata::{Acl, MetadataRecord, Operation};
use wire::ErrorCode;
use wire::create_acls::{CreationResult, Request, Response};

use super::acl::parse_creation;
use super::describe_acls::NO_AUTHORIZER;
use crate::node::client::errors::{ApiError, authorization_failure, error_fields};
use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::client::requests::common::stepped_change::{StepDecision, change_in_steps};
use crate::node::context::catalog::Catalog;
use crate::node::control::quorum::requested_change::ChangeTimeout;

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

    // DENYs come first, so that no step grants more access than the whole request does.
    let (allows, denies): (Vec<_>, Vec<_>) =
        requested.enumerate().partition(|(_, acl)| acl.as_ref().is_ok_and(|acl| acl.is_allowed));
    let (positions, requested): (Vec<_>, Vec<_>) = denies.into_iter().chain(allows).unzip();

    let is_deny_refused = Arc::new(AtomicBool::new(false));
    let decide = move |catalog: &Catalog, acls: &[Acl]| decide(catalog, acls, &is_deny_refused);
    let outcomes = change_in_steps(call.core, ChangeTimeout::DEFAULT, requested, |_| 1, decide).await;

    let mut outcomes: Vec<_> = positions.into_iter().zip(outcomes).collect();
    outcomes.sort_by_key(|(position, _)| *position);
    let outcomes: Vec<_> = outcomes.into_iter().map(|(_, outcome)| outcome).collect();

    call.audit_change("created ACLs", outcomes.iter().flatten());
    let result = |outcome: Result<Acl, ApiError>| {
        let (error_code, error_message) = error_fields(outcome.map(|_| ()));
        CreationResult { error_code, error_message }
    };
    call.respond(&Response { results: outcomes.into_iter().map(result).collect(), ..Response::default() });
    Ok(())
}

/// Adds the ACLs that do not exist yet. After a DENY was refused, so is every ALLOW, even if another request has freed
/// capacity between the steps.
fn decide(catalog: &Catalog, acls: &[Acl], is_deny_refused: &AtomicBool) -> StepDecision<Acl> {
    let existing = catalog.image().acls();
    let mut records = Vec::new();
    let outcomes = acls.iter().map(|acl| {
        if !existing.contains(acl) {
            let is_full = existing.len() + records.len() >= ACLS_MAX;
            if is_full || (acl.is_allowed && is_deny_refused.load(Ordering::Relaxed)) {
                is_deny_refused.fetch_or(!acl.is_allowed, Ordering::Relaxed);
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
