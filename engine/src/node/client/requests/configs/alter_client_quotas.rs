//! AlterClientQuotas (49): sets or removes quotas for users, client IDs and IP addresses (KIP-546).

use std::collections::{BTreeMap, BTreeSet};

use base::io::Runtime;
use metadata::security::check_amount;
use metadata::{MetadataRecord, Operation, QuotaEntity, QuotaValue};
use wire::alter_client_quotas::{Entry, EntryResult, Request, Response};

use super::quota_entity;
use crate::node::client::errors::{ApiError, authorization_failure, error_fields};
use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::client::requests::common::stepped_change::{StepDecision, change_in_steps};
use crate::node::context::catalog::Catalog;
use crate::node::control::quorum::requested_change::ChangeTimeout;

/// An entity with the quota keys and values to set on it. A value of `None` removes the quota.
type QuotaChange = (QuotaEntity, Vec<(String, Option<f64>)>);

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let mut request: Request<'_> = call.decode()?;
    let permit = call.permit();
    let authorized = permit.cluster(Operation::AlterConfigs);
    // An entity that appears more than once gets a single result, which is an error.
    let (mut outcomes, mut positions): (Vec<Result<QuotaChange, ApiError>>, _) =
        (Vec::new(), BTreeMap::new());
    request.entries.retain(|entry| {
        let (outcome, next) =
            (authorized.map_err(authorization_failure).and_then(|()| parse_entry(entry)), outcomes.len());
        let position =
            outcome.as_ref().map_or(next, |(entity, _)| *positions.entry(entity.clone()).or_insert(next));
        match outcomes.get_mut(position) {
            Some(first) => {
                *first =
                    Err((wire::ErrorCode::InvalidRequest, "duplicate quota entity in the request".to_owned()))
            }
            None => outcomes.push(outcome),
        }
        position == next
    });

    let outcomes = if request.validate_only {
        outcomes.into_iter().map(|outcome| outcome.map(drop)).collect()
    } else {
        change_in_steps(call.core, ChangeTimeout::DEFAULT, outcomes, |(_, ops)| ops.len(), decide).await
    };

    if !request.validate_only {
        let names = request.entries.iter().zip(&outcomes).filter(|(_, outcome)| outcome.is_ok());
        let names = names.flat_map(|(entry, _)| &entry.entity);
        call.audit_change(
            "altered quotas",
            names.map(|part| part.entity_name.as_deref().unwrap_or("<default>")),
        );
    }
    let entries = request.entries.into_iter().zip(outcomes).map(|(entry, outcome)| {
        let (error_code, error_message) = error_fields(outcome);
        EntryResult { error_code, error_message, entity: entry.entity }
    });
    call.respond(&Response { entries: entries.collect(), ..Response::default() });
    Ok(())
}

fn decide(catalog: &Catalog, changes: &[QuotaChange]) -> StepDecision<()> {
    let existing = catalog.image().quotas();
    let records = changes.iter().flat_map(|(entity, ops)| {
        ops.iter().filter_map(move |(name, value)| {
            let before = existing.get(entity).and_then(|amounts| amounts.get(name));
            let (entity, name) = (entity.clone(), name.clone());
            match value.map(QuotaValue::new) {
                Some(amount) if before == Some(&amount) => None,
                Some(amount) => Some(MetadataRecord::QuotaSet { entity, name, amount }),
                None => before.map(|_| MetadataRecord::QuotaRemoved { entity, name }),
            }
        })
    });
    (records.collect(), vec![Ok(()); changes.len()])
}

fn parse_entry(entry: &Entry<'_>) -> Result<QuotaChange, ApiError> {
    let parts = entry.entity.iter().map(|part| (&*part.entity_type, part.entity_name.as_deref()));
    let entity = quota_entity::parse(parts)?;
    let mut seen_keys = BTreeSet::new();
    let op = |op: &wire::alter_client_quotas::Op<'_>| {
        let checked = match seen_keys.insert(op.key.to_owned()) {
            false => Err(format!("Duplicate quota key {:.249}", op.key)),
            true if op.remove => Ok(()),
            true => check_amount(&entity, op.key, op.value),
        };
        checked.map_err(|message| (wire::ErrorCode::InvalidRequest, message))?;
        Ok((op.key.to_owned(), (!op.remove).then_some(op.value)))
    };
    let ops = entry.ops.iter().map(op).collect::<Result<_, ApiError>>()?;
    Ok((entity, ops))
}
