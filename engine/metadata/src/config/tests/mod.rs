//! Tests of setting definitions, precedence and dynamic changes.

mod share;

mod cluster;
mod listeners;
mod security;
mod synonyms;

use std::collections::BTreeMap;
use std::time::Duration;

use base::record::{Codec, Compression};

use super::*;

type Pairs = &'static [(&'static str, &'static str)];

fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect()
}

fn broker(pairs: &[(&str, &str)]) -> Result<BrokerSettings, ConfigError> {
    BrokerSettings::parse(&[Layer { origin: Origin::File, values: map(pairs) }])
}

fn topic(pairs: &[(&str, &str)]) -> Result<TopicSettings, ConfigError> {
    topic::parse(&map(pairs), &BrokerSettings::default())
}

fn described(list: &[DescribedSetting], name: &str) -> DescribedSetting {
    list.iter().find(|d| d.name == name).unwrap_or_else(|| panic!("{name} is described")).clone()
}

#[test]
fn tables_are_sorted_and_their_defaults_are_valid() {
    let (topics, groups) =
        (topic::DEFS.iter().collect::<Vec<_>>(), group_overrides::DEFS.iter().collect::<Vec<_>>());
    for defs in [&*topics, &*groups, broker::defs()] {
        assert!(defs.is_sorted_by(|a, b| a.name < b.name));
        for def in defs {
            if let Some(default) = def.default {
                def.check(default).unwrap();
            }
            assert!(describe::documentation(def).ends_with('.'), "{}", def.name);
        }
    }
}

#[test]
fn ignored_broker_settings_are_documented_and_keep_kafkas_dynamic_mode() {
    let told = BrokerSettings::default().describe();
    for def in broker::defs().iter().filter(|def| def.support != Support::Works) {
        let described = described(&told, def.name);
        assert_eq!(described.read_only, !def.dynamic, "{}", def.name);
        assert!(described.documentation.contains("without effect"), "{}", def.name);
    }
    let start = BrokerSettings::default();
    let dynamic = ["num.io.threads", "num.network.threads", "log.cleaner.threads", "background.threads"];
    let ops: Vec<_> = dynamic.map(|name| (name.to_owned(), AlterOp::Set("3".to_owned()))).into();
    let altered = start.alter(&BTreeMap::new(), &ops).unwrap();
    let now = start.with_dynamic(&BTreeMap::new(), &altered).unwrap();
    assert_eq!(described(&now.describe(), "num.io.threads").value.as_deref(), Some("3"));
    let fixed = [("num.replica.alter.log.dirs.threads".to_owned(), AlterOp::Set("3".to_owned()))];
    assert!(start.alter(&BTreeMap::new(), &fixed).unwrap_err().reason.contains("read-only"));
}

#[test]
fn topic_and_group_defaults_match_their_broker_synonyms() {
    let none = BrokerSettings::default();
    // `streams.assignor.name` is excluded, because it inherits only the first item of the broker's list.
    for def in
        topic::DEFS.iter().chain(group_overrides::DEFS).filter(|def| def.name != "streams.assignor.name")
    {
        for synonym in def.synonyms {
            let wide = broker::def(synonym.name).expect(synonym.name);
            let Some(value) = none.given(wide.name).map(|g| g.value) else { continue };
            let value = value.parse::<i64>().map_or(value, |n| (n * synonym.scale).to_string());
            assert_eq!(Some(value.as_str()), def.default, "{} and {}", def.name, wide.name);
        }
    }
}

#[test]
fn topic_defaults_match_kafka_except_flush_messages() {
    let settings = TopicSettings::default();
    assert_eq!(settings, topic(&[]).unwrap());
    assert_eq!(settings, BrokerSettings::default().topic_defaults());
    assert_eq!(settings.retention_ms, Some(604_800_000));
    assert_eq!(settings.retention_bytes, None);
    assert_eq!(settings.segment_bytes, 1 << 30);
    assert_eq!(settings.max_message_bytes, 1_048_588);
    assert_eq!(settings.timestamp_before_max_ms, u64::MAX);
    assert_eq!(settings.timestamp_after_max_ms, 3_600_000);
    assert_eq!(settings.flush_messages, 1);
    assert!(!settings.is_relaxed());
}

