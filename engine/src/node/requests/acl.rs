//! What the APIs of ACLs share: Kafka's numbers for an entry, and filters.

use wire::ErrorCode;

use super::errors::Fault;
use crate::metadata::{Acl, CLUSTER_NAME, Operation, PatternType, ResourceType, WILDCARD};
use crate::security::Hosts;

const ANY: i8 = 1;
/// A pattern of either type that fits a name.
const MATCH: i8 = 2;
const DENY: i8 = 2;
const ALLOW: i8 = 3;

/// The longest text in an entry, in bytes.
const TEXT_BYTES_MAX: usize = 4096;

/// Kafka's number for what an entry says.
pub(crate) fn permission(acl: &Acl) -> i8 {
    if acl.is_allowed { ALLOW } else { DENY }
}

fn invalid<T>(message: impl Into<String>) -> Result<T, Fault> {
    Err((ErrorCode::InvalidRequest, message.into()))
}

/// A new entry, checked as Kafka checks it.
pub(crate) fn created(new: &wire::create_acls::Creation<'_>) -> Result<Acl, Fault> {
    let Some(resource_type) = ResourceType::from_code(new.resource_type) else {
        return invalid(format!("Invalid resourceType {}", new.resource_type));
    };
    let Some(pattern) = PatternType::from_code(new.resource_pattern_type) else {
        return invalid(format!("Invalid patternType {}", new.resource_pattern_type));
    };
    let Some(operation) = Operation::from_code(new.operation) else {
        return invalid(format!("Invalid operation {}", new.operation));
    };
    let is_allowed = match new.permission_type {
        ALLOW => true,
        DENY => false,
        other => return invalid(format!("Invalid permissionType {other}")),
    };
    if resource_type == ResourceType::Cluster && new.resource_name != CLUSTER_NAME {
        return invalid(format!("The only valid name for the CLUSTER resource is {CLUSTER_NAME}"));
    }
    if new.resource_name.is_empty() {
        return invalid("Invalid empty resource name");
    }
    if !new.principal.split_once(':').is_some_and(|(kind, name)| !kind.is_empty() && !name.is_empty()) {
        let message = "expected a string in format principalType:principalName but got";
        return invalid(format!("{message} {:.249}", new.principal));
    }
    // A mistyped entry that denies would deny nobody.
    if new.host.is_empty() || (new.host.contains('/') && Hosts::parse(new.host) == Hosts::None) {
        return invalid(format!("\"{:.249}\" is neither * nor an address nor a block of them", new.host));
    }
    if [new.resource_name, new.principal, new.host].iter().any(|text| text.len() > TEXT_BYTES_MAX) {
        return invalid(format!("an entry has texts of at most {TEXT_BYTES_MAX} bytes"));
    }
    Ok(Acl {
        resource_type,
        name: new.resource_name.to_owned(),
        pattern,
        principal: new.principal.to_owned(),
        host: new.host.to_owned(),
        operation,
        is_allowed,
    })
}

/// Which entries somebody means.
#[derive(Clone, Debug)]
pub(crate) struct Filter {
    resource_type: Option<ResourceType>,
    name: Option<String>,
    pattern: i8,
    principal: Option<String>,
    host: Option<String>,
    operation: Option<Operation>,
    is_allowed: Option<bool>,
}

/// A filter as requests have it: type and name of the resource, how the name is meant, who, from where, what, whether allowed.
pub(crate) type Asked<'a> = (i8, Option<&'a str>, i8, Option<&'a str>, Option<&'a str>, i8, i8);

impl Filter {
    pub(crate) fn new(asked: Asked<'_>) -> Result<Filter, Fault> {
        let (resource_type, name, pattern, principal, host, operation, permission) = asked;
        let any = |code: i8| code == ANY;
        let unknown = |of: &str| (ErrorCode::InvalidRequest, format!("Unknown {of}."));
        let is_pattern = any(pattern) || pattern == MATCH || PatternType::from_code(pattern).is_some();
        let resource = ResourceType::from_code(resource_type);
        if !is_pattern || (resource.is_none() && !any(resource_type)) {
            return Err(unknown("patternFilter"));
        }
        let wanted = Operation::from_code(operation);
        if (wanted.is_none() && !any(operation)) || ![ANY, ALLOW, DENY].contains(&permission) {
            return Err(unknown("entryFilter"));
        }
        Ok(Filter {
            resource_type: resource,
            name: name.map(str::to_owned),
            pattern,
            principal: principal.map(str::to_owned),
            host: host.map(str::to_owned),
            operation: wanted,
            is_allowed: (permission != ANY).then_some(permission == ALLOW),
        })
    }

    pub(crate) fn fits(&self, acl: &Acl) -> bool {
        let name_fits = match &self.name {
            None => true,
            Some(name) if self.pattern == MATCH => match acl.pattern {
                PatternType::Literal => acl.name == *name || acl.name == WILDCARD,
                PatternType::Prefixed => name.starts_with(&acl.name),
            },
            Some(name) => acl.name == *name,
        };
        name_fits
            && PatternType::from_code(self.pattern).is_none_or(|pattern| pattern == acl.pattern)
            && self.resource_type.is_none_or(|of| of == acl.resource_type)
            && self.principal.as_ref().is_none_or(|of| *of == acl.principal)
            && self.host.as_ref().is_none_or(|of| *of == acl.host)
            && self.operation.is_none_or(|of| of == acl.operation)
            && self.is_allowed.is_none_or(|of| of == acl.is_allowed)
    }
}
