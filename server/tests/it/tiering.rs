//! Tests tiered storage over the wire, with a directory as the object store.

use std::fs;
use std::path::{Path, PathBuf};

use crate::harness::{Broker, Client, Want, batch, batch_at, directory, until, values};
use tempfile::TempDir;
use wire::describe_configs::{RESOURCE_BROKER, RESOURCE_TOPIC};
use wire::list_offsets::{EARLIEST, EARLIEST_LOCAL, LATEST, LATEST_TIERED};
use wire::{ErrorCode, Message, Reader, describe_configs, incremental_alter_configs as alter};

const TOPIC: &str = "history";
const ENABLE: (&str, &str) = ("remote.storage.enable", "true");
const ACCESS_KEY: &str = "tiering.access_key_id=test";
const SECRET: &str = "a-secret-that-no-client-may-see";

/// Topic settings with which every segment but the active one leaves the disk.
const TIERED: [(&str, &str); 4] =
    [ENABLE, ("segment.bytes", "1048576"), ("local.retention.bytes", "1"), ("retention.ms", "-1")];

/// Two records fit in a segment, so [`fill`] closes three segments and leaves one record in the active one.
const RECORD_BYTES: usize = 400_000;
const RECORDS: i64 = 7;
const LOCAL_START: i64 = 6;

/// Starts a broker with an empty object store. The store comes first, so that it is dropped after the broker.
fn start() -> (TempDir, Broker) {
    let store = directory();
    let broker = Broker::start(&[
        &format!("tiering.url=file://{}", store.path().display()),
        // A directory needs neither an endpoint nor keys. No test may fall back on the machine's credentials.
        "tiering.endpoint=http://127.0.0.1:1",
        ACCESS_KEY,
        &format!("tiering.secret_access_key={SECRET}"),
        "tiering.delete_delay_ms=1000",
        "remote.log.manager.task.interval.ms=20",
    ]);
    (store, broker)
}

/// Creates the topic and waits until its closed segments are only in the store. Each timestamp is 1,000 + the offset.
fn fill(client: &mut Client) -> Vec<(i64, Vec<u8>)> {
    assert_eq!(client.create_topic(TOPIC, 1, &TIERED), ErrorCode::None);
    let records: Vec<_> = (0..RECORDS).map(|offset| (offset, vec![offset as u8; RECORD_BYTES])).collect();
    for (offset, value) in &records {
        assert_eq!(
            client.produce(TOPIC, 0, -1, &batch_at(1_000 + offset, &[value])),
            (ErrorCode::None, *offset)
        );
    }
    until("local retention", || client.list_offset(TOPIC, 0, EARLIEST_LOCAL).offset == LOCAL_START);
    records
}

/// Reads from offset 0. A response is empty while the broker loads the records from the store.
fn read_all(client: &mut Client) -> Result<Vec<(i64, Vec<u8>)>, ErrorCode> {
    let (mut records, mut error) = (Vec::new(), ErrorCode::None);
    until("the end of the log", || {
        let (code, end, bytes) =
            client.fetch(TOPIC, 0, records.len() as i64, Want { max_wait_ms: 500, ..Want::default() });
        records.extend(values(&bytes));
        error = code;
        error != ErrorCode::None || records.len() as i64 >= end
    });
    if error == ErrorCode::None { Ok(records) } else { Err(error) }
}

/// The files with records below `directory`, in offset order.
fn objects(directory: &Path) -> Vec<PathBuf> {
    // The broker may remove a directory at any time.
    let paths = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    let is_object = |path: &Path| path.extension().is_some_and(|extension| extension == "seg");
    let mut found: Vec<_> =
        paths.flat_map(|path| if is_object(&path) { vec![path] } else { objects(&path) }).collect();
    found.sort();
    found
}

fn set(client: &mut Client, configs: &[(&str, &str)]) -> (ErrorCode, String) {
    let configs = configs.iter().map(|&(name, value)| alter::AlterableConfig {
        name,
        config_operation: alter::OPERATION_SET,
        value: Some(value),
    });
    let resource =
        alter::Resource { resource_type: RESOURCE_TOPIC, resource_name: TOPIC, configs: configs.collect() };
    let body = client.call(1, &alter::Request { resources: vec![resource], validate_only: false });
    let response = alter::Response::decode(1, &mut Reader::new(&body)).unwrap().responses.remove(0);
    (response.error_code, response.error_message.unwrap_or_default().into_owned())
}