#[test]
fn topic_has_relaxed_durability_only_if_flush_messages_is_above_one_and_flush_ms_is_nonzero() {
    let cases: &[(&[(&str, &str)], bool)] = &[
        (&[("flush.messages", "2")], true),
        (&[("flush.messages", "9223372036854775807")], true),
        (&[("flush.messages", "2"), ("flush.ms", "0")], false),
        (&[("flush.messages", "1"), ("flush.ms", "1000")], false),
        (&[("flush.ms", "1000")], false),
    ];
    for (overrides, relaxed) in cases {
        assert_eq!(topic(overrides).unwrap().is_relaxed(), *relaxed, "{overrides:?}");
        let word =
            described(&topic::describe(&map(overrides), &BrokerSettings::default()), topic::DURABILITY);
        assert_eq!(word.value.as_deref(), Some(if *relaxed { "relaxed" } else { "durable" }));
        assert!(word.read_only);
    }
    let wide = broker(&[("log.flush.interval.messages", "10000")]).unwrap();
    assert!(wide.topic_defaults().is_relaxed());
}

#[test]
fn invalid_topic_settings_are_rejected_with_a_reason() {
    let cases: &[(&str, &str, &str)] = &[
        ("retention.mss", "1", "did you mean retention.ms?"),
        ("Retention_Ms", "1", "did you mean retention.ms?"),
        ("xyzzy", "1", "unknown setting"),
        ("retention.ms", "-2", "at least -1"),
        ("retention.ms", "soon", "not a whole number"),
        ("segment.bytes", "1048575", "at least 1048576"),
        ("segment.bytes", "4294967296", "at most 2147483647"),
        ("max.message.bytes", "2147483648", "at most 2147483647"),
        ("flush.messages", "0", "at least 1"),
        ("compression.type", "brotli", "one of"),
        ("cleanup.policy", "compacted", "a list of delete, compact"),
        ("local.retention.ms", "-3", "at least -2"),
        ("min.insync.replicas", "0", "1 to 32767"),
        ("message.timestamp.type", "Whenever", "one of CreateTime, LogAppendTime"),
        ("min.cleanable.dirty.ratio", "NaN", "from 0 to 1"),
        ("preallocate", "yes", "true or false"),
        ("ringlog.durability", "relaxed", "read-only"),
        ("max.compaction.lag.ms", "0", "at least 1"),
    ];
    for (name, value, reason) in cases {
        let error = topic(&[(name, value)]).expect_err(name);
        assert_eq!((error.name.as_str(), error.value.as_str()), (*name, *value));
        assert!(error.reason.contains(reason), "{error}");
    }
}

#[test]
fn min_compaction_lag_above_max_compaction_lag_is_rejected() {
    let error = topic(&[("min.compaction.lag.ms", "9"), ("max.compaction.lag.ms", "8")]).unwrap_err();
    assert_eq!(error.name, "min.compaction.lag.ms");
    topic(&[("min.compaction.lag.ms", "8"), ("max.compaction.lag.ms", "8")]).unwrap();
}

#[test]
fn cleanup_policy_and_compaction_settings_are_parsed() {
    let of = |policy| topic(&[("cleanup.policy", policy)]).map(|s| s.cleanup).unwrap();
    assert_eq!(topic(&[]).unwrap().cleanup, Cleanup::Delete);
    assert_eq!((of("delete"), of("compact")), (Cleanup::Delete, Cleanup::Compact));
    assert_eq!(
        (of("compact,delete"), of(" delete , compact ")),
        (Cleanup::CompactAndDelete, of("delete,compact"))
    );
    assert_eq!((of(""), of("").deletes(), of("").compacts()), (Cleanup::Keep, false, false));
    let settings = topic(&[("min.cleanable.dirty.ratio", "0.25"), ("max.compaction.lag.ms", "9")]).unwrap();
    assert_eq!((settings.min_cleanable_dirty_ppm, settings.max_compaction_lag_ms), (250_000, 9));
    assert_eq!(settings.roll_ms(), settings.segment_ms, "nothing is compacted here");
    let compacted = TopicSettings { cleanup: Cleanup::Compact, ..settings };
    assert_eq!(compacted.roll_ms(), 9, "what is never closed would never be compacted");
    assert_eq!(topic(&[]).unwrap().max_compaction_lag_ms, u64::MAX);
}

