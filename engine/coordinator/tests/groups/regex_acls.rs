//! Regex subscriptions cover only the topics that each member may describe.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use metadata::security::Authorizer;
use metadata::{Acl, Operation, PatternType, ResourceType};

use crate::harness::{World, settings};
use crate::test_members::{TestMember, keys};

/// Allows alice to read exactly these topics from this host.
fn allow_alice(world: &mut World, topics: &[&str], host: &str) {
    let acl = |topic: &&str| Acl {
        resource_type: ResourceType::Topic,
        name: (*topic).to_owned(),
        pattern: PatternType::Literal,
        principal: "User:alice".to_owned(),
        host: host.to_owned(),
        operation: Operation::Read,
        is_allowed: true,
    };
    let acls: Vec<Acl> = topics.iter().map(acl).collect();
    world.coordinator.set_authorizer(Some(Rc::new(Authorizer::new(
        &acls,
        ["User:admin".to_owned()].into(),
        false,
    ))));
    world.topics(&[("hers", 1), ("payroll", 7)]);
    world.pass(Duration::from_secs(2));
}

fn member(id: &str, user: &str) -> TestMember {
    let mut member = TestMember::by_pattern(id, ".*");
    member.ask.principal = Some(format!("User:{user}"));
    member
}

#[test]
fn members_with_the_same_regex_get_only_topics_allowed_by_their_own_acls() {
    let mut world = World::new(settings());
    let mut members = [member("a", "admin"), member("b", "alice")];
    let owned = |members: &[TestMember; 2]| members.clone().map(|member| member.owned);
    let separate = [keys("payroll", 0..7), keys("hers", 0..1)];
    allow_alice(&mut world, &["hers"], "*");
    world.settle(&mut members);
    assert_eq!(owned(&members), separate);

    allow_alice(&mut world, &["hers", "payroll"], "*");
    world.settle(&mut members);
    assert_eq!(owned(&members).map(|partitions| partitions.len()), [4, 4]);

    allow_alice(&mut world, &["hers"], "*");
    world.settle(&mut members);
    assert_eq!(owned(&members), separate);

    let epoch = members[0].epoch;
    let mut world = world.restart(settings());
    allow_alice(&mut world, &["hers"], "*");
    world.settle(&mut members);
    assert_eq!((owned(&members), members[0].epoch), (separate, epoch), "a restart causes no rebalance");
}

#[test]
fn an_acl_for_one_host_gives_no_partitions_to_members_elsewhere() {
    let mut world = World::new(settings());
    allow_alice(&mut world, &["payroll"], "127.0.0.1");
    let mut members = [member("a", "alice"), member("b", "alice")];
    members[1].ask.client_host = "/127.0.0.2".to_owned();
    world.settle(&mut members);
    assert_eq!(members.map(|member| member.owned), [keys("payroll", 0..7), BTreeSet::new()]);
}
