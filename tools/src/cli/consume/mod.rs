//! `ringlog consume`: prints records to standard output, as a standalone consumer or as a group member.
//!
//! | File | Purpose |
//! |---|---|
//! | `topics` | Resolves topic names and patterns, and remembers which partitions existed at startup |
//! | `start_offset` | Parses `--offset` and resolves it for each partition |
//! | `reader` | Fetches and prints records |
//! | `member` | Classic group protocol: join, heartbeat, commit and leave |
//! | `share`, `share_offsets` | Share groups: fetch and acknowledge, and the start offsets |
//!
//! An offset is committed only after its records have been flushed to standard output. Partitions and matching topics
//! that are created later are consumed from their log start offset.

mod member;
mod reader;
mod share;
mod share_offsets;
mod start_offset;
mod topics;

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::{Args, ValueEnum};
use client::group::assignment::AssignedPartitions;
use client::metadata::NamedPartition;
use client::share::AcknowledgeType;
use commands::cluster::Cluster;
use commands::connect::ConnectionArgs;
use commands::pattern::Pattern;
use text::exit::{INTERRUPTED, UsageError};

use self::member::Member;
use self::reader::{Cursor, Reader};
use self::start_offset::{StartOffset, place};
use super::format::Format;

/// The interval between offset commits while records are being consumed.
const COMMIT_EVERY: Duration = Duration::from_secs(1);

/// The arguments of `ringlog consume`.
#[derive(Args, Clone, Debug)]
pub struct ConsumeArgs {
    #[command(flatten)]
    brokers: ConnectionArgs,
    /// Topics to consume: NAME, NAME* or ^REGEX; may be repeated. Patterns also match topics created later
    #[arg(long, short, required_unless_present = "bare", conflicts_with = "bare", value_delimiter = ',')]
    topic: Vec<Pattern>,
    // Accept topics as positional arguments, like rpk.
    #[arg(value_name = "TOPIC", value_delimiter = ',', hide = true)]
    bare: Vec<Pattern>,
    /// Partitions to consume, comma-separated [default: all]
    #[arg(long, short, value_delimiter = ',')]
    partition: Vec<i32>,
    /// Join this consumer group and commit the offsets of printed records
    #[arg(long, short, conflicts_with = "partition")]
    group: Option<String>,
    /// Join --group as a share group (a queue), and accept each record after printing it
    #[arg(long, requires = "group", conflicts_with = "partition")]
    share: bool,
    /// With --share: release printed records, so that they are delivered again up to the delivery limit
    #[arg(long, requires = "share", conflicts_with_all = ["reject", "partition"])]
    release: bool,
    /// With --share: reject printed records, which sends them to the group's dead-letter topic if it has one
    #[arg(long, requires = "share", conflicts_with = "partition")]
    reject: bool,
    /// Start position in each partition: start, end, an offset, +N from the start, -N from the end, @TIME or @-1h. An
    /// out-of-range offset is clamped. With --group, only start and end are allowed, and apply to partitions without a
    /// committed offset. With --share, any position applies to partitions without a start offset, unless the group sets
    /// share.auto.offset.reset
    #[arg(long, short, default_value = "start", allow_hyphen_values = true)]
    offset: StartOffset,
    // Accepted for compatibility with `kafka-console-consumer`. Starting from the beginning is already the default.
    #[arg(long, hide = true, conflicts_with = "offset")]
    from_beginning: bool,
    /// Stop after this many records
    #[arg(long, short = 'n', value_name = "N", aliases = ["max-messages", "num"])]
    count: Option<u64>,
    /// Transaction isolation level [default: committed; with --share, the group's share.isolation.level]
    #[arg(long, value_enum, ignore_case = true)]
    isolation_level: Option<Isolation>,
    /// Stop at the end of the topic, and fail if a transaction that stays open hides records before it; with --share,
    /// stop when the group has finished the existing records
    #[arg(long, short)]
    exit: bool,
    /// Output format: json (one object per line), hex, base64, or a template. Placeholders: %t topic, %p partition, %o
    /// offset, %T timestamp, %k key, %v value, %h headers, %K key size, %V value size, %D delivery count (with --share),
    /// %v{hex}, %v{base64}. Escapes: \n \t \xNN
    #[arg(long, short, default_value = "%v\\n", conflicts_with = "json")]
    format: Format,
    /// Shorthand for --format json
    #[arg(long, short = 'J')]
    json: bool,
}

