//! DescribeClientQuotas (48): how much each may take (KIP-546).

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use wire::ErrorCode;
use wire::describe_client_quotas::{
    Component, Entry, MATCH_ANY, MATCH_DEFAULT, MATCH_EXACT, Request, Response, Value,
};

use super::call::{Call, Refused};
use super::errors::{Fault, of_permit};
use super::quota_entity;
use crate::io::Runtime;
use crate::metadata::{Amount, Operation, QuotaEntity, Quoted};

pub(crate) fn serve<R: Runtime>(mut call: Call<'_, R>) -> Result<(), Refused> {
    let request: Request<'_> = call.decode()?;
    let catalog = call.core.catalog();
    let may = call.permit().cluster(Operation::DescribeConfigs).map_err(of_permit);
    let response = match may.and_then(|()| check(&request.components)) {
        Ok(()) => {
            let found = catalog.image().quotas().iter().filter(|(entity, _)| fits(&request, entity));
            let entry = |(entity, amounts): (&QuotaEntity, &BTreeMap<String, Amount>)| Entry {
                entity: quota_entity::told(entity),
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
    call.answer(&response);
    Ok(())
}

/// Whether an entity has all that is asked for; where that is strict, and nothing else.
fn fits(request: &Request<'_>, entity: &QuotaEntity) -> bool {
    let one = |component: &Component<'_>| {
        let part = quota_entity::part(entity, component.entity_type).and_then(Option::as_ref);
        match (component.match_type, component.r#match, part) {
            (MATCH_EXACT, Some(name), Some(Quoted::Name(own))) => own == name,
            (MATCH_DEFAULT, _, Some(Quoted::Default)) | (MATCH_ANY, _, Some(_)) => true,
            _ => false,
        }
    };
    let parts = [&entity.user, &entity.client_id, &entity.ip].into_iter().flatten().count();
    request.components.iter().all(one) && (!request.strict || parts == request.components.len())
}

/// Whether there could be an entity that fits.
fn check(components: &[Component<'_>]) -> Result<(), Fault> {
    let invalid = |message: String| Err((ErrorCode::InvalidRequest, message));
    let mut types = BTreeSet::new();
    for component in components {
        let of = component.entity_type;
        match (component.match_type, component.r#match) {
            (MATCH_EXACT, Some(_)) | (MATCH_DEFAULT | MATCH_ANY, None) => {}
            (MATCH_EXACT, None) => return invalid(format!("no name to match for {of:.249}")),
            (MATCH_DEFAULT | MATCH_ANY, Some(_)) => {
                return invalid(format!("a name, but not to match it, for {of:.249}"));
            }
            (other, _) => return invalid(format!("unknown match type {other}")),
        }
        if of.is_empty() {
            return invalid("an entity type is empty".to_owned());
        }
        if !matches!(of, "user" | "client-id" | "ip") {
            return Err((ErrorCode::UnsupportedVersion, format!("unknown entity type {of:.249}")));
        }
        if !types.insert(of) {
            return invalid(format!("entity type {of} is named twice"));
        }
    }
    if types.contains("ip") && types.len() > 1 {
        return invalid("an ip is limited by itself, not together with a user or a client id".to_owned());
    }
    Ok(())
}
