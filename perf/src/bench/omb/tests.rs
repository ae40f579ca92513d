//! Tests of the translation of workload and driver files.

use base::record::Codec;
use client::group::GroupProtocol;
use load::plan::{Acks, Pace, Plan};

use super::*;
use crate::bench::resolve::resolve_load;

fn file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/omb").join(name)
}

fn plan(omb: &Omb) -> Plan {
    let plan = resolve_load(&LoadOptions::default(), &omb.load_options, String::new()).plan;
    assert_eq!(plan.check(), Ok(()));
    plan
}

#[test]
fn backlog_workload_and_driver_are_read_unmodified() {
    let driver = file("driver-kafka/kafka-latency.yaml");
    let omb = read(&file("workloads/backlog.yaml"), Some(&driver), Some(1)).expect("OMB's files");
    let p = plan(&omb);
    assert!(matches!(p.pace, Pace::Open { records_per_s: 50_000.0, .. }), "{:?}", p.pace);
    assert_eq!((p.partitions, p.producers, p.consumers, p.groups), (16, 1, 1, 2));
    assert_eq!((p.preload_bytes, p.start_at), (100 << 30, StartAt::Start));
    assert_eq!((p.keys, p.key_spread), (10_000, KeySpread::RoundRobin));
    assert_eq!((p.acks, p.codec, p.batch_bytes, p.depth), (Acks::All, Codec::Lz4, 131_072, 3));
    assert_eq!((p.linger, p.warm_up), (Duration::from_millis(1), Duration::from_secs(60)));
    assert_eq!((p.fetch.max_bytes, p.fetch_sessions), (50 << 20, true));
    assert_eq!((p.fetch.partition_max_bytes, p.replication, p.duration.as_secs()), (10_485_760, 1, 300));
    let configs: Vec<String> = p.topic_configs.iter().map(|(n, v)| format!("{n}={v}")).collect();
    assert_eq!(configs, ["min.insync.replicas=1", "flush.messages=1", "flush.ms=0"]);
    assert!(omb.load_options.payload_file.is_some_and(|file| file.ends_with("payload-1Kb.data")));
    let notes = omb.notes.join("\n");
    for said in ["replicationFactor 3", "min.insync.replicas 2", "bootstrap.servers", "auto.offset.reset"] {
        assert!(notes.contains(said), "{said} in {notes}");
    }
    let foreign = read(&file("workloads/backlog.yaml"), Some(&driver), None).expect("OMB's files");
    assert_eq!(foreign.load_options.replication_factor, Some(3));
    assert!(foreign.load_options.topic_config.iter().any(|pair| pair.name == "min.insync.replicas"));
}

#[test]
fn windows_encodings_and_line_endings_are_accepted() {
    let source = std::fs::read_to_string(file("workloads/max-rate.yaml")).expect("a file");
    let plain = read(&file("workloads/max-rate.yaml"), None, Some(1)).expect("OMB's file").load_options;
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("max-rate.YAML");
    let windows = format!("\u{feff}{}", source.replace('\n', "\r\n"));
    let utf16 = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [windows.clone().into_bytes(), utf16] {
        std::fs::write(&path, bytes).expect("written");
        assert!(text::input::is_yaml(&path));
        let again = read(&path, None, Some(1)).expect("the same file").load_options;
        assert_eq!(format!("{again:?}"), format!("{plain:?}"));
    }
}

#[test]
fn a_max_rate_workload_is_a_closed_loop_that_keeps_its_topics_and_subscriptions() {
    let omb = read(&file("workloads/max-rate.yaml"), None, Some(1)).expect("OMB's file");
    let p = plan(&omb);
    assert_eq!((p.pace, p.partitions, p.producers, p.consumers), (Pace::Closed, 1, 10, 10));
    let groups = p.membership.expect("consumer groups");
    assert_eq!((p.topics, groups.per_topic, p.payload_pool), (10, true, Some(1000)));
    assert_eq!((groups.protocol, groups.commit_interval), (GroupProtocol::Classic, Duration::ZERO));
    let settings = resolve_load(&LoadOptions::default(), &omb.load_options, String::new()).settings;
    assert!(settings.iter().any(|setting| setting.name == "load.omb-revision"));
    assert_eq!(omb.load_options.random_share, Some(Fraction(0.5)));
    assert_eq!(omb.notes.len(), 1, "{:?}", omb.notes);
    assert!(read(&file("workloads/search.yaml"), None, Some(1)).expect("OMB's file").search);
}