#[test]
fn cleaner_limits_are_divided_among_the_cores() {
    assert_eq!(broker(&[]).unwrap().cleaner, CleanerSettings::default());
    let set = [("log.cleaner.io.max.bytes.per.second", "1e6"), ("log.cleaner.dedupe.buffer.size", "4194304")];
    let share = broker(&[set[0], set[1]]).map(|b| b.cleaner.share(4)).unwrap();
    assert_eq!((share.io_bytes_per_second, share.dedupe_bytes), (250_000, 4_194_304));
    assert_eq!(CleanerSettings::default().share(4).io_bytes_per_second, u64::MAX);
}

#[test]
fn unsupported_settings_are_rejected_at_startup() {
    let cases: &[(&str, &str)] = &[
        ("log.dirs", ","),
        ("ssl.engine.factory.class", "org.example.Factory"),
        ("authorizer.class.name", "org.example.Authorizer"),
        ("ssl.enabled.protocols", "TLSv1.1"),
        ("ssl.principal.mapping.rules", "CN=(.*)"),
        ("create.topic.policy.class.name", "org.example.Policy"),
        ("process.roles", "controller"),
    ];
    for (name, value) in cases {
        assert_eq!(broker(&[(name, value)]).expect_err(name).name, *name);
    }
    let as_kafkas_own_file = [
        ("num.network.threads", "3"),
        ("num.io.threads", "8"),
        ("socket.send.buffer.bytes", "102400"),
        ("offsets.topic.replication.factor", "1"),
        ("transaction.state.log.replication.factor", "1"),
        ("transaction.state.log.min.isr", "1"),
        ("num.recovery.threads.per.data.dir", "2"),
    ];
    broker(&as_kafkas_own_file).unwrap();
}

#[test]
fn overlong_value_is_rejected() {
    let value = "a,".repeat(VALUE_BYTES_MAX);
    let error = topic(&[("leader.replication.throttled.replicas", &value)]).unwrap_err();
    assert!(error.reason.contains("more than"), "{error}");
    assert!(error.value.len() < 100);
}

#[test]
fn obsolete_topic_settings_are_stored_without_effect() {
    let overrides = map(&[("message.format.version", "2.8"), ("message.downconversion.enable", "false")]);
    assert_eq!(topic::parse(&overrides, &BrokerSettings::default()).unwrap(), TopicSettings::default());
    let list = topic::describe(&overrides, &BrokerSettings::default());
    assert_eq!(described(&list, "message.format.version").value.as_deref(), Some("2.8"));
    let untouched = topic::describe(&BTreeMap::new(), &BrokerSettings::default());
    assert!(untouched.iter().all(|d| d.name != "message.format.version"));
}

#[test]
fn retention_prefers_ms_over_minutes_over_hours() {
    let cases: &[(Pairs, Option<u64>)] = &[
        (&[("log.retention.hours", "2")], Some(7_200_000)),
        (&[("log.retention.hours", "2"), ("log.retention.minutes", "3")], Some(180_000)),
        (&[("log.retention.minutes", "3"), ("log.retention.ms", "5")], Some(5)),
        (&[("log.retention.hours", "-1")], None),
    ];
    for (settings, retention) in cases {
        assert_eq!(broker(settings).unwrap().topic_defaults().retention_ms, *retention, "{settings:?}");
    }
}

