//! DeleteAcls (31): deletes the ACLs that match the given filters.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use base::io::Runtime;
use metadata::{Acl, MetadataRecord, Operation};
use wire::ErrorCode;
use wire::delete_acls::{Filter, FilterResult, MatchingAcl, Request, Response};

use super::acl::{AclFilter, permission};
use super::acl_index::AclIndex;
use super::describe_acls::NO_AUTHORIZER;
use crate::node::client::errors::{ApiError, authorization_failure, error_fields, from_control_error};
use crate::node::client::requests::common::call::{ApiCall, RequestError, RequestPacer};
use crate::node::client::requests::common::incremental_response::IncrementalResponse;
use crate::node::client::requests::common::stepped_change::{StepDecision, change_in_steps};
use crate::node::context::catalog::Catalog;
use crate::node::context::limits::WIDE_RESPONSE_BYTES_MIN;
use crate::node::control::quorum::change_log::ChangeCause;
use crate::node::control::quorum::requested_change::ChangeTimeout;
use crate::node::core::Core;

/// The ACLs that a filter matches, or the reason why it deletes nothing.
type FilterMatches<'a> = Result<Vec<&'a Acl>, ApiError>;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let permit = call.permit();
    let authorized = match call.core.catalog().authorizer() {
        None => Err((ErrorCode::SecurityDisabled, NO_AUTHORIZER.to_owned())),
        Some(_) => permit.cluster(Operation::Alter).map_err(authorization_failure),
    };
    let filters: Vec<_> =
        request.filters.iter().map(|filter| authorized.clone().and_then(|()| parse(filter))).collect();

    let mut turn = None;
    let existing = if filters.iter().any(Result::is_ok) {
        let core = call.core;
        turn =
            core.runtime.run_with_timeout(ChangeTimeout::DEFAULT.duration(), core.acl_deletions.lock()).await;
        match turn {
            Some(_) => latest_acls(core).await,
            None => {
                Err((ErrorCode::RequestTimedOut, "timed out behind other DeleteAcls requests".to_owned()))
            }
        }
    } else {
        Ok(Arc::default())
    };
    let matches = match &existing {
        Ok(existing) => find_matches(call.core, existing, filters).await,
        Err(error) => filters.into_iter().map(|filter| filter.and(Err(error.clone()))).collect(),
    };

    let outcomes = delete(call.core, &matches).await;
    call.audit_change(
        "deleted ACLs",
        outcomes.iter().filter(|(_, outcome)| outcome.is_ok()).map(|(acl, _)| acl),
    );

    let mut response = IncrementalResponse::begin::<Response<'_>>(&call, matches.len());
    for found in &matches {
        let acls = found.as_deref().unwrap_or_default();
        // Some clients check only the filter's error, so it also reports a deletion that failed.
        let failure = acls.iter().find_map(|acl| outcomes[acl].as_ref().err()).or(found.as_ref().err());
        let (error_code, error_message) = error_fields(failure.cloned().map_or(Ok(()), Err));

        response.open(&FilterResult { error_code, error_message, matching_acls: Vec::new() }, acls.len());
        for acl in acls {
            response.push(&result(acl, outcomes[acl].clone())).await;
        }
        response.close();
    }
    response.finish();
    drop(turn);
    Ok(())
}

fn parse(filter: &Filter<'_>) -> Result<AclFilter, ApiError> {
    AclFilter::new((
        filter.resource_type_filter,
        filter.resource_name_filter,
        filter.pattern_type_filter,
        filter.principal_filter,
        filter.host_filter,
        filter.operation,
        filter.permission_type,
    ))
}

/// Returns the ACLs as confirmed by the active controller. This broker's copy may lack one that was just created.
async fn latest_acls<R: Runtime>(core: &Rc<Core<R>>) -> Result<Arc<BTreeSet<Acl>>, ApiError> {
    let read = |catalog: &Catalog| (Vec::new(), catalog.image().acls().clone());
    let confirmed = core.metadata.change_metadata_confirmed(ChangeCause::Requested, read).await;
    confirmed.map_err(|error| from_control_error(&error))
}

/// Returns the matches of each filter. Filters can overlap, so their matches are limited by the size of the response.
async fn find_matches<'a, R: Runtime>(
    core: &Core<R>,
    existing: &'a BTreeSet<Acl>,
    filters: Vec<Result<AclFilter, ApiError>>,
) -> Vec<FilterMatches<'a>> {
    let mut pacer = RequestPacer::begin(core);
    let mut index = AclIndex::default();
    for acl in existing {
        pacer.step().await;
        index.insert(acl);
    }

    let mut matches = Vec::with_capacity(filters.len());
    let mut bytes = 0;
    for filter in filters {
        pacer.step().await;
        matches.push(match filter {
            Err(error) => Err(error),
            Ok(_) if bytes > WIDE_RESPONSE_BYTES_MIN => {
                let message = "the preceding filters fill the response; send this filter again";
                Err((ErrorCode::InvalidRequest, message.to_owned()))
            }
            Ok(filter) => {
                let mut found = Vec::new();
                for &acl in index.candidates(&filter).into_iter().flatten() {
                    pacer.step().await;
                    found.extend(filter.matches(acl).then_some(acl));
                }
                bytes += found.iter().map(|acl| result_bytes(acl)).sum::<usize>();
                Ok(found)
            }
        });
    }
    matches
}

/// Deletes the ACLs that any filter matches, and returns the result for each. ALLOWs are deleted first, so that none
/// outlasts a DENY that restricts it.
async fn delete<'a, R: Runtime>(
    core: &Rc<Core<R>>,
    matches: &[FilterMatches<'a>],
) -> BTreeMap<&'a Acl, Result<(), ApiError>> {
    let mut pacer = RequestPacer::begin(core);
    let (mut distinct, mut requested) = (BTreeSet::new(), Vec::new());
    for &acl in matches.iter().flatten().flatten() {
        pacer.step().await;
        distinct.insert((!acl.is_allowed, acl));
    }
    for &(_, acl) in &distinct {
        pacer.step().await;
        requested.push(Ok(acl.clone()));
    }

    let outcomes = change_in_steps(core, ChangeTimeout::DEFAULT, requested, |_| 1, decide).await;
    distinct.into_iter().map(|(_, acl)| acl).zip(outcomes).collect()
}

/// Removes the ACLs, unless a concurrent request has done so.
fn decide(catalog: &Catalog, acls: &[Acl]) -> StepDecision<()> {
    let remaining = acls.iter().filter(|acl| catalog.image().acls().contains(acl));
    let records = remaining.map(|acl| MetadataRecord::AclRemoved { acl: acl.clone() });
    (records.collect(), vec![Ok(()); acls.len()])
}

/// Returns an upper bound for the size of a deleted ACL in the response.
fn result_bytes(acl: &Acl) -> usize {
    size_of::<MatchingAcl<'_>>() + acl.name.len() + acl.principal.len() + acl.host.len()
}

fn result(acl: &Acl, outcome: Result<(), ApiError>) -> MatchingAcl<'_> {
    let (error_code, error_message) = error_fields(outcome);
    MatchingAcl {
        error_code,
        error_message,
        resource_type: acl.resource_type as i8,
        resource_name: Cow::Borrowed(&acl.name),
        pattern_type: acl.pattern as i8,
        principal: Cow::Borrowed(&acl.principal),
        host: Cow::Borrowed(&acl.host),
        operation: acl.operation as i8,
        permission_type: permission(acl),
    }
}
