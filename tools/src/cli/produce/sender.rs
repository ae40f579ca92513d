//! Batches records and sends them to their partitions' leaders.
//!
//! A batch is retried while its leader is changing or unavailable. Retries keep the producer ID, so that the broker
//! can deduplicate them. If the topic rejects a record, the batch is sent again without it.

use std::collections::{BTreeMap, HashMap};
use std::thread::sleep;
use std::time::{Duration, Instant};

use base::record::{BatchBuilder, HEADER_BYTES};
use base::{ProducerEpoch, ProducerId};
use client::metadata::TopicInfo;
use client::retry::{BACKOFF, Retry, until_ready};
use client::setup::{producer_identity, topic_configs};
use client::{ClientError, refused};
use commands::cluster::Cluster;
use load::plan::Acks;
use text::exit::UsageError;
use wire::{ApiKey, ErrorCode, List, Records, end_txn, produce};

use super::ProduceArgs;
use super::partitioner::{BY_KEY, choose};
use super::record::Record;

/// A batch is sent when it reaches this size.
const BATCH_BYTES: usize = 512 << 10;

/// A batch is sent when it reaches this number of records.
const BATCH_RECORDS: usize = 10_000;

/// All batches are sent when their total size reaches this limit.
const GATHERED_BYTES_MAX: usize = 64 << 20;

/// How long a batch is retried while its leader is unavailable.
const PATIENCE: Duration = Duration::from_secs(60);

/// The maximum age of the topic metadata. New partitions get no records until it is refreshed.
const VIEW_AGE_MAX: Duration = Duration::from_secs(30);

/// The first Produce version that adds a partition to the transaction implicitly.
const PRODUCE_THAT_ADDS: i16 = 12;

/// The transaction timeout, which must be long enough to send the whole input. It is the maximum that brokers allow
/// by default.
const TRANSACTION_TIMEOUT_MS: i32 = 900_000;

/// The number of rejected lines to report individually. Any others are only counted.
const NAMED_MAX: u64 = 10;

/// The producer ID and epoch, and each partition's next sequence number.
struct ProducerSession {
    id: ProducerId,
    epoch: ProducerEpoch,
    next: HashMap<i32, i32>,
}

/// The buffered records of one partition.
#[derive(Default)]
struct PendingBatch {
    records: Vec<Record>,
    bytes: usize,
}

/// The result of sending a batch.
enum BatchOutcome {
    /// The batch was accepted at this base offset, which is -1 if unknown.
    Taken(i64),
    /// The batch was rejected, and nothing was written. `records` has the index and reason of each invalid record, if
    /// the broker identified them.
    Refused { code: ErrorCode, detail: Option<String>, records: BTreeMap<usize, Option<String>> },
}

/// The producer of `ringlog produce`, which buffers records and sends them in batches.
pub(super) struct Sender<'a> {
    args: &'a ProduceArgs,
    cluster: Cluster,
    topic: TopicInfo,
    seen_at: Instant,
    identity: Option<ProducerSession>,
    /// The topic's `max.message.bytes`, or unlimited if the broker does not report it.
    batch_bytes_max: usize,
    open: BTreeMap<i32, PendingBatch>,
    gathered: usize,
    turn: usize,
    pub(super) sent: u64,
    /// The number of records that the topic rejected.
    pub(super) refused: u64,
}