#[test]
fn describe_reports_the_value_its_source_and_all_synonyms() {
    let broker = broker(&[("log.retention.minutes", "3")]).unwrap();
    let inherited = described(&topic::describe(&BTreeMap::new(), &broker), "retention.ms");
    assert_eq!((inherited.value.as_deref(), inherited.source), (Some("180000"), Source::StaticBroker));
    assert!(!inherited.is_default());

    let set = described(&topic::describe(&map(&[("retention.ms", "7")]), &broker), "retention.ms");
    assert_eq!((set.value.as_deref(), set.source), (Some("7"), Source::TopicOverride));
    assert_eq!(set.value_type, ValueType::Long);
    let levels: Vec<_> =
        set.synonyms.iter().map(|s| (s.name, s.value.as_deref().unwrap(), s.source)).collect();
    assert_eq!(
        levels,
        [
            ("retention.ms", "7", Source::TopicOverride),
            ("log.retention.minutes", "3", Source::StaticBroker),
            ("log.retention.hours", "168", Source::Default),
        ]
    );

    let flush = described(&topic::describe(&BTreeMap::new(), &BrokerSettings::default()), "flush.messages");
    assert_eq!((flush.value.as_deref(), flush.source), (Some("1"), Source::Default));
    assert!(flush.documentation.contains("relaxed"));
}

#[test]
fn describe_reports_values_in_canonical_form() {
    let cases = [
        ("preallocate", "TRUE", "true"),
        ("retention.ms", "+5", "5"),
        ("min.cleanable.dirty.ratio", ".5", "0.5"),
        ("min.cleanable.dirty.ratio", "1", "1.0"),
        ("cleanup.policy", "compact, delete", "compact,delete"),
        ("compression.type", "lz4", "lz4"),
    ];
    for (name, typed, told) in cases {
        let set = described(&topic::describe(&map(&[(name, typed)]), &BrokerSettings::default()), name);
        assert_eq!(
            (set.value.as_deref(), set.synonyms[0].value.as_deref()),
            (Some(told), Some(told)),
            "{name}"
        );
    }
    for def in broker::defs().iter().copied().chain(topic::DEFS) {
        let default = def.default.unwrap_or_default();
        assert_eq!(def.kind.spelled(default), default, "{} differs from itself", def.name);
    }
}

#[test]
fn throttled_replicas_must_be_a_wildcard_or_partition_broker_pairs() {
    let name = "leader.replication.throttled.replicas";
    for value in ["*", "", "0:1", "0:1, 2:3"] {
        assert!(topic(&[(name, value)]).is_ok(), "{value:?}");
    }
    for value in ["0", "none", "0:a", "*,0:1", "0:1:2"] {
        assert!(topic(&[(name, value)]).is_err(), "{value:?} would limit nothing");
    }
}

#[test]
fn listen_address_accepts_a_bare_host_or_port() {
    let cases = [
        ("localhost", "PLAINTEXT://localhost:9092"),
        ("9093", "PLAINTEXT://127.0.0.1:9093"),
        (":9093", "PLAINTEXT://:9093"),
        ("[::1]", "PLAINTEXT://[::1]:9092"),
        ("10.0.0.1:", "PLAINTEXT://10.0.0.1:9092"),
    ];
    for (typed, listener) in cases {
        assert_eq!(broker(&[("listeners", typed)]).unwrap().listeners[0].to_string(), listener, "{typed}");
    }
    for bad in ["PLAINTEXT://localhost", "::1", "localhost:port"] {
        assert!(broker(&[("listeners", bad)]).is_err(), "{bad}");
    }
    for own in ["9644", "localhost:9644", "127.0.0.1:9644"] {
        assert_eq!(address(own), "127.0.0.1:9644".parse().ok(), "{own}");
    }
}

