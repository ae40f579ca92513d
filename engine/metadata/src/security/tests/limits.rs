use core::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use base::Instant;

use crate::security::{Limits, Meters, Quota, check_amount};
use crate::{QuotaEntity, QuotaEntityName, QuotaValue, Quotas};

const HERE: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

fn at(ms: u64) -> Instant {
    Instant(1_000_000_000_000).after(Duration::from_millis(ms))
}

fn name(name: &str) -> Option<QuotaEntityName> {
    Some(QuotaEntityName::Name(name.to_owned()))
}

fn quotas(set: &[(Option<QuotaEntityName>, Option<QuotaEntityName>, f64)]) -> Quotas {
    let one = |(user, client_id, rate): &(Option<QuotaEntityName>, Option<QuotaEntityName>, f64)| {
        let entity = QuotaEntity { user: user.clone(), client_id: client_id.clone(), ip: None };
        (entity, [(Quota::Produce.name().to_owned(), QuotaValue::new(*rate))].into())
    };
    set.iter().map(one).collect()
}

#[test]
fn an_over_quota_client_is_throttled_until_it_is_within_quota() {
    let meters = Meters::default();
    let limits = meters.limits(&quotas(&[(name("alice"), None, 1000.0)]), "alice", "any");
    let take = |ms, amount| limits.take(Quota::Produce, at(ms), amount).as_millis();
    assert_eq!(take(0, 1000.0), 0, "a second's worth at once");
    assert_eq!(take(0, 500.0), 500);
    assert_eq!(take(500, 0.0), 0, "it has rested");
    assert_eq!(take(10_000, 1000.0), 0, "nothing is saved up beyond a second");
    assert_eq!(take(10_000, 1000.0), 1000);
    assert_eq!(take(10_000, 1e300), 3_599_000, "no rest is endless");
    assert_eq!(limits.take(Quota::Fetch, at(0), 1e9), Duration::ZERO, "of another kind");
    let raised = meters.limits(&quotas(&[(name("alice"), None, 2000.0)]), "alice", "any");
    assert_eq!(raised.take(Quota::Produce, at(10_000), 1.0), Duration::ZERO, "a new quota forgives");
}

/// Returns a function that opens a connection of a user who may use 1,000 units of `quota` per second.
fn connections(quota: Quota) -> impl Fn() -> Limits {
    let entity = QuotaEntity { user: name("alice"), ..QuotaEntity::default() };
    let amounts = [(quota.name().to_owned(), QuotaValue::new(1000.0))];
    let (quotas, meters) = (Quotas::from([(entity, amounts.into())]), Meters::default());
    move || meters.limits(&quotas, "alice", "any")
}

#[test]
fn debt_of_other_connections_expires_after_the_window() {
    for quota in [Quota::Produce, Quota::Fetch, Quota::Mutations] {
        let connect = connections(quota);
        let first = connect();
        first.take(quota, at(0), 100_000.0);
        connect().take(quota, at(5000), 30_000.0);

        let newcomer = |ms| connect().take(quota, at(ms), 0.0).as_secs();
        assert_eq!([5000, 10_999].map(newcomer), [124, 118], "both bursts count");
        assert_eq!([11_000, 15_999].map(newcomer), [24, 19], "the second burst counts");
        assert_eq!([16_000, 24_000].map(newcomer), [0, 0]);

        let mut refreshed = connect();
        refreshed.inherit_debt(&first);
        assert_eq!(refreshed.take(quota, at(24_000), 0.0).as_secs(), 75, "a connection owes its own usage");
    }
}

#[test]
fn request_time_debt_expires_within_two_seconds() {
    let connection = connections(Quota::Requests)();
    assert_eq!(connection.take(Quota::Requests, at(0), 1e6).as_secs(), 1);
    assert_eq!(connection.take(Quota::Requests, at(2000), 1000.0), Duration::ZERO);
}

#[test]
fn usage_below_the_quota_does_not_keep_old_debt_alive() {
    let connect = connections(Quota::Produce);
    connect().take(Quota::Produce, at(0), 180_000.0);

    for ms in (100..30_000).step_by(100) {
        let throttle = connect().take(Quota::Produce, at(ms), 80.0);
        assert_eq!(throttle.is_zero(), ms >= 11_000, "{throttle:?} at {ms} ms");
    }
}

