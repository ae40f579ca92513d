//! Kafka's range assignor: each subscriber of a topic gets consecutive partitions. If the partitions do not divide
//! evenly, the first subscribers get one more each.

use std::collections::BTreeMap;

use wire::stored::consumer_protocol::Subscription;
use wire::{DecodeError, join_group};

use super::assignment::AssignedPartitions;

/// A member as listed in the group leader's JoinGroup response.
#[derive(Debug)]
pub struct MemberSubscription {
    pub(super) id: String,
    /// The instance ID of a static member. Sorting by this ID keeps the member's position in the assignment across
    /// restarts.
    pub(super) instance: Option<String>,
    /// The subscribed topics.
    pub topics: Vec<String>,
}

impl MemberSubscription {
    /// Decodes the member's subscription metadata.
    pub fn decode(member: &join_group::Member<'_>) -> Result<MemberSubscription, DecodeError> {
        Ok(MemberSubscription {
            id: member.member_id.to_string(),
            instance: member.group_instance_id.as_deref().map(str::to_owned),
            topics: Subscription::from_bytes(&member.metadata)?
                .topics
                .into_iter()
                .map(str::to_owned)
                .collect(),
        })
    }
}

/// Returns each member's assignment by member ID, given the partition count of each topic.
pub(super) fn assign(
    members: &[MemberSubscription],
    partitions: &BTreeMap<String, i32>,
) -> BTreeMap<String, AssignedPartitions> {
    let mut parts: BTreeMap<String, AssignedPartitions> =
        members.iter().map(|m| (m.id.clone(), AssignedPartitions::new())).collect();
    let mut order: Vec<&MemberSubscription> = members.iter().collect();
    // Static members first, as in Kafka.
    order.sort_by_key(|m| (m.instance.is_none(), m.instance.clone(), m.id.clone()));
    for (topic, &count) in partitions {
        let subscribers: Vec<&&MemberSubscription> =
            order.iter().filter(|m| m.topics.contains(topic)).collect();
        let Ok(members) = i32::try_from(subscribers.len()) else { continue };
        if members == 0 {
            continue;
        }
        let (each, more) = (count / members, count % members);
        let mut next = 0;
        for (at, member) in (0..).zip(subscribers) {
            let end = next + each + i32::from(at < more);
            let mine = parts.get_mut(&member.id).expect("every member has an entry");
            mine.insert(topic.clone(), (next..end).collect());
            next = end;
        }
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: &str, topics: &[&str]) -> MemberSubscription {
        let topics = topics.iter().map(|t| (*t).to_owned()).collect();
        MemberSubscription { id: id.to_owned(), instance: None, topics }
    }

    #[test]
    fn each_partition_has_one_owner_and_the_first_members_get_the_remainder() {
        let members = [member("b", &["orders"]), member("a", &["orders"]), member("c", &["returns"])];
        let partitions = BTreeMap::from([("orders".to_owned(), 3), ("returns".to_owned(), 1)]);
        let parts = assign(&members, &partitions);
        assert_eq!(parts["a"]["orders"], [0, 1]);
        assert_eq!(parts["b"]["orders"], [2]);
        assert_eq!(parts["c"]["returns"], [0]);
        assert_eq!(parts["c"].get("orders"), None);
    }

    #[test]
    fn static_members_come_first() {
        let mut second = member("a", &["t"]);
        let mut first = member("z", &["t"]);
        (first.instance, second.instance) = (Some("1".to_owned()), None);
        let parts = assign(&[second, first], &BTreeMap::from([("t".to_owned(), 1)]));
        assert_eq!((&parts["z"]["t"][..], &parts["a"]["t"][..]), (&[0][..], &[][..]));
    }
}
