//! Rejects plans that cannot be carried out, before anything starts.

use std::collections::BTreeSet;
use std::time::Duration;

use super::group_plan::{GroupPlan, NAMED_MAX, RESTART_PERIOD_MIN};
use super::plan::{
    Acks, CLIENTS_MAX, DEPTH_MAX, IDEMPOTENT_DEPTH_MAX, KeySpread, Mode, PARTITIONS_MAX, PRODUCERS_MAX, Pace,
    Plan, RECORD_LOCK_DURATION, RTT_MAX, STREAMS_MAX, Stage, THREADS_MAX, TRANSACTION_TIME_MAX,
    TransactionSize, WORKERS_MAX,
};
use super::profile::TopicProfile;
use super::stamp::STAMP_BYTES;

const VALUE_BYTES_MAX: usize = 64 << 20;
const BATCH_RECORDS_MAX: usize = 1 << 20;

/// The longest name of a group or topic profile. It leaves room for the run's prefix in a topic name.
const NAME_BYTES_MAX: usize = 64;

/// Kafka's default `max.poll.interval.ms`, after which a member that is busy with one record leaves its group.
const PROCESSING_TIME_MAX: Duration = Duration::from_secs(300);

/// The largest `fetch.wait.max.ms` that librdkafka accepts.
const FETCH_WAIT_MAX: Duration = Duration::from_secs(300);

/// An error that makes a plan invalid.
#[derive(Debug, thiserror::Error, PartialEq)]
#[expect(missing_docs, reason = "the error messages describe the variants")]
pub enum PlanError {
    #[error(
        "record size {got} is below {STAMP_BYTES} bytes, the minimum for the data check; use \
         --record-size {STAMP_BYTES} or more"
    )]
    RecordTooSmall { got: usize },
    #[error("invalid record size range {min}..{max}; write the smaller size first")]
    SizesBackwards { min: usize, max: usize },
    #[error("{name} must be between {min} and {max}, not {got}")]
    OutOfRange { name: &'static str, got: usize, min: usize, max: usize },
    #[error("the rate must be a positive number of records per second, not {0}")]
    Rate(f64),
    #[error("--warmup-window must be at least 1 ms and --warmup-tolerance between 0 and 1")]
    WarmRule,
    #[error("the fraction of the maximum rate must be above 0 % and at most 100 %, not {} %", .0 * 100.0)]
    Share(f64),
    #[error("in a rate plan, every duration and the first rate (also used for the warm-up) must be above 0")]
    Stages,
    #[error("--rate-plan, --batch-records and --key-spread require an open loop; give a rate with --rate")]
    NeedsRate,
    #[error("--catch-up reads preloaded records while producers run; use --mode both and --preload")]
    CatchUp,
    #[error(
        "writing records before the run requires acknowledgements to learn their offsets; use --acks 1 or all"
    )]
    PreparedWithoutAcks,
    #[error("preloaded records are not consumed in --mode produce; use --mode both")]
    PreloadUnread,
    #[error("--preload-remote needs --preload and a tiered topic; see the workload fetch-remote")]
    PreloadNotTiered,
    #[error("--rtt must be at most {} s", RTT_MAX.as_secs())]
    Rtt,
    #[error("--duration must be at least 1 ms")]
    NoWindow,
    #[error("idempotent producers need acks=all; drop --idempotence or use --acks all")]
    IdempotenceNeedsAll,
    #[error("idempotent producers may have at most 5 requests in flight; use --depth 5 or less")]
    IdempotenceDepth,
    #[error(
        "transactions need idempotent producers: --acks all, --depth 5 or less, and no --idempotence false"
    )]
    TransactionNeedsIdempotence,
    #[error("--transactional must be at least one record or 1 ms, and at most {} s", TRANSACTION_TIME_MAX.as_secs())]
    TransactionSize,
    #[error("a closed loop needs acknowledgements; use --acks 1 or all, or give a rate with --rate")]
    ClosedWithoutAcks,
    #[error("every weighted record size needs a weight above 0 and must lie within the record size range")]
    SizeWeights,
    #[error("topic profile {number}: {reason}")]
    Profile { number: usize, reason: Box<PlanError> },
    #[error("weights must be 0, or between 1e-6 and 1e12")]
    Weight,
    #[error("partition-weights needs one weight per partition, and at least one above 0")]
    PartitionWeights,
    #[error("at least one topic profile needs a weight above 0")]
    AllTopicsIdle,
    #[error("a workload with topic profiles always creates its own topics; remove --existing-topic")]
    ProfilesOnExistingTopic,
    #[error("{what} is not supported with several workers; {advice}")]
    AcrossWorkers { what: &'static str, advice: &'static str },
    #[error("consumer groups that commit offsets require --mode both")]
    MembershipMode,
    #[error("share groups require --mode both and --acks all, and do not support --transactional")]
    QueueMode,
    #[error(
        "--processing-time times --max-poll-records must be below {} s, the default duration of a record lock; lower one of them",
        RECORD_LOCK_DURATION.as_secs()
    )]
    ProcessingTime,
    #[error("--buffer-memory must be at least --batch-size")]
    BufferMemory,
    #[error("--request-timeout must be at least 1 ms longer than --rtt, which is 0 by default")]
    RequestTimeout,
    #[error("--delivery-timeout must be at least --linger plus --request-timeout")]
    DeliveryTimeout,
    #[error("--fetch-max-wait must be whole milliseconds, and at most {} s", FETCH_WAIT_MAX.as_secs())]
    FetchWait,
    #[error("group {name}: {reason}")]
    Group { name: String, reason: Box<PlanError> },
    #[error(
        "{0:?} cannot name a group or topic; use a letter followed by letters, digits, - and _, {NAME_BYTES_MAX} at most"
    )]
    Name(String),
    #[error("the name {0} is used twice; an SLO must be able to tell all groups and topics apart")]
    NameTaken(String),
    #[error("no topic is named {0:?}; add a [[topic-profile]] with that name")]
    UnknownTopic(String),
    #[error("named groups require --mode both and --acks 1 or all")]
    NamedGroupMode,
    #[error("processing-time must be at most {} s", PROCESSING_TIME_MAX.as_secs())]
    SlowProcessing,
    #[error("restart-every must be at least {} s", RESTART_PERIOD_MIN.as_secs())]
    RestartPeriod,
    #[error("restart-every requires the protocol classic or consumer")]
    RestartProtocol,
}