#[test]
fn unsupported_settings_are_rejected_with_a_one_line_error() {
    let dir = tempfile::tempdir().expect("a directory");
    let (workload, driver) = (dir.path().join("w.yaml"), dir.path().join("d.yaml"));
    let base = std::fs::read_to_string(file("workloads/search.yaml")).expect("a file");
    let kafka = "driverClass: io.openmessaging.benchmark.driver.kafka.KafkaBenchmarkDriver\n";
    let refused = |more: &str, of_driver: &str| {
        std::fs::write(&workload, format!("{base}{more}")).expect("written");
        std::fs::write(&driver, of_driver).expect("written");
        let error = read(&workload, Some(&driver), Some(1)).expect_err("it cannot be honoured");
        let text = format!("{error:#}");
        assert!(!text.contains('\n'), "{text}");
        text
    };
    assert!(refused("partitonsPerTopic: 3\n", kafka).contains("did you mean partitionsPerTopic?"));
    assert!(refused("", "driverClass: io.x.PulsarBenchmarkDriver\n").contains("PulsarBenchmarkDriver"));
    let producer = |setting: &str| refused("", &format!("{kafka}producerConfig: |\n  {setting}\n"));
    assert!(producer("transactional.id=a").contains("--transactional"));
    assert!(producer("security.protocol=SASL_SSL").contains("--command-config"));
    assert!(producer("acks=two").contains("acks: expected all, 1 or 0"));
}

/// Returns the load plan that a driver file with this `class` and `body` gives on three brokers.
fn driver_plan(class: &str, body: &str) -> Plan {
    let driver = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&driver, format!("driverClass: io.driver.{class}BenchmarkDriver\n{body}"))
        .expect("written");
    plan(&read(&file("workloads/search.yaml"), Some(driver.path()), Some(3)).expect("a valid driver"))
}

#[test]
fn replication_and_producer_settings_follow_the_driver() {
    let p = driver_plan("Kafka", "replicationFactor: 2\ntopicConfig: min.insync.replicas=2");
    assert_eq!((p.replication, p.topic_configs[0].1.as_str(), p.idempotence), (2, "2", true));
    let p = driver_plan(
        "Redpanda",
        "replicationFactor: 5\ntopicConfig: |\n\nproducerConfig: |\n  acks=1\n  max.request.size=70000",
    );
    assert_eq!((p.replication, p.idempotence, p.request_bytes), (3, false, Some(70_000)));
    let p = driver_plan("tx.Redpanda", "requestsPerTransaction: 2");
    assert_eq!(p.transaction, Some(TransactionSize::Records(2)));
}

#[test]
fn consumer_groups_follow_the_driver() {
    for (class, properties, millis) in [
        ("Kafka", "auto.commit.interval.ms=70\n  enable.auto.commit=false", 0),
        ("Kafka", "auto.commit.interval.ms=70\n  enable.auto.commit=true", 70),
        ("Kafka", "enable.auto.commit=true", 5_000),
        ("Kafka", "offsetCommitLingerMs=30", 30),
        ("Redpanda", "enable.auto.commit=false", 5_000),
        ("swarm.Redpanda", "enable.auto.commit=false", 0),
    ] {
        let p = driver_plan(class, &format!("consumerConfig: |\n  group.protocol=CONSUMER\n  {properties}"));
        let groups = p.membership.expect("consumer groups");
        assert_eq!(groups.commit_interval.as_millis(), millis, "{class} {properties}");
        assert_eq!(groups.protocol, GroupProtocol::Consumer);
    }
}

