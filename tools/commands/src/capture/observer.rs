//! Polls the end offsets of the selected topics and fetches samples of their new records.

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::bail;
use client::ClientError;
use client::metadata::{TopicInfo, by_leader};
use text::exit::PreconditionError;
use wire::{ErrorCode, List, describe_configs, fetch, list_offsets};

use super::activity::{Observation, SampleRange};
use super::groups;
use super::sample::{Codecs, batches, offsets};
use crate::cluster::Cluster;
use crate::names::hint;
use crate::pattern::Pattern;

/// The target number of end offset polls per capture. The minimum and maximum polling intervals take precedence.
const POLLS: u32 = 20;
const INTERVAL_MIN: Duration = Duration::from_secs(1);
/// The longest polling interval, well below the ten minutes after which brokers close idle connections.
const INTERVAL_MAX: Duration = Duration::from_secs(60);

/// The time for sampling after the last poll.
const FINAL_SAMPLING: Duration = Duration::from_secs(5);
const STOP_CHECK: Duration = Duration::from_millis(50);

/// The bytes to sample from a topic are split into windows of at least this size, so that most windows hold several
/// batches.
const SPLIT_BYTES: u64 = 128 << 10;
const WINDOWS_PER_TOPIC_MAX: u64 = 16;
const WINDOW_BYTES_MAX: u64 = 4 << 20;
/// A window is read in several fetches, because the part of the last one that lies beyond the window is wasted.
const FETCHES_PER_WINDOW: u64 = 4;
/// Limits the cost of a window whose records are much larger than expected.
const FETCHES_PER_WINDOW_MAX: u64 = 64;
/// Kafka's default `batch.size`.
const FETCH_BYTES_MIN: u64 = 16 << 10;

/// `--topic` and `--exclude`.
pub(super) struct TopicFilter<'a> {
    pub(super) include: &'a [Pattern],
    pub(super) exclude: &'a [Pattern],
}

impl TopicFilter<'_> {
    fn takes(&self, name: &str) -> bool {
        let any = |patterns: &[Pattern]| patterns.iter().any(|pattern| pattern.takes(name));
        !any(self.exclude)
            && if self.include.is_empty() { !name.starts_with("__") } else { any(self.include) }
    }
}

/// A running capture. Once it has started, failures are recorded as notes, so that one failing broker or topic cannot
/// end the capture.
pub(super) struct Observer<'a> {
    cluster: Cluster,
    filter: TopicFilter<'a>,
    /// The selected topics in the latest metadata.
    metadata: Vec<TopicInfo>,
    /// The brokers that have failed, and are skipped until the next poll.
    failed: BTreeSet<i32>,
    started: Instant,
    bytes_max: u64,
    /// The size of the largest batch seen so far. A fetch is sent only if this much of `--max-bytes` remains, because
    /// a broker returns the first batch regardless of its size.
    largest_batch: u64,
    codecs: Codecs,
    seen: Observation,
}

impl<'a> Observer<'a> {
    /// Selects the topics and reads their first end offsets.
    pub(super) fn start(
        mut cluster: Cluster,
        filter: TopicFilter<'a>,
        bytes_max: u64,
    ) -> anyhow::Result<Self> {
        const HIDDEN: &str = "brokers list only topics on which you have the Describe permission";
        let mut metadata = cluster.topics(None)?;
        if let Some(pattern) =
            filter.include.iter().find(|p| !metadata.iter().any(|topic| p.takes(&topic.name)))
        {
            let text = pattern.text();
            bail!(PreconditionError::new(format!("no topic matches {text}{}; {HIDDEN}", hint(text))));
        }
        metadata.retain(|topic| filter.takes(&topic.name));
        if metadata.is_empty() {
            bail!(PreconditionError::new(format!("there are no topics to capture; {HIDDEN}")));
        }
        cluster.skip_unreachable()?;
        let mut observer = Observer {
            cluster,
            filter,
            metadata,
            failed: BTreeSet::new(),
            started: Instant::now(),
            bytes_max,
            largest_batch: 1,
            codecs: Codecs::default(),
            seen: Observation::default(),
        };
        observer.poll();
        Ok(observer)
    }

    pub(super) fn topic_count(&self) -> usize {
        self.metadata.len()
    }