#[test]
fn alter_operations_apply_in_order_and_atomically() {
    let broker = BrokerSettings::default();
    let start = map(&[("retention.ms", "7"), ("segment.ms", "9")]);
    let ops = [
        ("retention.ms".to_owned(), AlterOp::Set(" 8 ".to_owned())),
        ("segment.ms".to_owned(), AlterOp::Delete),
        ("leader.replication.throttled.replicas".to_owned(), AlterOp::Append("0:1, 0:2".to_owned())),
        ("leader.replication.throttled.replicas".to_owned(), AlterOp::Append("0:2,1:1".to_owned())),
        ("leader.replication.throttled.replicas".to_owned(), AlterOp::Subtract("0:1".to_owned())),
    ];
    let altered = topic::alter(&start, &ops, &broker).unwrap();
    assert_eq!(altered, map(&[("retention.ms", "8"), ("leader.replication.throttled.replicas", "0:2,1:1")]));

    let refused: &[(&str, AlterOp, &str)] = &[
        ("retention.ms", AlterOp::Append("1".into()), "only a list"),
        ("retention.mx", AlterOp::Append("1".into()), "did you mean"),
        ("cleanup.policy", AlterOp::Append("erase".into()), "a list of delete, compact"),
    ];
    for (name, op, reason) in refused {
        let error = topic::alter(&start, &[(name.to_string(), op.clone())], &broker).unwrap_err();
        assert!(error.reason.contains(reason), "{error}");
    }
}

#[test]
fn overlong_list_operand_is_rejected_before_it_is_applied() {
    let name = "leader.replication.throttled.replicas";
    let start = map(&[(name, "0:1,0:2")]);
    // Both operations would produce a short list, so only the length check of the operand can reject them.
    let words = "0:1,".repeat(VALUE_BYTES_MAX);
    for op in [AlterOp::Append(words.clone()), AlterOp::Subtract(words)] {
        let error = topic::alter(&start, &[(name.to_owned(), op)], &BrokerSettings::default()).unwrap_err();
        assert!(error.reason.contains("more than") && error.value.len() < 100, "{error}");
    }
}

#[test]
fn invalid_topic_default_is_reported_under_the_broker_setting_name() {
    let error = broker(&[("log.segment.bytes", "4096")]).unwrap_err();
    assert_eq!(error.name, "log.segment.bytes");
    let error = broker(&[("compression.type", "brotli")]).unwrap_err();
    assert_eq!(error.name, "compression.type");
}

#[test]
fn topic_compression_overrides_the_broker_default() {
    let stored = |set: &[(&str, &str)]| topic(set).unwrap().compression.map(|c| (c.codec, c.level));
    assert_eq!(stored(&[]), None);
    assert_eq!(stored(&[("compression.type", "uncompressed")]), Some((Codec::None, -1)));
    assert_eq!(stored(&[("compression.type", "zstd")]), Some((Codec::Zstd, 3)));
    let gzip =
        [("compression.type", "gzip"), ("compression.gzip.level", "9"), ("compression.zstd.level", "7")];
    assert_eq!(stored(&gzip), Some((Codec::Gzip, 9)));
    let broker = broker(&[("compression.type", "zstd"), ("compression.zstd.level", "-5")]).unwrap();
    assert_eq!(broker.topic_defaults().compression, Some(Compression { codec: Codec::Zstd, level: -5 }));
    let own = topic::parse(&map(&[("compression.type", "producer")]), &broker).unwrap();
    assert_eq!(own.compression, None);
}

#[test]
fn higher_precedence_origin_wins_and_all_origins_are_described() {
    let layer = |origin, value: &str| Layer { origin, values: map(&[("num.partitions", value)]) };
    let settings = BrokerSettings::parse(&[
        layer(Origin::Flag, "9"),
        layer(Origin::File, "2"),
        layer(Origin::Env, "4"),
        layer(Origin::Set, "3"),
    ])
    .unwrap();
    assert_eq!(settings.num_partitions, 9);
    let told = described(&settings.describe(), "num.partitions");
    assert_eq!((told.value.as_deref(), told.source, told.read_only), (Some("9"), Source::StaticBroker, true));
    assert_eq!(told.synonyms.len(), 5, "four layers and the default");
    assert!(described(&settings.describe(), "node.id").is_default());
}

