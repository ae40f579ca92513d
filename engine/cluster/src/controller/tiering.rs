//! Starts and ends a topic's tiering together with the change of its settings.

use std::collections::BTreeMap;

use base::TopicId;
use metadata::config::topic;
use metadata::{MetadataRecord, RemoteRecord, TopicGeneration};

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
