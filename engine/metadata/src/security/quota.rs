//! Client quotas: resolving which quota applies, and computing throttle times (KIP-13, KIP-219, KIP-546).
//!
//! Debt is stored as a timestamp: the time by which the recorded usage would have been allowed at the quota's rate. If
//! that time is more than a second ahead, the client immediately gets its response with `throttle_time_ms`, and is
//! muted for that time.
//!
//! A connection owes all of its own usage, but only the last [`WINDOW_SECONDS`] of the usage of other connections. A
//! burst from connections that have closed therefore does not block their successors. All cores share a meter through
//! atomics, without locks.

use core::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use base::Instant;
use rustc_hash::FxHashMap;

use crate::{QuotaEntity, QuotaEntityName, QuotaValue, Quotas};

/// The burst allowance: how far usage may run ahead of the quota without throttling.
const BURST_ALLOWANCE: Duration = Duration::from_secs(1);

/// How long usage counts against all connections that share a quota. This is Kafka's default quota window.
const WINDOW_SECONDS: u64 = 11;

/// The maximum quota debt, which bounds the time for which one response can mute a connection.
const QUOTA_DEBT_MAX: Duration = Duration::from_hours(1);

/// The maximum time by which recorded usage can run ahead of the request time quota. It is lower than for other
/// quotas, because a stall of the core would otherwise be charged to the client that the core was serving.
const REQUEST_TIME_DEBT_MAX: Duration = Duration::from_secs(2);

/// The maximum delay for a new connection. A connection that would wait longer is closed (KIP-612).
const CONNECTION_WAIT_MAX: Duration = Duration::from_secs(1);

/// The number of quota meters (usage trackers) at which unused meters are evicted. A meter takes about 150 bytes, and
/// exists only for users and client IDs with a quota.
const METERS_MAX: usize = 100_000;

const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// A quota type.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Quota {
    /// Produced bytes per second.
    Produce,
    /// Fetched bytes per second.
    Fetch,
    /// Request handling time, as a percentage of one core.
    Requests,
    /// Partitions created or deleted per second (KIP-599).
    Mutations,
    /// New connections per second from one IP address (KIP-612).
    Connections,
}

impl Quota {
    /// Every variant.
    pub const ALL: [Quota; 5] =
        [Quota::Produce, Quota::Fetch, Quota::Requests, Quota::Mutations, Quota::Connections];

    /// Returns the quota's config key in Kafka.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Quota::Produce => "producer_byte_rate",
            Quota::Fetch => "consumer_byte_rate",
            Quota::Requests => "request_percentage",
            Quota::Mutations => "controller_mutation_rate",
            Quota::Connections => "connection_creation_rate",
        }
    }
}

/// Validates a quota value for an entity.
///
/// # Errors
/// A message that explains why the key or value is invalid.
pub fn check_amount(entity: &QuotaEntity, name: &str, amount: f64) -> Result<(), String> {
    let is_for_it = |quota: &&Quota| (**quota == Quota::Connections) == entity.ip.is_some();
    let quota = Quota::ALL.iter().filter(is_for_it).find(|quota| quota.name() == name);
    let quota = quota.ok_or_else(|| format!("Invalid configuration key {name:.249}"))?;
    if !amount.is_finite() || amount <= 0.0 {
        return Err(format!("Quota {name} must be greater than 0"));
    }
    if amount > if *quota == Quota::Connections { i32::MAX.into() } else { i64::MAX as f64 } {
        return Err(format!("Quota {name} is too large"));
    }
    if matches!(quota, Quota::Produce | Quota::Fetch | Quota::Connections) && amount.fract() != 0.0 {
        return Err(format!("Configuration {name} must be a whole number"));
    }
    Ok(())
}

/// Returns the quota that applies to a user and client ID, and the entity on which the quota is set. As in Kafka, the
/// most specific entity wins: first user with client ID, then user alone, then client ID alone. An exact name takes
/// precedence over the default entity.
fn found<'a>(
    quotas: &'a Quotas,
    user: &str,
    client_id: &str,
    quota: Quota,
) -> Option<(QuotaValue, &'a QuotaEntity)> {
    let named = |name: &str| Some(QuotaEntityName::Name(name.to_owned()));
    let default = || Some(QuotaEntityName::Default);
    let entity = |user, client_id| QuotaEntity { user, client_id, ip: None };
    [
        entity(named(user), named(client_id)),
        entity(named(user), default()),
        entity(named(user), None),
        entity(default(), named(client_id)),
        entity(default(), default()),
        entity(default(), None),
        entity(None, named(client_id)),
        entity(None, default()),
    ]
    .into_iter()
    .find_map(|entity| {
        let (entity, amounts) = quotas.get_key_value(&entity)?;
        Some((*amounts.get(quota.name())?, entity))
    })
}

