//! Tests the security, quota and transaction APIs on a broker that uses none of these features. The responses must
//! match Kafka's, so that Kafka's tools and consoles work.

use std::borrow::Cow;

use crate::harness::{Broker, Client};
use crate::semantics::member::{TestGroupMember, broker, ready};
use wire::{
    ErrorCode, Message, Reader, alter_client_quotas, alter_user_scram_credentials, consumer_group_describe,
    consumer_group_heartbeat, create_acls, delete_acls, describe_acls, describe_client_quotas,
    describe_cluster, describe_delegation_token, describe_groups, describe_topic_partitions,
    describe_transactions, describe_user_scram_credentials, list_transactions, metadata, update_features,
};

/// The bitmasks of all operations on a topic, a group and the cluster, as reported by Kafka 4.4.
const OF_TOPIC: i32 = 0xdf8;
const OF_GROUP: i32 = 0xd48;
const OF_CLUSTER: i32 = 0x1fa0;
const NOT_ASKED: i32 = i32::MIN;

#[test]
fn update_features_rejects_an_unsupported_feature() {
    let broker = Broker::start(&[]);
    let mut client = broker.client();
    let update = update_features::FeatureUpdate {
        feature: "group.version",
        max_version_level: 1,
        ..Default::default()
    };
    for version in 0..=2 {
        let request =
            update_features::Request { feature_updates: vec![update.clone()], ..Default::default() };
        let body = client.call(version, &request);
        let response = update_features::Response::decode(version, &mut Reader::new(&body)).unwrap();
        assert_eq!(response.error_code, ErrorCode::InvalidUpdateVersion);
        assert!(response.error_message.unwrap().contains("group.version"));
        assert_eq!(response.results.len(), usize::from(version < 2), "newer ones have one error for all");
    }
}

#[test]
fn acl_requests_return_security_disabled() {
    let broker = Broker::start(&[]);
    let mut client = broker.client();
    for version in 1..=3 {
        let body = client.call(version, &describe_acls::Request { operation: 1, ..Default::default() });
        let response = describe_acls::Response::decode(version, &mut Reader::new(&body)).unwrap();
        assert_eq!((response.error_code, response.resources.len()), (ErrorCode::SecurityDisabled, 0));
        assert!(response.error_message.unwrap().contains("No Authorizer"));

        let creation = create_acls::Creation {
            resource_name: "t",
            principal: "User:a",
            host: "*",
            ..Default::default()
        };
        let request = create_acls::Request { creations: vec![creation.clone(), creation] };
        let body = client.call(version, &request);
        let response = create_acls::Response::decode(version, &mut Reader::new(&body)).unwrap();
        let codes: Vec<_> = response.results.iter().map(|r| r.error_code).collect();
        assert_eq!(codes, [ErrorCode::SecurityDisabled; 2]);

        let body = client.call(version, &delete_acls::Request { filters: vec![Default::default()] });
        let response = delete_acls::Response::decode(version, &mut Reader::new(&body)).unwrap();
        let codes: Vec<_> = response.filter_results.iter().map(|r| r.error_code).collect();
        assert_eq!(codes, [ErrorCode::SecurityDisabled]);

        let body = client.call(version, &describe_delegation_token::Request { owners: None });
        let response = describe_delegation_token::Response::decode(version, &mut Reader::new(&body)).unwrap();
        assert_eq!(response.error_code, ErrorCode::DelegationTokenRequestNotAllowed);
    }
}

#[test]
fn describe_client_quotas_is_empty_and_rejects_invalid_filters() {
    let broker = Broker::start(&[]);
    let mut client = broker.client();
    let mut ask = |components: &[(&'static str, i8, Option<&'static str>)]| {
        let component = |&(entity_type, match_type, r#match)| describe_client_quotas::Component {
            entity_type,
            match_type,
            r#match,
        };
        let components = components.iter().map(component).collect();
        let body = client.call(1, &describe_client_quotas::Request { components, strict: false });
        let response = describe_client_quotas::Response::decode(1, &mut Reader::new(&body)).unwrap();
        (response.error_code, response.entries.map(|entries| entries.len()))
    };
    for fits in
        [&[][..], &[("user", 0, Some("a"))], &[("user", 1, None), ("client-id", 2, None)], &[("ip", 2, None)]]
    {
        assert_eq!(ask(fits), (ErrorCode::None, Some(0)), "{fits:?}");
    }
    for (fits_not, expected) in [
        (&[("ip", 2, None), ("user", 2, None)][..], ErrorCode::InvalidRequest),
        (&[("user", 2, None), ("user", 2, None)], ErrorCode::InvalidRequest),
        (&[("user", 0, None)], ErrorCode::InvalidRequest),
        (&[("user", 1, Some("a"))], ErrorCode::InvalidRequest),
        (&[("user", 7, None)], ErrorCode::InvalidRequest),
        (&[("", 2, None)], ErrorCode::InvalidRequest),
        (&[("planet", 2, None)], ErrorCode::UnsupportedVersion),
    ] {
        assert_eq!(ask(fits_not), (expected, None), "{fits_not:?}");
    }
}

