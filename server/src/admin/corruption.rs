//! Reports known corruption and scrubber progress, as one JSON object per line.

use serde_json::{Value, json};
use storage::shard::KnownCorruption;

use super::state::CoreReport;
use crate::runtime::Core;

/// Renders the known corruption on one core.
pub(super) fn lines(core: &Core) -> String {
    let catalog = core.catalog();
    let line = |part: KnownCorruption| {
        let (key, fields) = match part {
            KnownCorruption::Range(key, range) => (
                key,
                json!({
                    "cause": range.cause.name(),
                    "firstOffset": range.first.0,
                    "nextReadable": range.end.0,
                    "segment": range.segment.0,
                    "position": range.position,
                    "bytes": range.end_position - range.position,
                    "foundMs": range.found_at.0,
                }),
            ),
            KnownCorruption::Journal(key, from) => {
                (key, json!({ "cause": "journal", "firstOffset": from.0 }))
            }
        };
        let topic = catalog.topic_by_id(key.topic).map(|entry| entry.topic.name.clone());
        let mut object = json!({ "kind": "damage", "topic": topic, "topicId": key.topic.to_string(), "partition": key.index });
        if let (Value::Object(object), Value::Object(fields)) = (&mut object, fields) {
            object.extend(fields);
        }
        object.to_string() + "\n"
    };
    core.shard.known_corruptions().into_iter().map(line).collect()
}

/// Renders each core's scrubber progress.
pub(super) fn scrub_lines(cores: &[CoreReport]) -> String {
    let line = |(core, report): (usize, &CoreReport)| {
        let scrub = report.scrub;
        let object = json!({
            "kind": "scrub",
            "core": core,
            "pass": scrub.pass,
            "underWay": scrub.in_progress,
            "checkedBytes": scrub.checked,
            "totalBytes": scrub.total,
            "damaged": scrub.corrupt_ranges,
            "beganMs": scrub.began.0,
            "endedMs": scrub.ended.0,
        });
        object.to_string() + "\n"
    };
    cores.iter().enumerate().map(line).collect()
}
