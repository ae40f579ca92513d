//! `ringlog produce`: reads records from standard input and sends them to a topic.
//!
//! | File | Purpose |
//! |---|---|
//! | `lines` | Decodes the input and splits it into lines |
//! | `record` | Parses a text, hex, base64 or JSON line into a record |
//! | `partitioner` | Chooses each record's partition |
//! | `sender` | Batches records, sends them to the leaders, and retries |
//!
//! If the broker rejects a record, its line is reported and the rest of the batch is resent without it.

mod lines;
mod partitioner;
mod record;
mod sender;

use std::io::{self, BufRead, StdinLock};
use std::time::{Duration, Instant};

use anyhow::Context;
use auth::text::TextDecoder;
use clap::{Args, ValueEnum};
use client::setup::{await_topic, request_auto_creation};
use commands::cluster::Cluster;
use commands::connect::ConnectionArgs;
use encoding_rs::{Encoding, UTF_8};
use load::plan::Acks;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::retry_on_intr;
use text::exit::{FAILED, UsageError};
use text::quantity::CodecArg;

use self::lines::{LineSplitter, RecordTerminator};
use self::record::RecordParser;
use self::sender::Sender;
use super::escape::Delimiter;

/// Buffered records are sent if no further input arrives for this long. The delay keeps the brief pauses of a bulk
/// writer on a pipe from splitting batches.
const PAUSE: Duration = Duration::from_millis(5);

/// Once records have been buffered for this long, they are sent as soon as no more input is ready.
const GATHER_MAX: Duration = Duration::from_millis(100);

/// The idle time after which the producer closes its connections. Otherwise the brokers would close them, after ten
/// minutes by default.
const REST: Duration = Duration::from_secs(60);

/// The arguments of `ringlog produce`.
#[derive(Args, Clone, Debug)]
pub struct ProduceArgs {
    #[command(flatten)]
    brokers: ConnectionArgs,
    /// Topic to produce to
    #[arg(long, short, required_unless_present = "bare", conflicts_with = "bare")]
    topic: Option<String>,
    // Accept the topic as a positional argument, like rpk.
    #[arg(value_name = "TOPIC", hide = true)]
    bare: Option<String>,
    /// Partition to produce to; -1 ignores the partitions in JSON input [default: by key hash, or round-robin per batch
    /// for records without a key]
    #[arg(long, short, allow_negative_numbers = true)]
    partition: Option<i32>,
    /// Input format
    #[arg(long, short, value_enum, ignore_case = true, default_value = "text")]
    format: InputFormat,
    /// Encoding of input without a byte-order mark, such as windows-1252 or utf-16le [default: utf-8]
    #[arg(long, value_name = "NAME", value_parser = encoding)]
    encoding: Option<&'static Encoding>,
    /// Record delimiter to use instead of a newline; supports the escapes \t \n \0 \xNN
    #[arg(long, short = 'D', value_name = "DELIMITER")]
    delimiter: Option<Delimiter>,
    /// Key for records that have no key in the input
    #[arg(long, short)]
    key: Option<String>,
    /// Delimiter between key and value; supports the escapes \t \0 \xNN. Without it, the whole line is the value
    #[arg(long, short = 'K', value_name = "DELIMITER")]
    key_delimiter: Option<Delimiter>,
    /// Header to add to every record, as NAME=VALUE or NAME:VALUE; may be repeated
    #[arg(long, short = 'H', value_name = "NAME=VALUE")]
    header: Vec<String>,
    /// Required acknowledgements: all, 1 or 0
    #[arg(long, default_value = "all", value_name = "all|1|0", allow_negative_numbers = true)]
    acks: Acks,
    /// Compression codec: none, gzip, snappy, lz4 or zstd
    #[arg(long, short = 'z', default_value = "none", value_name = "CODEC")]
    compression: CodecArg,
    /// Send empty values as null (tombstones)
    #[arg(long, short = 'Z')]
    null: bool,
    /// Send the whole input in one transaction with this transactional ID
    #[arg(long, value_name = "ID")]
    transactional_id: Option<String>,
    /// Print the partition and offset of each batch
    #[arg(long, short)]
    verbose: bool,
}

impl ProduceArgs {
    /// Returns the topic from either the flag or the positional argument.
    fn topic(&self) -> &str {
        self.topic.as_ref().or(self.bare.as_ref()).expect("clap requires one of these arguments")
    }

    /// Returns the decoder of the input, unless its format is raw bytes.
    fn decoder(&self) -> Option<TextDecoder> {
        if matches!(self.format, InputFormat::Bytes | InputFormat::Whole) {
            return None;
        }

        // Input with a delimiter that is not text cannot be text either.
        let delimiters = || self.delimiter.iter().chain(&self.key_delimiter);
        if self.encoding.is_none() && delimiters().any(|delimiter| str::from_utf8(&delimiter.0).is_err()) {
            return None;
        }

        let has_nul_delimiter = delimiters().any(|delimiter| delimiter.0.contains(&0));
        Some(TextDecoder::new(self.encoding.unwrap_or(UTF_8)).allow_nul(has_nul_delimiter))
    }
}

