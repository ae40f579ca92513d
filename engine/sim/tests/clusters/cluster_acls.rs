//! Authorization of client metrics subscriptions and UnregisterController.

use metadata::ResourceType;
use wire::describe_configs::RESOURCE_CLIENT_METRICS;
use wire::{
    ErrorCode, alter_configs, describe_configs, get_telemetry_subscriptions,
    incremental_alter_configs as incremental, list_config_resources, push_telemetry, unregister_controller,
};

use crate::cluster::{Cluster, id};
use crate::share_admin::{broker_with_acls, restrict};
use crate::share_client::{call, decode};

/// Sets a subscription's metrics with both APIs, and then describes and lists it.
fn administer_subscription(cluster: &Cluster, metrics: &str) -> [ErrorCode; 4] {
    let (resource_type, resource_name) = (RESOURCE_CLIENT_METRICS, "all-clients");
    let (name, value) = ("metrics", Some(metrics));
    let configs = vec![alter_configs::Config { name, value }];
    let resources = vec![alter_configs::Resource { resource_type, resource_name, configs }];
    let replaced = call(cluster, 0, 2, &alter_configs::Request { resources, validate_only: false });
    let configs =
        vec![incremental::AlterableConfig { name, config_operation: incremental::OPERATION_SET, value }];
    let resources = vec![incremental::Resource { resource_type, resource_name, configs }];
    let altered = call(cluster, 0, 1, &incremental::Request { resources, validate_only: false });
    let resources =
        vec![describe_configs::Resource { resource_type, resource_name, configuration_keys: None }];
    let described = call(cluster, 0, 4, &describe_configs::Request { resources, ..Default::default() });
    let listed = call(cluster, 0, 0, &list_config_resources::Request::default());
    [
        decode::<alter_configs::Response<'_>>(2, &replaced).responses[0].error_code,
        decode::<incremental::Response<'_>>(1, &altered).responses[0].error_code,
        decode::<describe_configs::Response<'_>>(4, &described).results[0].error_code,
        decode::<list_config_resources::Response<'_>>(0, &listed).error_code,
    ]
}

#[test]
fn subscriptions_need_cluster_permissions_but_pushes_do_not() {
    let cluster = broker_with_acls();
    assert_eq!(administer_subscription(&cluster, "allowed."), [ErrorCode::None; 4]);
    restrict(&cluster, ResourceType::Cluster, "kafka-cluster");
    assert_eq!(administer_subscription(&cluster, "denied."), [ErrorCode::ClusterAuthorizationFailed; 4]);

    let body = call(&cluster, 0, 0, &get_telemetry_subscriptions::Request::default());
    let get_telemetry_subscriptions::Response {
        client_instance_id, subscription_id, requested_metrics, ..
    } = decode(0, &body);
    assert_eq!(requested_metrics, ["allowed."]);
    let push = push_telemetry::Request { client_instance_id, subscription_id, ..Default::default() };
    assert_eq!(
        decode::<push_telemetry::Response>(0, &call(&cluster, 0, 0, &push)).error_code,
        ErrorCode::None
    );
}

#[test]
fn unregister_controller_is_denied_whether_or_not_the_controller_exists() {
    let cluster = broker_with_acls();
    let unregister = |machine| {
        let body = call(&cluster, 0, 0, &unregister_controller::Request { controller_id: id(machine) });
        decode::<unregister_controller::Response<'_>>(0, &body).error_code
    };
    assert_eq!([0, 1].map(unregister), [ErrorCode::InvalidRequest, ErrorCode::ControllerIdNotRegistered]);
    restrict(&cluster, ResourceType::Cluster, "kafka-cluster");
    assert_eq!([0, 1].map(unregister), [ErrorCode::ClusterAuthorizationFailed; 2]);
}
