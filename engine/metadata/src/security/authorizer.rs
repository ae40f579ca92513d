//! ACL authorization with the semantics of Kafka's StandardAuthorizer.
//!
//! A deny entry overrides all allow entries. If no entry matches a resource, `allow.everyone.if.no.acl.found`
//! decides. Entries are looked up by the resource's exact name, by `*`, and by each prefix length that is in use.

use std::collections::{BTreeMap, BTreeSet};

use rustc_hash::FxHashMap;

use super::hosts::Hosts;
use super::identity::ClientIdentity;
use crate::{Acl, Operation, PatternType, ResourceType, WILDCARD};

/// The wildcard principal.
const WILDCARD_PRINCIPAL: &str = "User:*";

/// Authorizes operations against all ACLs, which are indexed by resource.
#[derive(Debug, Default)]
pub struct Authorizer {
    super_users: BTreeSet<String>,
    is_open: bool,
    has_host_rules: bool,
    resources: BTreeMap<ResourceType, Entries>,
}

/// The ACL entries for one resource type. Each list is sorted by principal.
#[derive(Debug, Default)]
struct Entries {
    literal: FxHashMap<String, Vec<Entry>>,
    /// Prefixed entries, keyed by prefix length and then by prefix.
    prefixed: BTreeMap<usize, FxHashMap<String, Vec<Entry>>>,
}

#[derive(Debug)]
struct Entry {
    principal: String,
    hosts: Hosts,
    operation: Operation,
    is_allowed: bool,
}

impl Entry {
    fn is_for(&self, who: &ClientIdentity) -> bool {
        (self.principal == *who.principal || self.principal == WILDCARD_PRINCIPAL)
            && self.hosts.contains(who.address)
    }

    /// Returns whether this entry applies to the `wanted` operation. An entry that allows reading or changing a
    /// resource also allows describing it, but a deny entry has no such implication.
    fn covers(&self, wanted: Operation) -> bool {
        use Operation::{All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
        match (self.operation, wanted) {
            (All, _) => true,
            (Read | Write | Delete | Alter, Describe) | (AlterConfigs, DescribeConfigs) => self.is_allowed,
            (operation, wanted) => operation == wanted,
        }
    }
}

impl Entries {
    fn of<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Vec<Entry>> {
        let literal = [name, WILDCARD].into_iter().take(if name == WILDCARD { 1 } else { 2 });
        let literal = literal.filter_map(|name| self.literal.get(name));
        let prefixed = self.prefixed.iter().filter_map(move |(&length, of)| of.get(name.get(..length)?));
        literal.chain(prefixed)
    }
}

/// Finds a principal's entries in a sorted list. Every item of a request is checked against the list for `*`, which
/// can name thousands of other principals.
fn entries_of_principal<'a>(list: &'a [Entry], principal: &'a str) -> impl Iterator<Item = &'a Entry> {
    let first = list.partition_point(|entry| entry.principal.as_str() < principal);
    list[first..].iter().take_while(move |entry| entry.principal == principal)
}

impl Authorizer {
    /// Creates an authorizer for `acls`. The `super_users` are allowed everything. `is_open` is the decision for a
    /// resource that has no matching ACL.
    #[must_use]
    pub fn new<'a>(
        acls: impl IntoIterator<Item = &'a Acl>,
        super_users: BTreeSet<String>,
        is_open: bool,
    ) -> Authorizer {
        let mut resources: BTreeMap<ResourceType, Entries> = BTreeMap::new();
        let mut has_host_rules = false;
        for acl in acls {
            has_host_rules |= acl.host != WILDCARD;
            let of = resources.entry(acl.resource_type).or_default();
            let named = match acl.pattern {
                PatternType::Literal => &mut of.literal,
                PatternType::Prefixed => of.prefixed.entry(acl.name.len()).or_default(),
            };
            named.entry(acl.name.clone()).or_default().push(Entry {
                principal: acl.principal.clone(),
                hosts: Hosts::parse(&acl.host),
                operation: acl.operation,
                is_allowed: acl.is_allowed,
            });
        }

        for Entries { literal, prefixed } in resources.values_mut() {
            let lists = prefixed.values_mut().chain([literal]).flat_map(|named| named.values_mut());
            lists.for_each(|list| list.sort_by(|a, b| a.principal.cmp(&b.principal)));
        }
        Authorizer { super_users, is_open, has_host_rules, resources }
    }

    /// Whether any decision depends on the client's address.
    #[must_use]
    pub fn has_host_rules(&self) -> bool {
        self.has_host_rules
    }

    /// Returns whether the client may perform `operation` on the named resource.
    #[must_use]
    pub fn allows(
        &self,
        who: &ClientIdentity,
        operation: Operation,
        resource: ResourceType,
        name: &str,
    ) -> bool {
        if self.super_users.contains(&*who.principal) {
            return true;
        }
        let (mut is_named, mut is_allowed) = (false, false);
        for list in self.resources.get(&resource).into_iter().flat_map(|entries| entries.of(name)) {
            is_named = true;
            let entries = entries_of_principal(list, &who.principal)
                .chain(entries_of_principal(list, WILDCARD_PRINCIPAL));
            for entry in entries.filter(|entry| entry.is_for(who) && entry.covers(operation)) {
                if !entry.is_allowed {
                    return false;
                }
                is_allowed = true;
            }
        }
        is_allowed || (!is_named && self.is_open)
    }

    /// Returns whether the client may perform `operation` on at least one resource of this type, whether or not that
    /// resource exists (KIP-679).
    #[must_use]
    pub fn allows_any(&self, who: &ClientIdentity, operation: Operation, resource: ResourceType) -> bool {
        // First try an arbitrary resource name, which succeeds for super users, wildcard entries and the
        // allow-everyone default.
        if self.allows(who, operation, resource, "hardcode") {
            return true;
        }
        let Some(entries) = self.resources.get(&resource) else { return false };
        let names = |allowed: bool| {
            let fits = move |entry: &Entry| {
                entry.is_allowed == allowed
                    && entry.is_for(who)
                    && (entry.operation == operation || entry.operation == Operation::All)
            };
            let of =
                move |(name, list): (&'_ String, &'_ Vec<Entry>)| list.iter().any(fits).then(|| name.clone());
            let literal: BTreeSet<String> = entries.literal.iter().filter_map(of).collect();
            let prefixed: BTreeSet<String> = entries.prefixed.values().flatten().filter_map(of).collect();
            (literal, prefixed)
        };
        let ((denied, denied_prefixes), (allowed, allowed_prefixes)) = (names(false), names(true));
        if denied.contains(WILDCARD) {
            return false;
        }
        let is_free = |name: &String| denied_prefixes.iter().all(|prefix| !name.starts_with(prefix.as_str()));
        allowed.contains(WILDCARD)
            || allowed_prefixes.iter().any(is_free)
            || allowed.iter().any(|name| !denied.contains(name) && is_free(name))
    }
}
