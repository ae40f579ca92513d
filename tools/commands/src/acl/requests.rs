//! Sends CreateAcls, DescribeAcls and DeleteAcls requests.

use std::collections::BTreeSet;

use client::{Client, ClientError, granted};
use wire::{create_acls, delete_acls, describe_acls};

use super::entry::AclEntry;

pub(super) fn create(client: &mut Client, entries: &BTreeSet<AclEntry>) -> Result<(), ClientError> {
    let creations = entries.iter().map(|entry| create_acls::Creation {
        resource_type: entry.resource,
        resource_name: entry.name.as_deref().unwrap_or_default(),
        resource_pattern_type: entry.pattern,
        principal: entry.principal.as_deref().unwrap_or_default(),
        host: entry.host.as_deref().unwrap_or_default(),
        operation: entry.operation,
        permission_type: entry.permission,
    });
    let answer: create_acls::Response<'_> =
        client.call(&create_acls::Request { creations: creations.collect() })?;
    let made = answer.results.iter().filter(|result| !result.error_code.is_err()).count();
    for (entry, result) in entries.iter().zip(answer.results) {
        let what = format!("create {} ({made} of {} were created)", entry.as_row().join(" "), entries.len());
        granted(what, result.error_code, result.error_message)?;
    }
    Ok(())
}

/// Returns the entries that match any of the filters.
pub(super) fn describe(
    client: &mut Client,
    filters: &BTreeSet<AclEntry>,
) -> Result<BTreeSet<AclEntry>, ClientError> {
    let mut found = BTreeSet::new();
    for filter in filters {
        let answer: describe_acls::Response<'_> = client.call(&describe_acls::Request {
            resource_type_filter: filter.resource,
            resource_name_filter: filter.name.as_deref(),
            pattern_type_filter: filter.pattern,
            principal_filter: filter.principal.as_deref(),
            host_filter: filter.host.as_deref(),
            operation: filter.operation,
            permission_type: filter.permission,
        })?;
        granted("list ACLs", answer.error_code, answer.error_message)?;
        for resource in answer.resources {
            found.extend(resource.acls.into_iter().map(|acl| AclEntry {
                principal: Some(acl.principal.into_owned()),
                host: Some(acl.host.into_owned()),
                resource: resource.resource_type,
                name: Some(resource.resource_name.to_string()),
                pattern: resource.pattern_type,
                operation: acl.operation,
                permission: acl.permission_type,
            }));
        }
    }
    Ok(found)
}

/// Deletes exactly these entries, and returns those that still existed.
pub(super) fn delete(
    client: &mut Client,
    entries: &BTreeSet<AclEntry>,
) -> Result<BTreeSet<AclEntry>, ClientError> {
    let filters = entries.iter().map(|entry| delete_acls::Filter {
        resource_type_filter: entry.resource,
        resource_name_filter: entry.name.as_deref(),
        pattern_type_filter: entry.pattern,
        principal_filter: entry.principal.as_deref(),
        host_filter: entry.host.as_deref(),
        operation: entry.operation,
        permission_type: entry.permission,
    });
    let answer: delete_acls::Response<'_> =
        client.call(&delete_acls::Request { filters: filters.collect() })?;
    let mut deleted = BTreeSet::new();
    for (entry, result) in entries.iter().zip(answer.filter_results) {
        let what = format!("delete {}", entry.as_row().join(" "));
        granted(&what, result.error_code, result.error_message)?;
        for acl in result.matching_acls {
            granted(&what, acl.error_code, acl.error_message)?;
            deleted.insert(entry.clone());
        }
    }
    Ok(deleted)
}
