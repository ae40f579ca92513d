//! Static settings that a node publishes in the metadata, because the decisions of other nodes depend on them.

use base::NodeId;
use metadata::{ConfigResource, Image, MetadataRecord};

/// The config resource that holds the published settings. AlterConfigs cannot
/// change it, because no broker has the ID -1. A node ignores the names that it does not know.
const PUBLISHED: ConfigResource = ConfigResource::Broker(NodeId(-1));

fn published_name(node: NodeId, setting: &str) -> String {
    format!("broker.{}.{setting}", node.0)
}

pub(super) fn published<'a>(image: &'a Image, node: NodeId, setting: &str) -> Option<&'a str> {
    image.configs(PUBLISHED)?.get(&published_name(node, setting)).map(String::as_str)
}

/// Returns the record that stores `value` in the metadata as the node's `setting`, or `None` if the value is
/// unchanged. An empty value removes the entry.
pub(super) fn publish(image: &Image, node: NodeId, setting: &str, value: &str) -> Option<MetadataRecord> {
    let (resource, name) = (PUBLISHED, published_name(node, setting));
    (published(image, node, setting).unwrap_or_default() != value).then(|| match value {
        "" => MetadataRecord::ConfigRemoved { resource, name },
        _ => MetadataRecord::ConfigSet { resource, name, value: value.to_owned() },
    })
}