#[test]
fn dynamic_settings_override_static_ones_until_removed() {
    let start = broker(&[("log.retention.ms", "10")]).unwrap();
    let altered =
        start.alter(&BTreeMap::new(), &[("log.retention.ms".into(), AlterOp::Set("20".into()))]).unwrap();
    let now = start.with_dynamic(&map(&[("log.retention.ms", "15")]), &altered).unwrap();
    assert_eq!(now.topic_defaults().retention_ms, Some(20));
    let retention = described(&topic::describe(&BTreeMap::new(), &now), "retention.ms");
    assert_eq!(retention.source, Source::DynamicBroker);
    assert_eq!(now.with_dynamic(&BTreeMap::new(), &BTreeMap::new()).unwrap(), start);

    let fixed = start.alter(&BTreeMap::new(), &[("node.id".into(), AlterOp::Set("2".into()))]).unwrap_err();
    assert!(fixed.reason.contains("read-only"), "{fixed}");
}

#[test]
fn listeners_are_parsed_and_advertised_with_the_port_that_was_bound() {
    let settings = broker(&[
        ("listeners", "PLAINTEXT://127.0.0.1:0, inside://0.0.0.0:9093,V6://[::1]:9094"),
        ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,INSIDE:PLAINTEXT,V6:PLAINTEXT"),
        ("advertised.listeners", "INSIDE://broker-1.example:0"),
    ])
    .unwrap();
    let names: Vec<String> = settings.advertise(&[4000, 9093, 9094]).iter().map(|l| l.to_string()).collect();
    assert_eq!(names, ["PLAINTEXT://127.0.0.1:4000", "INSIDE://broker-1.example:9093", "V6://[::1]:9094"]);
    let bare = broker(&[("listeners", "127.0.0.1:9000")]).unwrap();
    assert_eq!(bare.listeners[0].to_string(), "PLAINTEXT://127.0.0.1:9000");
}

#[test]
fn the_documentation_page_lists_each_setting() {
    let page = docs::page();
    let (tables, ignored) = page.split_once("\n## Ignored settings\n").unwrap();
    for def in topic::DEFS.iter().chain(group_overrides::DEFS).chain(broker::defs().iter().copied()) {
        match def.support {
            Support::Works => assert!(tables.contains(&format!("\n| `{}` |", def.name)), "{}", def.name),
            _ => assert!(ignored.contains(&format!("`{}`", def.name)), "{}", def.name),
        }
    }
}

#[test]
fn invalid_stored_topic_override_is_skipped_and_the_others_apply() {
    let lag = broker(&[("log.cleaner.max.compaction.lag.ms", "50")]).unwrap();
    let set = map(&[
        ("retention.ms", "86400000000"),
        ("min.compaction.lag.ms", "100"),
        ("gone.in.this.version", "1"),
        ("segment.bytes", "7"),
    ]);
    let (settings, ignored) = topic::stored(&set, &lag);
    assert_eq!(settings.retention_ms, Some(86_400_000_000), "or a thousand days of records were deleted");
    assert_eq!(settings.segment_bytes, TopicSettings::default().segment_bytes);
    let names: Vec<&str> = ignored.iter().map(|e| e.name.as_str()).collect();
    assert_eq!(names, ["gone.in.this.version", "segment.bytes", "min.compaction.lag.ms"]);
    let (settings, ignored) =
        topic::stored(&map(&[("retention.ms", "for ever"), ("retention.bytes", "1")]), &lag);
    assert_eq!((settings.retention_ms, settings.retention_bytes, ignored.len()), (None, Some(1), 1));
    let (settings, ignored) =
        topic::stored(&map(&[("max.compaction.lag.ms", "0")]), &BrokerSettings::default());
    assert_eq!((settings, ignored.len()), (TopicSettings::default(), 1));
    assert_eq!(topic::stored(&map(&[("retention.ms", "9")]), &lag).1, []);
}

