//! Records the counts and latencies of a batch when it is acknowledged or the producer gives up on it.

use super::batch::Batch;
use super::interval::{Counts, LatencyKind};
use super::run::{RunContext, RunCounters};

pub(super) fn release(mut batch: Batch, run: &RunContext) {
    run.buffers.release_template(&mut batch.template);
    run.buffers.release_times(batch.planned);
}

/// Counts a failed batch. Its records may or may not be in the log, so the data check accepts either outcome.
pub(super) fn count_failure(batch: &Batch, producer: usize, tally: &mut RunCounters) {
    let ledger = tally.ledger(batch.partition, producer);
    ledger.next = ledger.next.max(batch.end_sequence());
    ledger.unsure.insert(batch.first_sequence..batch.end_sequence());
    if batch.refused.is_err() {
        tally.refused(batch.refused, batch.records);
    } else {
        tally.unanswered += batch.records;
    }
}

/// Gives up on a batch. The wait until `now_ns` counts as latency; otherwise a broker that stops responding would
/// look as fast as before.
pub(super) fn give_up(batch: Batch, producer: usize, run: &RunContext, now_ns: u64, tally: &mut RunCounters) {
    count_failure(&batch, producer, tally);
    time_records(&batch, run, now_ns, tally);
    if batch.was_sent() {
        time_request(&batch, now_ns, tally);
    }
    let due_ns = batch.due_ns();
    tally.abandoned_wait_ns = tally.abandoned_wait_ns.max(now_ns.saturating_sub(due_ns));
    release(batch, run);
}

/// Records the response time of each scheduled record.
fn time_records(batch: &Batch, run: &RunContext, now_ns: u64, tally: &mut RunCounters) {
    let due_ns = batch.due_ns();
    if run.leaders.were_missed(batch.partition, due_ns) {
        tally.waited(batch.partition, now_ns.saturating_sub(due_ns));
    }
    tally.recorder.batch_latency(batch.partition, &batch.planned, batch.sent_ns, now_ns);
}

/// Records the service time of the request that carried `batch`. In a closed loop, that is also the response time.
pub(super) fn time_request(batch: &Batch, now_ns: u64, tally: &mut RunCounters) {
    // Count a request that was sent during the warm-up but completes in the measurement window. Otherwise a closed
    // loop would hide a stall that began in the warm-up.
    let from_ns = tally.window_start_ns().min(now_ns).max(batch.sent_ns);
    let planned_ns = batch.planned.first().copied().unwrap_or(from_ns);
    if batch.planned.is_empty() {
        tally.recorder.request_latency(
            batch.partition,
            LatencyKind::Response,
            planned_ns,
            batch.sent_ns,
            now_ns,
        );
    }
    tally.recorder.request_latency(batch.partition, LatencyKind::Service, planned_ns, batch.sent_ns, now_ns);
}

pub(super) fn acknowledge(
    batch: Batch,
    base_offset: i64,
    run: &RunContext,
    now_ns: u64,
    tally: &mut RunCounters,
) {
    time_records(&batch, run, now_ns, tally);
    let counts = Counts { records_in: batch.records, bytes_in: batch.bytes, ..Counts::default() };
    tally.recorder.count_written(batch.partition, now_ns, counts);
    tally.records_acked += batch.records;
    let end = &mut tally.ends[batch.partition];
    *end = (*end).max(base_offset + batch.records as i64);
    release(batch, run);
}