/// The isolation level for transactional records.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
enum Isolation {
    /// Read all records, including those of open and aborted transactions
    #[value(alias = "read_uncommitted", alias = "read-uncommitted")]
    Uncommitted,
    /// Skip aborted records and wait for open transactions to complete
    #[value(alias = "read_committed", alias = "read-committed")]
    Committed,
}

impl Isolation {
    /// Returns the isolation level's code in the Kafka protocol.
    fn code(self) -> i8 {
        i8::from(self == Isolation::Committed)
    }
}

impl ConsumeArgs {
    fn acknowledge_type(&self) -> AcknowledgeType {
        match (self.release, self.reject) {
            (true, _) => AcknowledgeType::Release,
            (_, true) => AcknowledgeType::Reject,
            _ => AcknowledgeType::Accept,
        }
    }

    /// Returns the isolation level of this consumer's requests. The broker applies a share group's own level.
    fn isolation(&self) -> Isolation {
        let default = if self.share { Isolation::Uncommitted } else { Isolation::Committed };
        self.isolation_level.unwrap_or(default)
    }

    /// Returns the topics from either the flag or the positional arguments.
    fn topics(&self) -> &[Pattern] {
        if self.topic.is_empty() { &self.bare } else { &self.topic }
    }
}

/// How long to keep retrying while brokers are unavailable.
const PATIENCE: Duration = Duration::from_secs(60);

/// The delay between retries.
const PAUSE: Duration = Duration::from_millis(250);

/// Runs `ringlog consume` and returns the exit code.
pub fn run(args: &ConsumeArgs) -> anyhow::Result<u8> {
    if args.share && args.isolation() == Isolation::Committed {
        let advice = "the isolation level of a share group is a group setting; run \
                      `ringlog config set group/ID share.isolation.level=read_committed`";
        return Err(UsageError::new(advice).into());
    }
    if let StartOffset::Time(moment) = args.offset {
        moment.tell_if_unlikely();
    }
    let mut cluster = Cluster::connect(&args.brokers)?;
    let result = match &args.group {
        None => alone(&mut cluster, args),
        Some(group) if args.share => share::run(&mut cluster, args, group),
        Some(group) => in_group(&mut cluster, args, group),
    };
    match result {
        // The process reading the output has exited, which is not an error.
        Err(e) if e.downcast_ref::<io::Error>().is_some_and(|e| e.kind() == io::ErrorKind::BrokenPipe) => {
            Ok(0)
        }
        result => result,
    }
}

fn alone(cluster: &mut Cluster, args: &ConsumeArgs) -> anyhow::Result<u8> {
    let mut reader = Reader::new(cluster, args)?;
    for topic in &reader.topics {
        let count = topic.partitions.len();
        if let Some(none) =
            args.partition.iter().find(|p| topic.partitions.iter().all(|has| has.index != **p))
        {
            return Err(UsageError::no_partition(&topic.name, count, *none).into());
        }
    }
    let cursors = first_place(cluster, &mut reader, args.offset)?;
    reader.read_on(cursors);
    while !reader.is_done() {
        reader.round(cluster)?;
        if reader.is_look_due() && reader.look(cluster)? {
            let added: Vec<NamedPartition> =
                reader.places().into_iter().filter(|place| !reader.reads(place)).collect();
            let cursors = place(cluster, &reader, added, StartOffset::Start)?;
            reader.read_on(cursors);
        }
    }

    reader.check_complete().map(|()| 0)
}

/// Returns each partition's starting position. Retries while a partition is waiting for a new leader.
fn first_place(
    cluster: &mut Cluster,
    reader: &mut Reader<'_>,
    begin: StartOffset,
) -> anyhow::Result<Vec<Cursor>> {
    loop {
        let found = place(cluster, reader, reader.places(), begin).map_err(anyhow::Error::from);
        match found {
            Err(e) if reader.may_wait(&e) => {}
            found => return found,
        }
        cluster.rest();
        sleep(PAUSE);
        match reader.look(cluster).map_err(anyhow::Error::from) {
            Err(e) if !reader.may_wait(&e) => return Err(e),
            _ => {}
        }
    }
}

/// The reason why a group member stops reading its partitions.
enum ReadOutcome {
    /// All requested records have been read, or an open transaction or corruption hides the rest.
    Done,
    /// The process received a stop signal.
    Stopped,
    /// The group is rebalancing.
    Rebalance,
}