fn range(name: &'static str, got: usize, min: usize, max: usize) -> Result<(), PlanError> {
    if (min..=max).contains(&got) { Ok(()) } else { Err(PlanError::OutOfRange { name, got, min, max }) }
}

fn check_profile(topic: &TopicProfile) -> Result<(), PlanError> {
    range("partitions", topic.partitions, 1, PARTITIONS_MAX)?;
    range("producers", topic.producers, usize::from(topic.weight > 0.0), PRODUCERS_MAX)?;
    range("burst-batches", topic.burst_batches, 1, topic.partitions)?;
    let weights = &topic.partition_weights;
    if !weights.iter().chain([&topic.weight]).all(|weight| *weight == 0.0 || (1e-6..=1e12).contains(weight)) {
        return Err(PlanError::Weight);
    }
    if !weights.is_empty()
        && (weights.len() != topic.partitions || weights.iter().all(|weight| *weight == 0.0))
    {
        return Err(PlanError::PartitionWeights);
    }
    let sizes = topic.sizes.bounds();
    range("record-size", sizes.min, STAMP_BYTES, VALUE_BYTES_MAX)?;
    range("record-size", sizes.max, sizes.min, VALUE_BYTES_MAX)?;
    let Some(records) = topic.batch_records.as_ref().map(|records| records.bounds()) else { return Ok(()) };
    range("batch-records", records.min, 1, BATCH_RECORDS_MAX)?;
    range("batch-records", records.max, records.min, BATCH_RECORDS_MAX)
}

