//! DescribeAcls (29): who may do what.

use std::borrow::Cow;

use wire::ErrorCode;
use wire::describe_acls::{Acl, Request, Resource, Response};

use super::acl::{Filter, permission};
use super::call::{Call, Refused};
use super::errors;
use crate::io::Runtime;
use crate::metadata::{self, Operation};

/// What whoever asks for ACLs is told, in Kafka's words: tools look for them.
pub(crate) const NO_AUTHORIZER: &str = "No Authorizer is configured on the broker";

pub(crate) fn serve<R: Runtime>(mut call: Call<'_, R>) -> Result<(), Refused> {
    let asked: Request<'_> = call.decode()?;
    let catalog = call.core.catalog();
    let filter = Filter::new((
        asked.resource_type_filter,
        asked.resource_name_filter,
        asked.pattern_type_filter,
        asked.principal_filter,
        asked.host_filter,
        asked.operation,
        asked.permission_type,
    ));
    let may = call.permit().cluster(Operation::Describe).map_err(errors::of_permit);
    let filter = match catalog.authorizer() {
        None => Err((ErrorCode::SecurityDisabled, NO_AUTHORIZER.to_owned())),
        Some(_) => may.and(filter),
    };
    let response = match filter {
        Ok(filter) => {
            let mut resources: Vec<Resource<'_>> = Vec::new();
            // Those of a resource stand together once they are sorted so.
            let mut found: Vec<&metadata::Acl> =
                catalog.image().acls().iter().filter(|acl| filter.fits(acl)).collect();
            found.sort_by_key(|acl| (acl.resource_type, &acl.name, acl.pattern));
            for acl in found {
                let (resource_type, pattern_type) = (acl.resource_type as i8, acl.pattern as i8);
                let entry = Acl {
                    principal: Cow::Borrowed(&acl.principal),
                    host: Cow::Borrowed(&acl.host),
                    operation: acl.operation as i8,
                    permission_type: permission(acl),
                };
                let is_same = |last: &&mut Resource<'_>| {
                    (last.resource_type, last.pattern_type) == (resource_type, pattern_type)
                        && last.resource_name == acl.name
                };
                match resources.last_mut().filter(is_same) {
                    Some(last) => last.acls.push(entry),
                    None => resources.push(Resource {
                        resource_type,
                        resource_name: Cow::Borrowed(&acl.name),
                        pattern_type,
                        acls: vec![entry],
                    }),
                }
            }
            Response { resources, ..Response::default() }
        }
        Err((error_code, message)) => {
            Response { error_code, error_message: Some(Cow::Owned(message)), ..Response::default() }
        }
    };
    call.answer(&response);
    Ok(())
}
