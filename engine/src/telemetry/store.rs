//! Validates pushes and keeps the latest series of each client instance.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base::Instant;
use base::record::{Codec, InflateError, inflate};
use metadata::NamedConfigs;
use uuid::Uuid;
use wire::ErrorCode;

use super::series::{ConvertedPush, Series, convert};
use super::subscriptions::{ClientInstance, ClientSubscription, SubscriptionCache};

/// The compression types that clients may use and their IDs, in order of preference.
pub const ACCEPTED_CODECS: [(i8, Codec); 4] =
    [(4, Codec::Zstd), (3, Codec::Lz4), (1, Codec::Gzip), (2, Codec::Snappy)];

/// The most client instances per broker, as in Kafka.
pub(super) const INSTANCES_MAX: usize = 16_384;

/// The memory limit for the series of all clients together. It also bounds how much they add to a `/metrics`
/// response.
pub(super) const SERIES_BYTES_MAX: usize = 16 * 1024 * 1024;

/// A client instance's series are removed after the client has missed this many pushes.
const MISSED_PUSHES_MAX: u32 = 3;

/// Every push is kept at least this long, which is Prometheus's default scrape interval.
const RETENTION_MIN: Duration = Duration::from_mins(1);

/// Limits how often all instances are checked for expiry.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);

/// The content of a PushTelemetry request.
#[derive(Clone, Debug)]
pub struct Push {
    /// The subscription ID that the client last received.
    pub subscription_id: i32,
    /// Whether this is the client's last push.
    pub is_terminating: bool,
    /// The ID of the compression type.
    pub compression: i8,
    /// The OpenTelemetry payload, or `None` if it exceeds `bytes_max`.
    pub payload: Option<Vec<u8>>,
    /// The limit on the payload's size, before and after decompression.
    pub bytes_max: usize,
    /// When the request arrived.
    pub received_at: Instant,
}

impl Push {
    fn decompress(&self) -> Result<Vec<u8>, ErrorCode> {
        let mut codecs = ACCEPTED_CODECS.into_iter().chain([(0, Codec::None)]);
        let (_, codec) =
            codecs.find(|(id, _)| *id == self.compression).ok_or(ErrorCode::UnsupportedCompressionType)?;
        match self.payload.as_deref().ok_or(ErrorCode::TelemetryTooLarge)? {
            [] => Ok(Vec::new()),
            payload => inflate(codec, payload, self.bytes_max).map_err(|error| match error {
                InflateError::TooLarge { .. } => ErrorCode::TelemetryTooLarge,
                InflateError::Damaged | InflateError::UnknownCodec => ErrorCode::InvalidRecord,
            }),
        }
    }
}

/// The client metrics of a broker at one moment.
#[derive(Debug, Default)]
pub struct TelemetrySnapshot {
    /// The series of each client instance.
    pub instances: Vec<Arc<[Series]>>,
    /// The number of accepted pushes.
    pub accepted: u64,
    /// The number of pushes that got an error.
    pub rejected: u64,
    /// The number of series omitted from accepted pushes.
    pub dropped: u64,
}

/// The telemetry state of a broker. Its methods may block, so cores call them on a worker thread.
#[derive(Debug, Default)]
pub struct ClientTelemetry {
    subscriptions: SubscriptionCache,
    table: Mutex<InstanceTable>,
}

impl ClientTelemetry {
    /// Returns what a client should push, given the cluster's subscriptions.
    #[must_use]
    pub fn subscription(&self, configs: &Arc<NamedConfigs>, client: &ClientInstance) -> ClientSubscription {
        self.subscriptions.resolve(configs, client)
    }

    /// Replaces a client's series, and returns the response's error code. A rejected push keeps the previous series.
    #[must_use]
    pub fn push(&self, configs: &Arc<NamedConfigs>, client: &ClientInstance, push: &Push) -> ErrorCode {
        let Err(code) = self.try_push(client, &self.subscription(configs, client), push) else {
            return ErrorCode::None;
        };
        self.table(push.received_at).rejected += 1;
        code
    }

