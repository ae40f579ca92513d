//! Turns observations into the settings of a workload.

use std::iter::Sum;

use base::record::Codec;
use load::compressibility::BatchShape;
use load::plan::{PARTITIONS_MAX, Sizes, TRANSACTION_TIME_MAX};
use load::profile::{Distribution, TopicProfile};

use super::activity::{Observation, TopicActivity};
use super::sample::{PROBE_CODEC, PRODUCERS_MAX, Sample};

/// The maximum number of topics in a workload. Each active topic needs its own producer, with a connection to every
/// broker.
pub(super) const TOPICS_MAX: usize = 1_000;

/// A batch of this size stays below Kafka's default `max.message.bytes`, even if a codec expands it.
pub(super) const BATCH_BYTES_DEFAULT_MAX: usize = 1_000_000;

/// The assumed batch rate of a non-idempotent producer, which is one batch per default `linger.ms`. Such producers
/// cannot be counted, so their number is estimated from this rate.
const BATCHES_PER_PRODUCER: f64 = 200.0;

/// A topic's traffic counts as evenly spread if each partition's rate is within this fraction of the mean rate.
const EVEN_TOLERANCE: f64 = 0.05;

/// The record size that is assumed for a topic from which no records were sampled.
pub(super) const ASSUMED_RECORD_BYTES: usize = 1024;

/// The transaction duration that is assumed if no sample contained two transaction markers from the same producer.
const ASSUMED_TRANSACTION_MS: f64 = 1_000.0;

/// Traffic per second. All fields but `records` are 0 for a topic without samples.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Rates {
    pub(super) records: f64,
    pub(super) sampled_records: f64,
    pub(super) transactional_records: f64,
    pub(super) batches: f64,
    pub(super) record_bytes: f64,
    pub(super) plain_bytes: f64,
    pub(super) stored_bytes: f64,
}

impl Rates {
    fn of(topic: &TopicActivity) -> Rates {
        let sample = &topic.sample;
        let records = topic.rates().iter().sum::<f64>() * sample.record_fraction();
        let scale = if sample.batches_read == 0 { 0.0 } else { records / sample.records };
        Rates {
            records,
            sampled_records: scale * sample.records,
            transactional_records: scale * sample.transactional_records,
            batches: scale * sample.batches,
            record_bytes: scale * sample.record_bytes,
            plain_bytes: scale * sample.plain_bytes,
            stored_bytes: scale * sample.stored_bytes,
        }
    }

    pub(super) fn compression_ratio(self) -> f64 {
        self.plain_bytes / self.stored_bytes
    }
}

impl Sum for Rates {
    fn sum<I: Iterator<Item = Rates>>(rates: I) -> Rates {
        rates.fold(Rates::default(), |a, b| Rates {
            records: a.records + b.records,
            sampled_records: a.sampled_records + b.sampled_records,
            transactional_records: a.transactional_records + b.transactional_records,
            batches: a.batches + b.batches,
            record_bytes: a.record_bytes + b.record_bytes,
            plain_bytes: a.plain_bytes + b.plain_bytes,
            stored_bytes: a.stored_bytes + b.stored_bytes,
        })
    }
}

/// A captured topic, and the load generator profile that imitates it.
pub(super) struct TopicModel<'a> {
    pub(super) name: &'a str,
    pub(super) source: &'a TopicActivity,
    pub(super) rates: Rates,
    pub(super) groups: usize,
    /// The busiest partition's rate divided by the mean.
    pub(super) skew: f64,
    /// The number of batches that one producer fills concurrently, if the record timestamps show it.
    pub(super) open_batches: Option<usize>,
    pub(super) profile: TopicProfile,
    /// The compression ratio that the load generator achieves when it replays this topic.
    pub(super) replayed_ratio: f64,
}

