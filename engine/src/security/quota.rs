//! Whose limit counts for whom, and how long somebody rests who took too much (KIP-13, KIP-219, KIP-546).
//!
//! What was taken has a time at which it would have been due, had it come evenly. A meter holds that time. Who is ahead of it by more
//! than a second is answered at once, told how long to rest, and not heard until then. One number for each user, shared by all cores:
//! nobody waits for a lock, and no window has edges.

use core::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rustc_hash::FxHashMap;

use crate::base::Instant;
use crate::metadata::{Amount, QuotaEntity, Quotas, Quoted};

/// How much may be taken ahead of time.
const AHEAD: Duration = Duration::from_secs(1);

/// The longest rest. Kafka's clients hold a broker for dead that keeps silent for longer than `request.timeout.ms`.
const REST_MAX: Duration = Duration::from_secs(10);

/// Meters that are kept. Each is a few hundred bytes; only users and client ids with a limit have one.
const METERS_MAX: usize = 100_000;

/// What is limited.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Quota {
    /// Bytes a second of produced records.
    Produce,
    /// Bytes a second of fetched records.
    Fetch,
    /// A share of a core's time, in percent.
    Requests,
    /// Topics and partitions created and deleted a second (KIP-599).
    Mutations,
    /// Connections that an address opens a second (KIP-612).
    Connections,
}

impl Quota {
    /// All of them.
    pub const ALL: [Quota; 5] =
        [Quota::Produce, Quota::Fetch, Quota::Requests, Quota::Mutations, Quota::Connections];

    /// Kafka's name.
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

/// Checks a limit that somebody sets.
///
/// # Errors
/// Why it cannot be, in words.
pub fn check_amount(entity: &QuotaEntity, name: &str, amount: f64) -> Result<(), String> {
    let is_for_it = |quota: &&Quota| (**quota == Quota::Connections) == entity.ip.is_some();
    let quota = Quota::ALL.iter().filter(is_for_it).find(|quota| quota.name() == name);
    let quota = quota.ok_or_else(|| format!("Invalid configuration key {name:.249}"))?;
    if !amount.is_finite() || amount <= 0.0 {
        return Err(format!("Quota {name} must be greater than 0"));
    }
    if matches!(quota, Quota::Produce | Quota::Fetch | Quota::Connections) && amount.fract() != 0.0 {
        return Err(format!("Configuration {name} must be a whole number"));
    }
    Ok(())
}

/// Who shares a limit.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct MeterKey {
    user: Option<Arc<str>>,
    client_id: Option<Arc<str>>,
    quota: Quota,
}

/// The limit that counts for a user with this client id, and who shares it. The most exact of these is taken, as in Kafka: user and
/// client id, user, client id, each before its default.
fn found<'a>(
    quotas: &'a Quotas,
    user: &str,
    client_id: &str,
    quota: Quota,
) -> Option<(Amount, &'a QuotaEntity)> {
    let named = |name: &str| Some(Quoted::Name(name.to_owned()));
    let default = || Some(Quoted::Default);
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

/// What is set for an entity.
pub fn amounts_for<'a>(quotas: &'a Quotas, entity: &QuotaEntity) -> impl Iterator<Item = (&'a str, f64)> {
    quotas.get(entity).into_iter().flatten().map(|(name, amount)| (name.as_str(), amount.get()))
}

/// When what somebody took would have been due, in nanoseconds of the monotonic clock.
#[derive(Debug, Default)]
pub struct Meter(AtomicU64);

impl Meter {
    /// Takes `amount` at `rate` a second: how long to rest from now on.
    pub fn take(&self, now: Instant, amount: f64, rate: f64) -> Duration {
        let cost = (amount / rate * 1e9).min(u64::MAX as f64 / 4.0) as u64;
        let due = |before: u64| before.max(now.0).saturating_add(cost);
        let before = self.0.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |before| Some(due(before)));
        self.rest_after(now, due(before.unwrap_or_default()))
    }

    /// How long to rest from now on, taking nothing.
    pub fn rest(&self, now: Instant) -> Duration {
        self.rest_after(now, self.0.load(Ordering::Relaxed))
    }

    fn rest_after(&self, now: Instant, due: u64) -> Duration {
        Duration::from_nanos(due.saturating_sub(now.0)).saturating_sub(AHEAD).min(REST_MAX)
    }
}

/// The meters of all who have limits, for all cores. It is locked when a connection begins, its client id changes, or limits do.
#[derive(Debug, Default)]
pub struct Meters(Mutex<FxHashMap<MeterKey, Arc<Meter>>>);

impl Meters {
    fn of(&self, key: MeterKey) -> Arc<Meter> {
        let mut meters = self.0.lock().expect("no holder panics");
        if meters.len() >= METERS_MAX {
            // Those that nobody holds have forgotten nothing that a new one would not allow either.
            meters.retain(|_, meter| Arc::strong_count(meter) > 1);
        }
        meters.entry(key).or_default().clone()
    }

    /// The limits for a user with this client id, at this address.
    #[must_use]
    pub fn limits(&self, quotas: &Quotas, user: &str, client_id: &str, address: IpAddr) -> Limits {
        let limit = |quota: Quota| {
            if quota == Quota::Connections {
                let address = address.to_string();
                let entity = |ip| QuotaEntity { ip: Some(ip), ..QuotaEntity::default() };
                let of = |ip| quotas.get(&entity(ip))?.get(quota.name());
                let amount = of(Quoted::Name(address.clone())).or_else(|| of(Quoted::Default))?;
                let key = MeterKey { user: None, client_id: Some(address.into()), quota };
                return Some((amount.get(), self.of(key)));
            }
            let (amount, entity) = found(quotas, user, client_id, quota)?;
            let key = MeterKey {
                user: entity.user.is_some().then(|| user.into()),
                client_id: entity.client_id.is_some().then(|| client_id.into()),
                quota,
            };
            Some((amount.get(), self.of(key)))
        };
        Limits(Quota::ALL.map(limit))
    }
}

/// What counts for one connection: amounts a second, and the meters that it shares.
#[derive(Clone, Debug, Default)]
pub struct Limits([Option<(f64, Arc<Meter>)>; 5]);

impl Limits {
    /// Whether there is such a limit.
    #[must_use]
    pub fn has(&self, quota: Quota) -> bool {
        self.0[quota as usize].is_some()
    }

    /// Takes from a limit, if there is one: how long to rest.
    #[must_use]
    pub fn take(&self, quota: Quota, now: Instant, amount: f64) -> Duration {
        self.0[quota as usize].as_ref().map_or(Duration::ZERO, |(rate, meter)| meter.take(now, amount, *rate))
    }

    /// How long to rest, taking nothing.
    #[must_use]
    pub fn rest(&self, quota: Quota, now: Instant) -> Duration {
        self.0[quota as usize].as_ref().map_or(Duration::ZERO, |(_, meter)| meter.rest(now))
    }
}
