//! ApiVersions (18): lists the supported APIs, versions and features. A request of any version gets a response, so
//! that a newer client learns which version to fall back to.

use std::borrow::Cow;

use base::io::Runtime;
use metadata::{Image, TRANSACTION_VERSION, TRANSACTION_VERSION_MAX};
use wire::ErrorCode;
use wire::api_versions::{ANY_NODE, FinalizedFeatureKey, Request, Response, SupportedFeatureKey};

use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::client::requests::served::{FIXED_FEATURES, advertised_keys};
use crate::telemetry::ClientSoftware;

pub(crate) fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    if call.session.login.as_ref().is_some_and(|login| login.is_in_progress()) {
        let version = if call.header.is_served() { call.version() } else { 0 };
        call.respond_with_version(version, &Response::advertised(ErrorCode::IllegalSaslState, &[]));
        return Err(RequestError::Unauthenticated);
    }
    let keys = advertised_keys(call.core.catalog().image());
    if !call.header.is_served() {
        // The body cannot be decoded, because its version is unknown.
        call.respond_with_version(0, &Response::advertised(ErrorCode::UnsupportedVersion, &keys));
        return Ok(());
    }
    let version = call.version();
    let request: Request<'_> = call.decode()?;
    let error = if request.is_valid(version) {
        check_intended_broker(&call, &request)
    } else {
        Some(ErrorCode::InvalidRequest)
    };
    // As in Kafka, these error responses list no API keys.
    let keys = if error.is_some() { &[] } else { keys.as_slice() };
    let mut response = Response::advertised(error.unwrap_or_default(), keys);
    if error.is_none() {
        add_features(call.core.catalog().image(), &mut response);
    }
    if version < 4 {
        // Java clients 3.3 to 3.7 throw on a minimum level of 0. Version 4 signals that the client accepts it.
        response.supported_features.retain(|feature| feature.min_version > 0);
    }
    if !request.client_software_name.is_empty() && !call.core.catalog().image().client_metrics().is_empty() {
        let software = ClientSoftware::new(&request.client_software_name, &request.client_software_version);
        call.session.software = Some(software.into());
    }
    call.respond(&response);
    Ok(())
}

/// Advertises the feature levels. From `transaction.version` 2, producers expect an epoch bump after each transaction.
fn add_features(image: &Image, response: &mut Response<'_>) {
    let name = Cow::Borrowed(TRANSACTION_VERSION);
    let max_version = TRANSACTION_VERSION_MAX as i16;
    response.supported_features =
        vec![SupportedFeatureKey { name: name.clone(), min_version: 0, max_version }];
    response.finalized_features_epoch = i64::try_from(image.position().index).unwrap_or(i64::MAX);
    let level = image.transaction_version();
    if level > 0 {
        let feature = FinalizedFeatureKey { name, max_version_level: level, min_version_level: level };
        response.finalized_features = vec![feature];
    }
    for (name, level) in FIXED_FEATURES {
        let supported = SupportedFeatureKey { name: name.into(), min_version: level, max_version: level };
        let finalized =
            FinalizedFeatureKey { name: name.into(), max_version_level: level, min_version_level: level };
        response.supported_features.push(supported);
        response.finalized_features.push(finalized);
    }
}

/// Returns an error if the client meant to reach a different broker, which happens when an address is reassigned
/// (KIP-1242). A request must specify both the cluster ID and the node ID, or neither.
fn check_intended_broker<R: Runtime>(call: &ApiCall<'_, R>, request: &Request<'_>) -> Option<ErrorCode> {
    let node = &call.core.node;
    match (request.cluster_id, request.node_id) {
        (None, ANY_NODE) => None,
        (None, _) | (Some(_), ANY_NODE) => Some(ErrorCode::InvalidRequest),
        (Some(cluster), id) if cluster == call.core.cluster_name() && node.has_node_id(id) => None,
        (Some(_), _) => Some(ErrorCode::RebootstrapRequired),
    }
}