impl<'a> Sender<'a> {
    pub(super) fn new(mut cluster: Cluster, args: &'a ProduceArgs) -> anyhow::Result<Sender<'a>> {
        let topic = cluster.existing(&[args.topic().to_owned()])?.remove(0);
        if let Some(partition) = args.partition.filter(|p| *p != BY_KEY)
            && topic.partitions.iter().all(|p| p.index != partition)
        {
            return Err(UsageError::no_partition(&topic.name, topic.partitions.len(), partition).into());
        }
        let mut sender = Sender {
            args,
            cluster,
            topic,
            seen_at: Instant::now(),
            identity: None,
            batch_bytes_max: usize::MAX,
            open: BTreeMap::new(),
            gathered: 0,
            turn: 0,
            sent: 0,
            refused: 0,
        };
        sender.ask_for_limit();
        match &args.transactional_id {
            None => sender.identify(),
            Some(id) => sender.identity = Some(begin(&mut sender.cluster, args, id)?),
        }
        Ok(sender)
    }

    fn ask_for_limit(&mut self) {
        const LIMIT: &str = "max.message.bytes";
        // Ignore a failure to read the limit, because the broker rejects oversized batches anyway.
        let told = topic_configs(self.cluster.first(), &self.topic.name, &[LIMIT]).unwrap_or_default();
        self.batch_bytes_max = told.get(LIMIT).and_then(|value| value.parse().ok()).unwrap_or(usize::MAX);
    }

    /// Obtains a producer ID for idempotence. Without one, a batch can be duplicated if its response is lost.
    fn identify(&mut self) {
        let client = self.cluster.first();
        if self.args.acks == Acks::All && client.versions().of(ApiKey::InitProducerId).is_some() {
            let found = producer_identity(client).ok();
            self.identity = found.map(|(id, epoch)| ProducerSession {
                id: ProducerId(id),
                epoch: ProducerEpoch(epoch),
                next: HashMap::new(),
            });
        }
    }

    fn is_transactional(&self) -> bool {
        self.args.transactional_id.is_some()
    }

    /// Commits or aborts the transaction. Does nothing for a non-transactional producer.
    pub(super) fn end_transaction(&mut self, committed: bool) -> Result<(), ClientError> {
        let (Some(id), Some(identity)) = (&self.args.transactional_id, &self.identity) else { return Ok(()) };
        // No record was sent, so there is no transaction to commit.
        if committed && identity.next.is_empty() {
            return Ok(());
        }
        let node = self.cluster.transaction_coordinator(id)?;
        let (code, ()) = until_ready(|| {
            let request = end_txn::Request {
                transactional_id: id,
                producer_id: identity.id.0,
                producer_epoch: identity.epoch.0,
                committed,
            };
            let answer: end_txn::Response = self.cluster.node(node)?.call(&request)?;
            Ok((answer.error_code, ()))
        })?;
        if code.is_err() { Err(refused(format!("end the transaction of {id}"), code, None)) } else { Ok(()) }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// Closes the idle connections. They are reopened by the next send.
    pub(super) fn rest(&mut self) {
        self.cluster.rest();
    }

    /// Adds a record to its partition's batch, and sends any batch that is full.
    pub(super) fn push(&mut self, record: Record) -> anyhow::Result<()> {
        let partition = choose(&self.topic, self.args.partition, &record, self.turn)?;
        let bytes = record.bytes();
        // Flush first if needed, so that a record that fits by itself never ends up in an oversized batch.
        let room = BATCH_BYTES.min(self.batch_bytes_max.saturating_sub(HEADER_BYTES));
        if self.open.get(&partition).is_some_and(|open| open.bytes + bytes > room) {
            self.flush(partition)?;
        }
        let open = self.open.entry(partition).or_default();
        open.records.push(record);
        open.bytes += bytes;
        self.gathered += bytes;
        if open.bytes >= room || open.records.len() >= BATCH_RECORDS {
            self.flush(partition)?;
            self.turn += 1;
        } else if self.gathered > GATHERED_BYTES_MAX {
            self.flush_all()?;
        }
        Ok(())
    }

    /// Sends all buffered records.
    pub(super) fn flush_all(&mut self) -> anyhow::Result<()> {
        self.turn += 1;
        let partitions: Vec<i32> = self.open.keys().copied().collect();
        partitions.into_iter().try_for_each(|partition| self.flush(partition))?;
        if self.seen_at.elapsed() > VIEW_AGE_MAX {
            self.look()?;
        }
        Ok(())
    }

    fn flush(&mut self, partition: i32) -> anyhow::Result<()> {
        let Some(open) = self.open.remove(&partition) else { return Ok(()) };
        self.gathered -= open.bytes;
        // `waiting` is a stack, so its last element is the next batch to send.
        let mut waiting = vec![open.records];
        while let Some(mut records) = waiting.pop() {
            let count = records.len();
            match self.deliver(partition, &records)? {
                BatchOutcome::Taken(offset) => {
                    self.sent += count as u64;
                    if self.args.verbose {
                        eprintln!(
                            "sent {count} records to {}/{partition} at offset {offset}",
                            self.topic.name
                        );
                    }
                }
                BatchOutcome::Refused { code, detail, records: named } => {
                    if count == 1 || !named.is_empty() {
                        let is_named = |at: &usize| count == 1 || named.contains_key(at);
                        let (out, rest): (Vec<_>, Vec<_>) =
                            (0..).zip(records).partition(|(at, _)| is_named(at));
                        for (at, record) in &out {
                            let reason = named.get(at).cloned().flatten();
                            self.leave_out(record, code, reason.as_deref().or(detail.as_deref()));
                        }
                        let rest: Vec<Record> = rest.into_iter().map(|(_, record)| record).collect();
                        waiting.extend(Some(rest).filter(|rest| !rest.is_empty()));
                    } else {
                        let second = records.split_off(count / 2);
                        waiting.extend([second, records]);
                    }
                }
            }
        }
        Ok(())
    }

    /// Counts a rejected record, and reports its line and the reason.
    fn leave_out(&mut self, record: &Record, code: ErrorCode, detail: Option<&str>) {
        self.refused += 1;
        let (line, topic) = (record.line, &self.topic.name);
        if self.refused > NAMED_MAX {
            return;
        }
        if matches!(code, ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge) {
            let most = match self.batch_bytes_max {
                usize::MAX => "see the topic's max.message.bytes".to_owned(),
                most => format!("the limit of topic {topic} is {most} (max.message.bytes)"),
            };
            eprintln!("line {line} is too large (about {} bytes): {most}", record.bytes());
        } else {
            let detail = detail.map(|detail| format!(" ({detail})")).unwrap_or_default();
            eprintln!("line {line}: rejected by topic {topic}: {}{detail}", code.name());
        }
        if self.refused == NAMED_MAX {
            eprintln!("further rejected lines are counted but not listed");
        }
    }

    /// Refreshes the topic's leaders and partitions.
    fn look(&mut self) -> Result<(), ClientError> {
        self.topic = self.cluster.existing(&[self.args.topic().to_owned()])?.remove(0);
        self.seen_at = Instant::now();
        Ok(())
    }

    /// Sends a batch, retrying until its leader accepts it or returns a final error.
    fn deliver(&mut self, partition: i32, records: &[Record]) -> anyhow::Result<BatchOutcome> {
        if let [record] = records
            && self.is_too_long(record)
        {
            return Ok(BatchOutcome::Refused {
                code: ErrorCode::MessageTooLarge,
                detail: None,
                records: BTreeMap::new(),
            });
        }
        let retry = Retry::within(PATIENCE);
        let mut is_told = false;
        loop {
            let leader = self.topic.leader_of(partition);
            let error = match self.attempt(leader, partition, records) {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            match &error {
                ClientError::Refused { code, .. }
                    if is_producer_state_error(*code) && !self.is_transactional() =>
                {
                    self.identify();
                }
                ClientError::Refused { code, .. } if !code.is_retriable() => return Err(error.into()),
                ClientError::Decode { .. } | ClientError::NoCommonVersion { .. } => return Err(error.into()),
                _ => {}
            }
            if retry.is_expired() {
                return Err(error.into());
            }
            if !is_told {
                eprintln!("{error}; retrying");
                is_told = true;
            }
            self.cluster.forget(leader);
            sleep(BACKOFF);
            match self.look() {
                Err(error) if error.is_retriable() => {}
                looked => looked?,
            }
        }
    }

    /// Returns whether the record alone exceeds the batch size limit. With compression this is always false, because
    /// the compressed record may fit.
    fn is_too_long(&mut self, record: &Record) -> bool {
        let bare = |sender: &Self| record.payload_bytes() + HEADER_BYTES > sender.batch_bytes_max;
        if self.args.compression.0 != base::record::Codec::None || !bare(self) {
            return false;
        }
        // The limit may have been raised since it was last fetched.
        self.ask_for_limit();
        bare(self)
    }

    /// Sends one Produce request.
    fn attempt(
        &mut self,
        leader: i32,
        partition: i32,
        records: &[Record],
    ) -> Result<BatchOutcome, ClientError> {
        let what = || format!("produce to {}/{partition}", self.topic.name);
        if leader < 0 {
            return Err(refused(what(), ErrorCode::LeaderNotAvailable, None));
        }
        let mut builder = BatchBuilder::new(self.args.compression.0);
        if let Some(identity) = &self.identity {
            let sequence = identity.next.get(&partition).copied().unwrap_or(0);
            builder.set_producer(identity.id, identity.epoch, sequence);
            builder.set_transactional(self.is_transactional());
        }
        for record in records {
            let headers = record.headers.iter().map(|(name, value)| (name.as_slice(), value.as_deref()));
            let headers: Vec<(&[u8], Option<&[u8]>)> = headers.collect();
            builder.push(record.timestamp, record.key.as_deref(), record.value.as_deref(), &headers);
        }
        let batch = builder.finish();
        let data = [produce::PartitionData { index: partition, records: Records::copied(&batch) }];
        let topics = [produce::TopicData {
            name: &self.topic.name,
            topic_id: self.topic.id,
            partition_data: List::of(&data),
        }];
        let request = produce::Request {
            transactional_id: self.args.transactional_id.as_deref(),
            acks: self.args.acks.code(),
            timeout_ms: 30_000,
            topic_data: List::of(&topics),
        };
        let client = self.cluster.node(leader)?;
        if self.args.acks == Acks::None {
            return client.tell(&request).map(|()| BatchOutcome::Taken(-1));
        }
        let answer: produce::Response<'_> = client.call(&request)?;
        let result = answer.responses.iter().next().and_then(|t| t.partition_responses.iter().next());
        let Some(result) = result else {
            let detail = "the response contains no partition result".to_owned();
            return Err(refused(what(), ErrorCode::UnknownServerError, Some(detail)));
        };
        let detail = result.error_message.map(std::borrow::Cow::into_owned);
        let answer = match result.error_code {
            // A duplicate means that an earlier attempt succeeded and only its response was lost.
            ErrorCode::None | ErrorCode::DuplicateSequenceNumber => BatchOutcome::Taken(result.base_offset),
            code if is_about_records(code) => {
                let named = result.record_errors.into_iter().filter_map(|e| {
                    let at = usize::try_from(e.batch_index).ok().filter(|at| *at < records.len())?;
                    Some((at, e.batch_index_error_message.map(std::borrow::Cow::into_owned)))
                });
                let named = named.collect();
                return Ok(BatchOutcome::Refused { code, detail, records: named });
            }
            code => return Err(refused(what(), code, detail)),
        };
        if let Some(identity) = &mut self.identity {
            let next = identity.next.entry(partition).or_default();
            // Sequence numbers wrap around to 0 after `i32::MAX`.
            *next = (i64::from(*next) + records.len() as i64).rem_euclid(1 << 31) as i32;
        }
        Ok(answer)
    }
}

/// Initializes the transactional ID, which aborts any transaction left open under it.
fn begin(cluster: &mut Cluster, args: &ProduceArgs, id: &str) -> anyhow::Result<ProducerSession> {
    if args.acks != Acks::All {
        return Err(UsageError::new("--transactional-id requires --acks all").into());
    }
    let versions = cluster.first().versions().of(ApiKey::Produce);
    if versions.is_none_or(|version| version < PRODUCE_THAT_ADDS) {
        return Err(
            UsageError::new("--transactional-id requires a broker with KIP-890, such as Kafka 4.0").into()
        );
    }
    let (code, (producer, epoch)) = cluster.take_over_transactional_id(id, TRANSACTION_TIMEOUT_MS)?;
    if code.is_err() {
        return Err(refused(format!("initialize transactional ID {id}"), code, None).into());
    }
    Ok(ProducerSession { id: ProducerId(producer), epoch: ProducerEpoch(epoch), next: HashMap::new() })
}

/// Returns whether the error is caused by a record's contents or by the batch's size.
fn is_about_records(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::MessageTooLarge
            | ErrorCode::RecordListTooLarge
            | ErrorCode::InvalidRecord
            | ErrorCode::InvalidTimestamp
    )
}

/// Returns whether the error means that the broker has lost the producer's state, so that a new producer ID is
/// needed.
fn is_producer_state_error(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::OutOfOrderSequenceNumber
            | ErrorCode::UnknownProducerId
            | ErrorCode::InvalidProducerEpoch
            | ErrorCode::InvalidProducerIdMapping
    )
}
