//! Tests for per-group configs of KIP-848 groups, such as `consumer.session.timeout.ms`.

use std::time::Duration;

use coordinator::group::GroupError;
use metadata::config::{AlterOp, BrokerSettings, Source, group_overrides};
use metadata::{MetadataRecord, Position};

use crate::harness::*;
use crate::test_members::*;

/// Applies metadata with the topic `orders` and these group configs, given as (group, name, value).
fn follow(world: &mut World, settings: &[(&str, &str, &str)]) {
    world.next += 1;
    let mut image = image(&[("orders", 2)], world.next);
    for (group, name, value) in settings {
        let (group, name, value) = ((*group).to_owned(), (*name).to_owned(), (*value).to_owned());
        image.apply(&MetadataRecord::GroupConfigSet { group, name, value }).expect("it fits");
    }
    image.advance(Position { index: world.next, term: 1 });
    world.coordinator.follow(image);
}

fn of_group(group: &str) -> TestMember {
    let mut mate = TestMember::new("one", &["orders"]);
    mate.ask.group = group.to_owned();
    mate
}

#[test]
fn group_config_overrides_the_session_timeout() {
    let mut world = World::new(settings());
    follow(&mut world, &[("patient", "consumer.session.timeout.ms", "60000")]);
    let mut crew = [of_group("patient"), of_group("other")];
    crew.iter_mut().for_each(|mate| drop(world.sleep_until_tick(mate)));
    world.pass(Duration::from_secs(50));
    let told = crew.map(|mate| world.beat_as(mate.asks()).map(|answer| answer.epoch));
    assert_eq!(told, [Ok(2), Err(GroupError::UnknownMemberId)]);
}

#[test]
fn group_heartbeat_interval_applies_from_the_next_heartbeat() {
    let mut world = World::new(settings());
    follow(&mut world, &[]);
    let mut mate = of_group("busy");
    assert_eq!(world.sleep_until_tick(&mut mate).interval, Duration::from_secs(5));
    follow(&mut world, &[("busy", "consumer.heartbeat.interval.ms", "15000")]);
    assert_eq!(world.sleep_until_tick(&mut mate).interval, Duration::from_secs(15));
    follow(&mut world, &[]);
    assert_eq!(world.sleep_until_tick(&mut mate).interval, Duration::from_secs(5));
}

#[test]
fn group_configs_are_clamped_to_narrowed_broker_bounds() {
    let mut settings = settings();
    settings.consumer.heartbeat_bounds.1 = Duration::from_secs(8);
    let mut world = World::new(settings);
    follow(
        &mut world,
        &[
            ("busy", "consumer.heartbeat.interval.ms", "15000"),
            ("odd", "consumer.heartbeat.interval.ms", "no number"),
        ],
    );
    assert_eq!(world.sleep_until_tick(&mut of_group("busy")).interval, Duration::from_secs(8));
    assert_eq!(world.sleep_until_tick(&mut of_group("odd")).interval, Duration::from_secs(5));
}

#[test]
fn the_synonyms_of_a_group_setting_end_with_its_default() {
    let settings = group_overrides::describe(&Default::default(), &BrokerSettings::default());
    for setting in settings.iter().filter(|setting| setting.value.is_some()) {
        let last = setting.synonyms.last().map(|synonym| (synonym.source, &synonym.value));
        assert_eq!(last, Some((Source::Default, &setting.value)), "{}", setting.name);
    }
}

#[test]
fn a_rack_aware_tag_must_not_be_empty() {
    let is_accepted = |tags: &str| {
        let change = ("streams.rack.aware.assignment.tags".to_owned(), AlterOp::Set(tags.to_owned()));
        group_overrides::alter(&Default::default(), &[change], &BrokerSettings::default()).is_ok()
    };
    assert_eq!(["", "zone,rack", "zone, ,rack", "zone,"].map(is_accepted), [true, true, false, false]);
}