fn in_group(cluster: &mut Cluster, args: &ConsumeArgs, group: &str) -> anyhow::Result<u8> {
    if !matches!(args.offset, StartOffset::Start | StartOffset::End) {
        return Err(UsageError::new("with --group, --offset must be start or end").into());
    }
    let stop = text::stop::on_signal()?;
    let mut reader = Reader::new(cluster, args)?;
    let mut member = Member::new(cluster, group)?;
    let code = loop {
        match as_member(cluster, args, &mut reader, &mut member, &stop) {
            // Keep running while brokers restart.
            Err(e) if !stop.load(Ordering::Relaxed) && reader.may_wait(&e) => {
                cluster.rest();
                sleep(PAUSE);
            }
            code => break code,
        }
    };
    member.leave(cluster);
    code
}

/// Joins the group and consumes until it is done or `stop` is set.
fn as_member(
    cluster: &mut Cluster,
    args: &ConsumeArgs,
    reader: &mut Reader<'_>,
    member: &mut Member,
    stop: &AtomicBool,
) -> anyhow::Result<u8> {
    loop {
        reader.look(cluster)?;
        let Some(parts) = member.join(cluster, &reader.names(), stop)? else { return Ok(INTERRUPTED) };
        reader.look(cluster)?;
        let before = std::mem::take(&mut reader.cursors);
        let cursors = resume(cluster, reader, member, &parts, args.offset, &before)?;
        reader.read_on(cursors);
        match read(cluster, reader, member, stop)? {
            ReadOutcome::Rebalance => {}
            ReadOutcome::Done => return reader.check_complete().map(|()| 0),
            ReadOutcome::Stopped => return Ok(INTERRUPTED),
        }
    }
}

/// Returns each partition's starting position: the group's committed offset, or else `begin`. If no other member has
/// committed since this member's last commit, the position is after the last printed record, because a commit may
/// have been lost in a broker failure.
fn resume(
    cluster: &mut Cluster,
    reader: &Reader<'_>,
    member: &Member,
    parts: &AssignedPartitions,
    begin: StartOffset,
    before: &[Cursor],
) -> anyhow::Result<Vec<Cursor>> {
    let places = parts.iter().flat_map(|(topic, list)| list.iter().map(|p| (topic.clone(), *p)));
    let (early, late): (Vec<NamedPartition>, Vec<NamedPartition>) =
        places.partition(|place| reader.beginning.had(place));
    let mut cursors = place(cluster, reader, early, begin)?;
    cursors.extend(place(cluster, reader, late, StartOffset::Start)?);
    let committed = member.committed(cluster)?;
    for cursor in &mut cursors {
        if let Some(offset) = committed.get(&cursor.place) {
            cursor.next = *offset;
        }
        cursor.committed = cursor.next;
        let known = before.iter().find(|c| c.place == cursor.place);
        let of_group = committed.get(&cursor.place).copied();
        if let Some(known) = known.filter(|c| of_group.unwrap_or(c.committed) == c.committed) {
            (cursor.next, cursor.committed) = (known.next, known.committed);
        }
    }
    Ok(cursors)
}

/// Returns whether the matching topics or their partition counts have changed, which requires a rebalance.
fn has_grown(cluster: &mut Cluster, reader: &mut Reader<'_>, member: &Member) -> anyhow::Result<bool> {
    let before = reader.names();
    reader.look(cluster)?;
    Ok(reader.names() != before || member.is_outdated(cluster)?)
}

fn read(
    cluster: &mut Cluster,
    reader: &mut Reader<'_>,
    member: &mut Member,
    stop: &AtomicBool,
) -> anyhow::Result<ReadOutcome> {
    let mut committed_at = Instant::now();
    loop {
        let turn = if stop.load(Ordering::Relaxed) {
            Some(ReadOutcome::Stopped)
        } else if reader.is_done() {
            Some(ReadOutcome::Done)
        } else if !member.is_in(cluster)? || (reader.is_look_due() && has_grown(cluster, reader, member)?) {
            Some(ReadOutcome::Rebalance)
        } else {
            None
        };
        match turn {
            Some(ReadOutcome::Rebalance) => {
                // If this commit fails, the partition's next owner prints those records again.
                member.commit(cluster, &mut reader.cursors)?;
                return Ok(ReadOutcome::Rebalance);
            }
            Some(end) => {
                member.commit_at_last(cluster, &mut reader.cursors)?;
                return Ok(end);
            }
            None if committed_at.elapsed() >= COMMIT_EVERY => {
                if !member.commit(cluster, &mut reader.cursors)? {
                    return Ok(ReadOutcome::Rebalance);
                }
                committed_at = Instant::now();
            }
            None => {}
        }
        reader.round(cluster)?;
    }
}
