//! Resolves members' subscriptions to topics.
//!
//! A regex subscription matches only the topics that the member is authorized to describe. Assigning any other topic
//! would reveal its name to the member, and its assigned partitions would go unread.

use core::net::{IpAddr, Ipv4Addr};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use base::TopicId;
use metadata::security::{Authorizer, ClientIdentity};
use metadata::{Image, Operation, PartitionState, ResourceType};

use super::member::{MatchedTopics, Member};

/// Resolves subscriptions to topic IDs, caching the result for each distinct subscription.
pub(super) struct Subscriptions<'a> {
    image: &'a Image,
    authorizer: Option<&'a Authorizer>,
    regexes: &'a BTreeMap<String, MatchedTopics>,
    known: BTreeMap<Subscription<'a>, Rc<[TopicId]>>,
    /// Whether any member has reported a rack.
    has_racks: bool,
}

/// A member's topic names, its regular expression, and its [`acl_identity`].
type Subscription<'a> = (&'a BTreeSet<String>, Option<&'a str>, Option<(&'a str, IpAddr)>);

/// Returns the principal and client address whose ACLs limit a member's regex subscription. The address is left
/// unspecified unless some ACL names a host, so that the ACLs are evaluated only once for all members with the same
/// principal.
pub(super) fn acl_identity<'a>(
    member: &'a Member,
    authorizer: Option<&Authorizer>,
) -> Option<(&'a str, IpAddr)> {
    let principal = member.principal.as_deref()?;
    let host = authorizer?.has_host_rules().then(|| member.client_host.trim_start_matches('/'));
    Some((principal, host.and_then(|host| host.parse().ok()).unwrap_or(Ipv4Addr::UNSPECIFIED.into())))
}

impl<'a> Subscriptions<'a> {
    pub(super) fn new(
        image: &'a Image,
        authorizer: Option<&'a Authorizer>,
        regexes: &'a BTreeMap<String, MatchedTopics>,
    ) -> Subscriptions<'a> {
        Subscriptions { image, authorizer, regexes, known: BTreeMap::new(), has_racks: false }
    }

    /// Returns the existing topics that a member subscribes to, sorted by ID.
    pub(super) fn of(&mut self, member: &'a Member) -> Rc<[TopicId]> {
        let (image, regexes) = (self.image, self.regexes);
        self.has_racks |= member.rack.is_some();
        let identity = acl_identity(member, self.authorizer);
        let resolve = || {
            let client = identity.map(|(principal, address)| ClientIdentity {
                principal: principal.into(),
                ..ClientIdentity::anonymous(address)
            });
            let is_visible = |topic: &&String| {
                self.authorizer.zip(client.as_ref()).is_none_or(|(authorizer, client)| {
                    authorizer.allows(client, Operation::Describe, ResourceType::Topic, topic)
                })
            };
            let by_pattern = member.regex.as_ref().and_then(|r| regexes.get(r));
            let names =
                member.names.iter().chain(by_pattern.into_iter().flat_map(|m| &m.topics).filter(is_visible));
            let ids: BTreeSet<TopicId> = names.filter_map(|n| image.topic(n)).map(|t| t.id).collect();
            ids.into_iter().collect()
        };
        self.known.entry((&member.names, member.regex.as_deref(), identity)).or_insert_with(resolve).clone()
    }

    /// Hashes the subscribed topics and their partition counts, and also the replicas' racks if any member has a rack
    /// (KIP-1101). A change of this hash triggers a new assignment. Returns 0 if there are no topics.
    pub(super) fn hash(&self) -> i64 {
        let all: BTreeSet<TopicId> = self.known.values().flat_map(|ids| ids.iter().copied()).collect();
        let mut hash = hash_topics(self.image, &all, self.has_racks);
        // Also hash the topics of each ACL-filtered subscription, because an ACL change can alter one member's topics
        // while the group's topics stay the same.
        for (_, ids) in self.known.iter().filter(|((_, _, identity), _)| identity.is_some()) {
            for byte in ids.iter().flat_map(|id| *id.0.as_bytes()).chain([0]) {
                hash = (hash ^ u64::from(byte)).wrapping_mul(FNV_PRIME);
            }
        }
        if all.is_empty() { 0 } else { hash as i64 }
    }
}

/// Hashes the IDs and partition counts of topics, and optionally the racks of their replicas.
pub(crate) fn hash_topics(image: &Image, topics: &BTreeSet<TopicId>, with_racks: bool) -> u64 {
    let mut hash = FNV_OFFSET;
    for topic in topics.iter().filter_map(|id| image.topic_by_id(*id)) {
        for byte in topic.id.0.as_bytes().iter().copied().chain(topic.partitions.len().to_le_bytes()) {
            hash = (hash ^ u64::from(byte)).wrapping_mul(FNV_PRIME);
        }
        for state in topic.partitions.iter().filter(|_| with_racks) {
            let racks: BTreeSet<&str> = racks_of(image, state).collect();
            for byte in racks.into_iter().flat_map(str::bytes).chain([0]) {
                hash = (hash ^ u64::from(byte)).wrapping_mul(FNV_PRIME);
            }
        }
    }
    hash
}

/// Returns the racks of a partition's replicas.
pub(super) fn racks_of<'a>(image: &'a Image, state: &'a PartitionState) -> impl Iterator<Item = &'a str> {
    state.replicas.iter().filter_map(|node| image.broker(*node)?.rack.as_deref())
}

/// The FNV-1a parameters. The hash is stored, so it must be the same in every build.
const FNV_OFFSET: u64 = 0xcbf2_9ce4_8422_2325;
const FNV_PRIME: u64 = 0x0000_0100_0000_01b3;
