//! Limits of streams groups.

/// The maximum estimated memory of a topology. That is enough for about 4,000 state stores with typical names and
/// settings.
pub(super) const TOPOLOGY_BYTES_MAX: usize = 2 << 20;

/// The maximum length of a subtopology ID, which every assignment repeats. Kafka Streams uses small numbers as IDs.
pub(super) const SUBTOPOLOGY_ID_BYTES_MAX: usize = 255;

/// The maximum number of active tasks in one group. It is limited because the assignor handles all tasks without
/// yielding.
pub(super) const TASKS_MAX: usize = 20_000;

/// The maximum estimated memory of a member's IDs, endpoint and client tags.
pub(super) const MEMBER_METADATA_BYTES_MAX: usize = 64 << 10;

/// The maximum number of missing internal topics that one heartbeat creates. Later heartbeats create the rest.
pub(super) const CREATIONS_PER_HEARTBEAT_MAX: usize = 1000;

/// The maximum number of topic names in a status message of a heartbeat response.
pub(super) const STATUS_TOPICS_MAX: usize = 10;

/// Returns the estimated memory of a string in a collection.
pub(super) fn text_bytes(text: &str) -> usize {
    size_of::<String>() + text.len()
}
