//! Expands the ACL flags into entries, one for each combination of principal, host, resource and operation.

use std::collections::BTreeSet;

use metadata::{CLUSTER_NAME, Operation, PatternType, ResourceType, WILDCARD};
use text::exit::UsageError;

use super::entry::{ALLOW, ANY, AclEntry, DENY, OPERATIONS, PATTERNS};

/// The flags that select ACL entries. Principals are not split at commas, because distinguished names contain them.
#[derive(clap::Args, Clone, Debug)]
pub(super) struct AclFlags {
    /// Principal to allow: NAME, User:NAME, or * for all users; may be repeated
    #[arg(long, value_name = "PRINCIPAL")]
    allow_principal: Vec<String>,
    /// Client addresses to allow, comma-separated [default: all]
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',')]
    allow_host: Vec<String>,
    /// Principal to deny; a deny ACL overrides any allow ACL; may be repeated
    #[arg(long, value_name = "PRINCIPAL")]
    deny_principal: Vec<String>,
    /// Client addresses to deny, comma-separated [default: all]
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',')]
    deny_host: Vec<String>,
    /// For list and delete: match the ACLs of this principal. Delete keeps the deny ACLs
    #[arg(long)]
    principal: Vec<String>,
    /// Topic resources, comma-separated; * means all topics
    #[arg(long, short, value_delimiter = ',')]
    topic: Vec<String>,
    /// Consumer group resource; may be repeated
    #[arg(long, short)]
    group: Vec<String>,
    /// Select the cluster resource
    #[arg(long)]
    cluster: bool,
    /// Transactional ID resource; may be repeated
    #[arg(long, value_name = "ID")]
    transactional_id: Vec<String>,
    /// Delegation token resource; may be repeated
    #[arg(long, value_name = "ID")]
    delegation_token: Vec<String>,
    /// User resource, which controls access to that user's delegation tokens; may be repeated
    #[arg(long, value_name = "PRINCIPAL")]
    user_principal: Vec<String>,
    /// Resource pattern type: literal or prefixed. List and delete also accept any, and match, which selects every ACL
    /// that applies to the name [default: literal if a resource is given, otherwise any]
    #[arg(long, visible_alias = "pattern", value_name = "TYPE", value_parser = |text: &str| PATTERNS.code(text))]
    resource_pattern_type: Option<i8>,
    /// Operations, comma-separated: all, read, write, create, delete, alter, describe, describe-configs, alter-configs,
    /// …
    #[arg(long, value_delimiter = ',', value_parser = |text: &str| OPERATIONS.code(text))]
    operation: Vec<i8>,
    /// Shorthand for a producer's operations: write, describe and create on --topic; write and describe on
    /// --transactional-id
    #[arg(long, requires = "topic", conflicts_with = "operation")]
    producer: bool,
    /// With --producer, add idempotent-write on the cluster, which brokers before Kafka 2.8 require
    #[arg(long, requires = "producer")]
    idempotent: bool,
    /// Shorthand for a consumer's operations: read and describe on --topic; read on --group
    #[arg(long, requires = "topic", requires = "group", conflicts_with = "operation")]
    consumer: bool,
}

impl AclFlags {
    /// Returns whether any principal or resource was given.
    pub(super) fn names_something(&self) -> bool {
        let principals = [&self.allow_principal, &self.deny_principal, &self.principal];
        !self.resources().is_empty() || principals.iter().any(|names| !names.is_empty())
    }

    /// Returns the entries to create.
    pub(super) fn entries(&self) -> Result<BTreeSet<AclEntry>, UsageError> {
        let whole = |filter: AclEntry| {
            let lacks = match &filter {
                AclEntry { principal: None, .. } | AclEntry { permission: ANY, .. } => {
                    "--allow-principal or --deny-principal"
                }
                AclEntry { name: None, .. } => "--topic, --group, --cluster or --transactional-id",
                AclEntry { operation: ANY, .. } => "--operation, --producer or --consumer",
                _ if PatternType::from_code(filter.pattern).is_none() => {
                    "--pattern literal or --pattern prefixed"
                }
                // Reject a topic name that contains `*`. Other commands treat `*` as a glob, but an ACL would treat
                // it literally, so a deny entry would match no topic.
                AclEntry { name: Some(name), resource, .. }
                    if *resource == ResourceType::Topic as i8 && name != WILDCARD && name.contains('*') =>
                {
                    "a topic name without *; to match a prefix, use --pattern prefixed"
                }
                _ => return Ok(AclEntry { host: filter.host.or(Some(WILDCARD.to_owned())), ..filter }),
            };
            Err(UsageError::new(format!("creating an ACL requires {lacks}")))
        };
        self.filters()?.into_iter().map(whole).collect()
    }

