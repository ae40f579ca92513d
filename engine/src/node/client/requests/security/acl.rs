//! Shared by the ACL APIs: Kafka's wire codes, validation of new ACLs, and ACL filters.

use metadata::security::Hosts;
use metadata::{Acl, CLUSTER_NAME, Operation, PatternType, ResourceType, WILDCARD};
use wire::ErrorCode;

use crate::node::client::errors::ApiError;

const ANY: i8 = 1;
/// The filter pattern type that selects every literal, wildcard or prefixed ACL that applies to a name.
const MATCH: i8 = 2;
const DENY: i8 = 2;
const ALLOW: i8 = 3;

/// The maximum length of an ACL's resource name, principal or host, in bytes.
pub(super) const TEXT_BYTES_MAX: usize = 4096;

/// Returns Kafka's permission type code (ALLOW or DENY) for an ACL.
pub(crate) fn permission(acl: &Acl) -> i8 {
    if acl.is_allowed { ALLOW } else { DENY }
}

fn invalid<T>(message: impl Into<String>) -> Result<T, ApiError> {
    Err((ErrorCode::InvalidRequest, message.into()))
}

/// Validates an ACL creation as Kafka does and converts it to an [`Acl`].
pub(crate) fn parse_creation(creation: &wire::create_acls::Creation<'_>) -> Result<Acl, ApiError> {
    let Some(resource_type) = ResourceType::from_code(creation.resource_type) else {
        return invalid(format!("Invalid resourceType {}", creation.resource_type));
    };
    let Some(pattern) = PatternType::from_code(creation.resource_pattern_type) else {
        return invalid(format!("Invalid patternType {}", creation.resource_pattern_type));
    };
    let Some(operation) = Operation::from_code(creation.operation) else {
        return invalid(format!("Invalid operation {}", creation.operation));
    };
    let is_allowed = match creation.permission_type {
        ALLOW => true,
        DENY => false,
        other => return invalid(format!("Invalid permissionType {other}")),
    };
    if resource_type == ResourceType::Cluster && creation.resource_name != CLUSTER_NAME {
        return invalid(format!("The only valid name for the CLUSTER resource is {CLUSTER_NAME}"));
    }
    if creation.resource_name.is_empty() {
        return invalid("Invalid empty resource name");
    }
    if !creation.principal.split_once(':').is_some_and(|(kind, name)| !kind.is_empty() && !name.is_empty()) {
        let message = "expected a string in format principalType:principalName but got";
        return invalid(format!("{message} {:.249}", creation.principal));
    }
    // A DENY ACL with a malformed host would silently match no client.
    if creation.host.is_empty() || (creation.host.contains('/') && Hosts::parse(creation.host) == Hosts::None)
    {
        return invalid(format!(
            "invalid ACL host \"{:.249}\": expected *, an IP address or a CIDR block",
            creation.host
        ));
    }
    if [creation.resource_name, creation.principal, creation.host]
        .iter()
        .any(|text| text.len() > TEXT_BYTES_MAX)
    {
        return invalid(format!(
            "ACL resource name, principal and host are limited to {TEXT_BYTES_MAX} bytes"
        ));
    }
    Ok(Acl {
        resource_type,
        name: creation.resource_name.to_owned(),
        pattern,
        principal: creation.principal.to_owned(),
        host: creation.host.to_owned(),
        operation,
        is_allowed,
    })
}

/// Selects the ACLs to describe or delete.
#[derive(Clone, Debug)]
pub(crate) struct AclFilter {
    resource_type: Option<ResourceType>,
    pub(super) name: Option<String>,
    pattern: i8,
    pub(super) principal: Option<String>,
    pub(super) host: Option<String>,
    operation: Option<Operation>,
    is_allowed: Option<bool>,
}

/// The wire fields of a filter: resource type, resource name, pattern type, principal, host, operation and permission
/// type.
pub(crate) type AclFilterFields<'a> = (i8, Option<&'a str>, i8, Option<&'a str>, Option<&'a str>, i8, i8);

impl AclFilter {
    pub(crate) fn new(fields: AclFilterFields<'_>) -> Result<AclFilter, ApiError> {
        let (resource_type, name, pattern, principal, host, operation, permission) = fields;
        let any = |code: i8| code == ANY;
        let unknown = |field: &str| (ErrorCode::InvalidRequest, format!("Unknown {field}."));
        let is_pattern = any(pattern) || pattern == MATCH || PatternType::from_code(pattern).is_some();
        let resource = ResourceType::from_code(resource_type);
        if !is_pattern || (resource.is_none() && !any(resource_type)) {
            return Err(unknown("patternFilter"));
        }
        let parsed_operation = Operation::from_code(operation);
        if (parsed_operation.is_none() && !any(operation)) || ![ANY, ALLOW, DENY].contains(&permission) {
            return Err(unknown("entryFilter"));
        }
        Ok(AclFilter {
            resource_type: resource,
            name: name.map(str::to_owned),
            pattern,
            principal: principal.map(str::to_owned),
            host: host.map(str::to_owned),
            operation: parsed_operation,
            is_allowed: (permission != ANY).then_some(permission == ALLOW),
        })
    }

    /// Returns whether the filter also selects the wildcard and the prefixes that apply to its name.
    pub(super) fn includes_patterns(&self) -> bool {
        self.pattern == MATCH
    }

    pub(crate) fn matches(&self, acl: &Acl) -> bool {
        let name_matches = match &self.name {
            None => true,
            Some(name) if self.includes_patterns() => match acl.pattern {
                PatternType::Literal => acl.name == *name || acl.name == WILDCARD,
                PatternType::Prefixed => name.starts_with(&acl.name),
            },
            Some(name) => acl.name == *name,
        };
        name_matches
            && PatternType::from_code(self.pattern).is_none_or(|pattern| pattern == acl.pattern)
            && self.resource_type.is_none_or(|expected| expected == acl.resource_type)
            && self.principal.as_ref().is_none_or(|expected| *expected == acl.principal)
            && self.host.as_ref().is_none_or(|expected| *expected == acl.host)
            && self.operation.is_none_or(|expected| expected == acl.operation)
            && self.is_allowed.is_none_or(|expected| expected == acl.is_allowed)
    }
}
