//! Fetches records from partitions and prints them to standard output.

use std::collections::{BTreeMap, HashMap};
use std::io::{self, BufWriter, StdoutLock, Write};
use std::thread::sleep;
use std::time::{Duration, Instant};

use base::record::{BatchHeader, Records, payload};
use client::metadata::{NamedPartition, TopicInfo};
use client::retry::BACKOFF;
use client::{ClientError, refused};
use commands::cluster::Cluster;
use commands::table::counted;
use wire::list_offsets::EARLIEST;
use wire::{ErrorCode, List, fetch};

use super::topics::{InitialPartitions, look};
use super::{ConsumeArgs, Isolation, PATIENCE};
use crate::cli::aborted::AbortedTransactionFilter;
use crate::cli::format::{ConsumedRecord, Format};

/// The `max_wait_ms` of a fetch.
pub(super) const FETCH_WAIT_MS: i32 = 500;

/// The maximum size of a fetch response.
pub(super) const FETCH_BYTES: i32 = 4 << 20;

/// The maximum decompressed size of a batch.
const INFLATED_BYTES_MAX: usize = 512 << 20;

/// The interval between metadata refreshes, which detect new partitions and topics. Other clients use five minutes,
/// which is too long for interactive use.
const LOOK_EVERY: Duration = Duration::from_secs(5);

/// The metadata refresh interval is at least this multiple of the last refresh's duration, which bounds the share of
/// time spent on refreshes.
const LOOK_SHARE: u32 = 100;

/// How long `--exit` waits for open transactions. A healthy producer commits sooner, whereas the transaction of a dead
/// one stays open until its timeout, or forever on a read-only broker.
const TRANSACTION_WAIT: Duration = Duration::from_secs(5);

/// What fetches have shown about a partition's records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ReadProgress {
    /// No fetch has started at the initial end yet. Only such a fetch reveals that records are missing there.
    Reading,
    /// The leader has accepted a fetch at or beyond the initial end.
    EndConfirmed,
    /// The records at the cursor are corrupt or lost, so the partition is not fetched again.
    Corrupt,
}

/// The read position in one partition.
#[derive(Clone, Debug)]
pub(super) struct Cursor {
    pub(super) place: NamedPartition,
    /// The partition's leader, or -1 if there is none.
    pub(super) leader: i32,
    /// The offset of the next record to print.
    pub(super) next: i64,
    /// The partition's high watermark when the command started.
    pub(super) end: i64,
    /// The last committed value of `next`.
    pub(super) committed: i64,
    /// Whether `next` has reached the first offset of an open transaction, and must wait for its outcome.
    pub(super) is_behind_transaction: bool,
    pub(super) progress: ReadProgress,
}

impl Cursor {
    fn is_at_end(&self) -> bool {
        self.next >= self.end
    }

    fn position(&self) -> String {
        let (topic, partition) = &self.place;
        format!("{topic}/{partition} from offset {}", self.next)
    }
}

/// The consumer's state: its topics, its positions and how much it has printed.
pub(super) struct Reader<'a> {
    args: &'a ConsumeArgs,
    pub(super) topics: Vec<TopicInfo>,
    pub(super) beginning: InitialPartitions,
    pub(super) cursors: Vec<Cursor>,
    out: BufWriter<StdoutLock<'static>>,
    /// The number of records that may still be printed.
    left: u64,
    looked_at: Instant,
    look_took: Duration,
    /// The index of the cursor to fetch first. It rotates, so that a busy partition cannot starve the others.
    turn: usize,
    /// The time at which the brokers became unavailable, or `None` while they are available.
    away_since: Option<Instant>,
    /// The time since which every unfinished partition has been waiting for an open transaction.
    blocked_since: Option<Instant>,
}

