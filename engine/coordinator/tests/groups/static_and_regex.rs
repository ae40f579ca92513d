//! Tests for static membership and regex subscriptions in KIP-848 groups.

use std::time::Duration;

use coordinator::group::{ConsumerHeartbeatRequest, GroupError};

use crate::harness::*;
use crate::test_members::*;

fn world(topics: &[(&str, i32)]) -> World {
    let mut world = World::new(settings());
    world.topics(topics);
    world
}

/// Sets up a group of two, whose static member has left temporarily. Returns that member and the other one.
fn left_for_a_while(world: &mut World) -> (TestMember, TestMember) {
    let mut crew = vec![TestMember::fixed("a", "first", &["orders"]), TestMember::new("b", &["orders"])];
    world.settle(&mut crew);
    let other = crew.pop().expect("two");
    let gone = crew.pop().expect("two");
    assert_eq!(world.beat_as(gone.goes(-2)).expect("it leaves for a while").epoch, -2);
    (gone, other)
}

#[test]
fn returning_static_member_regains_its_partitions_without_a_rebalance() {
    let mut world = world(&[("orders", 4)]);
    let (gone, mut other) = left_for_a_while(&mut world);
    world.pass(Duration::from_secs(10));
    let epoch = other.epoch;
    assert_eq!(world.sleep_until_tick(&mut other).assignment, None);
    let mut back = TestMember::fixed("a2", "first", &["orders"]);
    world.sleep_until_tick(&mut back);
    assert_eq!((back.epoch, &back.owned), (epoch, &gone.owned));
    assert_eq!(world.sleep_until_tick(&mut other).epoch, epoch);
    assert_eq!(world.beat_as(gone.asks()), Err(GroupError::FencedInstanceId));
}

#[test]
fn joining_with_an_instance_id_in_use_is_rejected() {
    let mut world = world(&[("orders", 4)]);
    world.sleep_until_tick(&mut TestMember::fixed("a", "first", &["orders"]));
    let thief = TestMember::fixed("b", "first", &["orders"]);
    assert_eq!(world.beat_as(thief.asks()), Err(GroupError::UnreleasedInstanceId));
}

#[test]
fn static_member_that_does_not_return_expires() {
    let mut world = world(&[("orders", 4)]);
    let (_, mut other) = left_for_a_while(&mut world);
    for _ in 0..5 {
        world.pass(Duration::from_secs(10));
        world.sleep_until_tick(&mut other);
    }
    world.sleep_until_tick(&mut other);
    assert_eq!(other.owned.len(), 4);
}

#[test]
fn static_member_leaving_permanently_frees_its_partitions_and_instance_id() {
    let mut world = world(&[("orders", 4)]);
    let mut crew = vec![TestMember::fixed("a", "first", &["orders"]), TestMember::new("b", &["orders"])];
    world.settle(&mut crew);
    world.beat_as(crew[0].goes(-1)).expect("it leaves");
    world.sleep_until_tick(&mut crew[1]);
    assert_eq!(crew[1].owned.len(), 4);
    world.sleep_until_tick(&mut TestMember::fixed("c", "first", &["orders"]));
}

#[test]
fn temporarily_absent_static_member_survives_a_restart() {
    let mut world = world(&[("orders", 4)]);
    let (gone, other) = left_for_a_while(&mut world);
    let mut world = world.restart(settings());
    world.topics(&[("orders", 4)]);
    let mut back = TestMember::fixed("a2", "first", &["orders"]);
    world.sleep_until_tick(&mut back);
    assert_eq!((back.epoch, back.owned), (other.epoch, gone.owned));
}

