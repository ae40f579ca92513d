//! CreateAcls (30): somebody may do something from now on, or may not.

use wire::ErrorCode;
use wire::create_acls::{CreationResult, Request, Response};

use super::acl::created;
use super::call::{Call, Refused};
use super::describe_acls::NO_AUTHORIZER;
use super::errors::{Fault, of_control, of_permit, told};
use crate::io::Runtime;
use crate::metadata::{Acl, MetadataRecord, Operation};
use crate::node::limits::ITEMS_PER_REQUEST_MAX;
use crate::node::requested_change::ChangeTimeout;

/// More entries than any installation has: each decision looks at those for one name alone, but each core keeps all.
const ACLS_MAX: usize = 200_000;

pub(crate) async fn serve<R: Runtime>(mut call: Call<'_, R>) -> Result<(), Refused> {
    let request: Request<'_> = call.decode()?;
    Refused::above(ITEMS_PER_REQUEST_MAX, request.creations.len())?;
    let permit = call.permit();
    let may = match call.core.catalog().authorizer() {
        None => Err((ErrorCode::SecurityDisabled, NO_AUTHORIZER.to_owned())),
        Some(_) => permit.cluster(Operation::Alter).map_err(of_permit),
    };
    let mut outcomes: Vec<Result<Acl, Fault>> =
        request.creations.iter().map(|new| may.clone().and_then(|()| created(new))).collect();
    let wanted: Vec<Acl> = outcomes.iter().flatten().cloned().collect();
    if !wanted.is_empty() {
        let change = call.core.change_within(ChangeTimeout::DEFAULT, move |catalog| {
            let known = catalog.image().acls();
            if known.len() + wanted.len() > ACLS_MAX {
                let message = format!("a cluster has at most {ACLS_MAX} ACLs");
                return (Vec::new(), Err((ErrorCode::PolicyViolation, message)));
            }
            let new = wanted.iter().filter(|acl| !known.contains(acl));
            (new.map(|acl| MetadataRecord::AclAdded { acl: acl.clone() }).collect(), Ok(()))
        });
        if let Err(fault) = change.await.unwrap_or_else(|error| Err(of_control(&error))) {
            outcomes.iter_mut().filter(|outcome| outcome.is_ok()).for_each(|one| *one = Err(fault.clone()));
        }
    }
    call.did("created ACLs", outcomes.iter().flatten());
    let result = |outcome: Result<Acl, Fault>| {
        let (error_code, error_message) = told(outcome.map(|_| ()));
        CreationResult { error_code, error_message }
    };
    call.answer(&Response { results: outcomes.into_iter().map(result).collect(), ..Response::default() });
    Ok(())
}
