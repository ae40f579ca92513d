//! Tests of subscriptions, pushes and their limits.

use std::sync::Arc;
use std::time::Duration;

use base::Instant;
use base::record::compress;
use metadata::NamedConfigs;
use uuid::Uuid;
use wire::ErrorCode;

use super::series::{ATTRIBUTES_MAX, INSTANCE_BYTES_MAX, TEXT_BYTES_MAX};
use super::store::{INSTANCES_MAX, SERIES_BYTES_MAX};
use super::{ACCEPTED_CODECS, ClientInstance, ClientSoftware, ClientTelemetry, Push};

fn nested(number: u8, content: &[u8]) -> Vec<u8> {
    let (mut out, mut len) = (vec![number << 3 | 2], content.len());
    while len >= 0x80 {
        out.push(len as u8 | 0x80);
        len >>= 7;
    }
    [&out[..], &[len as u8], content].concat()
}

fn point(attributes: &[(&str, &str)], value: f64) -> Vec<u8> {
    let mut out = [&[0x21][..], &value.to_le_bytes()].concat();
    for (key, value) in attributes {
        out.extend(nested(7, &[nested(1, key.as_bytes()), nested(2, &nested(1, value.as_bytes()))].concat()));
    }
    nested(1, &out)
}

fn metric(name: &str, data_field: u8, data: &[Vec<u8>]) -> Vec<u8> {
    let metric = [nested(1, name.as_bytes()), nested(data_field, &data.concat())].concat();
    nested(1, &nested(2, &nested(2, &metric)))
}

fn gauge(name: &str, value: f64) -> Vec<u8> {
    metric(name, 5, &[point(&[], value)])
}

struct Fixture {
    telemetry: ClientTelemetry,
    configs: Arc<NamedConfigs>,
    client: ClientInstance,
    now: Instant,
}

impl Fixture {
    fn new(metrics: &str) -> Fixture {
        let client = ClientInstance {
            id: Uuid::from_bytes(*b"2E78EA57052D436B"),
            client_id: "app".to_owned(),
            principal: "alice".to_owned(),
            software: Some(Arc::new(ClientSoftware::new("java", "4.4"))),
            peer: "127.0.0.1:5000".parse().unwrap(),
        };
        let mut fixture = Fixture {
            telemetry: ClientTelemetry::default(),
            configs: Arc::default(),
            client,
            now: Instant(0),
        };
        fixture.subscribe("first", metrics, "30000", "");
        fixture
    }

    fn subscribe(&mut self, name: &str, metrics: &str, interval: &str, conditions: &str) {
        let settings = [("metrics", metrics), ("interval.ms", interval), ("match", conditions)];
        let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned()));
        Arc::make_mut(&mut self.configs).insert(name.to_owned(), settings.into());
    }

    fn wait(&mut self, seconds: u64) {
        self.now = self.now.after(Duration::from_secs(seconds));
    }

    fn request(&self, payload: &[u8]) -> Push {
        Push {
            subscription_id: self.telemetry.subscription(&self.configs, &self.client).id,
            is_terminating: false,
            compression: 0,
            payload: Some(payload.to_vec()),
            bytes_max: 2 << 20,
            received_at: self.now,
        }
    }

    fn send(&self, push: &Push) -> ErrorCode {
        self.telemetry.push(&self.configs, &self.client, push)
    }

    fn push(&self, payload: &[u8]) -> ErrorCode {
        self.send(&self.request(payload))
    }

    /// The pushed series, without the common prefix and labels.
    fn lines(&self) -> Vec<String> {
        let snapshot = self.telemetry.snapshot(self.now);
        let all = snapshot.instances.iter().flat_map(|series| series.iter());
        let lines = all.filter(|series| &*series.name != "kafka_client_info").map(|series| {
            let common = r#"client_id="app",client_instance_id="MkU3OEVBNTcwNTJENDM2Qg""#;
            let labels = series.labels.strip_prefix(common).unwrap();
            format!("{}{labels} {}", series.name.strip_prefix("kafka_client_").unwrap(), series.value)
        });
        lines.collect()
    }
}

