//! AlterClientQuotas (49): how much a user, a client id or an address may take (KIP-546).

use std::collections::{BTreeMap, BTreeSet};

use wire::alter_client_quotas::{Entry, EntryResult, Request, Response};

use super::call::{Call, Refused};
use super::errors::{Fault, of_control, of_permit, told};
use super::quota_entity;
use crate::io::Runtime;
use crate::metadata::{Amount, MetadataRecord, Operation, QuotaEntity};
use crate::node::requested_change::ChangeTimeout;
use crate::security::check_amount;

/// What is set for an entity: names, and amounts; none removes.
type Change = (QuotaEntity, Vec<(String, Option<f64>)>);

pub(crate) async fn serve<R: Runtime>(mut call: Call<'_, R>) -> Result<(), Refused> {
    let mut request: Request<'_> = call.decode()?;
    Refused::above_items(request.entries.iter().map(|e| e.entity.len() + e.ops.len()))?;
    let permit = call.permit();
    let may = permit.cluster(Operation::AlterConfigs);
    // An entity that is named twice is answered once, and refused.
    let (mut outcomes, mut places): (Vec<Result<Change, Fault>>, _) = (Vec::new(), BTreeMap::new());
    request.entries.retain(|entry| {
        let (outcome, next) = (may.map_err(of_permit).and_then(|()| judge(entry)), outcomes.len());
        let place =
            outcome.as_ref().map_or(next, |(entity, _)| *places.entry(entity.clone()).or_insert(next));
        match outcomes.get_mut(place) {
            Some(first) => {
                *first = Err((wire::ErrorCode::InvalidRequest, "the entity is named twice".to_owned()))
            }
            None => outcomes.push(outcome),
        }
        place == next
    });
    let wanted: Vec<Change> = outcomes.iter().flatten().cloned().collect();
    if !request.validate_only && !wanted.is_empty() {
        let change = call.core.change_within(ChangeTimeout::DEFAULT, move |catalog| {
            let known = catalog.image().quotas();
            let records = wanted.iter().flat_map(|(entity, ops)| {
                ops.iter().filter_map(move |(name, value)| {
                    let (entity, name) = (entity.clone(), name.clone());
                    let before = known.get(&entity).and_then(|amounts| amounts.get(&name));
                    match value.map(Amount::new) {
                        Some(amount) if before == Some(&amount) => None,
                        Some(amount) => Some(MetadataRecord::QuotaSet { entity, name, amount }),
                        None => before.map(|_| MetadataRecord::QuotaRemoved { entity, name }),
                    }
                })
            });
            (records.collect(), ())
        });
        if let Err(error) = change.await {
            let fault = of_control(&error);
            outcomes.iter_mut().filter(|outcome| outcome.is_ok()).for_each(|one| *one = Err(fault.clone()));
        }
        let names = request.entries.iter().zip(&outcomes).filter(|(_, outcome)| outcome.is_ok());
        let names = names.flat_map(|(entry, _)| &entry.entity);
        call.did("altered quotas", names.map(|part| part.entity_name.as_deref().unwrap_or("<default>")));
    }
    let entries = request.entries.into_iter().zip(outcomes).map(|(entry, outcome)| {
        let (error_code, error_message) = told(outcome.map(|_| ()));
        EntryResult { error_code, error_message, entity: entry.entity }
    });
    call.answer(&Response { entries: entries.collect(), ..Response::default() });
    Ok(())
}

fn judge(entry: &Entry<'_>) -> Result<Change, Fault> {
    let parts = entry.entity.iter().map(|part| (&*part.entity_type, part.entity_name.as_deref()));
    let entity = quota_entity::parse(parts)?;
    let mut named = BTreeSet::new();
    let op = |op: &wire::alter_client_quotas::Op<'_>| {
        let checked = match named.insert(op.key.to_owned()) {
            false => Err(format!("Duplicate quota key {:.249}", op.key)),
            true if op.remove => Ok(()),
            true => check_amount(&entity, op.key, op.value),
        };
        checked.map_err(|why| (wire::ErrorCode::InvalidRequest, why))?;
        Ok((op.key.to_owned(), (!op.remove).then_some(op.value)))
    };
    let ops = entry.ops.iter().map(op).collect::<Result<_, Fault>>()?;
    Ok((entity, ops))
}