/// Iterates over the quota keys and values that are set on `entity`.
pub fn amounts_for<'a>(quotas: &'a Quotas, entity: &QuotaEntity) -> impl Iterator<Item = (&'a str, f64)> {
    quotas.get(entity).into_iter().flatten().map(|(name, amount)| (name.as_str(), amount.get()))
}

/// The usage of each recent second, measured as the time that the quota takes to allow it.
///
/// A slot holds the low bits of its second, followed by the usage in microseconds. There is one slot more than the
/// window needs, because another core may already have read the next second from the clock.
#[derive(Debug, Default)]
struct UsageWindow([AtomicU64; WINDOW_SECONDS as usize + 1]);

impl UsageWindow {
    const USAGE_BITS: u32 = 32;
    const USAGE_MAX: u64 = (1 << Self::USAGE_BITS) - 1;

    fn slot(&self, second: u64) -> &AtomicU64 {
        &self.0[second as usize % self.0.len()]
    }

    /// Returns the usage in `slot`, or 0 if the slot is left over from another second.
    fn micros_in(slot: u64, second: u64) -> u64 {
        if slot & !Self::USAGE_MAX == second << Self::USAGE_BITS { slot & Self::USAGE_MAX } else { 0 }
    }

    fn record(&self, now: Instant, cost_nanos: u64) {
        let second = now.0 / NANOS_PER_SECOND;
        update(self.slot(second), |slot| {
            let micros = Self::micros_in(slot, second) + cost_nanos.div_ceil(1000);
            second << Self::USAGE_BITS | micros.min(Self::USAGE_MAX)
        });
    }

    /// Expires the old part of a debt that is paid at `due`, and returns when the rest is paid.
    ///
    /// A debt that the usage in the window accounts for is kept whole, so that steady rates are exact. A larger debt
    /// is replaced by what the window's usage alone would have left.
    fn expire(&self, due: u64, now: Instant) -> u64 {
        let next_second = now.0 / NANOS_PER_SECOND + 1;
        let (mut total, mut recent_due) = (0, 0);
        for second in next_second.saturating_sub(WINDOW_SECONDS)..=next_second {
            let cost = Self::micros_in(self.slot(second).load(Ordering::Acquire), second) * 1000;
            let used_by = now.0.min((second + 1) * NANOS_PER_SECOND);
            total += cost;
            recent_due = recent_due.max(used_by) + cost;
        }

        if due <= now.0 + total { due } else { recent_due }
    }
}

/// Replaces the value of `atomic` with the result of `next`, and returns the new value.
fn update(atomic: &AtomicU64, next: impl Fn(u64) -> u64) -> u64 {
    let mut value = 0;
    let _ = atomic.fetch_update(Ordering::AcqRel, Ordering::Acquire, |before| {
        value = next(before);
        Some(value)
    });
    value
}

/// Returns the throttle time for a debt that is paid at `due`.
fn throttle_time(due: u64, now: Instant) -> Duration {
    Instant(due).since(now).saturating_sub(BURST_ALLOWANCE)
}

/// Tracks usage against one quota, for all clients that share it.
#[derive(Debug)]
struct Meter {
    /// The allowed amount per second.
    rate: f64,
    owed_max: Duration,
    /// The monotonic time, in nanoseconds, by which the recorded usage would have been allowed at `rate`.
    due: AtomicU64,
    window: UsageWindow,
}

impl Meter {
    /// Returns the time that the quota takes to allow `amount`.
    fn cost_nanos(&self, amount: f64) -> u64 {
        (amount / self.rate * 1e9) as u64
    }

    /// Adds a usage of `amount` to a debt that is paid at `due`.
    fn add_debt(&self, due: u64, now: Instant, amount: f64) -> u64 {
        due.max(now.0).saturating_add(self.cost_nanos(amount)).min(now.after(self.owed_max).0)
    }

    /// Records a usage of `amount`, which may be 0, and returns the throttle time.
    fn take(&self, now: Instant, amount: f64) -> Duration {
        self.window.record(now, self.cost_nanos(amount));

        let due = update(&self.due, |before| {
            let due = self.add_debt(before, now, amount);
            if throttle_time(due, now).is_zero() { due } else { self.window.expire(due, now) }
        });
        throttle_time(due, now)
    }
}

