//! Estimates the memory of an empty group and of a committed offset.

/// A group's slot in the coordinator's map, and the first node of its offsets.
const GROUP_BYTES: usize = 2304;

/// An offset's slot in a half-full node, and the smallest allocation for its topic name.
const OFFSET_BYTES: usize = 208;

/// Returns the memory of a group that has neither offsets nor members.
pub(super) fn new_group_bytes(name: &str) -> usize {
    GROUP_BYTES + 2 * name.len()
}

/// Returns the memory of one committed offset.
pub(super) fn offset_bytes(topic: &str, metadata: &str) -> usize {
    OFFSET_BYTES + topic.len() + metadata.len()
}
