//! Limits of streams groups.

/// The accounted size of a topology: about 4,000 state stores with typical names and settings.
pub(super) const TOPOLOGY_BYTES_MAX: usize = 2 << 20;

/// The length of a subtopology ID, which every assignment repeats. Kafka Streams uses small numbers.
pub(super) const SUBTOPOLOGY_ID_BYTES_MAX: usize = 255;

/// The active tasks of one group. The assignor handles all of them without yielding.
pub(super) const TASKS_MAX: usize = 20_000;

/// The accounted size of a member's IDs, endpoint and client tags.
pub(super) const MEMBER_METADATA_BYTES_MAX: usize = 64 << 10;

/// The missing internal topics that one heartbeat creates. Later heartbeats create the rest.
pub(super) const CREATIONS_PER_HEARTBEAT_MAX: usize = 1000;

/// The topic names that a status lists.
pub(super) const STATUS_TOPICS_MAX: usize = 10;

/// The memory that is accounted for a string in a collection.
pub(super) fn text_bytes(text: &str) -> usize {
    size_of::<String>() + text.len()
}