/// Reads a test workload in which the YAML `lines` replace the default lines with the same keys.
fn workload(lines: &str) -> anyhow::Result<Omb> {
    let defaults = std::fs::read_to_string(file("workloads/search.yaml")).unwrap();
    let kept = defaults.lines().filter(|line| !lines.contains(line.split(':').next().unwrap()));
    let path = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&path, format!("{lines}\n{}", kept.collect::<Vec<_>>().join("\n"))).unwrap();
    read(path.path(), None, Some(1))
}

#[test]
fn records_are_paced_evenly_and_numbers_may_be_quoted() {
    let p = plan(&workload("producerRate: \"70\"\nmessageSize: '200'").unwrap());
    assert_eq!((p.pace, p.sizes.max), (Pace::Open { records_per_s: 70.0, arrivals: Arrivals::Fixed }, 200));
}

#[test]
fn errors_name_the_invalid_key_and_its_location() {
    for (lines, key, place) in [
        ("name: a\nmessageSize: 1KB", "messageSize: ", "line 2"),
        ("producerRateList:\n- [0, 5]\n- [1, -5]", "producerRateList: ", "line 3"),
        ("name: a\ntopix: 1", "topix", "line 2"),
        ("# testDurationMinutes", "testDurationMinutes", "is missing"),
        ("producerRateList: [[0, 5], [1, 2, 3]]", "producerRateList: ", "[1, 2, 3]"),
        ("partitionsPerTopicList: [1, 2]", "partitionsPerTopicList", "one entry per topic"),
        ("producerRateList: []", "producerRateList: ", "1 to 100"),
        ("messageSizeDistribution: {9-1: 1}", "messageSizeDistribution: ", "9-1"),
        ("messageSizeDistribution: {1-9: 0}", "messageSizeDistribution: ", "weight above 0"),
    ] {
        let error = format!("{:#}", workload(lines).unwrap_err());
        assert!(error.contains(key) && error.contains(place) && !error.contains('\n'), "{error}");
    }
}

#[test]
fn a_size_distribution_sends_the_midpoint_of_each_range() {
    let omb = workload("messageSizeDistribution: {0-10: 2, 1KB-3kb: 1, 200-400B: 9, 1MB-2MB: 0}").unwrap();
    let classes: Vec<_> =
        plan(&omb).size_weights.iter().map(|class| (class.sizes.max, class.weight)).collect();
    assert_eq!(classes, [(24, 2.0), (300, 9.0), (2_048, 1.0)]);
    assert!(omb.notes[0].contains("raised to 24 bytes"));
}

#[test]
fn a_rate_list_ramps_between_its_entries() {
    let stages = |list: &str| -> Vec<(f64, u64)> {
        let stages = plan(&workload(&format!("producerRateList: {list}")).unwrap()).stages;
        stages.iter().map(|stage| (stage.records_per_s, stage.length.as_secs() / 60)).collect()
    };
    let relative = stages("[[25, 200], [5, 100]]");
    assert_eq!(relative[..2], [(100.0, 5), (105.0, 2)]);
    assert_eq!(relative[10..], [(195.0, 2), (200.0, 1_415)]);
    let daily = stages("[[4, 0, 0], [4, 30, 100]]");
    assert_eq!((daily[0], daily[19], daily.len()), ((5.0, 3), (5.0, 141), 20));
}

#[test]
fn topics_may_differ_in_partitions_and_producers() {
    let omb = workload("topics: 2\npartitionsPerTopicList: [1, 4]\nproducersPerTopicList: [3, 1]").unwrap();
    let profiles = plan(&omb).profiles.unwrap();
    let [a, b] = profiles.topics() else { panic!("expected two topics") };
    assert_eq!(
        (a.partitions, b.partitions, a.producers, b.producers, a.weight / b.weight),
        (1, 4, 3, 1, 3.0)
    );
}
