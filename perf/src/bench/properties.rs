//! Translates the properties of Java and librdkafka clients into load options, for driver files and `--command-config`.

use std::time::Duration;

use anyhow::Context;
use load::plan::{DEPTH_MAX, ProducerLimits};
use text::quantity::{Bytes, DurationArg};

use super::load_options::{GroupProtocolArg, LoadOptions};

/// Kafka's default `auto.commit.interval.ms`.
const AUTO_COMMIT_INTERVAL: DurationArg = DurationArg(Duration::from_secs(5));

/// The kind of client that reads a property.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Client {
    Producer,
    Consumer,
}

/// A property that has an equivalent load option.
pub(super) struct ClientProperty {
    /// Java's name, followed by librdkafka's aliases.
    names: &'static [&'static str],
    pub(super) option: &'static str,
    expected: &'static str,
    /// Sets the load option from the property's value. Returns `None` if the value is invalid.
    set: fn(&mut LoadOptions, &str) -> Option<()>,
}

const BYTES: &str = "a number of bytes";
const MILLISECONDS: &str = "a number of milliseconds";
const BOOLEAN: &str = "true or false";

/// The producer properties, in the order in which they are applied.
const PRODUCER: &[ClientProperty] = &[
    property(&["acks", "request.required.acks"], "acks", "all, 1 or 0", |o, v| {
        set(&mut o.acks, v.parse().ok())
    }),
    property(&["batch.size"], "batch-size", BYTES, |o, v| {
        set(&mut o.batch_size, Some(Bytes(bytes(v)?.0.max(1))))
    }),
    property(&["message.max.bytes"], "batch-size", BYTES, |o, v| limit_batch(o, bytes(v)?.0)),
    property(&["max.request.size"], "request-size", BYTES, |o, v| set(&mut o.request_size, bytes(v))),
    property(&["linger.ms", "queue.buffering.max.ms"], "linger", MILLISECONDS, |o, v| {
        set(&mut o.linger, millis(v))
    }),
    property(
        &["compression.type", "compression.codec"],
        "compression",
        "none, gzip, snappy, lz4 or zstd",
        |o, v| set(&mut o.compression, v.parse().ok()),
    ),
    property(&["enable.idempotence"], "idempotence", BOOLEAN, |o, v| set(&mut o.idempotence, v.parse().ok())),
    property(&["max.in.flight.requests.per.connection", "max.in.flight"], "depth", "a number", |o, v| {
        set(&mut o.depth, Some(v.parse::<usize>().ok()?.min(DEPTH_MAX)))
    }),
    property(&["buffer.memory"], "buffer-memory", BYTES, |o, v| set(&mut o.buffer_memory, bytes(v))),
    property(&["queue.buffering.max.kbytes"], "buffer-memory", "a number of KiB", |o, v| {
        let size = bytes(v)?.0.checked_mul(1 << 10)?;
        o.buffer_memory = Some(Bytes(size));
        limit_batch(o, size)
    }),
    property(&["request.timeout.ms"], "request-timeout", MILLISECONDS, |o, v| {
        set(&mut o.request_timeout, millis(v))
    }),
    property(&["delivery.timeout.ms", "message.timeout.ms"], "delivery-timeout", MILLISECONDS, |o, v| {
        // In librdkafka, 0 means no limit, and the delivery timeout may end a request before the request timeout does.
        let given = millis(v)?.0;
        let timeout = if given.is_zero() { ProducerLimits::TIMEOUT_MAX } else { given };
        let request_max = timeout.saturating_sub(o.linger.map_or(Duration::ZERO, |linger| linger.0));
        o.request_timeout = o.request_timeout.map(|request| DurationArg(request.0.min(request_max)));
        set(&mut o.delivery_timeout, Some(DurationArg(timeout)))
    }),
];

