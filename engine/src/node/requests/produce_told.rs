//! Produce response helpers shared by local and cross-core appends.

use crate::base::Instant;
use crate::node::measure::stages::{Stage, Timed};
use crate::shard::Appended;

/// Returns the final latency stages of a Produce request whose response became ready at `since`.
pub(crate) fn timed(arrived: Instant, since: Instant) -> Timed {
    Timed { last: Stage::ProduceAcknowledge, total: Stage::ProduceTotal, arrived, since }
}

/// Returns `log_append_time_ms` for the response: -1 if the topic uses `CreateTime`, and the time of the original
/// append if the batch is a retry.
pub(crate) fn told_time(appended: &Appended, append_time: i64) -> i64 {
    if append_time == -1 { -1 } else { appended.first_time.unwrap_or(append_time) }
}
