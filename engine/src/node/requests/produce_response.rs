//! Produce response helpers shared by local and cross-core appends.

use crate::base::Instant;
use crate::node::measure::stages::{ResponseTiming, Stage};
use crate::shard::Appended;

/// Returns the final latency stages of a Produce request whose response became ready at `since`.
pub(crate) fn timed(arrived: Instant, since: Instant) -> ResponseTiming {
    ResponseTiming { last: Stage::ProduceAcknowledge, total: Stage::ProduceTotal, arrived, since }
}

/// Returns `log_append_time_ms` for the response: -1 if the topic uses `CreateTime`, and the time of the original
/// append if the batch is a retry.
pub(crate) fn log_append_time(appended: &Appended, append_time: i64) -> i64 {
    if append_time == -1 { -1 } else { appended.original_timestamp.unwrap_or(append_time) }
}
