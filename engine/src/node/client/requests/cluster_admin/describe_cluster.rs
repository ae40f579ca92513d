//! DescribeCluster (60): returns the cluster ID, the controller and the brokers.

use std::borrow::Cow;
use std::collections::BTreeMap;

use base::NodeId;
use base::io::Runtime;
use metadata::{CLUSTER_NAME, Image, Operation, ResourceType};
use wire::ErrorCode;
use wire::describe_cluster::{Broker, ENDPOINT_BROKER, ENDPOINT_CONTROLLER, Request, Response};

use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::client::requests::common::operations;
use crate::node::context::view::NodeAddress;

pub(crate) fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request = call.decode()?;
    let catalog = call.core.catalog();
    let mut response = Response {
        endpoint_type: request.endpoint_type,
        cluster_id: Cow::Owned(call.core.cluster_name()),
        controller_id: call.view().controller(),
        ..Response::default()
    };
    let is_extended = request.ringlog_include_cores
        && call.permit().allows(Operation::Describe, ResourceType::Cluster, CLUSTER_NAME);
    if request.endpoint_type == ENDPOINT_BROKER {
        let leader_counts = &if is_extended { catalog.image().leads_by_core() } else { BTreeMap::new() };
        let to_broker = |is_fenced| {
            move |b: NodeAddress| Broker {
                broker_id: b.id,
                host: b.host.into(),
                port: b.port.into(),
                rack: b.rack.map(Cow::Owned),
                is_fenced,
                ringlog_leads_by_core: leader_counts
                    .get(&NodeId(b.id))
                    .into_iter()
                    .flatten()
                    .map(|n| *n as i32)
                    .collect(),
            }
        };
        response.brokers = call.view().nodes(catalog.image()).into_iter().map(to_broker(false)).collect();
        if request.include_fenced_brokers {
            response.brokers.extend(call.view().fenced(catalog.image()).into_iter().map(to_broker(true)));
        }
        response.cluster_authorized_operations = operations::if_requested(
            request.include_cluster_authorized_operations,
            operations::authorized_on_cluster(&call.permit()),
        );
    } else if request.endpoint_type == ENDPOINT_CONTROLLER && is_extended {
        response.brokers = dedicated_controllers(catalog.image());
    } else if request.endpoint_type == ENDPOINT_CONTROLLER {
        response.error_code = ErrorCode::MismatchedEndpointType;
        response.error_message =
            Some("controller endpoints cannot be described through a broker endpoint".into());
    } else {
        response.error_code = ErrorCode::UnsupportedEndpointType;
        response.error_message = Some(format!("unsupported endpoint type {}", request.endpoint_type).into());
    }
    call.respond(&response);
    Ok(())
}

/// Lists the dedicated controllers. They do not serve the Kafka protocol, so Ringlog's tools ask a broker about them.
fn dedicated_controllers(image: &Image) -> Vec<Broker<'_>> {
    let controllers = image.brokers().filter(|(_, broker)| broker.is_dedicated_controller());
    let described = controllers.filter_map(|(node, controller)| {
        let address = image.address(node)?;
        Some(Broker {
            broker_id: node.0,
            host: address.host.as_str().into(),
            port: address.port.into(),
            rack: controller.rack.as_deref().map(Cow::Borrowed),
            is_fenced: !image.is_live(node),
            ..Broker::default()
        })
    });
    described.collect()
}
