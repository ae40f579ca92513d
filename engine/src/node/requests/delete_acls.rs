//! DeleteAcls (31): entries that fit are forgotten.

use std::borrow::Cow;

use wire::ErrorCode;
use wire::delete_acls::{FilterResult, MatchingAcl, Request, Response};

use super::acl::{Filter, permission};
use super::call::{Call, Refused};
use super::describe_acls::NO_AUTHORIZER;
use super::errors::{Fault, of_control, of_permit};
use crate::io::Runtime;
use crate::metadata::{Acl, MetadataRecord, Operation};
use crate::node::limits::ITEMS_PER_REQUEST_MAX;

pub(crate) async fn serve<R: Runtime>(mut call: Call<'_, R>) -> Result<(), Refused> {
    let request: Request<'_> = call.decode()?;
    Refused::above(ITEMS_PER_REQUEST_MAX, request.filters.len())?;
    let permit = call.permit();
    let may = match call.core.catalog().authorizer() {
        None => Err((ErrorCode::SecurityDisabled, NO_AUTHORIZER.to_owned())),
        Some(_) => permit.cluster(Operation::Alter).map_err(of_permit),
    };
    let filter = |f: &wire::delete_acls::Filter<'_>| {
        Filter::new((
            f.resource_type_filter,
            f.resource_name_filter,
            f.pattern_type_filter,
            f.principal_filter,
            f.host_filter,
            f.operation,
            f.permission_type,
        ))
    };
    let filters: Vec<Result<Filter, Fault>> =
        request.filters.iter().map(|asked| may.clone().and_then(|()| filter(asked))).collect();
    let asked = filters.clone();
    let change = call.core.change(move |catalog| {
        let known = catalog.image().acls();
        let found = |filter: &Result<Filter, Fault>| -> Result<Vec<Acl>, Fault> {
            let filter = filter.as_ref().map_err(Clone::clone)?;
            Ok(known.iter().filter(|acl| filter.fits(acl)).cloned().collect())
        };
        let found: Vec<Result<Vec<Acl>, Fault>> = asked.iter().map(found).collect();
        let gone = known.iter().filter(|acl| found.iter().flatten().flatten().any(|one| one == *acl));
        (gone.map(|acl| MetadataRecord::AclRemoved { acl: acl.clone() }).collect(), found)
    });
    let outcomes = match filters.iter().any(Result::is_ok) {
        true => change.await.unwrap_or_else(|error| vec![Err(of_control(&error)); filters.len()]),
        false => filters.into_iter().map(|refused| refused.map(|_| Vec::new())).collect(),
    };
    permit.did("deleted ACLs for", outcomes.iter().flatten().flatten().map(|acl| acl.name.as_str()));
    let filter_results = outcomes.into_iter().map(result).collect();
    call.answer(&Response { filter_results, ..Response::default() });
    Ok(())
}

fn result(outcome: Result<Vec<Acl>, Fault>) -> FilterResult<'static> {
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