/// The quota meters that all cores share. The lock is taken only when a connection opens, its client ID changes or
/// the quotas change.
#[derive(Debug, Default)]
pub struct Meters(Mutex<FxHashMap<u128, Arc<Meter>>>);

impl Meters {
    /// Returns the meter that tracks usage against a quota, creating it if necessary. The rate is part of the lookup
    /// key, so changing a quota resets the recorded usage.
    fn of(&self, quota: Quota, rate: f64, sharers: [Option<&str>; 2]) -> Arc<Meter> {
        // The key is hashed because clients choose their IDs, which can be up to 32 KiB long.
        let key = twox_hash::XxHash3_128::oneshot(format!("{quota:?} {rate} {sharers:?}").as_bytes());
        let mut meters = self.0.lock().expect("the lock is never poisoned");
        if meters.len() >= METERS_MAX {
            meters.retain(|_, meter| Arc::strong_count(meter) > 1);
        }
        let owed_max = if quota == Quota::Requests { REQUEST_TIME_DEBT_MAX } else { QUOTA_DEBT_MAX };
        let new = || Meter { rate, owed_max, due: AtomicU64::new(0), window: UsageWindow::default() };
        meters.entry(key).or_insert_with(|| Arc::new(new())).clone()
    }

    /// Returns the quotas that apply to a user and client ID.
    #[must_use]
    pub fn limits(&self, quotas: &Quotas, user: &str, client_id: &str) -> Limits {
        let meters = Quota::ALL.map(|quota| {
            let (amount, entity) = found(quotas, user, client_id, quota)?;
            let sharers = [entity.user.as_ref().map(|_| user), entity.client_id.as_ref().map(|_| client_id)];
            Some(self.of(quota, amount.get(), sharers))
        });
        Limits { meters, own_due: Arc::default() }
    }

    /// Charges a new connection to the connection rate quotas of its IP address, the broker and the listener.
    /// `listener` holds the listener's name and rate limit. Returns how long the connection must wait, or `None` if
    /// it must be closed. A connection that must be closed is not charged.
    #[must_use]
    pub fn connect(
        &self,
        quotas: &Quotas,
        rate_max: Option<u32>,
        listener: Option<(&str, u32)>,
        address: IpAddr,
        now: Instant,
    ) -> Option<Duration> {
        const QUOTA: Quota = Quota::Connections;
        let address = address.to_string();
        let of = |ip| quotas.get(&QuotaEntity { ip: Some(ip), ..QuotaEntity::default() })?.get(QUOTA.name());
        let own = of(QuotaEntityName::Name(address.clone())).or_else(|| of(QuotaEntityName::Default));
        let meters = [
            own.map(|rate| self.of(QUOTA, rate.get(), [Some(&address), None])),
            rate_max.map(|rate| self.of(QUOTA, rate.into(), [None, None])),
            listener.map(|(name, rate)| self.of(QUOTA, rate.into(), [None, Some(name)])),
        ];
        let take =
            |amount| meters.iter().flatten().map(|meter| meter.take(now, amount)).max().unwrap_or_default();
        (take(0.0) < CONNECTION_WAIT_MAX).then(|| take(1.0))
    }
}

/// The quota meters that apply to one connection.
#[derive(Clone, Debug, Default)]
pub struct Limits {
    meters: [Option<Arc<Meter>>; Quota::ALL.len()],
    /// For each quota, the time by which this connection's own usage would have been allowed.
    own_due: Arc<[AtomicU64; Quota::ALL.len()]>,
}

impl Limits {
    /// Takes over the connection's own debt from the limits that these replace.
    pub fn inherit_debt(&mut self, previous: &Limits) {
        self.own_due = previous.own_due.clone();
    }

    /// Returns the allowed amount per second, or `None` if the quota is not set.
    #[must_use]
    pub fn rate(&self, quota: Quota) -> Option<f64> {
        self.meters[quota as usize].as_ref().map(|meter| meter.rate)
    }

    /// Records a usage of `amount`, which may be 0, and returns the throttle time. Returns zero if the quota is not
    /// set.
    pub fn take(&self, quota: Quota, now: Instant, amount: f64) -> Duration {
        let Some(meter) = &self.meters[quota as usize] else { return Duration::ZERO };

        let own_due = update(&self.own_due[quota as usize], |due| meter.add_debt(due, now, amount));
        meter.take(now, amount).max(throttle_time(own_due, now))
    }
}