impl<'a> Reader<'a> {
    /// Resolves the topics and creates a reader that has no partitions yet.
    pub(super) fn new(cluster: &mut Cluster, args: &'a ConsumeArgs) -> anyhow::Result<Reader<'a>> {
        let topics = look(cluster, args.topics())?;
        if topics.is_empty() {
            let wanted: Vec<&str> = args.topics().iter().map(|pattern| pattern.text()).collect();
            let says = format!("no topic matches {}", wanted.join(", "));
            if args.exit {
                anyhow::bail!(says);
            }
            eprintln!("{says} yet");
        }
        Ok(Reader {
            args,
            beginning: InitialPartitions::of(&topics),
            topics,
            cursors: Vec::new(),
            out: BufWriter::new(io::stdout().lock()),
            left: args.count.unwrap_or(u64::MAX),
            looked_at: Instant::now(),
            look_took: Duration::ZERO,
            turn: 0,
            away_since: None,
            blocked_since: None,
        })
    }

    pub(super) fn isolation(&self) -> Isolation {
        self.args.isolation()
    }

    /// Returns whether to stop reading. [`Self::check_complete`] then tells whether that is a success.
    pub(super) fn is_done(&self) -> bool {
        let has_given_up = self.blocked_since.is_some_and(|since| since.elapsed() >= TRANSACTION_WAIT);
        let stops_at_end = self.args.exit || self.corrupt().next().is_some();
        self.left == 0 || (stops_at_end && (has_given_up || self.unfinished().next().is_none()))
    }

    /// Fails if corruption or an open transaction has kept a finished reader from printing all requested records.
    pub(super) fn check_complete(&self) -> anyhow::Result<()> {
        if self.left == 0 {
            return Ok(());
        }

        let mut causes = Vec::new();
        let corrupt: Vec<String> =
            self.corrupt().map(|cursor| format!("\n  {}", cursor.position())).collect();
        if !corrupt.is_empty() {
            causes.push(format!(
                "the output is incomplete, because records are corrupt or lost in {} (CORRUPT_MESSAGE); see `ringlog \
                 log damage`. To continue without them, stop the broker, back up its data directory and run `ringlog \
                 log salvage DIR`:{}",
                counted(corrupt.len(), "partition"),
                corrupt.concat()
            ));
        }

        let hidden: Vec<String> =
            self.unfinished().map(|cursor| format!("\n  {}", cursor.position())).collect();
        if !hidden.is_empty() {
            causes.push(format!(
                "the output is incomplete, because open transactions hide records in {}; repeat the command when they \
                 have ended (see `ringlog txn list`), or pass --isolation-level uncommitted to read open and aborted \
                 transactions too:{}",
                counted(hidden.len(), "partition"),
                hidden.concat()
            ));
        }

        anyhow::ensure!(causes.is_empty(), causes.join("\n"));
        Ok(())
    }

    /// Returns the cursors that have neither confirmed the initial end of their partitions nor met corruption.
    fn unfinished(&self) -> impl Iterator<Item = &Cursor> {
        self.cursors.iter().filter(|cursor| cursor.progress == ReadProgress::Reading)
    }

    fn corrupt(&self) -> impl Iterator<Item = &Cursor> {
        self.cursors.iter().filter(|cursor| cursor.progress == ReadProgress::Corrupt)
    }

    fn needs_fetch(&self, cursor: &Cursor) -> bool {
        match cursor.progress {
            ReadProgress::Reading => true,
            ReadProgress::EndConfirmed => !self.args.exit,
            ReadProgress::Corrupt => false,
        }
    }

    /// Returns whether a cursor's next fetch only confirms the end of its partition, and prints nothing.
    fn is_end_check(&self, at: usize) -> bool {
        self.args.exit && self.cursors[at].is_at_end()
    }

    /// Returns the sorted topic names.
    pub(super) fn names(&self) -> Vec<String> {
        self.topics.iter().map(|t| t.name.clone()).collect()
    }

    /// Returns all partitions that the arguments select.
    pub(super) fn places(&self) -> Vec<NamedPartition> {
        let wanted =
            |p: &NamedPartition| self.args.partition.is_empty() || self.args.partition.contains(&p.1);
        self.topics.iter().flat_map(|t| t.places().collect::<Vec<_>>()).filter(wanted).collect()
    }

    /// Returns whether a partition is already being read.
    pub(super) fn reads(&self, place: &NamedPartition) -> bool {
        self.cursors.iter().any(|c| c.place == *place)
    }

    /// Adds partitions to read.
    pub(super) fn read_on(&mut self, cursors: Vec<Cursor>) {
        self.cursors.extend(cursors);
        self.blocked_since = None;
        self.follow_leaders();
    }

    /// Returns whether a metadata refresh is due. With `--exit`, partitions added after the start are ignored.
    pub(super) fn is_look_due(&self) -> bool {
        !self.args.exit && self.looked_at.elapsed() > LOOK_EVERY.max(self.look_took * LOOK_SHARE)
    }

    /// Refreshes the topic metadata. Returns true if partitions were added or removed.
    pub(super) fn look(&mut self, cluster: &mut Cluster) -> Result<bool, ClientError> {
        let began = Instant::now();
        let found = look(cluster, self.args.topics())?;
        (self.looked_at, self.look_took) = (Instant::now(), began.elapsed());
        let shape = |topics: &[TopicInfo]| -> Vec<(String, usize)> {
            topics.iter().map(|t| (t.name.clone(), t.partitions.len())).collect()
        };
        let has_changed = shape(&self.topics) != shape(&found);
        self.topics = found;
        // A topic that matched a pattern may have been deleted.
        self.cursors.retain(|c| self.topics.iter().any(|t| t.name == c.place.0));
        self.follow_leaders();
        Ok(has_changed)
    }

    fn follow_leaders(&mut self) {
        let partitions = self.topics.iter().flat_map(|t| t.partitions.iter().map(move |p| (t, p)));
        let leaders: HashMap<(&str, i32), i32> =
            partitions.map(|(t, p)| ((t.name.as_str(), p.index), p.leader)).collect();
        for cursor in &mut self.cursors {
            cursor.leader = leaders.get(&(cursor.place.0.as_str(), cursor.place.1)).copied().unwrap_or(-1);
        }
    }

    /// Returns whether to retry after `error`. Connection and leadership errors are retried until they have lasted
    /// too long.
    pub(super) fn may_wait(&mut self, error: &anyhow::Error) -> bool {
        let is_leaderless =
            |code| matches!(code, ErrorCode::LeaderNotAvailable | ErrorCode::NotLeaderOrFollower);
        let passes = |error: &ClientError| error.is_retriable_if(is_leaderless);
        error.chain().any(|cause| cause.downcast_ref().is_some_and(passes)) && self.tolerates_outage(error)
    }

    pub(super) fn clear_outage(&mut self) {
        self.away_since = None;
    }

    /// Reports the first error of an outage, and returns whether to keep retrying.
    pub(super) fn tolerates_outage(&mut self, error: &anyhow::Error) -> bool {
        if self.away_since.is_none() {
            eprintln!("{}; retrying", commands::exit::sentence(error));
        }
        self.away_since.get_or_insert_with(Instant::now).elapsed() < PATIENCE
    }

    /// Sends one fetch to each leader and prints the records.
    pub(super) fn round(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        let mut by_leader: BTreeMap<i32, Vec<usize>> = BTreeMap::new();
        let count = self.cursors.len();
        for at in (0..count).map(|at| (at + self.turn) % count) {
            if self.needs_fetch(&self.cursors[at]) {
                by_leader.entry(self.cursors[at].leader).or_default().push(at);
            }
        }
        self.turn = self.turn.wrapping_add(1);
        if by_leader.is_empty() {
            // There is nothing to fetch: this group member has no assignment, or no topic matches the pattern yet.
            sleep(Duration::from_millis(FETCH_WAIT_MS as u64));
        }
        // The leaders are polled one at a time, so keep the wait short if there are several.
        let wait_ms =
            if by_leader.len() == 1 && !self.args.exit { FETCH_WAIT_MS } else { FETCH_WAIT_MS / 10 };
        let mut has_moved = false;
        for (leader, cursors) in by_leader {
            if leader < 0 {
                has_moved = true;
                continue;
            }

            let wait_ms = if cursors.iter().all(|at| self.is_end_check(*at)) { 0 } else { wait_ms };
            match self.fetch(cluster, leader, &cursors, wait_ms) {
                Ok(is_led) => {
                    has_moved |= !is_led;
                    self.away_since = None;
                }
                Err(e) if self.may_wait(&e) => {
                    cluster.forget(leader);
                    has_moved = true;
                }
                Err(e) => return Err(e),
            }
        }
        self.out.flush()?;

        if self.unfinished().all(|cursor| cursor.is_behind_transaction) {
            self.blocked_since.get_or_insert_with(Instant::now);
        } else {
            self.blocked_since = None;
        }

        if has_moved {
            sleep(BACKOFF);
            match self.look(cluster).map_err(anyhow::Error::from) {
                Err(e) if !self.may_wait(&e) => return Err(e),
                _ => {}
            }
        }
        Ok(())
    }

    /// Sends one fetch. Returns false if a partition's leader has changed.
    fn fetch(
        &mut self,
        cluster: &mut Cluster,
        leader: i32,
        cursors: &[usize],
        wait_ms: i32,
    ) -> anyhow::Result<bool> {
        let by_name: HashMap<&str, &TopicInfo> = self.topics.iter().map(|t| (t.name.as_str(), t)).collect();
        let mut wanted: Vec<(String, uuid::Uuid, Vec<fetch::Partition>)> = Vec::new();
        // `groups` maps each topic to its index in `wanted`, and `asked` maps each partition to its cursor.
        let (mut groups, mut asked) = (HashMap::new(), HashMap::new());
        for at in cursors {
            let cursor = &self.cursors[*at];
            let Some(topic) = by_name.get(cursor.place.0.as_str()) else { continue };
            let group = *groups.entry(topic.name.as_str()).or_insert_with(|| {
                wanted.push((topic.name.clone(), topic.id, Vec::new()));
                wanted.len() - 1
            });
            wanted[group].2.push(fetch::Partition {
                partition: cursor.place.1,
                fetch_offset: cursor.next,
                partition_max_bytes: FETCH_BYTES,
                ..fetch::Partition::default()
            });
            asked.insert((group, cursor.place.1), *at);
        }
        let topics: Vec<fetch::Topic<'_>> = wanted
            .iter()
            .map(|(topic, topic_id, partitions)| fetch::Topic {
                topic,
                topic_id: *topic_id,
                partitions: List::of(partitions),
            })
            .collect();
        let request = fetch::Request {
            max_wait_ms: wait_ms,
            min_bytes: 1,
            max_bytes: FETCH_BYTES,
            isolation_level: self.isolation().code(),
            topics: List::of(&topics),
            ..fetch::Request::default()
        };
        let mut gone = Vec::new();
        let mut is_led = true;
        {
            let answer: fetch::Response<'_> = cluster.node(leader)?.call(&request)?;
            if answer.error_code.is_err() {
                return Err(refused(format!("fetch from broker {leader}"), answer.error_code, None).into());
            }
            for topic in answer.responses.iter() {
                let is_it = |(name, id, _): &(String, uuid::Uuid, Vec<fetch::Partition>)| {
                    if topic.topic.is_empty() { *id == topic.topic_id } else { *name == topic.topic }
                };
                let Some(named) = wanted.iter().position(is_it) else { continue };
                for data in topic.partitions {
                    let Some(at) = asked.get(&(named, data.partition_index)).copied() else { continue };
                    let what = || format!("fetch {}/{}", wanted[named].0, data.partition_index);
                    match data.error_code {
                        ErrorCode::None | ErrorCode::OffsetOutOfRange if self.is_end_check(at) => {
                            self.cursors[at].progress = ReadProgress::EndConfirmed;
                            continue;
                        }
                        ErrorCode::None if self.cursors[at].is_at_end() => {
                            self.cursors[at].progress = ReadProgress::EndConfirmed;
                        }
                        ErrorCode::None => {}
                        ErrorCode::OffsetOutOfRange => gone.push(at),
                        // This error is nominally retriable, but corruption is permanent.
                        ErrorCode::CorruptMessage => self.cursors[at].progress = ReadProgress::Corrupt,
                        code if code.is_retriable() => is_led = false,
                        code => return Err(refused(what(), code, None).into()),
                    }
                    let aborted = AbortedTransactionFilter::of(data.aborted_transactions);
                    self.print_batches(at, data.records.as_bytes().unwrap_or_default(), aborted)?;

                    let hidden = data.last_stable_offset..data.high_watermark;
                    self.cursors[at].is_behind_transaction = self.isolation() == Isolation::Committed
                        && hidden.start >= 0
                        && hidden.contains(&self.cursors[at].next);
                }
            }
        }
        for at in gone {
            self.restart(cluster, at)?;
        }
        Ok(is_led)
    }

    /// Moves a cursor to the log start offset, because the records at its position have been deleted.
    fn restart(&mut self, cluster: &mut Cluster, at: usize) -> anyhow::Result<()> {
        let cursor = &mut self.cursors[at];
        let found = cluster.offsets(&self.topics, std::slice::from_ref(&cursor.place), EARLIEST)?;
        if let Some(start) = found.known(&cursor.place) {
            eprintln!(
                "{}/{}: offset {} is out of range; resuming at {start}",
                cursor.place.0, cursor.place.1, cursor.next
            );
            cursor.next = start;
        }
        Ok(())
    }

    fn print_batches(
        &mut self,
        at: usize,
        mut bytes: &[u8],
        mut aborted: AbortedTransactionFilter,
    ) -> anyhow::Result<()> {
        let (topic, partition) = self.cursors[at].place.clone();
        while let Some((header, total)) = BatchHeader::peek(bytes).and_then(|h| Some((h, h.total_bytes()?))) {
            if total > bytes.len() {
                break;
            }
            let counts = aborted.lets_through(header, &bytes[..total]);
            if header.last_offset().0 >= self.cursors[at].next && counts {
                let records = payload(&bytes[..total], INFLATED_BYTES_MAX)?;
                for record in Records::of(header, &records) {
                    let record = record?;
                    if record.offset.0 < self.cursors[at].next {
                        continue;
                    }
                    if !self.print(&ConsumedRecord {
                        topic: &topic,
                        partition,
                        record: &record,
                        delivery_count: None,
                    })? {
                        return Ok(());
                    }
                    self.cursors[at].next = record.offset.0 + 1;
                }
            }
            let next = &mut self.cursors[at].next;
            *next = (*next).max(header.next_offset().0);
            bytes = &bytes[total..];
        }
        Ok(())
    }

    /// Prints a record. Returns false without printing once `--count` is reached.
    pub(super) fn print(&mut self, record: &ConsumedRecord<'_>) -> io::Result<bool> {
        if self.left == 0 {
            return Ok(false);
        }
        self.left -= 1;
        let format = if self.args.json { &Format::Json } else { &self.args.format };
        format.write(record, &mut self.out).map(|()| true)
    }

    /// The number of records that `--count` still allows.
    pub(super) fn remaining(&self) -> u64 {
        self.left
    }

    pub(super) fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}