#[test]
fn unknown_and_fenced_instance_ids_get_different_errors() {
    let mut world = world(&[("orders", 4)]);
    let mut one = TestMember::fixed("a", "first", &["orders"]);
    world.sleep_until_tick(&mut one);
    let mut ask = one.asks();
    ask.instance = Some("second".to_owned());
    assert_eq!(world.beat_as(ask), Err(GroupError::UnknownMemberId));
    let mut ask = one.asks();
    ask.member = "b".to_owned();
    assert_eq!(world.beat_as(ask), Err(GroupError::FencedInstanceId));
    let mut ask = one.asks();
    ask.instance = None;
    assert_eq!(world.beat_as(ask).expect("it may leave its instance out").epoch, 2);
}

#[test]
fn regex_matches_whole_topic_names_including_new_topics() {
    let mut world = world(&[("shop-a", 2), ("my-shop-a", 2), ("orders", 2)]);
    let mut one = TestMember::by_pattern("a", "shop-.*");
    world.sleep_until_tick(&mut one);
    assert_eq!(one.owned, keys("shop-a", 0..2));
    world.pass(Duration::from_secs(2));
    world.topics(&[("shop-a", 2), ("my-shop-a", 2), ("orders", 2), ("shop-b", 1)]);
    world.sleep_until_tick(&mut one);
    assert_eq!(one.owned, &keys("shop-a", 0..2) | &keys("shop-b", 0..1));
    let described = world.coordinator.describe_consumer(GROUP).expect("a group");
    assert_eq!(described.members[0].regex.as_deref(), Some("shop-.*"));
}

#[test]
fn topic_names_and_a_regex_can_be_combined() {
    let mut world = world(&[("shop-a", 1), ("orders", 1)]);
    let mut one = TestMember::by_pattern("a", "^shop-.*$");
    one.ask.names = Some(["orders".to_owned()].into());
    world.sleep_until_tick(&mut one);
    assert_eq!(one.owned, &keys("shop-a", 0..1) | &keys("orders", 0..1));
}

#[test]
fn invalid_overlong_or_oversized_regex_is_rejected() {
    let mut world = world(&[("orders", 1)]);
    let long = r"\w".repeat(2_500);
    for pattern in ["shop-(", "a)|(b", "(?=x)", r"(x)\1", r"((\w{100}){100}){100}", r"\pL{9000}", &long] {
        let ask = TestMember::by_pattern("a", pattern).asks();
        assert_eq!(world.beat_as(ask), Err(GroupError::InvalidRegularExpression), "{pattern}");
    }
    assert_eq!(world.group_state(), None, "nothing is kept of them");
}

#[test]
fn regex_prone_to_backtracking_matches_in_linear_time() {
    let name = "a".repeat(200);
    let mut world = world(&[(&name, 1)]);
    let mut one = TestMember::by_pattern("a", "(a*)*(a*)*(a*)*b");
    world.sleep_until_tick(&mut one);
    assert!(one.owned.is_empty());
}

#[test]
fn number_of_distinct_regexes_per_group_is_limited() {
    let mut world = world(&[("orders", 1)]);
    let mut refused = 0;
    for n in 0..100 {
        let ask = TestMember::by_pattern(&format!("m{n}"), &format!("orders-{n}")).asks();
        match world.beat_as(ask) {
            Ok(_) => {}
            Err(error) => {
                assert_eq!(error, GroupError::InvalidRegularExpression);
                refused += 1;
            }
        }
    }
    assert_eq!(refused, 36);
}

#[test]
fn empty_regex_clears_the_regex_subscription() {
    let mut world = world(&[("shop-a", 1), ("orders", 1)]);
    let mut one = TestMember::by_pattern("a", "shop-.*");
    one.ask.names = Some(["orders".to_owned()].into());
    world.sleep_until_tick(&mut one);
    let ask = ConsumerHeartbeatRequest { regex: Some(String::new()), ..one.asks() };
    let answer = world.beat_as(ask).expect("alive");
    assert_eq!(answer.assignment, Some(keys("orders", 0..1)));
    let described = world.coordinator.describe_consumer(GROUP).expect("a group");
    assert_eq!(described.members[0].regex, None);
}