/// The consumer properties, in the order in which they are applied.
const CONSUMER: &[ClientProperty] = &[
    property(&["fetch.max.bytes"], "fetch-max-bytes", BYTES, |o, v| set(&mut o.fetch_max_bytes, bytes(v))),
    property(
        &["max.partition.fetch.bytes", "fetch.message.max.bytes"],
        "max-partition-fetch-bytes",
        BYTES,
        |o, v| set(&mut o.max_partition_fetch_bytes, bytes(v)),
    ),
    property(&["fetch.min.bytes"], "fetch-min-bytes", BYTES, |o, v| set(&mut o.fetch_min_bytes, bytes(v))),
    property(&["fetch.max.wait.ms", "fetch.wait.max.ms"], "fetch-max-wait", MILLISECONDS, |o, v| {
        set(&mut o.fetch_max_wait, millis(v))
    }),
    property(&["max.poll.records"], "max-poll-records", "a number", |o, v| {
        set(&mut o.max_poll_records, v.parse().ok())
    }),
    property(&["group.protocol"], "group-protocol", "classic or consumer", |o, v| {
        let protocols = [GroupProtocolArg::Classic, GroupProtocolArg::Consumer];
        set(&mut o.group_protocol, protocols.into_iter().find(|protocol| protocol.to_string() == v))
    }),
    property(&["auto.commit.interval.ms"], "commit-interval", MILLISECONDS, |o, v| {
        set(&mut o.commit_interval, millis(v))
    }),
    // If automatic commits are disabled, the application decides when to commit, so keep the workload's commit
    // interval.
    property(&["enable.auto.commit"], "commit-interval", BOOLEAN, |o, v| {
        let enabled: bool = v.parse().ok()?;
        o.commit_interval = enabled.then(|| o.commit_interval.unwrap_or(AUTO_COMMIT_INTERVAL));
        Some(())
    }),
    // Redpanda's fork of OMB uses this property as the time between manual commits. A negative value means no delay.
    property(&["offsetCommitLingerMs"], "commit-interval", MILLISECONDS, |o, v| {
        let millis = u64::try_from(v.parse::<i64>().ok()?).unwrap_or(0);
        o.commit_interval.get_or_insert(DurationArg(Duration::from_millis(millis)));
        Some(())
    }),
];

const fn property(
    names: &'static [&'static str],
    option: &'static str,
    expected: &'static str,
    set: fn(&mut LoadOptions, &str) -> Option<()>,
) -> ClientProperty {
    ClientProperty { names, option, expected, set }
}

impl Client {
    fn properties(self) -> &'static [ClientProperty] {
        match self {
            Client::Producer => PRODUCER,
            Client::Consumer => CONSUMER,
        }
    }

    pub(super) fn find(self, name: &str) -> Option<&'static ClientProperty> {
        self.properties().iter().find(|property| property.names.contains(&name))
    }
}

/// Finds a producer or consumer property by name.
pub(super) fn find(name: &str) -> Option<&'static ClientProperty> {
    Client::Producer.find(name).or(Client::Consumer.find(name))
}

/// Applies the properties in `given` that belong to `client`. If a property is repeated, its last value wins.
///
/// # Errors
/// If a value is invalid. The message omits the value, because a stray line continuation can append a secret to it.
pub(super) fn apply(
    options: &mut LoadOptions,
    client: Client,
    given: &[(String, String)],
) -> anyhow::Result<()> {
    let manual_commit_interval = options.commit_interval.take();
    for property in client.properties() {
        if let Some((name, value)) = given.iter().rfind(|(name, _)| property.names.contains(&name.as_str())) {
            (property.set)(options, &value.trim().to_ascii_lowercase())
                .with_context(|| format!("invalid value of {name}: expected {}", property.expected))?;
        }
    }
    options.commit_interval = options.commit_interval.or(manual_commit_interval);
    Ok(())
}

/// Returns a note if the properties reached the generator's limit on requests in flight, as librdkafka's default does.
pub(super) fn depth_note(options: &LoadOptions) -> Option<String> {
    (options.depth == Some(DEPTH_MAX))
        .then(|| format!("max.in.flight is capped at {DEPTH_MAX}, the load generator's limit"))
}

fn set<T>(option: &mut Option<T>, value: Option<T>) -> Option<()> {
    *option = Some(value?);
    Some(())
}

fn bytes(value: &str) -> Option<Bytes> {
    value.parse().ok().map(Bytes)
}

/// Parses milliseconds, which may be fractional as in librdkafka.
fn millis(value: &str) -> Option<DurationArg> {
    Duration::try_from_secs_f64(value.parse().ok()?).ok().map(|time| DurationArg(time / 1_000))
}

fn limit_batch(options: &mut LoadOptions, max: u64) -> Option<()> {
    let smallest = options.batch_size_max.unwrap_or(u64::MAX).min(max);
    set(&mut options.batch_size_max, (smallest > 0).then_some(smallest))
}