impl<'a> TopicModel<'a> {
    fn new(name: &'a str, source: &'a TopicActivity, seen: &Observation) -> TopicModel<'a> {
        let (rates, sample, partition_rates) = (Rates::of(source), &source.sample, source.rates());
        let mean = partition_rates.iter().sum::<f64>() / partition_rates.len() as f64;
        let skew = partition_rates.iter().copied().fold(0.0, f64::max) / mean;
        let is_even = partition_rates.iter().all(|rate| (rate - mean).abs() <= EVEN_TOLERANCE * mean);
        let anonymous = rates.batches * sample.anonymous_batches / sample.batches / BATCHES_PER_PRODUCER;
        let assumed = Sizes { min: ASSUMED_RECORD_BYTES, max: ASSUMED_RECORD_BYTES };
        let producers = (sample.producer_ids.len() + anonymous.ceil() as usize).clamp(1, PRODUCERS_MAX);
        // By Little's law. A result far above the partition count means that the timestamps are not send times.
        let open = rates.batches / producers as f64 * sample.fill_s();
        let open_batches = (open > 0.0 && open <= 2.0 * source.partition_count as f64)
            .then(|| (open.round() as usize).clamp(1, source.partition_count));
        // Java's producer sends a broker's open batches together, and librdkafka sends each alone. Of the two, only
        // Java's is idempotent by default.
        let shares_requests = sample.anonymous_batches < sample.batches / 2.0;
        let profile = TopicProfile {
            name: None,
            partitions: source.partition_count,
            weight: rates.records,
            partition_weights: if is_even { Vec::new() } else { partition_rates },
            producers,
            sizes: sample
                .record_sizes
                .distribution()
                .unwrap_or_else(|| Distribution::new(assumed, Vec::new())),
            batch_records: sample.batch_records.distribution(),
            burst_batches: open_batches.filter(|_| shares_requests).unwrap_or(1),
            codec: sample.codec().0,
            random_share: None,
        };
        let groups = seen.groups.iter().filter(|group| group.topics.contains(name)).count();
        TopicModel { name, source, rates, groups, skew, open_batches, profile, replayed_ratio: 1.0 }
    }

    /// Chooses the incompressible fraction of each generated value to match the sampled compression ratio. This is
    /// also done for uncompressed topics, so that a replay with `--compression` is realistic.
    fn fit_compression(&mut self, batch_bytes: usize) {
        let (profile, sample) = (&mut self.profile, &self.source.sample);
        let Some(batch_records) = &profile.batch_records else { return };
        let (codec, compressed_bytes) = match profile.codec {
            Codec::None => (PROBE_CODEC, sample.probed_bytes),
            codec => (codec, sample.stored_bytes),
        };
        let shape = BatchShape { sizes: &profile.sizes, batch_records, batch_bytes, codec };
        let (share, ratio) = shape.fit(sample.plain_bytes / compressed_bytes);
        profile.random_share = Some(share);
        if profile.codec != Codec::None {
            self.replayed_ratio = ratio;
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.rates.records == 0.0
    }

    fn replayed_bytes_per_s(&self) -> f64 {
        self.rates.records * self.profile.sizes.mean()
    }
}

/// The consumers of a replay, in which every group reads every topic.
#[derive(Debug, PartialEq)]
pub(super) struct Consumers {
    /// The average number of consumer groups that read each byte in the captured cluster.
    pub(super) fan_out: f64,
    pub(super) groups: usize,
    pub(super) members: usize,
    pub(super) protocol: &'static str,
}

/// The settings of the workload file.
pub(super) struct Workload<'a> {
    /// The topics, busiest first.
    pub(super) topics: Vec<TopicModel<'a>>,
    /// The topics that are left out because the workload would exceed its limits.
    pub(super) omitted: Vec<TopicModel<'a>>,
    pub(super) total: Rates,
    /// The limit on an uncompressed batch.
    pub(super) batch_bytes: usize,
    pub(super) replicas: usize,
    pub(super) transaction_ms: Option<u64>,
    pub(super) consumers: Option<Consumers>,
}