#[test]
fn regex_subscriptions_survive_a_restart() {
    let mut world = world(&[("shop-a", 2)]);
    let mut one = TestMember::by_pattern("a", "shop-.*");
    world.sleep_until_tick(&mut one);
    let mut world = world.restart(settings());
    world.topics(&[("shop-a", 2)]);
    let written = world.log.len();
    assert_eq!(world.sleep_until_tick(&mut one).epoch, 2);
    assert_eq!(world.log.len(), written, "nothing was new");
}

#[test]
fn regex_over_many_topics_is_resolved_incrementally() {
    const TOPICS: usize = 20_000;
    let names: Vec<String> = (0..TOPICS).map(|n| format!("shop-{n:05}")).collect();
    let mut topics: Vec<(&str, i32)> = names.iter().map(|name| (name.as_str(), 1)).collect();
    let mut world = world(&topics);
    let mut one = TestMember::by_pattern("a", r"shop-\d+");
    world.sleep_until_tick(&mut one);
    assert!(one.owned.is_empty(), "not within one call");
    world.pass(Duration::from_secs(2));
    world.sleep_until_tick(&mut one);
    assert_eq!(one.owned.len(), TOPICS);
    world.pass(Duration::from_secs(2));
    // After a metadata change, only the added and removed topics are matched.
    topics.pop();
    topics.extend([("shop-x", 1), ("shop-99999", 1)]);
    world.topics(&topics);
    world.sleep_until_tick(&mut one);
    assert_eq!(one.owned.len(), TOPICS - 1, "it gives one up first");
    world.sleep_until_tick(&mut one);
    assert_eq!(one.owned.len(), TOPICS);
    assert!(one.owned.is_superset(&keys("shop-99999", 0..1)));
}

#[test]
fn member_keeps_its_topics_while_its_regex_is_resolved_after_a_restart() {
    let names: Vec<String> = (0..5_000).map(|n| format!("shop-{n:05}")).collect();
    let topics: Vec<(&str, i32)> = names.iter().map(|name| (name.as_str(), 1)).collect();
    let mut world = world(&topics);
    let mut one = TestMember::by_pattern("a", "shop-.*");
    world.sleep_until_tick(&mut one);
    world.pass(Duration::from_secs(2));
    world.sleep_until_tick(&mut one);
    let (epoch, owned) = (one.epoch, one.owned.clone());
    assert_eq!(owned.len(), 5_000);
    let mut world = world.restart(settings());
    world.topics(&topics);
    for _ in 0..3 {
        world.sleep_until_tick(&mut one);
        assert_eq!((one.epoch, &one.owned), (epoch, &owned));
        world.pass(Duration::from_secs(2));
    }
}

#[test]
fn regex_whose_matches_exceed_the_record_size_is_rejected() {
    let names: Vec<String> = (0..4_000).map(|n| format!("{n:05}{}", "x".repeat(244))).collect();
    let topics: Vec<(&str, i32)> = names.iter().map(|name| (name.as_str(), 1)).collect();
    let mut world = world(&topics);
    let mut one = TestMember::by_pattern("a", ".*");
    world.sleep_until_tick(&mut one);
    world.pass(Duration::from_secs(10));
    assert_eq!(world.beat_as(one.asks()), Err(GroupError::InvalidRegularExpression));
    let mut two = TestMember::by_pattern("b", "0000.*");
    world.sleep_until_tick(&mut two);
    world.pass(Duration::from_secs(10));
    world.sleep_until_tick(&mut two);
    assert_eq!(two.owned.len(), 10, "a narrower one is served");
}

