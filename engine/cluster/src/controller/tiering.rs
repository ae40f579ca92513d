//! Starts and ends a topic's tiering together with the change of its settings.

use std::collections::BTreeMap;

use base::{Offset, TopicId};
use metadata::config::topic;
use metadata::{InitialStart, MetadataRecord, RemoteRecord, TopicGeneration};

use super::{ControllerContext, ControllerError};

/// Validates the tiering settings among a topic's new overrides, which must be valid individually.
pub(super) fn check_tiering(
    cx: ControllerContext<'_>,
    topic: TopicId,
    overrides: &BTreeMap<String, String>,
) -> Result<(), ControllerError> {
    let was_tiered = cx.image.remote().generation(topic).is_some();
    Ok(topic::check_tiering(overrides, cx.settings, was_tiered, cx.settings.tiering.url.is_some())?)
}

/// The record that accompanies a topic's new overrides, if they enable or disable tiering.
pub(super) fn tiering_record(
    cx: ControllerContext<'_>,
    topic: TopicId,
    overrides: &BTreeMap<String, String>,
) -> Option<MetadataRecord> {
    let record = match (cx.image.remote().generation(topic), topic::is_tiered(overrides)) {
        (None, true) => {
            RemoteRecord::TopicEnabled(TopicGeneration { topic, generation: cx.image.position().index + 1 })
        }
        (Some(generation), false) => RemoteRecord::TopicRetired(TopicGeneration { topic, generation }),
        _ => return None,
    };
    Some(MetadataRecord::Remote(record))
}

/// The records that ask an existing topic's replicas where their logs start, if its new overrides enable tiering.
pub(super) fn initial_start_records(
    cx: ControllerContext<'_>,
    id: TopicId,
    overrides: &BTreeMap<String, String>,
) -> Vec<MetadataRecord> {
    let is_enabled = cx.image.remote().generation(id).is_none() && topic::is_tiered(overrides);
    let Some(topic) = cx.image.topic_by_id(id).filter(|_| is_enabled) else {
        return Vec::new();
    };
    let records = topic.keyed().filter(|(_, state)| state.replicas.len() > 1).map(|(key, state)| {
        let initial = InitialStart {
            offset: Offset::ZERO,
            leader_epoch: state.leader_epoch,
            unreported: state.replicas.clone(),
        };
        MetadataRecord::Remote(RemoteRecord::InitialStartSet(key, initial))
    });
    records.collect()
}