/// Returns the rate, as a multiple of the quota, of producers that each send a batch whenever their throttle time ends.
fn steady_rate(producers: usize, batch: f64, reconnects: bool) -> f64 {
    const RUN_MS: u64 = 5_000_000;
    let connect = connections(Quota::Produce);
    let mut producers: Vec<_> = (0..producers).map(|_| (0, connect())).collect();

    let mut sent = 0.0;
    while let Some((ms, limits)) =
        producers.iter_mut().filter(|(ms, _)| *ms < RUN_MS).min_by_key(|(ms, _)| *ms)
    {
        if reconnects {
            *limits = connect();
        }
        *ms += limits.take(Quota::Produce, at(*ms), batch).as_millis() as u64 + 1;
        sent += batch;
    }
    sent / RUN_MS as f64
}

#[test]
fn steady_rates_are_enforced() {
    for batch in [900.0, 5000.0, 13_000.0, 40_000.0] {
        let rate = steady_rate(1, batch, false);
        assert!((0.99..1.01).contains(&rate), "batches of {batch}: {rate}");
    }
    for (producers, reconnects) in [(3, false), (3, true), (10, false), (10, true)] {
        let rate = steady_rate(producers, 900.0, reconnects);
        assert!((0.99..1.01).contains(&rate), "{producers} producers: {rate}");
    }

    // At r times the quota, Kafka's 10 s of samples throttle each producer for 10 (r - 1) s. In that time, the
    // producers send one round of batches, so r (r - 1) is a tenth of the seconds that a round is worth.
    for producers in [20, 60, 200] {
        let in_kafka = 0.5 + (0.25 + producers as f64 * 0.09).sqrt();
        let rate = steady_rate(producers, 900.0, true);
        assert!((1.0..in_kafka).contains(&rate), "{producers} producers: {rate}, in Kafka {in_kafka}");
    }
}

#[test]
fn most_specific_quota_applies_and_is_shared_by_connections() {
    let default = || Some(QuotaEntityName::Default);
    let quotas = quotas(&[
        (name("alice"), name("app"), 1.0),
        (name("alice"), None, 2.0),
        (default(), None, 3.0),
        (None, name("app"), 4.0),
    ]);
    let meters = Meters::default();
    let rest = |user: &str, client: &str| {
        let limits = meters.limits(&quotas, user, client);
        limits.take(Quota::Produce, at(0), 6.0).as_millis()
    };
    assert_eq!(rest("alice", "app"), 5000);
    assert_eq!(rest("alice", "x"), 2000);
    assert_eq!(rest("alice", "y"), 5000, "it shares with x");
    assert_eq!(rest("bob", "app"), 1000);
    assert_eq!(rest("carol", "app"), 1000, "by default each has his own");
}

#[test]
fn quota_keys_and_values_are_validated() {
    let (user, ip) = (
        QuotaEntity { user: name("a"), ..QuotaEntity::default() },
        QuotaEntity { ip: name("::1"), ..QuotaEntity::default() },
    );
    assert_eq!(check_amount(&user, "request_percentage", 12.5), Ok(()));
    assert_eq!(check_amount(&ip, "connection_creation_rate", 5.0), Ok(()));
    for (entity, name, amount) in [
        (&user, "connection_creation_rate", 5.0),
        (&ip, "producer_byte_rate", 5.0),
        (&user, "producer_byte_rate", 0.0),
        (&user, "producer_byte_rate", 0.5),
        (&user, "producer_byte_rate", f64::NAN),
        (&user, "unknown", 1.0),
    ] {
        assert!(check_amount(entity, name, amount).is_err(), "{name} {amount}");
    }
}

#[test]
fn connection_creation_rate_is_limited_per_address() {
    let entity = QuotaEntity { ip: Some(QuotaEntityName::Default), ..QuotaEntity::default() };
    let amounts = [(Quota::Connections.name().to_owned(), QuotaValue::new(2.0))];
    let (quotas, meters) = (Quotas::from([(entity, amounts.into())]), Meters::default());
    let open =
        |ms, ip: IpAddr| meters.connect(&quotas, Some(5), None, ip, at(ms)).map(|wait| wait.as_millis());
    assert_eq!([0; 6].map(|ms| open(ms, HERE)), [Some(0), Some(0), Some(500), Some(1000), None, None]);
    let other = [127, 0, 0, 2].into();
    assert_eq!(
        [open(0, other), open(0, other)],
        [Some(0), Some(200)],
        "another one waits for the broker's rate alone"
    );
    assert_eq!(open(2000, HERE), Some(0), "those that were closed count for nothing");
}

#[test]
fn listeners_do_not_share_their_connection_rates() {
    let (quotas, meters) = (Quotas::new(), Meters::default());
    let open =
        |name| meters.connect(&quotas, None, Some((name, 1)), HERE, at(0)).map(|wait| wait.as_millis());
    assert_eq!(["A", "A", "A", "B"].map(open), [Some(0), Some(1000), None, Some(0)]);
}