impl Plan {
    /// Checks that the plan is internally consistent.
    pub fn check(&self) -> Result<(), PlanError> {
        self.check_profiles()?;
        self.check_sizes()?;
        self.check_counts()?;
        self.check_worker()?;
        self.check_names()?;
        self.check_consumers()?;
        self.check_pace()?;
        self.check_transaction()?;
        let prepared = self.preload_bytes > 0 || matches!(self.pace, Pace::OfMax { .. });
        if prepared && self.acks == Acks::None {
            return Err(PlanError::PreparedWithoutAcks);
        }
        if self.mode == Mode::Produce && self.preload_bytes > 0 {
            return Err(PlanError::PreloadUnread);
        }
        let is_tiered = |(name, value): &(String, String)| {
            name == "remote.storage.enable" && value.eq_ignore_ascii_case("true")
        };
        let may_be_tiered = self.existing_topic || self.topic_configs.iter().any(is_tiered);
        if self.preload_remote && (self.preload_bytes == 0 || !may_be_tiered) {
            return Err(PlanError::PreloadNotTiered);
        }
        if self.rtt > RTT_MAX {
            return Err(PlanError::Rtt);
        }
        self.check_limits()?;
        if self.duration < Duration::from_millis(1) {
            return Err(PlanError::NoWindow);
        }
        if let Some(rule) = self.warm_rule
            && (rule.window < Duration::from_millis(1) || !(0.0..=1.0).contains(&rule.tolerance))
        {
            return Err(PlanError::WarmRule);
        }
        if self.idempotence && self.acks != Acks::All {
            return Err(PlanError::IdempotenceNeedsAll);
        }
        if self.idempotence && self.depth > IDEMPOTENT_DEPTH_MAX {
            return Err(PlanError::IdempotenceDepth);
        }
        if self.pace == Pace::Closed && self.acks == Acks::None && self.mode.produces() {
            return Err(PlanError::ClosedWithoutAcks);
        }
        Ok(())
    }

    fn check_profiles(&self) -> Result<(), PlanError> {
        let Some(profiles) = &self.profiles else { return Ok(()) };
        if self.existing_topic {
            return Err(PlanError::ProfilesOnExistingTopic);
        }
        for (number, topic) in (1..).zip(profiles.topics()) {
            check_profile(topic).map_err(|reason| PlanError::Profile { number, reason: Box::new(reason) })?;
        }
        if profiles.producers() == 0 { Err(PlanError::AllTopicsIdle) } else { Ok(()) }
    }

    fn check_sizes(&self) -> Result<(), PlanError> {
        for sizes in self.size_weights.iter().map(|class| class.sizes).chain([self.sizes]) {
            if sizes.min > sizes.max {
                return Err(PlanError::SizesBackwards { min: sizes.min, max: sizes.max });
            }
            if sizes.min < STAMP_BYTES {
                return Err(PlanError::RecordTooSmall { got: sizes.min });
            }
        }
        for class in &self.size_weights {
            let within = class.sizes.min >= self.sizes.min && class.sizes.max <= self.sizes.max;
            if !(within && class.weight.is_finite() && class.weight > 0.0) {
                return Err(PlanError::SizeWeights);
            }
        }
        range("--record-size", self.sizes.max, STAMP_BYTES, VALUE_BYTES_MAX)?;
        range("--batch-size", self.batch_bytes, 1, 256 << 20)?;
        range("--request-size", self.request_bytes.unwrap_or(1), 1, 256 << 20)
    }

    fn check_limits(&self) -> Result<(), PlanError> {
        let limits = self.limits;
        let attempt = limits.request_timeout.max(Duration::from_millis(1));
        if limits.buffer_bytes < self.batch_bytes {
            Err(PlanError::BufferMemory)
        } else if limits.delivery_timeout < self.linger.saturating_add(attempt) {
            Err(PlanError::DeliveryTimeout)
        } else if limits.request_timeout < self.rtt + Duration::from_millis(1) {
            Err(PlanError::RequestTimeout)
        } else {
            Ok(())
        }
    }