impl<'a> Workload<'a> {
    /// Builds the workload for a capture. Returns `None` if no records were written during the capture.
    pub(super) fn of(seen: &'a Observation) -> Option<Workload<'a>> {
        let mut topics: Vec<_> =
            seen.topics.iter().map(|(name, topic)| TopicModel::new(name, topic, seen)).collect();
        topics.sort_by(|a, b| b.replayed_bytes_per_s().total_cmp(&a.replayed_bytes_per_s()));
        let mut partitions = 0;
        let fitting = topics.iter().take(TOPICS_MAX).take_while(|topic| {
            partitions += topic.profile.partitions;
            partitions <= PARTITIONS_MAX
        });
        let kept = fitting.count();
        let omitted = topics.split_off(kept);
        let replicas = topics.first().filter(|topic| !topic.is_idle())?.source.replicas.max(1);
        // Record sizes and counts are drawn independently, so a replayed batch can exceed the largest one seen.
        let largest = topics.iter().map(|topic| topic.source.sample.largest_plain_batch).max()?;
        let batch_bytes = (4 * largest).clamp(16 << 10, BATCH_BYTES_DEFAULT_MAX).max(largest + largest / 50);
        topics.iter_mut().for_each(|topic| topic.fit_compression(batch_bytes));
        let total: Rates = topics.iter().map(|topic| topic.rates).sum();
        let transaction_ms =
            (total.transactional_records > total.records / 2.0).then(|| transaction_ms(&topics));
        let consumers = consumers(seen, &topics, transaction_ms.is_some());
        Some(Workload { topics, omitted, total, batch_bytes, replicas, transaction_ms, consumers })
    }

    /// Brokers do not reveal which consumers have fetch sessions, so a replay assumes Java's consumer.
    pub(super) fn uses_fetch_sessions(&self) -> bool {
        self.consumers.as_ref().is_some_and(|consumers| consumers.protocol != "share")
    }
}

fn transaction_ms(topics: &[TopicModel<'_>]) -> u64 {
    let sum = |field: fn(&Sample) -> f64| topics.iter().map(|topic| field(&topic.source.sample)).sum::<f64>();
    let intervals = sum(|sample| sample.marker_intervals);
    let mean = if intervals > 0.0 {
        sum(|sample| sample.marker_intervals_ms) / intervals
    } else {
        ASSUMED_TRANSACTION_MS
    };
    (mean as u64).clamp(1, TRANSACTION_TIME_MAX.as_millis() as u64)
}

/// Chooses the replay's consumer groups, so that the bytes read and the number of consumers are close to those of the
/// captured cluster.
fn consumers(seen: &Observation, topics: &[TopicModel<'_>], is_transactional: bool) -> Option<Consumers> {
    let read: f64 = topics.iter().map(|topic| topic.replayed_bytes_per_s() * topic.groups as f64).sum();
    let fan_out = read / topics.iter().map(TopicModel::replayed_bytes_per_s).sum::<f64>();
    let groups = (fan_out.round() as usize).max(1);
    let members: usize = seen.groups.iter().map(|group| group.members).sum();
    let is_majority = |kinds: &[&str]| {
        2 * seen.groups.iter().filter(|group| kinds.contains(&group.kind)).count() > seen.groups.len()
    };
    // The generator's share groups do not support transactions.
    let protocol = if is_majority(&["share"]) && !is_transactional {
        "share"
    } else if is_majority(&["consumer", "streams", "share"]) {
        "consumer"
    } else {
        "classic"
    };
    (fan_out > 0.0).then_some(Consumers { fan_out, groups, members: members.div_ceil(groups), protocol })
}

#[cfg(test)]
mod tests {
    use super::super::activity::ActiveGroup;
    use super::super::sample::Codecs;
    use super::super::sample::tests::batch;
    use super::super::{approximations, render};
    use super::*;

    fn topic(written: &[i64], batch: &[u8]) -> TopicActivity {
        let mut topic = TopicActivity { partition_count: written.len(), replicas: 3, ..Default::default() };
        for (partition, end) in (0..).zip(written) {
            topic.observe(partition, 0, 0.0);
            topic.observe(partition, *end, 1_000.0);
        }
        topic.sample.add(batch, 0..1, 1.0, &mut Codecs::default());
        topic
    }

    #[test]
    fn consumer_groups_are_weighted_by_the_bytes_that_they_read() {
        let mut seen = Observation::default();
        for (name, written, groups) in [("busy", 90_000, 2), ("quiet", 10_000, 10)] {
            seen.topics.insert(name.to_owned(), topic(&[written], &[]));
            let group = |_| ActiveGroup { kind: "consumer", members: 2, topics: [name.to_owned()].into() };
            seen.groups.extend((0..groups).map(group));
        }
        let expected = Consumers { fan_out: 2.8, groups: 3, members: 8, protocol: "consumer" };
        let model = Workload::of(&seen).unwrap();
        assert_eq!(model.consumers, Some(expected));
        assert!(render::file(&seen, &model, &[]).contains("\nfetch-sessions = true\n"));
    }

    #[test]
    fn unusual_topics_produce_a_valid_workload_file_that_lists_its_approximations() {
        let mut seen = Observation::default();
        seen.topics.extend((0..TOPICS_MAX).map(|index| (format!("idle-{index}"), topic(&[0], &[]))));
        assert!(Workload::of(&seen).is_none());
        seen.topics.insert("tiny".to_owned(), topic(&[1, 0], &batch(Codec::Lz4, 9, 0)));
        seen.topics.insert("x\ntopic = 'orders'".to_owned(), topic(&[5_000], &[]));
        seen.groups.push(ActiveGroup { kind: "consumer", members: 2, topics: ["tiny".to_owned()].into() });
        let model = Workload::of(&seen).unwrap();
        let text = render::file(&seen, &model, &approximations::list(&seen, &model));

        // The benchmark's tests check that this file is a valid workload. It omits all but one of the idle topics.
        let expected = include_str!("../../../tests/data/captured.toml");
        let undated = |text: &'_ str| {
            text.lines().filter(|line| !line.starts_with("about = ")).collect::<Vec<_>>().join("\n")
        };
        assert!(undated(&text).starts_with(&undated(expected)), "{text:.3000}");
        assert_eq!(text.matches("[[topic-profile]]").count(), TOPICS_MAX);
        for note in ["were left out", "are padded", "No records were sampled", "Idle topics"] {
            assert!(text.contains(note), "{note}");
        }
    }

    #[test]
    fn only_idempotent_producers_with_plausible_timestamps_are_replayed_in_bursts() {
        for (producer_id, gap_ms, burst, note) in
            [(7_i64, 10, 4, "as in Java"), (-1, 10, 1, "burst-batches = 4"), (7, 9_000, 1, "do not show")]
        {
            let mut builder = base::record::BatchBuilder::new(Codec::None);
            for record in 1..=3 {
                builder.push(record * gap_ms, None, Some(b"value"), &[]);
            }
            let mut batch = builder.finish();
            batch[43..51].copy_from_slice(&producer_id.to_be_bytes());
            let mut seen = Observation::default();
            seen.topics.insert("orders".to_owned(), topic(&[30_000; 10], &batch));
            let model = Workload::of(&seen).unwrap();
            assert_eq!(model.topics[0].profile.burst_batches, burst);
            assert!(approximations::list(&seen, &model).concat().contains(note), "{note}");
        }
    }
}
