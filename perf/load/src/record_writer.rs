//! Draws the keys and sizes of one producer's records, and writes the records into batches.

use super::batch::Batch;
use super::batch_template::KEY_BYTES;
use super::plan::Pace;
use super::random::Random;
use super::run::{RunContext, RunCounters};
use super::sizes;
use super::stamp::Stamp;
use super::traffic::Traffic;

/// The result of appending a record to a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Append {
    Added,
    /// The record brought the batch to the `batch-records` count of its topic's profile. The batch is ready to send,
    /// but accepts more records until it is sent.
    Ready,
    /// The record was added, and the batch is closed because no further record will fit.
    Filled,
    /// The record did not fit, and the batch is closed.
    NoSpace,
}

#[derive(Debug)]
pub(super) struct RecordWriter {
    /// The producer's index among those of all threads and workers.
    producer: usize,
    pub(super) random: Random,
    /// The key of the next record. The key and value size are drawn in advance, before it is known whether the record
    /// fits into a batch.
    pub(super) key: u64,
    pub(super) value_bytes: usize,
    /// Keys drawn so far.
    drawn: u64,
    /// The state of the per-topic traffic distributions, if the producer's topic has a profile.
    pub(super) traffic: Option<Box<Traffic>>,
}

impl RecordWriter {
    pub(super) fn new(producer: usize, run: &RunContext, seed: u64) -> RecordWriter {
        // With round-robin keys, each producer starts at a different key.
        let drawn = producer as u64 * run.plan.keys / run.plan.producers as u64;
        let mut random = Random::new(seed);
        let traffic = Traffic::new(producer, &run.plan, &run.traffic, &mut random).map(Box::new);
        let mut writer = RecordWriter { producer, random, traffic, key: 0, value_bytes: 0, drawn };
        writer.draw(run);
        writer
    }

    fn draw(&mut self, run: &RunContext) {
        self.value_bytes = match &mut self.traffic {
            Some(traffic) => traffic.draw_value_bytes(),
            None => sizes::draw(run.plan.sizes, &run.plan.size_weights, &mut self.random),
        };
        self.key = run.keys.draw(self.drawn, &mut self.random);
        self.drawn += 1;
    }

    pub(super) fn append(
        &mut self,
        run: &RunContext,
        tally: &mut RunCounters,
        batch: &mut Batch,
        planned_ns: u64,
    ) -> Append {
        let (key, sequence) = ((run.plan.keys > 0).then_some(self.key), batch.end_sequence());
        let template = batch.template_mut();
        if !template.fits(self.value_bytes, key.is_some()) {
            batch.close(planned_ns);
            return Append::NoSpace;
        }
        let stamp = Stamp {
            run: run.id,
            producer: self.producer as u32,
            sequence,
            planned_ns: run.stamp_ns(planned_ns),
        };
        let filler = self.traffic.as_deref().and_then(Traffic::filler).unwrap_or(&run.filler);
        template.push(&stamp, key, self.value_bytes, filler);
        let is_open_loop = matches!(run.pace, Pace::Open { .. });
        let is_ready = self.traffic.as_deref_mut().is_some_and(|traffic| traffic.take_record(is_open_loop));
        let has_space = template.fits(run.plan.sizes.min, key.is_some());
        batch.plain_bytes = template.plain_bytes();
        if is_open_loop {
            batch.planned.push(planned_ns);
        }
        let bytes = self.value_bytes as u64 + if key.is_some() { KEY_BYTES as u64 } else { 0 };
        batch.records += 1;
        batch.bytes += bytes;
        tally.records_sent += 1;
        tally.bytes_sent += bytes;
        self.draw(run);
        if !has_space {
            batch.close(planned_ns);
            Append::Filled
        } else if is_ready {
            batch.ready_ns = batch.ready_ns.min(planned_ns);
            Append::Ready
        } else {
            Append::Added
        }
    }
}
