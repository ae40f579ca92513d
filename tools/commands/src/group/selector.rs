//! Selects the partitions that a group command applies to.

use std::str::FromStr;

use client::metadata::NamedPartition;
use text::exit::UsageError;

use crate::cluster::Cluster;
use crate::names::hint;
use crate::pattern::Pattern;

/// A partition selector. `orders` selects all of that topic's partitions, and `orders:0,2` selects two. The topic can
/// also be a pattern, such as `orders-*` or `^orders-`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct PartitionSelector {
    topic: String,
    partitions: Vec<i32>,
}

impl FromStr for PartitionSelector {
    type Err = String;

    fn from_str(text: &str) -> Result<PartitionSelector, String> {
        let (topic, partitions) = match text.split_once(':') {
            None => (text, Vec::new()),
            Some((topic, list)) => {
                let numbers: Result<Vec<i32>, _> = list.split(',').map(str::parse).collect();
                let numbers = numbers.ok().filter(|list| list.iter().all(|n| *n >= 0));
                let says = || format!("{text:?}: expected partition numbers, as in {topic}:0,2");
                (topic, numbers.ok_or_else(says)?)
            }
        };
        if topic.is_empty() {
            return Err("the topic name is empty".to_owned());
        }
        topic.parse::<Pattern>()?;
        Ok(PartitionSelector { topic: topic.to_owned(), partitions })
    }
}

/// Expands `scopes` into partitions, all of which must exist.
pub(super) fn places(
    cluster: &mut Cluster,
    scopes: &[PartitionSelector],
) -> anyhow::Result<Vec<NamedPartition>> {
    let mut places = Vec::new();
    for scope in scopes {
        let pattern: Pattern = scope.topic.parse().map_err(UsageError::new)?;
        let topics = if pattern.is_open() {
            let mut topics = cluster.topics(None)?;
            topics.retain(|t| pattern.takes(&t.name));
            topics
        } else {
            cluster.existing(std::slice::from_ref(&scope.topic))?
        };
        if topics.is_empty() {
            anyhow::bail!("no topic matches {}{}", scope.topic, hint(&scope.topic));
        }
        for topic in &topics {
            let all: Vec<i32> = topic.partitions.iter().map(|p| p.index).collect();
            let wanted = if scope.partitions.is_empty() { &all } else { &scope.partitions };
            if let Some(none) = wanted.iter().find(|p| !all.contains(p)) {
                return Err(UsageError::no_partition(&topic.name, all.len(), *none).into());
            }
            places.extend(wanted.iter().map(|p| (topic.name.clone(), *p)));
        }
    }
    places.sort_unstable();
    places.dedup();
    Ok(places)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_a_topic_with_an_optional_partition_list() {
        let scope = |topic: &str, partitions: &[i32]| PartitionSelector {
            topic: topic.into(),
            partitions: partitions.into(),
        };
        assert_eq!("orders".parse(), Ok(scope("orders", &[])));
        assert_eq!("orders:0,2".parse(), Ok(scope("orders", &[0, 2])));
        for bad in ["", "^(", ":1", "orders:", "orders:a", "orders:-1"] {
            assert!(bad.parse::<PartitionSelector>().is_err(), "{bad}");
        }
    }
}
