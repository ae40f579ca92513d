//! Deleting topics.

use std::collections::{BTreeMap, BTreeSet};

use base::TopicId;
use metadata::{Image, MetadataRecord};

use super::{ControllerContext, ControllerError, ControllerErrorKind, Decision};

/// One topic of a DeleteTopics request.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum DeleteTopic {
    /// A topic identified by name.
    Name(String),
    /// A topic identified by ID.
    Id(TopicId),
}

/// A topic that was deleted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeletedTopic {
    /// The topic name.
    pub name: String,
    /// The topic ID.
    pub id: TopicId,
}

/// Splits a request into topics that appear once and topics that appear repeatedly, whether by name or by ID. Each
/// duplicate is returned once. The caller must reject duplicates, because the client may have meant a different topic.
#[must_use]
pub fn split_duplicates(image: &Image, requests: Vec<DeleteTopic>) -> (Vec<DeleteTopic>, Vec<DeleteTopic>) {
    let resolve = |request: &DeleteTopic| {
        let topic = match request {
            DeleteTopic::Name(name) => image.topic(name),
            DeleteTopic::Id(_) => None,
        };
        topic.map_or_else(|| request.clone(), |topic| DeleteTopic::Id(topic.id))
    };
    let mut occurrences: BTreeMap<DeleteTopic, usize> = BTreeMap::new();
    for request in &requests {
        *occurrences.entry(resolve(request)).or_default() += 1;
    }
    let (mut once, mut repeated) = (Vec::new(), Vec::new());
    for request in requests {
        match occurrences.insert(resolve(&request), 0) {
            Some(1) => once.push(request),
            Some(0) | None => {}
            Some(_) => repeated.push(request),
        }
    }
    (once, repeated)
}

/// Validates topic deletions and returns their records. Each topic succeeds or fails independently.
#[must_use]
pub fn delete_topics(cx: ControllerContext<'_>, requests: &[DeleteTopic]) -> Decision<DeletedTopic> {
    let mut records = Vec::new();
    let mut deleted = BTreeSet::new();
    let replies = requests
        .iter()
        .map(|request| {
            if !cx.settings.delete_topics {
                let message = "deleting topics is disabled (delete.topic.enable=false)";
                return Err(ControllerError::new(ControllerErrorKind::TopicDeletionDisabled, message));
            }
            let found = match request {
                DeleteTopic::Name(name) => cx.image.topic(name).ok_or_else(|| {
                    ControllerError::new(
                        ControllerErrorKind::UnknownTopicOrPartition,
                        format!("topic {name:.249} does not exist"),
                    )
                }),
                DeleteTopic::Id(id) => cx.image.topic_by_id(*id).ok_or_else(|| {
                    ControllerError::new(
                        ControllerErrorKind::UnknownTopicId,
                        format!("topic ID {id} does not exist"),
                    )
                }),
            };
            let topic = found?;
            if !deleted.insert(topic.id) {
                return Err(ControllerError::new(
                    ControllerErrorKind::InvalidRequest,
                    "duplicate topic in the request",
                ));
            }
            records.push(MetadataRecord::TopicDeleted { id: topic.id });
            Ok(DeletedTopic { name: topic.name.clone(), id: topic.id })
        })
        .collect();
    Decision { records, replies }
}
