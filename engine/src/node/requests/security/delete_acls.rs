//! DeleteAcls (31): deletes the ACLs that match the given filters.

use std::borrow::Cow;
use std::collections::BTreeSet;

use base::io::Runtime;
use metadata::{Acl, MetadataRecord, Operation};
use wire::ErrorCode;
use wire::delete_acls::{FilterResult, MatchingAcl, Request, Response};

use super::acl::{AclFilter, permission};
use super::describe_acls::NO_AUTHORIZER;
use crate::node::errors::{ApiError, authorization_failure, from_control_error};
use crate::node::quorum::requested_change::ChangeTimeout;
use crate::node::requests::common::call::{ApiCall, RequestError};

/// The maximum number of ACLs that one request may delete, as in Kafka.
const DELETED_MAX: usize = 10_000;

/// The limit on the number of filters in a request multiplied by the number of ACLs. It bounds how long the request
/// blocks core 0.
const COMPARISONS_MAX: usize = 20_000_000;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let permit = call.permit();
    let authorized = match call.core.catalog().authorizer() {
        None => Err((ErrorCode::SecurityDisabled, NO_AUTHORIZER.to_owned())),
        Some(_) => permit.cluster(Operation::Alter).map_err(authorization_failure),
    };
    let filter = |f: &wire::delete_acls::Filter<'_>| {
        AclFilter::new((
            f.resource_type_filter,
            f.resource_name_filter,
            f.pattern_type_filter,
            f.principal_filter,
            f.host_filter,
            f.operation,
            f.permission_type,
        ))
    };
    let filters: Vec<Result<AclFilter, ApiError>> =
        request.filters.iter().map(|requested| authorized.clone().and_then(|()| filter(requested))).collect();
    let requested = filters.clone();
    let change = call.core.metadata.change_metadata_within(ChangeTimeout::DEFAULT, move |catalog| {
        let existing = catalog.image().acls();
        let (mut comparisons, mut matches) = (0, 0);
        let found = |filter: &Result<AclFilter, ApiError>| -> Result<Vec<Acl>, ApiError> {
            let filter = filter.as_ref().map_err(Clone::clone)?;
            let limit_error = || (ErrorCode::InvalidRequest, format!("too many filters or more than {DELETED_MAX} matching ACLs; send this filter separately or narrow it"));
            comparisons += existing.len();
            if comparisons > COMPARISONS_MAX {
                return Err(limit_error());
            }
            let found: Vec<&Acl> = existing.iter().filter(|acl| filter.matches(acl)).collect();
            matches += found.len();
            if matches > DELETED_MAX { Err(limit_error()) } else { Ok(found.into_iter().cloned().collect()) }
        };
        let found: Vec<Result<Vec<Acl>, ApiError>> = requested.iter().map(found).collect();
        let deleted: BTreeSet<Acl> = found.iter().flatten().flatten().cloned().collect();
        (deleted.into_iter().map(|acl| MetadataRecord::AclRemoved { acl }).collect(), found)
    });
    let outcomes = match filters.iter().any(Result::is_ok) {
        true => change.await.unwrap_or_else(|error| vec![Err(from_control_error(&error)); filters.len()]),
        false => filters.into_iter().map(|refused| refused.map(|_| Vec::new())).collect(),
    };
    call.audit_change("deleted ACLs", outcomes.iter().flatten().flatten());
    let filter_results = outcomes.into_iter().map(result).collect();
    call.respond(&Response { filter_results, ..Response::default() });
    Ok(())
}

fn result(outcome: Result<Vec<Acl>, ApiError>) -> FilterResult<'static> {
    match outcome {
        Ok(found) => {
            let matching_acls = found.into_iter().map(|acl| MatchingAcl {
                resource_type: acl.resource_type as i8,
                pattern_type: acl.pattern as i8,
                operation: acl.operation as i8,
                permission_type: permission(&acl),
                resource_name: Cow::Owned(acl.name),
                principal: Cow::Owned(acl.principal),
                host: Cow::Owned(acl.host),
                ..MatchingAcl::default()
            });
            FilterResult { matching_acls: matching_acls.collect(), ..FilterResult::default() }
        }
        Err((error_code, message)) => {
            FilterResult { error_code, error_message: Some(Cow::Owned(message)), matching_acls: Vec::new() }
        }
    }
}