    fn try_push(
        &self,
        client: &ClientInstance,
        subscription: &ClientSubscription,
        push: &Push,
    ) -> Result<(), ErrorCode> {
        // Kafka reserves the UUIDs 0 and 1.
        if client.id.as_u128() <= 1 {
            return Err(ErrorCode::InvalidRequest);
        }
        if push.subscription_id != subscription.id {
            return Err(ErrorCode::UnknownSubscriptionId);
        }
        if subscription.metrics.is_empty() {
            return Ok(());
        }
        self.table(push.received_at).admit(client, push)?;
        let converted = push.decompress().and_then(|payload| {
            convert(&payload, client, subscription).map_err(|_| ErrorCode::InvalidRecord)
        });
        let mut table = self.table(push.received_at);
        // Check the push again, because other pushes may have been stored while this payload was being converted.
        table.admit(client, push)?;
        let interval = Duration::from_millis(subscription.interval_ms.unsigned_abs().into());
        table.store(client, push, interval, converted)
    }

    /// Returns the series that have not expired.
    #[must_use]
    pub fn snapshot(&self, now: Instant) -> TelemetrySnapshot {
        let table = self.table(now);
        let instances = table
            .latest
            .values()
            .map(|push| push.series.clone())
            .filter(|series| !series.is_empty())
            .collect();
        TelemetrySnapshot {
            instances,
            accepted: table.accepted,
            rejected: table.rejected,
            dropped: table.dropped,
        }
    }

    fn table(&self, now: Instant) -> MutexGuard<'_, InstanceTable> {
        let mut table = self.table.lock().unwrap_or_else(PoisonError::into_inner);
        table.expire(now);
        table
    }
}

#[derive(Debug, Default)]
struct StoredPush {
    principal: String,
    subscription_id: i32,
    is_terminating: bool,
    throttled_until: Instant,
    expires_at: Instant,
    series: Arc<[Series]>,
    bytes: usize,
}

#[derive(Debug, Default)]
struct InstanceTable {
    latest: BTreeMap<Uuid, StoredPush>,
    bytes: usize,
    next_expiry: Instant,
    accepted: u64,
    rejected: u64,
    dropped: u64,
}

impl InstanceTable {
    fn expire(&mut self, now: Instant) {
        if now >= self.next_expiry {
            self.next_expiry = now.after(EXPIRY_INTERVAL);
            self.latest.retain(|_, push| now < push.expires_at);
            self.bytes = self.latest.values().map(|push| push.bytes).sum();
        }
    }

    fn admit(&self, client: &ClientInstance, push: &Push) -> Result<(), ErrorCode> {
        let is_throttled = match self.latest.get(&client.id) {
            None => self.latest.len() >= INSTANCES_MAX,
            // Reject a push from a different principal. Instance IDs are visible in the metrics, so knowing an ID
            // must not be enough to overwrite that client's series.
            Some(last) if last.is_terminating || last.principal != client.principal => {
                return Err(ErrorCode::InvalidRequest);
            }
            Some(last) => {
                let is_periodic = !push.is_terminating && push.subscription_id == last.subscription_id;
                is_periodic && push.received_at < last.throttled_until
            }
        };
        if is_throttled { Err(ErrorCode::ThrottlingQuotaExceeded) } else { Ok(()) }
    }

    /// Stores a client's converted series. The client's next push is throttled even if this payload is rejected,
    /// because decoding an invalid payload is just as expensive.
    fn store(
        &mut self,
        client: &ClientInstance,
        push: &Push,
        interval: Duration,
        converted: Result<ConvertedPush, ErrorCode>,
    ) -> Result<(), ErrorCode> {
        // Allow the next push after half the interval, because clients vary the interval by up to half after fetching
        // their subscription.
        let throttled_until = push.received_at.after(interval / 2);
        let stored = self.latest.entry(client.id).or_insert_with(|| StoredPush {
            principal: client.principal.clone(),
            expires_at: throttled_until,
            ..StoredPush::default()
        });
        stored.subscription_id = push.subscription_id;
        stored.is_terminating = push.is_terminating;
        stored.throttled_until = throttled_until;

        let converted = converted?;
        let bytes = converted.bytes + client.principal.len();
        let total = self.bytes - stored.bytes + bytes;
        if total > SERIES_BYTES_MAX {
            // The broker's memory for series is full. Return a retriable error, because TELEMETRY_TOO_LARGE would
            // wrongly blame this client's payload.
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        let retention =
            if push.is_terminating { RETENTION_MIN } else { RETENTION_MIN.max(interval * MISSED_PUSHES_MAX) };
        stored.expires_at = push.received_at.after(retention);
        stored.series = converted.series.into();
        stored.bytes = bytes;
        self.bytes = total;
        self.accepted += 1;
        self.dropped += converted.dropped;
        Ok(())
    }
}
