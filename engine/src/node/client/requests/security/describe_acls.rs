//! DescribeAcls (29): lists the ACLs that match a filter.

use std::borrow::Cow;

use base::io::Runtime;
use metadata::Operation;
use wire::ErrorCode;
use wire::describe_acls::{Acl, Request, Resource, Response};

use super::acl::{AclFilter, permission};
use crate::node::client::errors;
use crate::node::client::requests::common::call::{ApiCall, RequestError};

/// The error message of the ACL APIs when authorization is disabled. It copies Kafka's text, which tools match on.
pub(crate) const NO_AUTHORIZER: &str = "No Authorizer is configured on the broker";

pub(crate) fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let catalog = call.core.catalog();
    let filter = AclFilter::new((
        request.resource_type_filter,
        request.resource_name_filter,
        request.pattern_type_filter,
        request.principal_filter,
        request.host_filter,
        request.operation,
        request.permission_type,
    ));
    let authorized = call.permit().cluster(Operation::Describe).map_err(errors::authorization_failure);
    let filter = match catalog.authorizer() {
        None => Err((ErrorCode::SecurityDisabled, NO_AUTHORIZER.to_owned())),
        Some(_) => authorized.and(filter),
    };
    let response = match filter {
        Ok(filter) => {
            let mut resources: Vec<Resource<'_>> = Vec::new();
            // Sorting makes the ACLs of each resource adjacent.
            let mut found: Vec<&metadata::Acl> =
                catalog.image().acls().iter().filter(|acl| filter.matches(acl)).collect();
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
    call.respond(&response);
    Ok(())
}