#[test]
fn matching_subscriptions_are_combined() {
    let mut f = Fixture::new("b.,a.x");
    let conditions = "client_instance_id=MkU3.*,client_id=app,client_software_name=java,\
        client_software_version=4.*,client_source_address=127.*,client_source_port=5000";
    f.subscribe("all selectors", "a.", "2000", conditions);
    f.subscribe("partial match", "*", "100", "client_id=ap");
    f.subscribe("one condition fails", "*", "100", "client_id=app,client_source_port=1");
    let combined = f.telemetry.subscription(&f.configs, &f.client);
    assert_eq!((combined.metrics.join(" ").as_str(), combined.interval_ms), ("a. b.", 2000));
    assert_eq!(ClientTelemetry::default().subscription(&f.configs, &f.client), combined, "on another broker");
    assert_eq!(f.push(&["a", "a.y", "b.z", "c"].map(|name| gauge(name, 1.0)).concat()), ErrorCode::None);
    assert_eq!(f.lines(), ["a_y 1", "b_z 1"]);

    let stale = f.request(&[]);
    f.subscribe("everything", "*", "5000", "");
    assert_eq!(f.telemetry.subscription(&f.configs, &f.client).metrics, ["*"]);
    assert_eq!(f.send(&stale), ErrorCode::UnknownSubscriptionId);
    assert_eq!(f.push(&[]), ErrorCode::None, "a new subscription restarts the interval");
}

#[test]
fn nothing_is_stored_without_a_subscription() {
    let f = Fixture::new("");
    assert_eq!(f.push(&gauge("a", 1.0)), ErrorCode::None);
    assert_eq!(f.push(&[0xff]), ErrorCode::None, "the payload is not decoded");
    assert!(f.telemetry.snapshot(f.now).instances.is_empty());
}

#[test]
fn only_the_first_terminating_push_bypasses_the_push_interval() {
    let f = Fixture::new("*");
    assert_eq!(f.push(&gauge("a", 1.0)), ErrorCode::None);
    assert_eq!(f.push(&gauge("a", 2.0)), ErrorCode::ThrottlingQuotaExceeded);
    assert_eq!(f.lines(), ["a 1"]);
    let last = Push { is_terminating: true, ..f.request(&gauge("a", 3.0)) };
    assert_eq!([f.send(&last), f.send(&last)], [ErrorCode::None, ErrorCode::InvalidRequest]);
    assert_eq!(f.lines(), ["a 3"]);
}

#[test]
fn a_rejected_payload_also_throttles_the_next_push() {
    let (mut f, malformed) = (Fixture::new("*"), [0xff]);
    for instances in [0, 1] {
        assert_eq!(f.push(&malformed), ErrorCode::InvalidRecord);
        f.wait(14);
        assert_eq!(f.push(&malformed), ErrorCode::ThrottlingQuotaExceeded);
        assert_eq!(f.telemetry.snapshot(f.now).instances.len(), instances);
        f.wait(1);
        assert_eq!(f.push(&gauge("a", 1.0)), ErrorCode::None);
        f.wait(15);
    }
    let last = Push { is_terminating: true, ..f.request(&malformed) };
    assert_eq!([f.send(&last), f.send(&last)], [ErrorCode::InvalidRecord, ErrorCode::InvalidRequest]);
}

#[test]
fn another_user_cannot_overwrite_a_clients_series_before_they_expire() {
    let mut f = Fixture::new("*");
    assert_eq!(f.push(&gauge("a", 1.0)), ErrorCode::None);
    f.wait(89);
    f.client.principal = "bob".to_owned();
    assert_eq!(f.push(&gauge("a", 2.0)), ErrorCode::InvalidRequest);
    assert_eq!(f.lines(), ["a 1"]);
    f.wait(1);
    assert!(f.lines().is_empty());
}

