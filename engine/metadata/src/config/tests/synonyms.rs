//! Tests that the synonyms of a setting include the values that are overridden.

use super::*;

fn levels(setting: &DescribedSetting) -> Vec<(&str, &str, Source)> {
    setting.synonyms.iter().map(|s| (s.name, s.value.as_deref().unwrap(), s.source)).collect()
}

#[test]
fn topic_synonyms_list_every_broker_value() {
    let name = "message.max.bytes";
    let started = broker(&[(name, "1000")]).unwrap();
    let settings = started.with_dynamic(&map(&[(name, "2000")]), &map(&[(name, "3000")])).unwrap();
    let all = topic::describe(&map(&[("max.message.bytes", "4000")]), &settings);
    assert_eq!(
        levels(&described(&all, "max.message.bytes")),
        [
            ("max.message.bytes", "4000", Source::TopicOverride),
            (name, "3000", Source::DynamicBroker),
            (name, "2000", Source::DynamicDefault),
            (name, "1000", Source::StaticBroker),
            (name, "1048588", Source::Default),
        ]
    );
}

#[test]
fn group_synonyms_list_every_broker_value() {
    let name = "group.consumer.session.timeout.ms";
    let started = broker(&[(name, "46000")]).unwrap();
    let settings = started.with_dynamic(&map(&[(name, "47000")]), &map(&[(name, "48000")])).unwrap();
    let all = group_overrides::describe(&BTreeMap::new(), &settings);
    assert_eq!(
        levels(&described(&all, "consumer.session.timeout.ms")),
        [
            (name, "48000", Source::DynamicBroker),
            (name, "47000", Source::DynamicDefault),
            (name, "46000", Source::StaticBroker),
            (name, "45000", Source::Default),
        ]
    );
}

#[test]
fn a_valid_controller_value_overrides_only_the_default() {
    let name = "min.insync.replicas";
    let values = [(name, "2"), ("num.partitions", "many"), ("default.replication.factor", "3")];
    let started = broker(&[(name, "3")]).unwrap().with_controller_values(&values);
    let settings = started.with_dynamic(&map(&[(name, "4")]), &BTreeMap::new()).unwrap();
    assert_eq!((settings.num_partitions, settings.default_replication_factor), (1, 3));
    assert_eq!(
        levels(&described(&topic::describe(&BTreeMap::new(), &settings), name)),
        [
            (name, "4", Source::DynamicDefault),
            (name, "3", Source::StaticBroker),
            (name, "2", Source::StaticBroker),
            (name, "1", Source::Default),
        ]
    );
}
