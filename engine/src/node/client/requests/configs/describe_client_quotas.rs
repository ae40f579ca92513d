//! DescribeClientQuotas (48): lists the quotas of the entities that match a filter (KIP-546).

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use base::io::Runtime;
use metadata::{Operation, QuotaEntity, QuotaEntityName, QuotaValue};
use wire::ErrorCode;
use wire::describe_client_quotas::{
    Component, Entry, MATCH_ANY, MATCH_DEFAULT, MATCH_EXACT, Request, Response, Value,
};

use super::quota_entity;
use crate::node::client::errors::{ApiError, authorization_failure};
use crate::node::client::requests::common::call::{ApiCall, RequestError};

pub(crate) fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let catalog = call.core.catalog();
    let authorized = call.permit().cluster(Operation::DescribeConfigs).map_err(authorization_failure);
    let response = match authorized.and_then(|()| validate_filter(&request.components)) {
        Ok(()) => {
            let found =
                catalog.image().quotas().iter().filter(|(entity, _)| matches_filter(&request, entity));
            let entry = |(entity, amounts): (&QuotaEntity, &BTreeMap<String, QuotaValue>)| Entry {
                entity: quota_entity::to_wire(entity),
                values: amounts
                    .iter()
                    .map(|(name, amount)| Value { key: Cow::Owned(name.clone()), value: amount.get() })
                    .collect(),
            };
            Response { entries: Some(found.map(entry).collect()), ..Response::default() }
        }
        Err((error_code, message)) => Response {
            error_code,
            error_message: Some(Cow::Owned(message)),
            entries: None,
            ..Response::default()
        },
    };
    call.respond(&response);
    Ok(())
}

/// Returns whether an entity matches every filter component. A strict filter also excludes entities that have
/// additional components.
fn matches_filter(request: &Request<'_>, entity: &QuotaEntity) -> bool {
    let component_matches = |component: &Component<'_>| {
        let part = quota_entity::component(entity, component.entity_type).and_then(Option::as_ref);
        match (component.match_type, component.r#match, part) {
            (MATCH_EXACT, Some(name), Some(QuotaEntityName::Name(entity_name))) => entity_name == name,
            (MATCH_DEFAULT, _, Some(QuotaEntityName::Default)) | (MATCH_ANY, _, Some(_)) => true,
            _ => false,
        }
    };
    let parts = [&entity.user, &entity.client_id, &entity.ip].into_iter().flatten().count();
    request.components.iter().all(component_matches) && (!request.strict || parts == request.components.len())
}

/// Rejects filters that are malformed or could never match an entity.
fn validate_filter(components: &[Component<'_>]) -> Result<(), ApiError> {
    let invalid = |message: String| Err((ErrorCode::InvalidRequest, message));
    let mut types = BTreeSet::new();
    for component in components {
        let entity_type = component.entity_type;
        match (component.match_type, component.r#match) {
            (MATCH_EXACT, Some(_)) | (MATCH_DEFAULT | MATCH_ANY, None) => {}
            (MATCH_EXACT, None) => {
                return invalid(format!("an exact match on {entity_type:.249} requires a name"));
            }
            (MATCH_DEFAULT | MATCH_ANY, Some(_)) => {
                return invalid(format!("a name for {entity_type:.249} is only valid with an exact match"));
            }
            (other, _) => return invalid(format!("unknown match type {other}")),
        }
        if entity_type.is_empty() {
            return invalid("entity type must not be empty".to_owned());
        }
        if !matches!(entity_type, "user" | "client-id" | "ip") {
            return Err((ErrorCode::UnsupportedVersion, format!("unknown entity type {entity_type:.249}")));
        }
        if !types.insert(entity_type) {
            return invalid(format!("duplicate entity type {entity_type}"));
        }
    }
    if types.contains("ip") && types.len() > 1 {
        return invalid("an IP filter cannot be combined with a user or client ID filter".to_owned());
    }
    Ok(())
}