/// The format of the input.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
enum InputFormat {
    /// Lines of text; handles byte-order marks, UTF-16 and Windows line endings
    Text,
    /// Raw bytes, split at each newline
    Bytes,
    /// The whole input is one value
    Whole,
    /// Hexadecimal lines, as printed by `consume -f hex`
    Hex,
    /// Base64 lines, as printed by `consume -f base64`
    Base64,
    /// JSON objects as printed by `consume -f json`, including key, headers, timestamp and partition
    Json,
}

fn encoding(label: &str) -> Result<&'static Encoding, String> {
    let found = Encoding::for_label(label.trim().as_bytes());
    found.ok_or_else(|| format!("unknown encoding {label:?}; examples: utf-16le, windows-1252, shift_jis"))
}

/// Runs `ringlog produce` and returns the exit code.
pub fn run(args: &ProduceArgs) -> anyhow::Result<u8> {
    let mut cluster = Cluster::connect(&args.brokers)?;
    request_auto_creation(cluster.first(), args.topic())?;
    // Wait for the topic's leaders, unless `--partition` names a partition that has a leader. Other offline
    // partitions then do not matter.
    let topics = cluster.existing(&[args.topic().to_owned()]).unwrap_or_default();
    if !topics
        .iter()
        .flat_map(|topic| &topic.partitions)
        .any(|p| Some(p.index) == args.partition && p.leader >= 0)
    {
        await_topic(cluster.first(), args.topic(), None)?;
    }
    let reading = RecordParser::of(args)?;
    let mut producer = Producer { reading, sender: Sender::new(cluster, args)? };
    let ends = match (args.format, &args.delimiter) {
        (InputFormat::Whole, _) => RecordTerminator::Never,
        (_, Some(delimiter)) if !delimiter.0.is_empty() => RecordTerminator::Behind(delimiter.0.clone()),
        (InputFormat::Bytes, _) => RecordTerminator::Behind(vec![b'\n']),
        _ => RecordTerminator::Lines,
    };
    let mut lines = LineSplitter::new(args.decoder(), ends);
    let read = producer.read(&mut io::stdin().lock(), &mut lines);
    let (sent, refused) = (producer.sender.sent, producer.sender.refused);
    // Commit the transaction only if every record was read and accepted. Otherwise abort it.
    let ended = producer.sender.end_transaction(read.is_ok() && refused == 0);
    if let Err(e) = read {
        return Err(e.context(format!("produce failed after {sent} records sent")));
    }
    ended?;
    eprintln!("{sent} records sent");
    producer.reading.tell_if_no_key();
    if refused > 0 {
        eprintln!("{refused} records rejected");
        if args.transactional_id.is_some() {
            eprintln!("the transaction was aborted; no records were committed");
        }
        return Ok(FAILED);
    }
    Ok(0)
}

/// Returns whether data or end of file arrives on standard input within `time`. Ignores data that `input` has already
/// buffered.
fn comes_within(input: &StdinLock<'_>, time: Duration) -> io::Result<bool> {
    let time = Timespec::try_from(time).map_err(io::Error::other)?;
    let mut watched = [PollFd::new(input, PollFlags::IN)];
    Ok(retry_on_intr(|| poll(&mut watched, Some(&time)))? > 0)
}

struct Producer<'a> {
    reading: RecordParser<'a>,
    sender: Sender<'a>,
}

impl Producer<'_> {
    /// Reads and sends all lines. Lines from a slow writer, such as `tail -f`, are sent without waiting for a full
    /// batch. If a line is invalid, the lines before it are still sent.
    fn read(&mut self, input: &mut StdinLock<'_>, lines: &mut LineSplitter) -> anyhow::Result<()> {
        let mut since = Instant::now();
        loop {
            let gathered = !self.sender.is_empty();
            let patience =
                if gathered { PAUSE.min(GATHER_MAX.saturating_sub(since.elapsed())) } else { REST };
            if !comes_within(input, patience)? {
                if gathered {
                    self.sender.flush_all()?;
                } else {
                    self.sender.rest();
                }
                continue;
            }
            let bytes = input.fill_buf().context("cannot read standard input")?;
            if !gathered {
                since = Instant::now();
            }
            let (length, is_end) = (bytes.len(), bytes.is_empty());
            let (reading, sender) = (&mut self.reading, &mut self.sender);
            let taken = lines.feed(bytes, is_end, &mut |line, bytes| match reading.record(line, bytes)? {
                Some(record) => sender.push(record),
                None => Ok(()),
            });
            if let Err(e) = taken {
                // Still send the valid lines that came before the invalid one.
                if e.chain().any(|cause| cause.is::<UsageError>()) {
                    self.sender.flush_all()?;
                }
                return Err(e);
            }
            if is_end {
                return self.sender.flush_all();
            }
            input.consume(length);
        }
    }
}
