use std::collections::BTreeSet;

use proptest::prelude::*;

use crate::security::{Authorizer, ClientIdentity, Hosts};
use crate::{Acl, Operation, PatternType, ResourceType};

fn acl(name: &str, pattern: PatternType, principal: &str, operation: Operation, is_allowed: bool) -> Acl {
    Acl {
        resource_type: ResourceType::Topic,
        name: name.to_owned(),
        pattern,
        principal: principal.to_owned(),
        host: "*".to_owned(),
        operation,
        is_allowed,
    }
}

fn who(name: &str) -> ClientIdentity {
    ClientIdentity::user(name, [10, 0, 0, 7].into())
}

fn authorizer(acls: &[Acl]) -> Authorizer {
    Authorizer::new(acls, BTreeSet::from(["User:root".to_owned()]), false)
}

const PREFIX: PatternType = PatternType::Prefixed;
const LITERAL: PatternType = PatternType::Literal;

#[test]
fn deny_overrides_allow_and_write_implies_describe() {
    use Operation::{All, Describe, DescribeConfigs, Read, Write};
    let rules = authorizer(&[
        acl("orders-", PREFIX, "User:alice", Write, true),
        acl("orders-secret", LITERAL, "User:*", All, false),
        acl("*", LITERAL, "User:bob", Read, true),
        acl("orders-eu", LITERAL, "User:alice", Read, false),
    ]);
    let may =
        |name: &str, operation, topic: &str| rules.allows(&who(name), operation, ResourceType::Topic, topic);
    assert!(may("alice", Write, "orders-eu") && may("alice", Describe, "orders-eu"));
    assert!(!may("alice", Read, "orders-eu") && !may("alice", DescribeConfigs, "orders-eu"));
    assert!(!may("alice", Write, "orders") && !may("alice", Write, "orders-secret"));
    assert!(may("bob", Read, "anything") && !may("bob", Read, "orders-secret"));
    assert!(may("root", All, "orders-secret") && !may("carol", Describe, "orders-eu"));
    assert!(!rules.allows(&who("bob"), Read, ResourceType::Group, "anything"));
}

#[test]
fn allow_everyone_applies_only_to_resources_without_acls() {
    let acls = [acl("named", LITERAL, "User:alice", Operation::Read, true)];
    let open = Authorizer::new(&acls, BTreeSet::new(), true);
    let may = |topic: &str| open.allows(&who("bob"), Operation::Read, ResourceType::Topic, topic);
    assert!(may("unnamed") && !may("named"));
}

#[test]
fn acl_hosts_match_addresses_and_cidr_blocks() {
    let address = |text: &str| text.parse().unwrap();
    for (hosts, inside, outside) in [
        ("10.0.0.7", "10.0.0.7", "10.0.0.8"),
        ("10.0.0.0/8", "10.255.0.1", "11.0.0.1"),
        ("0.0.0.0/0", "1.2.3.4", "::1"),
        ("2001:db8::/32", "2001:db8:1::1", "2001:db9::1"),
        ("10.0.0.7", "::ffff:10.0.0.7", "::ffff:10.0.0.8"),
    ] {
        let parsed = Hosts::parse(hosts);
        assert!(parsed.contains(address(inside)) && !parsed.contains(address(outside)), "{hosts}");
    }
    for nowhere in ["", "localhost", "10.0.0.0/33", "10.0.0.0/x", "/8"] {
        assert_eq!(Hosts::parse(nowhere), Hosts::None, "{nowhere}");
    }
}

#[test]
fn allows_any_requires_an_allowed_topic_that_is_not_denied() {
    let any =
        |acls: &[Acl]| authorizer(acls).allows_any(&who("alice"), Operation::Write, ResourceType::Topic);
    let allowed = |name, pattern| acl(name, pattern, "User:alice", Operation::Write, true);
    let denied = |name, pattern| acl(name, pattern, "User:alice", Operation::Write, false);
    assert!(!any(&[]));
    assert!(any(&[allowed("a", LITERAL)]) && any(&[allowed("a", PREFIX)]) && any(&[allowed("*", LITERAL)]));
    assert!(!any(&[allowed("a", LITERAL), denied("a", LITERAL)]));
    assert!(!any(&[allowed("abc", PREFIX), denied("ab", PREFIX)]));
    assert!(any(&[allowed("ab", PREFIX), denied("abc", PREFIX)]));
    assert!(!any(&[allowed("a", LITERAL), denied("*", LITERAL)]));
}

/// A reference implementation of the authorizer that scans all ACLs.
fn plainly(acls: &[Acl], who: &ClientIdentity, wanted: Operation, topic: &str, is_open: bool) -> bool {
    use Operation::{All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
    let named = |acl: &&Acl| match acl.pattern {
        LITERAL => acl.name == topic || acl.name == "*",
        PREFIX => topic.starts_with(&acl.name),
    };
    let fits = |acl: &&Acl| {
        let implied = match wanted {
            Describe => [Read, Write, Delete, Alter].contains(&acl.operation),
            DescribeConfigs => acl.operation == AlterConfigs,
            _ => false,
        };
        (acl.principal == *who.principal || acl.principal == "User:*")
            && (acl.operation == All || acl.operation == wanted || acl.is_allowed && implied)
    };
    let of_topic: Vec<&Acl> = acls.iter().filter(named).collect();
    let mut fitting = of_topic.iter().copied().filter(|acl| fits(acl));
    match fitting.clone().any(|acl| !acl.is_allowed) {
        true => false,
        false => fitting.next().is_some() || (of_topic.is_empty() && is_open),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, ..ProptestConfig::default() })]

    #[test]
    fn cidr_block_contains_addresses_with_the_same_prefix(own: u32, flipped in 0..32u32, bits in 0..40u32, noise in "[/:.*a1 ]{0,3}") {
        let [address, other] = [own, own ^ (1 << (31 - flipped))].map(std::net::Ipv4Addr::from_bits);
        let hosts = Hosts::parse(&format!("{address}/{bits}"));
        prop_assert_eq!(hosts.contains(address.to_ipv6_mapped().into()), bits <= 32);
        prop_assert_eq!(hosts.contains(other.into()), bits <= flipped);
        prop_assert_ne!(Hosts::parse(&format!("{noise}{address}{noise}/{bits}")), Hosts::Any);
    }

    #[test]
    fn authorizer_matches_the_reference_implementation(
        entries in prop::collection::vec(("[ab]{1,3}|\\*", any::<bool>(), 0..3usize, 0..14usize, any::<bool>()), 0..12),
        topic in "[ab]{1,4}|\\*",
        wanted in 0..14usize,
        is_open in any::<bool>(),
    ) {
        let acls: Vec<Acl> = entries.iter().map(|(name, prefixed, principal, operation, allowed)| {
            let pattern = if *prefixed { PREFIX } else { LITERAL };
            acl(name, pattern, ["User:alice", "User:bob", "User:*"][*principal], Operation::ALL[*operation], *allowed)
        }).collect();
        let (rules, wanted) = (Authorizer::new(&acls, BTreeSet::new(), is_open), Operation::ALL[wanted]);
        let who = who("alice");
        prop_assert_eq!(
            rules.allows(&who, wanted, ResourceType::Topic, &topic),
            plainly(&acls, &who, wanted, &topic, is_open)
        );
    }
}