    fn check_counts(&self) -> Result<(), PlanError> {
        range("--threads", self.threads, 1, THREADS_MAX)?;
        range("--topics", self.topics, 1, PARTITIONS_MAX)?;
        range("--partitions", self.partitions, 1, PARTITIONS_MAX)?;
        range("--topics times --partitions", self.total_partitions(), 1, PARTITIONS_MAX)?;
        range("--producers", self.producers, 1, PRODUCERS_MAX)?;
        range("--consumers", self.consumers, usize::from(self.mode != Mode::Produce), CLIENTS_MAX)?;
        range("--depth", self.depth, 1, DEPTH_MAX)?;
        let streams = match &self.profiles {
            Some(profiles) => {
                profiles.topics().iter().map(|topic| topic.partitions * topic.producers.max(1)).sum()
            }
            None => self.partitions * self.producers.max(self.topics),
        };
        range("--partitions times --producers", streams, 1, STREAMS_MAX)?;
        range("--groups", self.groups, 1, CLIENTS_MAX)?;
        range("--groups times --consumers", self.total_consumers(), 0, CLIENTS_MAX)?;
        range("--catch-up", self.catch_up, 0, CLIENTS_MAX)?;
        range("--partitions times --producers times --groups", streams * self.groups, 1, STREAMS_MAX)?;
        range("--batch-records", self.batch_records as usize, 1, BATCH_RECORDS_MAX)?;
        range("--keys", self.keys as usize, 0, self.key_spread.keys_max())
    }

    /// Rejects options that a run with several workers cannot support. During a run, workers exchange only offsets
    /// and totals, not each producer's sequence numbers or live progress.
    fn check_worker(&self) -> Result<(), PlanError> {
        let slice = self.slice();
        range("the number of workers", slice.count, 1, WORKERS_MAX)?;
        range("the worker index", slice.index, 0, slice.count - 1)?;
        let (what, advice) = if slice.count == 1 {
            return Ok(());
        } else if self.preload_bytes > 0 || !self.mode.produces() {
            ("reading preloaded records", "run on one host with --threads")
        } else if matches!(self.pace, Pace::OfMax { .. }) {
            ("a rate in percent of the maximum", "give --rate in records per second")
        } else if self.warm_rule.is_some() {
            ("a warm-up that lasts until results are stable", "give a fixed --warmup")
        } else {
            return Ok(());
        };
        Err(PlanError::AcrossWorkers { what, advice })
    }

    fn check_names(&self) -> Result<(), PlanError> {
        range("the number of named groups", self.named_groups.len(), 0, NAMED_MAX)?;
        range("the number of named topics", self.named_topics().count(), 0, NAMED_MAX)?;

        let mut taken = BTreeSet::new();
        for name in self.row_names() {
            let is_valid = name.len() <= NAME_BYTES_MAX
                && name.starts_with(|first: char| first.is_ascii_alphabetic())
                && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_');
            if !is_valid {
                return Err(PlanError::Name(name.to_owned()));
            }
            if !taken.insert(name) {
                return Err(PlanError::NameTaken(name.to_owned()));
            }
        }
        Ok(())
    }

    fn check_consumers(&self) -> Result<(), PlanError> {
        self.check_group(&self.unnamed_group())?;
        if self.catch_up > 0 && (self.mode != Mode::Both || self.preload_bytes == 0) {
            return Err(PlanError::CatchUp);
        }

        // Without acknowledgements the end offsets are unknown, so a group's backlog would look like lost records.
        if !self.named_groups.is_empty() && (self.mode != Mode::Both || self.acks == Acks::None) {
            return Err(PlanError::NamedGroupMode);
        }
        for group in &self.named_groups {
            self.check_named_group(group).map_err(|reason| PlanError::Group {
                name: group.name.clone().unwrap_or_default(),
                reason: Box::new(reason),
            })?;
        }
        Ok(())
    }

