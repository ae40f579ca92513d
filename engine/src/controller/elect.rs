//! Preferred leader elections requested through ElectLeaders.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::membership::changed;
use super::{Context, Decision, PARTITIONS_PER_REQUEST_MAX, Refused, Why};
use crate::base::PartitionKey;
use crate::metadata::{Image, PartitionState};

/// Moves the leadership of each requested partition to its first replica. Each succeeds or fails independently.
#[must_use]
pub fn elect_preferred(cx: Context<'_>, requests: &[(Arc<str>, i32)]) -> Decision<()> {
    let (mut records, mut seen) = (Vec::new(), BTreeSet::new());
    let replies = requests.iter().map(|(name, index)| {
        let (key, old) = find(cx.image, name, *index)?;
        let PartitionState { replicas, isr, leader, .. } = old;
        let first = replicas.first().copied();
        let Some(preferred) = first.filter(|_| first != *leader && seen.insert(key)) else {
            return Err(Refused::new(Why::ElectionNotNeeded, "the preferred replica is already the leader"));
        };
        if !isr.contains(&preferred) || !cx.image.is_live(preferred) {
            let message = format!("preferred leader {} is offline or not in the ISR", preferred.0);
            return Err(Refused::new(Why::PreferredLeaderNotAvailable, message));
        }
        if leader.is_none() {
            let message = "the partition is leaderless until the logs of its replicas have been compared";
            return Err(Refused::new(Why::PreferredLeaderNotAvailable, message));
        }
        if records.len() >= PARTITIONS_PER_REQUEST_MAX {
            let message = format!("request exceeds {PARTITIONS_PER_REQUEST_MAX} partitions; split it up");
            return Err(Refused::new(Why::PolicyViolation, message));
        }
        records.push(changed(key, old, isr.clone(), Some(preferred)));
        Ok(())
    });
    let replies = replies.collect();
    Decision { records, replies }
}

/// Looks up a partition by topic name and index.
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
        let message = format!("partition {name:.249}-{index} does not exist");
        Refused::new(Why::UnknownTopicOrPartition, message)
    })
}
