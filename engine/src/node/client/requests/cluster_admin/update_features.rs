//! UpdateFeatures (57): sets `transaction.version` (KIP-584, KIP-890). A change to any
//! other feature is rejected with the error that Kafka uses for an unknown feature.

use base::io::Runtime;
use metadata::{Image, MetadataRecord, Operation, TRANSACTION_VERSION, TRANSACTION_VERSION_MAX};
use wire::ErrorCode;
use wire::update_features::{FeatureResult, FeatureUpdate, Request, Response};

use crate::node::client::errors;
use crate::node::client::errors::{ApiError, error_fields};
use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::client::requests::served::FIXED_FEATURES;
use crate::node::control::quorum::requested_change::ChangeTimeout;

/// The upgrade type that does not allow a downgrade.
const UPGRADE: i8 = 1;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let version = call.version();
    let request: Request<'_> = call.decode()?;
    if let Err(code) = call.permit().cluster(Operation::Alter) {
        let (error_code, error_message) = error_fields(Err(errors::authorization_failure(code)));
        call.respond(&Response { error_code, error_message, ..Response::default() });
        return Ok(());
    }
    let outcome = update(&call, &request, version).await;
    let applied = request.feature_updates.iter().filter(|_| outcome.is_ok() && !request.validate_only);
    call.audit_change(
        "altered features",
        applied.map(|update| format!("{}={}", update.feature, update.max_version_level)),
    );
    let (error_code, error_message) = error_fields(outcome);
    let result = |feature: &str| FeatureResult {
        feature: feature.to_owned().into(),
        error_code,
        error_message: error_message.as_deref().map(Into::into),
    };
    let results = request.feature_updates.iter().map(|update| result(update.feature)).collect();
    call.respond(&Response {
        error_code,
        error_message: error_message.clone(),
        results,
        ..Response::default()
    });
    Ok(())
}

/// Validates the updates and applies them atomically.
async fn update<R: Runtime>(
    call: &ApiCall<'_, R>,
    request: &Request<'_>,
    version: i16,
) -> Result<(), ApiError> {
    for update in &request.feature_updates {
        check(call.core.catalog().image(), update, version)?;
    }
    if request.validate_only {
        return Ok(());
    }

    let requested = request.feature_updates.iter().rfind(|update| update.feature == TRANSACTION_VERSION);
    let Some(level) = requested.map(|update| update.max_version_level) else { return Ok(()) };

    let timeout = ChangeTimeout::from_millis(request.timeout_ms);
    let change = call.core.metadata.change_metadata_within(timeout, move |catalog| {
        let record = MetadataRecord::FeatureSet { name: TRANSACTION_VERSION.to_owned(), level: level as u16 };
        let is_changed = level != catalog.image().transaction_version();
        (Vec::from_iter(is_changed.then_some(record)), ())
    });
    change.await.map_err(|error| errors::from_control_error(&error))
}

fn check(image: &Image, update: &FeatureUpdate<'_>, version: i16) -> Result<(), ApiError> {
    let (name, level) = (update.feature, update.max_version_level);
    let invalid = |reason: String| {
        Err((ErrorCode::InvalidUpdateVersion, format!("{name:.249} cannot be set to {level}: {reason}")))
    };
    if let Some(&(_, fixed)) = FIXED_FEATURES.iter().find(|(feature, _)| *feature == name) {
        return if level == fixed { Ok(()) } else { invalid(format!("the only supported level is {fixed}")) };
    }
    if name != TRANSACTION_VERSION {
        return invalid(format!("the only adjustable feature is {TRANSACTION_VERSION}"));
    }
    if !(0..=TRANSACTION_VERSION_MAX as i16).contains(&level) {
        return invalid(format!("the supported levels are 0 to {TRANSACTION_VERSION_MAX}"));
    }
    let allows_downgrade = if version == 0 { update.allow_downgrade } else { update.upgrade_type != UPGRADE };
    let current = image.transaction_version();
    if level < current && !allows_downgrade {
        return invalid(format!("the current level is {current} and the request does not allow a downgrade"));
    }
    Ok(())
}