#[test]
fn the_size_limit_applies_after_decompression() {
    let payload = gauge("a", 1.0).repeat(1000);
    for (compression, codec) in ACCEPTED_CODECS {
        let (mut f, mut compressed) = (Fixture::new("*"), Vec::new());
        compress(codec, &payload, &mut compressed);
        let mut push = |compression, bytes_max| {
            f.wait(30);
            f.send(&Push { compression, bytes_max, ..f.request(&compressed) })
        };
        assert_eq!(push(compression, payload.len() - 1), ErrorCode::TelemetryTooLarge);
        assert_eq!(push(5, payload.len()), ErrorCode::UnsupportedCompressionType);
        assert_eq!(push(compression, payload.len()), ErrorCode::None);
        assert_eq!(f.lines(), ["a 1"]);
    }
}

#[test]
fn names_and_labels_are_valid_and_unique() {
    let f = Fixture::new("*");
    let labels = [("__name__", "x"), ("client.id", "forged"), ("job", "j"), ("topic", "a\"\\\n")];
    let payload = [
        metric("a 1\nb", 5, &[point(&labels, 1.0)]),
        metric("org.apache.kafka.sent", 7, &[point(&[], 2.0), vec![0x10, 2, 0x18, 1]]),
        gauge("twice.x", 3.0),
        metric("twice-x", 5, &[point(&[("empty", "")], 4.0)]),
        gauge("unknown", f64::NAN),
    ];
    assert_eq!(f.push(&payload.concat()), ErrorCode::None);
    let first = r#"a_1_b,exported___name__="x",exported_job="j",topic="a\"\\\n" 1"#;
    assert_eq!(f.lines(), [first, "sent_total 2", "twice_x 4"]);
}

#[test]
fn oversized_and_unsupported_series_are_dropped_and_counted() {
    let (f, long) = (Fixture::new("*"), "x".repeat(TEXT_BYTES_MAX + 1));
    let many: Vec<_> = (0..=ATTRIBUTES_MAX).map(|len| (&long[..=len], "v")).collect();
    let points =
        [point(&many, 1.0), point(&[("k", &long)], 2.0), point(&[(&long, "v")], 3.0), point(&[], 4.0)];
    let payload = [metric("a", 5, &points), gauge(&long, 5.0), metric("histogram", 9, &[])];
    assert_eq!(f.push(&payload.concat()), ErrorCode::None);
    assert_eq!(f.lines(), ["a 4"]);
    assert_eq!(f.telemetry.snapshot(f.now).dropped, 5);
}

#[test]
fn a_full_broker_rejects_new_instances_until_others_expire() {
    let points: Vec<_> = (0..4000).map(|n| point(&[("k", &format!("{n:250}"))], 1.0)).collect();
    let large = (metric("a", 5, &points), SERIES_BYTES_MAX / INSTANCE_BYTES_MAX - 1);
    for (payload, capacity) in [large, (Vec::new(), INSTANCES_MAX)] {
        let mut f = Fixture::new("*");
        let push_as = |f: &mut Fixture, instance: usize| {
            f.client.id = Uuid::from_u64_pair(1, instance as u64);
            f.push(&payload)
        };
        assert!((0..capacity).all(|instance| push_as(&mut f, instance) == ErrorCode::None));
        f.wait(30);
        assert_eq!(push_as(&mut f, capacity), ErrorCode::ThrottlingQuotaExceeded);
        assert_eq!(push_as(&mut f, 0), ErrorCode::None);
        f.wait(60);
        assert_eq!(push_as(&mut f, capacity), ErrorCode::None);
    }
}

#[test]
fn corrupt_payloads_are_rejected_without_losing_series() {
    let (mut f, payload) = (Fixture::new("*"), metric("a", 5, &[point(&[("k", "v")], 1.0)]));
    for len in 1..payload.len() {
        assert_eq!(f.push(&payload), ErrorCode::None);
        f.wait(30);
        assert_eq!(f.push(&payload[..len]), ErrorCode::InvalidRecord);
        f.wait(30);
        assert_eq!(f.lines(), [r#"a,k="v" 1"#]);
    }
    for (index, byte) in (0..payload.len()).flat_map(|index| (0..=u8::MAX).map(move |byte| (index, byte))) {
        let mut corrupt = payload.clone();
        corrupt[index] = byte;
        f.wait(30);
        assert!(matches!(f.push(&corrupt), ErrorCode::None | ErrorCode::InvalidRecord));
    }
}