#[test]
fn topics_matched_by_regexes_count_toward_the_member_memory_limit() {
    let names: Vec<String> = (0..1_500).map(|n| format!("{n:05}{}", "x".repeat(244))).collect();
    let topics: Vec<(&str, i32)> = names.iter().map(|name| (name.as_str(), 1)).collect();
    let mut world = world(&topics);
    let mut answers = Vec::new();
    for nth in 0..400 {
        let mut mate = TestMember::by_pattern("a", ".*");
        mate.ask.group = format!("g{nth}");
        answers.push(world.beat_as(mate.asks()));
        if nth == 0 {
            world.pass(Duration::from_secs(10));
        }
    }
    assert!(answers[1].as_ref().is_ok_and(|told| told.assignment.as_ref().is_some_and(|a| a.len() == 1_500)));
    assert_eq!(answers.last(), Some(&Err(GroupError::GroupMaxSizeReached)));
}

#[test]
fn common_regex_syntax_is_supported() {
    let mut world = world(&[("orders-eu_1", 1), ("orders.us", 1), ("Payments", 1)]);
    for (pattern, matched) in [
        (r"orders-\w+", 1),
        (r"orders[-.].*", 2),
        (r"(?i)payments", 1),
        (r"^(orders-eu_1|orders\.us|nothing)$", 2),
        (r"[[:alpha:]]+\.us", 1),
        ("é.*", 0),
    ] {
        let mut mate = TestMember::by_pattern("a", pattern);
        world.sleep_until_tick(&mut mate);
        assert_eq!(mate.owned.len(), matched, "{pattern}");
        world.beat_as(mate.goes(-1)).expect("it leaves");
    }
}

#[test]
fn many_new_topics_are_assigned_once_regex_resolution_finishes() {
    let mut world = world(&[("old-x", 1)]);
    let mut one = TestMember::by_pattern("a", ".*-x+");
    world.sleep_until_tick(&mut one);
    assert_eq!(one.owned.len(), 1);
    world.pass(Duration::from_secs(2));
    let names: Vec<String> = (0..12_000).map(|n| format!("{n:05}-{}", "x".repeat(24))).collect();
    let mut topics: Vec<(&str, i32)> = names.iter().map(|name| (name.as_str(), 1)).collect();
    topics.push(("old-x", 1));
    world.topics(&topics);
    let epoch = one.epoch;
    world.sleep_until_tick(&mut one);
    assert_eq!((one.epoch, one.owned.len()), (epoch, 1), "until then it keeps what it had");
    world.pass(Duration::from_secs(3));
    world.sleep_until_tick(&mut one);
    assert_eq!(one.owned.len(), 12_001);
}

#[test]
fn static_members_change_the_assignor_by_restarting() {
    let mut world = world(&[("orders", 3), ("payments", 3)]);
    let mut members = ["a", "b"].map(|id| TestMember::fixed(id, id, &["orders", "payments"]));
    world.settle(&mut members);
    for (assignor, expected) in [(Some("range"), [4, 2]), (None, [3, 3])] {
        for member in &mut members {
            world.beat_as(member.goes(-2)).expect("the member leaves");
            member.ask.member.push('+');
            (member.epoch, member.ask.assignor) = (0, assignor.map(str::to_owned));
            assert!(world.sleep_until_tick(member).epoch > 0, "a join must return a member epoch");
        }
        world.settle(&mut members);
        assert_eq!(members.each_ref().map(|member| member.owned.len()), expected);
    }
}

#[test]
fn long_regexes_that_do_not_fit_into_the_cache_together_are_all_resolved() {
    let names: Vec<String> = (0..1_000).map(|n| format!("{n:04}-{}", "x".repeat(21))).collect();
    let topics: Vec<(&str, i32)> = names[..20].iter().map(|name| (name.as_str(), 1)).collect();
    let mut world = world(&topics);

    let member = |nth| {
        let mut member = TestMember::by_pattern("a", &format!("{}|other-{nth}.*", names.join("|")));
        member.ask.group = format!("g{nth}");
        member
    };
    let mut members: Vec<_> = (0..14).map(member).collect();
    for _ in 0..8 {
        for member in &mut members {
            world.sleep_until_tick(member);
        }
        world.pass(Duration::from_secs(5));
    }
    assert_eq!(members.iter().map(|member| member.owned.len()).collect::<Vec<_>>(), [20; 14]);
}
