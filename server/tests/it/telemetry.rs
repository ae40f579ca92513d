//! Client telemetry, from creating a subscription to the scrape.

use wire::describe_configs::RESOURCE_CLIENT_METRICS;
use wire::{
    ApiKey, ErrorCode, Message, Reader, alter_configs, api_versions, get_telemetry_subscriptions,
    list_config_resources, push_telemetry,
};

use crate::harness::{Broker, Client, samples};

/// A `MetricsData` message with the integer gauge `a.b` at 7.
const PAYLOAD: &[u8] = b"\x0a\x16\x12\x14\x12\x12\x0a\x03a.b\x2a\x0b\x0a\x09\x31\x07\0\0\0\0\0\0\0";

fn decode<'a, M: Message<'a>>(version: i16, bytes: &'a [u8]) -> M {
    M::decode(version, &mut Reader::new(bytes)).unwrap()
}

fn subscribe(client: &mut Client, names: &[&str], settings: &[(&str, &str)]) -> Vec<ErrorCode> {
    let resources = names.iter().map(|resource_name| alter_configs::Resource {
        resource_type: RESOURCE_CLIENT_METRICS,
        resource_name,
        configs: settings
            .iter()
            .map(|&(name, value)| alter_configs::Config { name, value: Some(value) })
            .collect(),
    });
    let bytes =
        client.call(2, &alter_configs::Request { resources: resources.collect(), validate_only: false });
    decode::<alter_configs::Response<'_>>(2, &bytes).responses.iter().map(|r| r.error_code).collect()
}

fn is_advertised(client: &mut Client) -> bool {
    let request = api_versions::Request {
        client_software_name: "library".into(),
        client_software_version: "1.0".into(),
        ..Default::default()
    };
    let bytes = client.call(3, &request);
    let response: api_versions::Response<'_> = decode(3, &bytes);
    response.api_keys.iter().any(|api| api.api_key == ApiKey::PushTelemetry.code())
}

#[test]
fn a_subscription_survives_a_restart_and_exports_pushed_metrics() {
    let mut broker = Broker::start(&["admin.listen=127.0.0.1:0", "telemetry.max.bytes=40"]);
    assert!(!is_advertised(&mut broker.client()));
    let settings = [("metrics", "a."), ("match", "client_software_name=lib.*")];
    assert_eq!(subscribe(&mut broker.client(), &["s"], &settings), [ErrorCode::None]);
    broker.restart();

    let mut client = broker.client();
    assert!(is_advertised(&mut client));
    let bytes = client.call(0, &get_telemetry_subscriptions::Request::default());
    let subscription: get_telemetry_subscriptions::Response<'_> = decode(0, &bytes);
    assert_eq!(subscription.requested_metrics, ["a."]);
    let push = |client: &mut Client, metrics: &[u8], terminating| {
        let request = push_telemetry::Request {
            client_instance_id: subscription.client_instance_id,
            subscription_id: subscription.subscription_id,
            terminating,
            metrics,
            ..Default::default()
        };
        decode::<push_telemetry::Response>(0, &client.call(0, &request)).error_code
    };
    assert_eq!(push(&mut client, &PAYLOAD.repeat(2), false), ErrorCode::TelemetryTooLarge);
    assert_eq!(push(&mut client, PAYLOAD, true), ErrorCode::None, "the last push is not throttled");
    let page = broker.metrics();
    assert_eq!(samples(&page, "kafka_client_a_b"), [7.0]);
    assert_eq!(samples(&page, "ringlog_telemetry_pushes_rejected_total"), [1.0]);

    assert_eq!(subscribe(&mut client, &["s"], &[]), [ErrorCode::None]);
    assert_eq!(push(&mut client, PAYLOAD, false), ErrorCode::UnknownSubscriptionId);
    assert!(!is_advertised(&mut client));
}

#[test]
fn invalid_and_excess_subscriptions_are_rejected() {
    let broker = Broker::start(&[]);
    let mut client = broker.client();
    for (name, setting, code) in [
        ("", ("metrics", "*"), ErrorCode::InvalidRequest),
        ("s", ("metric", "*"), ErrorCode::InvalidRequest),
        ("s", ("interval.ms", "99"), ErrorCode::InvalidRequest),
        ("s", ("match", "user=alice"), ErrorCode::InvalidConfig),
        ("s", ("match", "client_id=("), ErrorCode::InvalidConfig),
    ] {
        assert_eq!(subscribe(&mut client, &[name], &[setting]), [code], "{setting:?}");
    }
    let names: Vec<String> = (0..257).map(|n| n.to_string()).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let codes = subscribe(&mut client, &names, &[("metrics", "*")]);
    assert_eq!(codes[255..], [ErrorCode::None, ErrorCode::PolicyViolation]);
    assert_eq!(subscribe(&mut client, &["0"], &[("metrics", "a")]), [ErrorCode::None]);
    let bytes = client.call(0, &list_config_resources::Request::default());
    assert_eq!(decode::<list_config_resources::Response<'_>>(0, &bytes).config_resources.len(), 256);
}