#[test]
fn quota_can_be_set_and_removed_without_an_authorizer() {
    let broker = Broker::start(&[]);
    let mut client = broker.client();
    let entry = |remove| alter_client_quotas::Entry {
        entity: vec![alter_client_quotas::Entity {
            entity_type: Cow::Borrowed("user"),
            entity_name: Some(Cow::Borrowed("a")),
        }],
        ops: vec![alter_client_quotas::Op { key: "producer_byte_rate", value: 1.0, remove }],
    };
    for (version, remove) in [(0, true), (0, false), (1, true), (1, false)] {
        let request = alter_client_quotas::Request { entries: vec![entry(remove)], validate_only: false };
        let body = client.call(version, &request);
        let response = alter_client_quotas::Response::decode(version, &mut Reader::new(&body)).unwrap();
        let codes: Vec<_> = response.entries.iter().map(|e| e.error_code).collect();
        assert_eq!(codes, [ErrorCode::None]);
        assert_eq!(response.entries[0].entity, entry(false).entity);
    }
}

#[test]
fn scram_requests_report_unknown_users_and_invalid_credentials() {
    use describe_user_scram_credentials::{Request, Response, User};
    let broker = Broker::start(&[]);
    let mut client = broker.client();
    let mut ask = |users: Option<&[&'static str]>| {
        let users = users.map(|names| names.iter().map(|name| User { name }).collect());
        let body = client.call(0, &Request { users });
        let response = Response::decode(0, &mut Reader::new(&body)).unwrap();
        assert_eq!(response.error_code, ErrorCode::None);
        let told = response.results.iter().map(|r| (r.user.clone().into_owned(), r.error_code));
        told.collect::<Vec<_>>()
    };
    assert_eq!(ask(None), []);
    assert_eq!(ask(Some(&[])), []);
    let told =
        [("a".to_owned(), ErrorCode::DuplicateResource), ("b".to_owned(), ErrorCode::ResourceNotFound)];
    assert_eq!(ask(Some(&["a", "b", "a"])), told);

    let request = alter_user_scram_credentials::Request {
        deletions: vec![alter_user_scram_credentials::Deletion { name: "a", mechanism: 1 }],
        upsertions: vec![alter_user_scram_credentials::Upsertion {
            name: "b",
            mechanism: 1,
            iterations: 4096,
            salt: b"s",
            salted_password: b"p",
        }],
    };
    let body = client.call(0, &request);
    let response = alter_user_scram_credentials::Response::decode(0, &mut Reader::new(&body)).unwrap();
    let told: Vec<_> = response.results.iter().map(|r| (r.user.as_ref(), r.error_code)).collect();
    assert_eq!(told, [("a", ErrorCode::ResourceNotFound), ("b", ErrorCode::None)]);
}

#[test]
fn list_and_describe_transactions_work_without_any_transactions() {
    let broker = Broker::start(&[]);
    let mut client = broker.client();
    for version in 0..=2 {
        let request = list_transactions::Request {
            state_filters: vec!["Ongoing", "Dead", "Asleep", "Asleep"],
            ..Default::default()
        };
        let body = client.call(version, &request);
        let response = list_transactions::Response::decode(version, &mut Reader::new(&body)).unwrap();
        assert_eq!((response.error_code, response.transaction_states.len()), (ErrorCode::None, 0));
        assert_eq!(response.unknown_state_filters, ["Asleep"]);
    }
    let body = client.call(0, &describe_transactions::Request { transactional_ids: vec!["a", ""] });
    let response = describe_transactions::Response::decode(0, &mut Reader::new(&body)).unwrap();
    let told: Vec<_> =
        response.transaction_states.iter().map(|t| (t.transactional_id.as_ref(), t.error_code)).collect();
    assert_eq!(told, [("a", ErrorCode::TransactionalIdNotFound), ("", ErrorCode::InvalidRequest)]);
}