#[test]
fn invalid_stored_broker_setting_is_skipped_and_the_others_apply() {
    let start = BrokerSettings::default();
    let all = map(&[
        ("log.retention.ms", "86400000000"),
        ("group.consumer.heartbeat.interval.ms", "16000"),
        ("gone.in.this.version", "1"),
    ]);
    let this = map(&[("group.consumer.max.heartbeat.interval.ms", "20000"), ("num.partitions", "many")]);
    let (settings, ignored) = start.with_stored(&all, &this);
    assert_eq!(settings.topic_defaults().retention_ms, Some(86_400_000_000));
    assert_eq!(settings.groups.consumer.heartbeat, Duration::from_secs(16), "by a maximum that comes later");
    let names: Vec<&str> = ignored.iter().map(|e| e.name.as_str()).collect();
    assert_eq!(names, ["num.partitions"], "and what is unknown was never in force");
    assert_eq!(start.with_stored(&map(&[]), &map(&[])), (start.clone(), Vec::new()));
}

#[test]
fn deleting_an_unknown_setting_succeeds_along_with_other_changes() {
    let start = BrokerSettings::default();
    let ops = |kept: &str| {
        let unset = ["a.setting.of.tomorrow", "ringlog.durability", "node.id"];
        let unset = unset.into_iter().map(|name| (name.to_owned(), AlterOp::Delete));
        unset.chain([(kept.to_owned(), AlterOp::Set("60000".to_owned()))]).collect::<Vec<_>>()
    };
    let nothing = BTreeMap::new();
    let topics = topic::alter(&nothing, &ops("retention.ms"), &start).unwrap();
    assert_eq!(topics, map(&[("retention.ms", "60000")]));
    let brokers = start.alter(&nothing, &ops("log.retention.ms")).unwrap();
    assert_eq!(brokers, map(&[("log.retention.ms", "60000")]));
    let groups = group_overrides::alter(&nothing, &ops("consumer.session.timeout.ms"), &start).unwrap();
    assert_eq!(groups, map(&[("consumer.session.timeout.ms", "60000")]));
}

#[test]
fn invalid_stored_override_does_not_block_altering_other_settings() {
    let start = BrokerSettings::default();
    let set = |name: &str| [(name.to_owned(), AlterOp::Set("5".to_owned()))];
    let old = map(&[("gone.in.this.version", "1"), ("segment.bytes", "7")]);
    let altered = topic::alter(&old, &set("retention.ms"), &start).unwrap();
    assert_eq!((altered.len(), altered["retention.ms"].as_str()), (3, "5"));
    let old = map(&[("gone.in.this.version", "1"), ("log.segment.bytes", "7")]);
    assert_eq!(start.alter(&old, &set("log.retention.ms")).unwrap().len(), 3);
}

#[test]
fn unknown_dynamic_settings_are_stored_but_likely_typos_are_rejected() {
    let start = BrokerSettings::default();
    let set = |name: &str| [(name.to_owned(), AlterOp::Set("secret".to_owned()))];
    let altered = start.alter(&BTreeMap::new(), &set("a.setting.of.tomorrow")).unwrap();
    let now = start.with_dynamic(&BTreeMap::new(), &altered).unwrap();
    let told = described(&now.describe(), "a.setting.of.tomorrow");
    assert_eq!((told.value, told.sensitive, told.source), (None, true, Source::DynamicBroker));
    let slip = start.alter(&altered, &set("log.retention.mss")).unwrap_err();
    assert!(slip.reason.contains("did you mean log.retention.ms?"), "{slip}");
    let full: BTreeMap<String, String> =
        (0..1000).map(|n| (format!("plug.in.{n}.x"), "1".to_owned())).collect();
    assert!(
        start
            .alter(&full, &set("a.setting.of.tomorrow"))
            .unwrap_err()
            .reason
            .contains("stored unknown settings")
    );
}