    /// Returns the filters for these flags. An omitted flag matches any value.
    pub(super) fn filters(&self) -> Result<BTreeSet<AclEntry>, UsageError> {
        let pattern = self.resource_pattern_type.unwrap_or(ANY);
        let open = AclEntry {
            principal: None,
            host: None,
            resource: ANY,
            name: None,
            pattern,
            operation: ANY,
            permission: ANY,
        };
        let mut targets = Vec::new();
        for (resource, name) in self.resources() {
            let given = self.resource_pattern_type.filter(|_| resource != ResourceType::Cluster);
            let pattern = given.unwrap_or(PatternType::Literal as i8);
            let named =
                AclEntry { resource: resource as i8, name: Some(name.to_owned()), pattern, ..open.clone() };
            targets.extend(
                self.operations(resource)?
                    .into_iter()
                    .map(|operation| AclEntry { operation, ..named.clone() }),
            );
        }
        if targets.is_empty() {
            targets.extend(
                self.named_operations().into_iter().map(|operation| AclEntry { operation, ..open.clone() }),
            );
        }
        let mut all = BTreeSet::new();
        for (permission, principal, host) in self.subjects() {
            let of = |target: &AclEntry| AclEntry {
                permission,
                principal: principal.clone(),
                host: host.clone(),
                ..target.clone()
            };
            all.extend(targets.iter().map(of));
        }
        Ok(all)
    }

    /// Returns each combination of permission, principal and host.
    fn subjects(&self) -> Vec<(i8, Option<String>, Option<String>)> {
        let each = |names: &[String]| match names {
            [] => vec![None],
            names => names.iter().cloned().map(Some).collect(),
        };
        let sides = [
            (ALLOW, &self.allow_principal, &self.allow_host[..]),
            (DENY, &self.deny_principal, &self.deny_host[..]),
            (ANY, &self.principal, &[][..]),
        ];
        let mut all = Vec::new();
        for (permission, principals, hosts) in sides {
            if principals.is_empty() && hosts.is_empty() {
                continue;
            }
            for name in each(principals) {
                let principal =
                    name.map(|name| if name.contains(':') { name } else { format!("User:{name}") });
                all.extend(each(hosts).into_iter().map(|host| (permission, principal.clone(), host)));
            }
        }
        if all.is_empty() { vec![(ANY, None, None)] } else { all }
    }

    fn resources(&self) -> Vec<(ResourceType, &str)> {
        let named = [
            (ResourceType::Topic, &self.topic),
            (ResourceType::Group, &self.group),
            (ResourceType::TransactionalId, &self.transactional_id),
            (ResourceType::DelegationToken, &self.delegation_token),
            (ResourceType::User, &self.user_principal),
        ];
        let cluster = (self.cluster || self.idempotent).then_some((ResourceType::Cluster, CLUSTER_NAME));
        let named =
            named.into_iter().flat_map(|(kind, names)| names.iter().map(move |name| (kind, name.as_str())));
        named.chain(cluster).collect()
    }

    fn named_operations(&self) -> Vec<i8> {
        if self.operation.is_empty() { vec![ANY] } else { self.operation.clone() }
    }

    fn operations(&self, resource: ResourceType) -> Result<Vec<i8>, UsageError> {
        use Operation::{Create, Describe, IdempotentWrite, Read, Write};
        let of_roles: &[Operation] = match (resource, self.producer, self.consumer) {
            (_, false, false) => return Ok(self.named_operations()),
            (ResourceType::Topic, true, true) => &[Read, Write, Describe, Create],
            (ResourceType::Topic, true, false) => &[Write, Describe, Create],
            (ResourceType::Topic, false, true) => &[Read, Describe],
            (ResourceType::Group, _, true) => &[Read],
            (ResourceType::TransactionalId, true, _) => &[Write, Describe],
            (ResourceType::Cluster, ..) if self.idempotent => &[IdempotentWrite],
            _ => {
                return Err(UsageError::new(format!(
                    "the selected role (--producer or --consumer) has no operations on a {resource:?} \
                     resource; use --operation"
                )));
            }
        };
        Ok(of_roles.iter().map(|operation| *operation as i8).collect())
    }
}