/// Returns the authorized operations that a Metadata response reports for the cluster and for each topic.
fn of_metadata(client: &mut Client, version: i16, cluster: bool, topic: bool) -> (i32, Vec<i32>) {
    let named = |name| metadata::RequestTopic { name: Some(name), ..Default::default() };
    let request = metadata::Request {
        topics: Some(vec![named("t"), named("none"), named("a b")]),
        allow_auto_topic_creation: false,
        include_cluster_authorized_operations: cluster,
        include_topic_authorized_operations: topic,
    };
    let body = client.call(version, &request);
    let response = metadata::Response::decode(version, &mut Reader::new(&body)).unwrap();
    let topics = response.topics.iter().map(|t| t.topic_authorized_operations).collect();
    (response.cluster_authorized_operations, topics)
}

#[test]
fn all_topic_and_cluster_operations_are_reported_as_authorized() {
    let (_broker, mut client) = Broker::with_topic(&[], "t", 1);
    for version in 8..=13 {
        let cluster = if version <= 10 { OF_CLUSTER } else { NOT_ASKED };
        let told = of_metadata(&mut client, version, version <= 10, true);
        assert_eq!(told, (cluster, vec![OF_TOPIC; 3]), "version {version}");
        let told = of_metadata(&mut client, version, false, false);
        assert_eq!(told, (NOT_ASKED, vec![NOT_ASKED; 3]), "version {version}");
    }
    let named = |name| describe_topic_partitions::TopicRequest { name };
    let request =
        describe_topic_partitions::Request { topics: vec![named("t"), named("none")], ..Default::default() };
    let body = client.call(0, &request);
    let response = describe_topic_partitions::Response::decode(0, &mut Reader::new(&body)).unwrap();
    let told: Vec<_> = response.topics.iter().map(|t| t.topic_authorized_operations).collect();
    assert_eq!(told, [OF_TOPIC; 2]);
    for (asked, expected) in [(true, OF_CLUSTER), (false, NOT_ASKED)] {
        let request =
            describe_cluster::Request { include_cluster_authorized_operations: asked, ..Default::default() };
        let body = client.call(0, &request);
        let response = describe_cluster::Response::decode(0, &mut Reader::new(&body)).unwrap();
        assert_eq!(response.cluster_authorized_operations, expected);
    }
}

#[test]
fn all_group_operations_are_reported_as_authorized() {
    let broker = broker(&[]);
    let mut client = broker.client();
    client.create_topic("t", 1, &[]);
    ready(&mut client, "classic");
    ready(&mut client, "consumer");
    assert_eq!(TestGroupMember::new("classic").commit(&mut client, 1, None), ErrorCode::None);
    let joins = consumer_group_heartbeat::Request {
        group_id: "consumer",
        member_id: "m",
        rebalance_timeout_ms: 10_000,
        subscribed_topic_names: Some(vec!["t"]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    client.call(1, &joins);
    for (asked, told) in [(true, OF_GROUP), (false, NOT_ASKED)] {
        for version in 3..=6 {
            let request = describe_groups::Request {
                groups: vec!["classic", "none"],
                include_authorized_operations: asked,
            };
            let body = client.call(version, &request);
            let response = describe_groups::Response::decode(version, &mut Reader::new(&body)).unwrap();
            let got: Vec<_> = response.groups.iter().map(|g| g.authorized_operations).collect();
            // From version 6, an unknown group is an error and has no authorized operations.
            assert_eq!(got, [told, if version < 6 { told } else { NOT_ASKED }], "version {version}");
        }
        let request = consumer_group_describe::Request {
            group_ids: vec!["consumer", "none"],
            include_authorized_operations: asked,
        };
        let body = client.call(1, &request);
        let response = consumer_group_describe::Response::decode(1, &mut Reader::new(&body)).unwrap();
        let got: Vec<_> = response.groups.iter().map(|g| g.authorized_operations).collect();
        assert_eq!(got, [told, NOT_ASKED]);
    }
}