#[test]
fn records_are_read_from_the_store_after_a_restart_and_deleted_with_their_topic() {
    let (store, mut broker) = start();
    let records = fill(&mut broker.client());
    broker.restart();
    let mut client = broker.client();
    let offsets = [EARLIEST, LATEST_TIERED, EARLIEST_LOCAL, LATEST, 1_003]
        .map(|timestamp| client.list_offset(TOPIC, 0, timestamp).offset);
    assert_eq!(offsets, [0, LOCAL_START - 1, LOCAL_START, RECORDS, 3]);
    assert!(read_all(&mut client).unwrap() == records);

    assert!(!objects(store.path()).is_empty());
    assert_eq!(client.delete_topic(TOPIC), ErrorCode::None);
    until("the deletion of the objects", || objects(store.path()).is_empty());
}

#[test]
fn a_truncated_or_missing_object_fails_the_fetch_until_it_is_restored() {
    let (store, mut broker) = start();
    let records = fill(&mut broker.client());
    let object = objects(store.path()).remove(0);
    let intact = fs::read(&object).unwrap();

    fs::write(&object, &intact[..intact.len() / 2]).unwrap();
    broker.restart();
    assert_eq!(read_all(&mut broker.client()).err(), Some(ErrorCode::KafkaStorageError));

    fs::remove_file(&object).unwrap();
    broker.restart();
    let mut client = broker.client();
    assert_eq!(read_all(&mut client).err(), Some(ErrorCode::KafkaStorageError));
    assert_eq!(client.produce(TOPIC, 0, -1, &batch(&[b"new"])), (ErrorCode::None, RECORDS));

    fs::write(&object, &intact).unwrap();
    until("the restored object is read", || {
        read_all(&mut client).is_ok_and(|read| read.starts_with(&records))
    });
}

#[test]
fn describe_configs_withholds_the_secret_key() {
    let (_store, broker) = start();
    let resource = describe_configs::Resource {
        resource_type: RESOURCE_BROKER,
        resource_name: "1",
        configuration_keys: None,
    };
    let request = describe_configs::Request {
        resources: vec![resource],
        include_synonyms: true,
        include_documentation: true,
    };
    let body = broker.client().call(4, &request);
    assert!(!String::from_utf8_lossy(&body).contains(SECRET));
    let response = describe_configs::Response::decode(4, &mut Reader::new(&body)).unwrap();
    let config = |name: &str| response.results[0].configs.iter().find(|config| config.name == name).unwrap();
    let secret = config("tiering.secret_access_key");
    assert!(secret.is_sensitive && secret.value.is_none());
    assert!(config("tiering.url").value.as_ref().is_some_and(|url| url.starts_with("file:///")));
}

#[test]
fn kafkas_invalid_combinations_are_rejected_on_creation_and_alteration() {
    let (_store, broker) = start();
    let mut client = broker.client();
    assert_eq!(client.create_topic(TOPIC, 1, &[ENABLE]), ErrorCode::None);
    let cases: [(&[(&str, &str)], &str); 6] = [
        (&[("cleanup.policy", "compact")], "cleanup.policy"),
        (&[("cleanup.policy", "delete,compact")], "cleanup.policy"),
        (&[("retention.ms", "1000"), ("local.retention.ms", "1001")], "local.retention.ms"),
        (&[("retention.ms", "1000"), ("local.retention.ms", "-1")], "local.retention.ms"),
        (&[("retention.bytes", "1000"), ("local.retention.bytes", "1001")], "local.retention.bytes"),
        (&[("remote.log.copy.disable", "true"), ("local.retention.ms", "1000")], "remote.log.copy.disable"),
    ];
    for (configs, named) in cases {
        let (error, message) = set(&mut client, configs);
        assert!(
            error == ErrorCode::InvalidConfig && message.contains(named),
            "{configs:?}: {error:?} {message}"
        );
        let created = client.create_topic("new", 1, &[&[ENABLE], configs].concat());
        assert_eq!(created, ErrorCode::InvalidConfig, "{configs:?}");
    }

    let disable = ("remote.storage.enable", "false");
    let (error, message) = set(&mut client, &[disable]);
    assert!(
        error == ErrorCode::InvalidConfig && message.contains("remote.log.delete.on.disable"),
        "{message}"
    );
    assert_eq!(set(&mut client, &[disable, ("remote.log.delete.on.disable", "true")]).0, ErrorCode::None);
}

#[test]
fn a_broker_without_a_store_refuses_tiered_topics_and_names_the_setting() {
    let (_broker, mut client) = Broker::with_topic(&["remote.log.storage.system.enable=true"], TOPIC, 1);
    assert_eq!(client.create_topic("new", 1, &[ENABLE]), ErrorCode::InvalidConfig);
    let (error, message) = set(&mut client, &[ENABLE]);
    assert!(error == ErrorCode::InvalidConfig && message.contains("tiering.url"), "{message}");
}
