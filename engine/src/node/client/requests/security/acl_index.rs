//! Finds the candidates for an ACL filter, so that a request with many filters does not scan all ACLs for each.

use std::collections::{BTreeMap, BTreeSet};

use metadata::{Acl, WILDCARD};

use super::acl::{AclFilter, TEXT_BYTES_MAX};

type AclsByText<'a> = BTreeMap<&'a str, Vec<&'a Acl>>;

/// ACLs by each of the text fields of a filter.
#[derive(Default)]
pub(super) struct AclIndex<'a> {
    all: Vec<&'a Acl>,
    by_name: AclsByText<'a>,
    by_principal: AclsByText<'a>,
    by_host: AclsByText<'a>,
}

impl<'a> AclIndex<'a> {
    pub(super) fn insert(&mut self, acl: &'a Acl) {
        self.all.push(acl);
        self.by_name.entry(&acl.name).or_default().push(acl);
        self.by_principal.entry(&acl.principal).or_default().push(acl);
        self.by_host.entry(&acl.host).or_default().push(acl);
    }

    /// Returns disjoint lists that contain every ACL that matches the filter. They come from its most selective field.
    pub(super) fn candidates(&self, filter: &AclFilter) -> Vec<&[&'a Acl]> {
        let by_name = filter.name.as_deref().map(|name| {
            let names = if filter.includes_patterns() { applicable_names(name) } else { [name].into() };
            lookup(&self.by_name, names)
        });
        let by_principal =
            filter.principal.as_deref().map(|principal| lookup(&self.by_principal, [principal]));
        let by_host = filter.host.as_deref().map(|host| lookup(&self.by_host, [host]));

        let choices = [by_name, by_principal, by_host].into_iter().flatten();
        let fewest = choices.min_by_key(|lists| lists.iter().map(|list| list.len()).sum::<usize>());
        fewest.unwrap_or_else(|| vec![&self.all])
    }
}

fn lookup<'i, 'a, 't>(
    index: &'i AclsByText<'a>,
    texts: impl IntoIterator<Item = &'t str>,
) -> Vec<&'i [&'a Acl]> {
    texts.into_iter().filter_map(|text| index.get(text)).map(Vec::as_slice).collect()
}

/// Returns the names that an ACL for the resource `name` can have: its prefixes, itself and the wildcard.
fn applicable_names(name: &str) -> BTreeSet<&str> {
    let prefixes = (1..=name.len().min(TEXT_BYTES_MAX)).filter_map(|length| name.get(..length));
    prefixes.chain([WILDCARD]).collect()
}
