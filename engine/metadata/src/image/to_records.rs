//! Converts an image to the records that a snapshot stores.

use base::{NodeId, ProducerId};

use super::Image;
use crate::history::HistoryRecord;
use crate::record::{ConfigResource, MetadataRecord};

impl Image {
    /// Returns the records that rebuild this image from an empty one.
    #[must_use]
    pub fn to_records(&self) -> Vec<MetadataRecord> {
        let state = &*self.0;
        let mut out: Vec<MetadataRecord> =
            state.cluster.iter().map(|&cluster| MetadataRecord::ClusterCreated { cluster }).collect();
        out.extend(state.voters.iter().map(|set| MetadataRecord::VotersChanged { set: set.clone() }));
        for (&node, broker) in &state.brokers {
            out.push(MetadataRecord::BrokerRegistered { node, broker: broker.clone() });
        }
        let sessions = state.sessions.iter();
        out.extend(sessions.map(|(&node, &session)| MetadataRecord::BrokerSession { node, session }));
        for &node in &state.unchecked {
            out.push(MetadataRecord::History(HistoryRecord::UncheckedLogs { node, is_unchecked: true }));
        }
        for (&node, address) in &state.addresses {
            out.push(MetadataRecord::BrokerAddress { node, address: address.clone() });
        }
        for (&node, directories) in &state.directories {
            out.push(MetadataRecord::BrokerDirectories { node, directories: directories.to_vec() });
        }
        let config = |resource, (name, value): (&String, &String)| MetadataRecord::ConfigSet {
            resource,
            name: name.clone(),
            value: value.clone(),
        };
        for topic in self.topics() {
            out.push(MetadataRecord::TopicCreated { id: topic.id, name: topic.name.clone() });
            for (key, partition) in topic.keyed() {
                out.push(MetadataRecord::PartitionCreated { key, state: partition.clone() });
            }
            out.extend(topic.configs.iter().map(|kv| config(ConfigResource::Topic(topic.id), kv)));
        }
        out.extend(state.history.deleted_topics.iter().map(|id| MetadataRecord::EarlierDeletion { id }));
        out.extend(state.remote.to_records().into_iter().map(MetadataRecord::Remote));
        for (&node, configs) in &state.node_configs {
            out.extend(configs.iter().map(|kv| config(ConfigResource::Broker(node), kv)));
        }
        out.extend(state.cluster_configs.iter().map(|kv| config(ConfigResource::AllBrokers, kv)));
        for (group, configs) in &*state.group_configs {
            out.extend(configs.iter().map(|(name, value)| MetadataRecord::GroupConfigSet {
                group: group.clone(),
                name: name.clone(),
                value: value.clone(),
            }));
        }
        out.extend(
            state
                .features
                .iter()
                .map(|(name, &level)| MetadataRecord::FeatureSet { name: name.clone(), level }),
        );
        for (subscription, configs) in &*state.client_metrics {
            out.extend(configs.iter().map(|(name, value)| MetadataRecord::ClientMetricsSet {
                subscription: subscription.clone(),
                name: name.clone(),
                value: value.clone(),
            }));
        }
        out.extend(state.acls.iter().map(|acl| MetadataRecord::AclAdded { acl: acl.clone() }));
        out.extend(state.credentials.iter().map(|(key, credential)| MetadataRecord::CredentialSet {
            key: key.clone(),
            credential: credential.clone(),
        }));
        out.extend(state.tokens.values().map(|token| MetadataRecord::TokenSet { token: token.clone() }));
        for (entity, amounts) in &*state.quotas {
            out.extend(amounts.iter().map(|(name, &amount)| MetadataRecord::QuotaSet {
                entity: entity.clone(),
                name: name.clone(),
                amount,
            }));
        }
        if state.next_producer_id > 0 {
            out.push(MetadataRecord::ProducerIdsAllocated {
                node: NodeId(-1),
                first: ProducerId(0),
                next: ProducerId(state.next_producer_id),
            });
        }
        out
    }
}