    /// Watches until `duration` has passed or `stop` is set.
    pub(super) fn watch(mut self, duration: Duration, stop: &AtomicBool) -> Observation {
        let interval = (duration / POLLS).clamp(INTERVAL_MIN, INTERVAL_MAX);
        let (mut due, end) = (Instant::now() + interval, Instant::now() + duration);
        loop {
            while Instant::now() < due && !stop.load(Ordering::Relaxed) {
                std::thread::sleep(STOP_CHECK.min(due.saturating_duration_since(Instant::now())));
            }
            let is_last = Instant::now() >= end || stop.load(Ordering::Relaxed);
            let rate = self.poll();
            if is_last {
                break;
            }
            self.seen.peak_rate = self.seen.peak_rate.max(rate);
            due = end.min(Instant::now() + interval);
            // Spread the `--max-bytes` budget evenly over time, so that the samples cover the whole capture.
            let allowed = self.bytes_max as f64 * (self.seen.seconds / duration.as_secs_f64()).min(1.0);
            self.sample(allowed as u64, || Instant::now() >= due || stop.load(Ordering::Relaxed));
        }
        let deadline = Instant::now() + FINAL_SAMPLING;
        self.sample(self.bytes_max, || Instant::now() >= deadline);
        if let Err(error) = self.find_compacted() {
            self.seen.problems.add("The cleanup policies are unknown", error.to_string());
        }
        groups::find(&mut self.cluster, &self.failed, &mut self.seen);
        self.seen
    }

    /// Refreshes the metadata and all end offsets. Returns the offsets per second since the previous poll.
    fn poll(&mut self) -> f64 {
        self.failed.clear();
        match self.cluster.topics(None) {
            Ok(all) => {
                self.metadata = all.into_iter().filter(|topic| self.filter.takes(&topic.name)).collect()
            }
            Err(error) => self.seen.problems.add("The metadata was not always available", error.to_string()),
        }
        for info in &self.metadata {
            let Some(first) = info.partitions.first() else { continue };
            let topic = self.seen.topics.entry(info.name.clone()).or_default();
            (topic.partition_count, topic.replicas) = (info.partitions.len(), first.replicas.len());
        }
        let all: Vec<_> = self.metadata.iter().flat_map(TopicInfo::places).collect();
        let mut rate = 0.0;
        for (leader, partitions) in by_leader::<()>(&self.metadata, &all, &mut HashMap::new()) {
            let ends = match self.cluster.offsets(&self.metadata, &partitions, list_offsets::LATEST) {
                Ok(ends) => ends,
                Err(error) => {
                    self.fail(leader, &error);
                    continue;
                }
            };
            let at_s = self.started.elapsed().as_secs_f64();
            for partition in &partitions {
                if let (Some(end @ 0..), Some(topic)) =
                    (ends.known(partition), self.seen.topics.get_mut(&partition.0))
                {
                    rate += topic.observe(partition.1, end, at_s);
                }
            }
        }
        self.seen.seconds = self.started.elapsed().as_secs_f64();
        rate
    }

    fn fail(&mut self, broker: i32, error: &ClientError) {
        self.cluster.forget(broker);
        self.failed.insert(broker);
        self.seen.problems.add(format!("Some requests to broker {broker} failed"), error.to_string());
    }

    /// Samples the topics that have new records, until `allowed` bytes have been read in total. The least sampled
    /// topics go first. Half of the byte budget is divided equally between the topics, and the other half in
    /// proportion to their traffic.
    fn sample(&mut self, allowed: u64, is_late: impl Fn() -> bool) {
        let pending = |(index, info): (usize, &TopicInfo)| {
            let topic =
                self.seen.topics.get(&info.name).filter(|topic| !topic.is_denied && topic.pending() > 0.0)?;
            Some((topic.times_sampled, topic.pending(), index))
        };
        let mut queue: Vec<_> = self.metadata.iter().enumerate().filter_map(pending).collect();
        queue.sort_by(|a, b| a.0.cmp(&b.0).then(b.1.total_cmp(&a.1)));
        let total: f64 = queue.iter().map(|(_, pending, _)| pending).sum();
        let available = allowed.saturating_sub(self.seen.bytes_read) as f64;
        for &(_, pending, index) in &queue {
            if self.seen.bytes_read >= allowed || is_late() {
                return;
            }
            let bytes = (available * f64::midpoint(pending / total, 1.0 / queue.len() as f64)) as u64;
            self.sample_topic(&self.metadata[index].clone(), bytes);
        }
    }

    fn sample_topic(&mut self, info: &TopicInfo, bytes: u64) {
        let Some(topic) = self.seen.topics.get_mut(&info.name) else { return };
        let ranges = topic.take_ranges((bytes / SPLIT_BYTES).clamp(1, WINDOWS_PER_TOPIC_MAX) as usize);
        let bytes = (bytes / ranges.len().max(1) as u64).clamp(FETCH_BYTES_MIN, WINDOW_BYTES_MAX);
        for range in ranges {
            let leader =
                info.partitions.get(range.partition as usize).map_or(-1, |partition| partition.leader);
            if leader >= 0
                && !self.failed.contains(&leader)
                && let Err(error) = self.sample_range(info, leader, range, bytes)
            {
                self.fail(leader, &error);
            }
        }
    }

