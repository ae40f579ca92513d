//! ApiVersions (18): lists the supported APIs, versions and features. A request of any version gets a response, so
//! that a newer client learns which version to fall back to.

use std::borrow::Cow;

use wire::ErrorCode;
use wire::api_versions::{ANY_NODE, FinalizedFeatureKey, Request, Response, SupportedFeatureKey};

use super::call::{ApiCall, RequestError};
use super::served::SUPPORTED_APIS;
use crate::io::Runtime;
use crate::metadata::{Image, TRANSACTION_VERSION, TRANSACTION_VERSION_MAX};

pub(crate) fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    if !call.header.is_served() {
        // The body cannot be decoded, because its version is unknown.
        call.respond_with_version(0, &Response::advertised(ErrorCode::UnsupportedVersion, SUPPORTED_APIS));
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
    let keys = if error.is_some() { &[] } else { SUPPORTED_APIS };
    let mut response = Response::advertised(error.unwrap_or_default(), keys);
    if error.is_none() {
        add_features(call.core.catalog().image(), &mut response);
    }
    call.respond(&response);
    Ok(())
}

/// Advertises `transaction.version`. From level 2, producers expect an epoch bump at the end of each transaction.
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
