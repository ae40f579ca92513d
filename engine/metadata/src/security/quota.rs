//! Whose limit counts for whom, and how long somebody rests who took too much (KIP-13, KIP-219, KIP-546).
//!
//! What was taken has a time at which it would have been due, had it come evenly. A meter holds that time. Who is ahead of it by more
//! than a second is answered at once, told how long to rest, and not heard until then. One number for each user, shared by all cores:
//! nobody waits for a lock, and no window has edges.

use core::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use base::Instant;
use rustc_hash::FxHashMap;

use crate::{QuotaEntity, QuotaEntityName, QuotaValue, Quotas};

/// How much may be taken ahead of time.
const AHEAD: Duration = Duration::from_secs(1);

/// The most that somebody can owe.
const OWED_MAX: Duration = Duration::from_hours(1);

/// The same of a core's time: a core that was held up would else be charged to whoever it worked for.
const OWED_OF_TIME_MAX: Duration = Duration::from_secs(2);

/// The longest that a new connection waits for its turn; it is closed instead (KIP-612).
const CONNECTION_WAIT_MAX: Duration = Duration::from_secs(1);

/// Meters that are kept. Each is some 50 bytes; only users and client ids with a limit have one.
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
    /// Partitions created and deleted a second (KIP-599).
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
    if amount > if *quota == Quota::Connections { i32::MAX.into() } else { i64::MAX as f64 } {
        return Err(format!("Quota {name} is too large"));
    }
    if matches!(quota, Quota::Produce | Quota::Fetch | Quota::Connections) && amount.fract() != 0.0 {
        return Err(format!("Configuration {name} must be a whole number"));
    }
    Ok(())
}

/// The limit that counts for a user with this client id, and who shares it. The most exact of these is taken, as in Kafka: user and
/// client id, user, client id, each before its default.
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

/// What is set for an entity.
pub fn amounts_for<'a>(quotas: &'a Quotas, entity: &QuotaEntity) -> impl Iterator<Item = (&'a str, f64)> {
    quotas.get(entity).into_iter().flatten().map(|(name, amount)| (name.as_str(), amount.get()))
}

/// A limit, shared by all who are held to it together.
#[derive(Debug)]
struct Meter {
    /// How much a second.
    rate: f64,
    owed_max: Duration,
    /// When what was taken would have been due, in nanoseconds of the monotonic clock.
    due: AtomicU64,
}

impl Meter {
    /// Takes `amount`, which may be 0: how long to rest from now on.
    fn take(&self, now: Instant, amount: f64) -> Duration {
        let cost = (amount / self.rate * 1e9) as u64;
        let due = |before: u64| before.max(now.0).saturating_add(cost).min(now.after(self.owed_max).0);
        let before = self.due.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |before| Some(due(before)));
        Duration::from_nanos(due(before.unwrap_or_default()) - now.0).saturating_sub(AHEAD)
    }
}

/// The meters of all who have limits, for all cores. It is locked when a connection begins, its client id changes, or limits do.
#[derive(Debug, Default)]
pub struct Meters(Mutex<FxHashMap<u128, Arc<Meter>>>);

impl Meters {
    /// Another rate has another meter: what was owed at the old one is forgiven.
    fn of(&self, quota: Quota, rate: f64, sharers: [Option<&str>; 2]) -> Arc<Meter> {
        // Hashed, since clients choose their ids, of up to 32 KiB.
        let key = twox_hash::XxHash3_128::oneshot(format!("{quota:?} {rate} {sharers:?}").as_bytes());
        let mut meters = self.0.lock().expect("no holder panics");
        if meters.len() >= METERS_MAX {
            meters.retain(|_, meter| Arc::strong_count(meter) > 1);
        }
        let owed_max = if quota == Quota::Requests { OWED_OF_TIME_MAX } else { OWED_MAX };
        meters
            .entry(key)
            .or_insert_with(|| Arc::new(Meter { rate, owed_max, due: AtomicU64::new(0) }))
            .clone()
    }

    /// The limits for a user with this client id.
    #[must_use]
    pub fn limits(&self, quotas: &Quotas, user: &str, client_id: &str) -> Limits {
        Limits(Quota::ALL.map(|quota| {
            let (amount, entity) = found(quotas, user, client_id, quota)?;
            let sharers = [entity.user.as_ref().map(|_| user), entity.client_id.as_ref().map(|_| client_id)];
            Some(self.of(quota, amount.get(), sharers))
        }))
    }

    /// Charges a new connection to its address, the broker and its listener, which is given by name and rate. Returns
    /// how long the connection must wait, or `None` if it must be closed, in which case it is not charged.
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

/// The meters that one connection shares.
#[derive(Clone, Debug, Default)]
pub struct Limits([Option<Arc<Meter>>; Quota::ALL.len()]);

impl Limits {
    /// How much a second, if there is such a limit.
    #[must_use]
    pub fn rate(&self, quota: Quota) -> Option<f64> {
        self.0[quota as usize].as_ref().map(|meter| meter.rate)
    }

    /// Takes an amount, which may be 0, from a limit if there is one: how long to rest.
    pub fn take(&self, quota: Quota, now: Instant, amount: f64) -> Duration {
        self.0[quota as usize].as_ref().map_or(Duration::ZERO, |meter| meter.take(now, amount))
    }
}