#[test]
fn a_stored_value_of_a_removed_setting_is_kept_without_effect() {
    let stored = map(&[("memory.removed_setting", "false"), ("num.partitions", "4")]);
    let (settings, skipped) = BrokerSettings::default().with_stored(&stored, &stored);

    assert!(skipped.is_empty(), "{skipped:?}");
    assert_eq!(settings.given("memory.removed_setting"), None);
    assert_eq!(settings.given("num.partitions").unwrap().value, "4");
}

#[test]
fn legacy_aliases_apply_unless_the_current_name_is_set() {
    let settings = broker(&[("broker.id", "7"), ("log.dir", "/older")]).unwrap();
    assert_eq!((settings.node_id.0, settings.log_dirs[0].as_str()), (7, "/older"));
    let told = described(&settings.describe(), "broker.id");
    assert_eq!((told.value.as_deref(), told.source), (Some("7"), Source::StaticBroker));
    let both = [("broker.id", "7"), ("node.id", "8"), ("log.dir", "/older"), ("log.dirs", "/newer")];
    let settings = broker(&both).unwrap();
    assert_eq!((settings.node_id.0, settings.log_dirs[0].as_str()), (8, "/newer"));
    assert_eq!(broker(&[("broker.id", "-1")]).unwrap().node_id.0, 1);
}

#[test]
fn controller_listeners_are_excluded_and_an_empty_host_is_accepted() {
    let settings = broker(&[
        ("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093"),
        ("advertised.listeners", "PLAINTEXT://:9092,CONTROLLER://localhost:9093"),
        ("controller.listener.names", "CONTROLLER"),
        ("listener.security.protocol.map", "CONTROLLER:SSL,PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL"),
    ])
    .unwrap();
    let names: Vec<String> = settings.listeners.iter().map(ToString::to_string).collect();
    assert_eq!(names, ["PLAINTEXT://:9092"]);
    assert_eq!(settings.advertised, settings.listeners, "whoever starts it fills the host name in");
}

#[test]
fn inter_broker_settings_are_parsed_and_need_a_secret_beyond_loopback() {
    const VOTERS: (&str, &str) = ("controller.quorum.voters", "1@one:9094, 2@[::1]:9095");
    let joined = broker(&[VOTERS, ("interbroker.listen", "9094")]).unwrap();
    assert_eq!(joined.without_effect(), Vec::<&str>::new());
    let peers = joined.peers.unwrap();
    assert_eq!(peers.listen.address(), "127.0.0.1:9094");
    let told: Vec<String> = peers.voters.iter().map(|(node, at)| format!("{}@{at}", node.0)).collect();
    assert_eq!(told, ["1@one:9094", "2@[::1]:9095"]);
    const SERVERS: (&str, &str) = ("controller.quorum.bootstrap.servers", "one:9094");
    let joins = broker(&[SERVERS, ("interbroker.listen", "9094")]).unwrap();
    assert_eq!((joins.without_effect().len(), joins.peers.unwrap().bootstrap[0].port), (0, 9094));
    let secret = ("interbroker.secret", "0123456789abcdef");
    assert!(broker(&[("interbroker.listen", "0.0.0.0:9094"), secret]).is_ok());
    for (values, said) in [
        (&[("interbroker.listen", "0.0.0.0:9094")][..], "interbroker.secret"),
        (&[("interbroker.secret", "short")], "at least 16"),
        (&[("interbroker.listen", "one")], "HOST:PORT"),
        (&[("interbroker.listen", "9094"), ("controller.quorum.voters", "one:9094")], "ID@HOST:PORT"),
        (&[("interbroker.listen", "9094"), ("controller.quorum.voters", "1@a:1,1@b:1")], "listed twice"),
        (&[("interbroker.listen", "9094"), ("controller.quorum.bootstrap.servers", "one")], "HOST:PORT"),
    ] {
        let error = broker(values).unwrap_err().to_string();
        assert!(error.contains(said) && !error.contains("short"), "{error}");
    }
}