    fn check_named_group(&self, group: &GroupPlan) -> Result<(), PlanError> {
        range("members", group.members, 1, CLIENTS_MAX)?;
        let is_known = |wanted: &String| self.named_topics().any(|(_, name)| name == wanted);
        if let Some(unknown) = group.topics.iter().find(|topic| !is_known(topic)) {
            return Err(PlanError::UnknownTopic(unknown.clone()));
        }
        if group.processing_time > PROCESSING_TIME_MAX {
            return Err(PlanError::SlowProcessing);
        }

        match group.restarts {
            Some(_) if group.membership.is_none() => Err(PlanError::RestartProtocol),
            Some(restarts) if restarts.period < RESTART_PERIOD_MIN => Err(PlanError::RestartPeriod),
            _ => self.check_group(group),
        }
    }

    fn check_group(&self, group: &GroupPlan) -> Result<(), PlanError> {
        let fetch = group.fetch;
        range("--fetch-max-bytes", fetch.max_bytes, 0, i32::MAX as usize)?;
        range("--max-partition-fetch-bytes", fetch.partition_max_bytes, 0, i32::MAX as usize)?;
        range("--fetch-min-bytes", fetch.min_bytes, 0, i32::MAX as usize)?;
        if fetch.max_wait > FETCH_WAIT_MAX || !fetch.max_wait.subsec_nanos().is_multiple_of(1_000_000) {
            return Err(PlanError::FetchWait);
        }

        if group.membership.is_some() && self.mode != Mode::Both {
            return Err(PlanError::MembershipMode);
        }

        let Some(queue) = group.queue else { return Ok(()) };
        // Require `acks=all`, because the run ends when the share group has no lag, and the lag counts only records
        // below the high watermark.
        if self.mode != Mode::Both || self.acks != Acks::All || self.transaction.is_some() {
            return Err(PlanError::QueueMode);
        }
        range("--max-poll-records", queue.max_poll_records, 1, i32::MAX as usize)?;
        if queue.processing_time.saturating_mul(queue.max_poll_records as u32) >= RECORD_LOCK_DURATION {
            return Err(PlanError::ProcessingTime);
        }
        Ok(())
    }

    fn check_transaction(&self) -> Result<(), PlanError> {
        let lengths = Duration::from_millis(1)..=TRANSACTION_TIME_MAX;
        match self.transaction {
            Some(TransactionSize::Records(0)) => Err(PlanError::TransactionSize),
            Some(TransactionSize::Time(length)) if !lengths.contains(&length) => {
                Err(PlanError::TransactionSize)
            }
            Some(_) if !self.idempotence => Err(PlanError::TransactionNeedsIdempotence),
            _ => Ok(()),
        }
    }

    fn check_pace(&self) -> Result<(), PlanError> {
        match self.pace {
            Pace::Open { records_per_s, .. } if !(records_per_s.is_finite() && records_per_s > 0.0) => {
                return Err(PlanError::Rate(records_per_s));
            }
            Pace::OfMax { share, .. } if !(share > 0.0 && share <= 1.0) => {
                return Err(PlanError::Share(share));
            }
            _ => {}
        }
        let shaped =
            !self.stages.is_empty() || self.batch_records > 1 || self.key_spread != KeySpread::Uniform;
        if shaped && !self.pace.is_open() {
            return Err(PlanError::NeedsRate);
        }
        let sound = |s: &Stage| s.records_per_s.is_finite() && s.records_per_s >= 0.0 && !s.length.is_zero();
        let leads = self.stages.first().is_none_or(|s| s.records_per_s > 0.0);
        if !leads || !self.stages.iter().all(sound) {
            return Err(PlanError::Stages);
        }
        Ok(())
    }
}
