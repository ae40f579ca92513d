//! Writes one record to each partition before the load starts.
//!
//! The first append to a partition is expensive, because brokers create files, indexes and mappings. Some brokers
//! also announce a leader before it accepts writes. Doing these appends first, and timing them separately, keeps that
//! cost out of the measurement.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use client::{Client, ClientError};
use wire::{ErrorCode, Records, produce};

use super::LoadError;
use super::batch_template::{BatchProducer, BatchTemplate, KEY_BYTES};
use super::clock::{now_ns, wall_ms};
use super::interval::Counts;
use super::produce_request::{self, BatchResult};
use super::run::{RunContext, RunCounters};
use super::stamp::Stamp;

/// Timeout for writing the first record to all partitions.
const TOUCH_TIMEOUT: Duration = Duration::from_secs(300);

/// Delay before retrying partitions that do not accept writes yet.
const TOUCH_PAUSE: Duration = Duration::from_millis(5);

/// Maximum total batch size per request, which is Kafka's default `max.request.size`.
const REQUEST_BYTES_MAX: usize = 1 << 20;

/// Errors that mean that a partition is not ready yet and that nothing was written.
const NOT_READY: [ErrorCode; 4] = [
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::LeaderNotAvailable,
    ErrorCode::UnknownTopicId,
];

/// Writes one record to each partition as producer 0, with the producer ID and epoch in `identity`. Always uses
/// `acks=all`. Returns early if `stop` is set.
pub(super) fn touch(
    run: &RunContext,
    tally: &mut RunCounters,
    identity: Option<(i64, i16)>,
    stop: &AtomicBool,
) -> Result<(), LoadError> {
    let deadline = Instant::now() + TOUCH_TIMEOUT;
    for node in 0..run.leaders.nodes() {
        let mut pending = run.leaders.led(node).to_vec();
        if pending.is_empty() {
            continue;
        }
        let mut client = Client::connect(run.leaders.address(node), &run.plan.access)?;
        while !pending.is_empty() && !stop.load(Ordering::Relaxed) {
            let mut refused = None;
            let mut again = Vec::new();
            let batch_bytes = first_batch(run, identity, 0).len();
            for some in pending.chunks((REQUEST_BYTES_MAX / batch_bytes).max(1)) {
                for BatchResult { partition, error, base_offset } in write(run, &mut client, some, identity)?
                {
                    if error == ErrorCode::None {
                        note(run, tally, partition, base_offset);
                    } else {
                        again.push(partition);
                        refused = Some((partition, error));
                    }
                }
            }
            pending = again;
            if let Some((partition, code)) = refused {
                if !NOT_READY.contains(&code) || Instant::now() > deadline {
                    let (topic, partition) = run.topics.locate(partition);
                    let topic = run.topics.name(topic);
                    let what =
                        format!("cannot write the first record of partition {partition} of topic {topic}");
                    return Err(ClientError::Refused { what, code, detail: None }.into());
                }
                std::thread::sleep(TOUCH_PAUSE);
            }
        }
    }
    Ok(())
}

/// Sends one request with the first batch of each partition.
fn write(
    run: &RunContext,
    client: &mut Client,
    partitions: &[usize],
    identity: Option<(i64, i16)>,
) -> Result<Vec<BatchResult>, LoadError> {
    let batches: Vec<Vec<u8>> = partitions.iter().map(|p| first_batch(run, identity, *p)).collect();
    let records = partitions.iter().copied().zip(batches.iter().map(|batch| Records::copied(batch)));
    produce_request::with_request(&run.topics, -1, client::setup::TIMEOUT_MS, None, records, |request| {
        let response: produce::Response<'_> = client.call(request)?;
        produce_request::results(&run.topics, &response, partitions.iter().copied())
    })
}

/// Returns the value size of the record that is written to each partition before the load. With per-topic profiles it
/// is the minimum size, so that one topic's large records are not written to all other topics.
fn value_bytes(run: &RunContext) -> usize {
    if run.plan.profiles.is_some() { run.plan.sizes.min } else { run.plan.sizes.max }
}

fn first_batch(run: &RunContext, identity: Option<(i64, i16)>, partition: usize) -> Vec<u8> {
    let stamp = Stamp { run: run.id, producer: 0, sequence: 0, planned_ns: run.stamp_ns(now_ns()) };
    let key = (run.plan.keys > 0).then_some((partition % run.plan.producer_partitions(0).len()) as u64);
    let mut template = BatchTemplate::new(run.plan.batch_bytes, true);
    template.push(&stamp, key, value_bytes(run), &run.filler);
    let (id, epoch) = identity.unwrap_or((-1, -1));
    let base_sequence = if id < 0 { -1 } else { 0 };
    template.seal(
        BatchProducer { id, epoch, base_sequence, is_transactional: false },
        wall_ms(),
        run.plan.codec,
        &mut run.buffers.compressor.borrow_mut(),
    );
    template.bytes().to_vec()
}

fn note(run: &RunContext, tally: &mut RunCounters, partition: usize, base_offset: i64) {
    tally.ledger(partition, 0).next = 1;
    tally.ends[partition] = base_offset + 1;
    tally.records_sent += 1;
    tally.records_acked += 1;
    tally.recorder.count_written(partition, now_ns(), Counts { records_in: 1, ..Counts::default() });
    tally.bytes_sent += (value_bytes(run) + if run.plan.keys > 0 { KEY_BYTES } else { 0 }) as u64;
}