    /// Reads a window of `range` that is expected to hold at most `bytes`.
    fn sample_range(
        &mut self,
        info: &TopicInfo,
        leader: i32,
        mut range: SampleRange,
        bytes: u64,
    ) -> Result<(), ClientError> {
        let fetch_bytes = (bytes / FETCHES_PER_WINDOW).max(FETCH_BYTES_MIN);
        if self.seen.topics[&info.name].sample.offset_bytes().is_none() {
            // A topic's first fetch provides the size estimate for the window. Its records represent only themselves.
            let read = self.fetch(info, leader, range.partition, range.offsets.clone(), 1.0, fetch_bytes)?;
            range.represents *= 1.0 - read as f64 / (range.offsets.end - range.offsets.start) as f64;
            range.offsets.start += read;
        }
        let Some(topic) = self.seen.topics.get_mut(&info.name) else { return Ok(()) };
        topic.sample.last_markers.clear();
        let offset_bytes = topic.sample.offset_bytes();
        let Some(offset_bytes) = offset_bytes.filter(|_| !range.offsets.is_empty()) else { return Ok(()) };
        let (mut window, weight) = range.window((bytes as f64 / offset_bytes) as u64);
        for _ in 0..FETCHES_PER_WINDOW_MAX {
            let read = self.fetch(info, leader, range.partition, window.clone(), weight, fetch_bytes)?;
            window.start += read;
            if read == 0 || window.is_empty() {
                break;
            }
        }
        Ok(())
    }

    /// Fetches one sample without a fetch session. It uses `read_uncommitted`, because aborted records also
    /// contribute to the load. Returns the number of offsets read from the start of `window`.
    fn fetch(
        &mut self,
        info: &TopicInfo,
        leader: i32,
        partition: i32,
        window: Range<i64>,
        weight: f64,
        fetch_bytes: u64,
    ) -> Result<i64, ClientError> {
        let Observation { topics, bytes_read, problems, .. } = &mut self.seen;
        let Some(topic) = topics.get_mut(&info.name) else { return Ok(0) };
        let left = self.bytes_max.saturating_sub(*bytes_read);
        if left < self.largest_batch || topic.is_denied {
            return Ok(0);
        }
        let (max_bytes, mut end) = (fetch_bytes.min(left) as i32, window.start);
        let partitions = [fetch::Partition {
            partition,
            fetch_offset: window.start,
            partition_max_bytes: max_bytes,
            ..fetch::Partition::default()
        }];
        let wanted =
            [fetch::Topic { topic: &info.name, topic_id: info.id, partitions: List::of(&partitions) }];
        let request = fetch::Request { max_bytes, topics: List::of(&wanted), ..fetch::Request::default() };
        let response: fetch::Response<'_> = self.cluster.node(leader)?.call(&request)?;
        for data in response.responses.iter().flat_map(|topic| topic.partitions) {
            let bytes = data.records.as_bytes().unwrap_or_default();
            *bytes_read += bytes.len() as u64;
            end = batches(bytes).map(|(header, _)| offsets(header).end).fold(end, i64::max);
            self.largest_batch =
                batches(bytes).map(|(_, batch)| batch.len() as u64).fold(self.largest_batch, u64::max);
            if data.error_code == ErrorCode::TopicAuthorizationFailed {
                topic.is_denied = true;
                problems.add("The Read permission is missing", &info.name);
            } else if data.error_code.is_err() {
                problems.add(format!("Some fetches failed with {}", data.error_code.name()), &info.name);
            } else if !topic.sample.add(bytes, window.clone(), weight, &mut self.codecs) {
                problems
                    .add("Batches that are corrupt, too large or in an old format were skipped", &info.name);
            }
        }
        Ok(end.min(window.end) - window.start)
    }

    fn find_compacted(&mut self) -> Result<(), ClientError> {
        const POLICY: &str = "cleanup.policy";
        let resources = self.metadata.iter().map(|topic| describe_configs::Resource {
            resource_type: describe_configs::RESOURCE_TOPIC,
            resource_name: &topic.name,
            configuration_keys: Some(vec![POLICY]),
        });
        let request = describe_configs::Request { resources: resources.collect(), ..Default::default() };
        let response: describe_configs::Response<'_> = self.cluster.first().call(&request)?;
        for result in response.results {
            let policy = result
                .configs
                .into_iter()
                .find(|config| config.name == POLICY)
                .and_then(|config| config.value);
            if result.error_code.is_err() {
                let code = result.error_code.name();
                self.seen
                    .problems
                    .add(format!("The cleanup policy is unknown ({code})"), result.resource_name);
            } else if policy.is_some_and(|policy| policy.contains("compact")) {
                self.seen
                    .problems
                    .add("Compacted topics are replayed without compaction", result.resource_name);
            }
        }
        Ok(())
    }
}
