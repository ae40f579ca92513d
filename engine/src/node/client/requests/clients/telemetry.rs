//! GetTelemetrySubscriptions (71) and PushTelemetry (72). As in Kafka, any authenticated client may use them.
//!
//! Both are served even without subscriptions, because a connection may have seen them advertised earlier.

use std::sync::Arc;

use base::io::Runtime;
use metadata::NamedConfigs;
use uuid::Uuid;
use wire::{get_telemetry_subscriptions, push_telemetry};

use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::telemetry::{ACCEPTED_CODECS, ClientInstance, ClientTelemetry, Push};

/// The input size that telemetry tasks report when they are offloaded to a worker thread. It selects the queue for
/// large tasks, so that telemetry never delays the validation of ordinary batches.
const OFFLOAD_BYTES: usize = usize::MAX;

pub(crate) async fn get_subscriptions<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: get_telemetry_subscriptions::Request = call.decode()?;
    let core = call.core;
    let id = if request.client_instance_id.is_nil() {
        core.runtime.random_id()
    } else {
        request.client_instance_id
    };
    let _reservation = core.offload.acquire(OFFLOAD_BYTES).await;
    let (telemetry, configs, client) = worker_inputs(&call, id);
    let subscription = core.runtime.run_offloaded(move || telemetry.subscription(&configs, &client)).await;
    call.respond(&get_telemetry_subscriptions::Response {
        client_instance_id: id,
        subscription_id: subscription.id,
        accepted_compression_types: ACCEPTED_CODECS.map(|(id, _)| id).into(),
        push_interval_ms: subscription.interval_ms,
        telemetry_max_bytes: i32::try_from(core.node.settings.telemetry_bytes_max).unwrap_or(i32::MAX),
        delta_temporality: false,
        requested_metrics: subscription.metrics.into_iter().map(Into::into).collect(),
        ..Default::default()
    });
    Ok(())
}

pub(crate) async fn push<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: push_telemetry::Request<'_> = call.decode()?;
    let core = call.core;
    let (received_at, bytes_max) = (core.monotonic(), core.node.settings.telemetry_bytes_max);
    let _reservation = core.offload.acquire(OFFLOAD_BYTES).await;
    let push = Push {
        subscription_id: request.subscription_id,
        is_terminating: request.terminating,
        compression: request.compression_type,
        payload: (request.metrics.len() <= bytes_max).then(|| request.metrics.to_vec()),
        bytes_max,
        received_at,
    };
    let (telemetry, configs, client) = worker_inputs(&call, request.client_instance_id);
    let error_code = core.runtime.run_offloaded(move || telemetry.push(&configs, &client, &push)).await;
    call.respond(&push_telemetry::Response { error_code, ..Default::default() });
    Ok(())
}

fn worker_inputs<R: Runtime>(
    call: &ApiCall<'_, R>,
    id: Uuid,
) -> (Arc<ClientTelemetry>, Arc<NamedConfigs>, ClientInstance) {
    let client = ClientInstance {
        id,
        client_id: call.header.client_id.as_deref().unwrap_or_default().to_owned(),
        principal: call.session.caller.name().to_owned(),
        software: call.session.software.clone(),
        peer: call.session.peer,
    };
    (call.core.node.telemetry.clone(), call.core.catalog().image().client_metrics().clone(), client)
}
