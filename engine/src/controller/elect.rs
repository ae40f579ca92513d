//! Leaders that somebody asks for: a preferred leader, the first of the replicas, leads again at once.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::membership::changed;
use super::{Context, Decision, PARTITIONS_PER_REQUEST_MAX, Refused, Why};
use crate::base::PartitionKey;
use crate::metadata::{Image, PartitionState};

/// Decides on partitions by topic and index, each by itself.
#[must_use]
pub fn elect_preferred(cx: Context<'_>, requests: &[(Arc<str>, i32)]) -> Decision<()> {
    let (mut records, mut seen) = (Vec::new(), BTreeSet::new());
    let replies = requests.iter().map(|(name, index)| {
        let (key, old) = find(cx.image, name, *index)?;
        let PartitionState { replicas, isr, leader, .. } = old;
        let first = replicas.first().copied();
        let Some(preferred) = first.filter(|_| first != *leader && seen.insert(key)) else {
            return Err(Refused::new(Why::ElectionNotNeeded, "its preferred leader leads it"));
        };
        if !isr.contains(&preferred) || !cx.image.is_live(preferred) {
            let message = format!("broker {} is not there, or not in sync", preferred.0);
            return Err(Refused::new(Why::PreferredLeaderNotAvailable, message));
        }
        if leader.is_none() {
            let message = "the partition is leaderless until the logs of its replicas have been compared";
            return Err(Refused::new(Why::PreferredLeaderNotAvailable, message));
        }
        if records.len() >= PARTITIONS_PER_REQUEST_MAX {
            let message = format!("more than {PARTITIONS_PER_REQUEST_MAX} partitions in one request");
            return Err(Refused::new(Why::PolicyViolation, message));
        }
        records.push(changed(key, old, isr.clone(), Some(preferred)));
        Ok(())
    });
    let replies = replies.collect();
    Decision { records, replies }
}

/// A partition by topic and index.
pub(super) fn find<'a>(
    image: &'a Image,
    name: &str,
    index: i32,
) -> Result<(PartitionKey, &'a PartitionState), Refused> {
    let found = image.topic(name).and_then(|topic| {
        let state = topic.partitions.get(usize::try_from(index).ok()?)?;
        Some((PartitionKey { topic: topic.id, index }, state))
    });
    found.ok_or_else(|| {
        let message = format!("there is no partition {index} of {name:.249}");
        Refused::new(Why::UnknownTopicOrPartition, message)
    })
}
