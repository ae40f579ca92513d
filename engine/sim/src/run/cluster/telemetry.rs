//! A client that pushes metrics (KIP-714) to any broker, while an administrator changes the metrics subscription.
//!
//! A broker must accept a subscription ID if and only if it has that subscription, even if another broker or an
//! earlier process issued the ID. It must export the subscribed metrics of an accepted push, and nothing from a
//! rejected push. Once the faults have ended, no broker may keep a subscription that an acknowledged change replaced.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use base::Instant;
use engine::telemetry::ClientTelemetry;
use metadata::Image;
use sim_machine::random::Random;
use uuid::Uuid;
use wire::describe_configs::RESOURCE_CLIENT_METRICS;
use wire::{ErrorCode, Message, Reader, alter_configs, get_telemetry_subscriptions, push_telemetry};

use super::brokers::{BROKERS, Brokers, id};
use super::features::Feature;
use crate::run::topic::CheckResult;

const NAME: &str = "all-clients";

/// The names of the gauges in every push. Each version of the subscription selects one of them.
const METRICS: [&str; 2] = ["a", "b"];

/// The push interval of the first subscription. Each change adds a millisecond, so that all versions of the
/// subscription differ.
const FIRST_INTERVAL_MS: u64 = 200;

const PUSH_DELAY_MS_MAX: u64 = 500;
const CHANGE_DELAY_MS_MAX: u64 = 4_000;

/// One change in this many deletes the subscription.
const DELETE_EVERY: usize = 5;

#[derive(Clone, PartialEq, Eq, Debug)]
struct Subscription {
    metric: String,
    interval_ms: u64,
}

impl Subscription {
    fn in_image(image: &Image) -> Option<Subscription> {
        let settings = image.client_metrics().get(NAME)?;
        Some(Subscription {
            metric: settings.get("metrics")?.clone(),
            interval_ms: settings.get("interval.ms")?.parse().ok()?,
        })
    }
}

/// A change of the subscription that may turn out to be the last one to take effect.
#[derive(Debug)]
struct Change {
    subscription: Option<Subscription>,
    /// Whether a broker acknowledged the change. An unacknowledged change can still take effect after later changes.
    is_acknowledged: bool,
}

pub(super) struct TelemetryWorkload {
    changes: RefCell<Vec<Change>>,
    seed: u64,
}

impl TelemetryWorkload {
    pub(super) fn new(seed: u64) -> TelemetryWorkload {
        TelemetryWorkload { changes: vec![Change { subscription: None, is_acknowledged: true }].into(), seed }
    }

    pub(super) fn start(self: &Rc<Self>, brokers: &Rc<Brokers>) {
        let mut random = Feature::Telemetry.random(self.seed);
        brokers.world.spawn(self.clone().administer(brokers.clone(), random.split()));
        brokers.world.spawn(TelemetryClient::default().run(brokers.clone(), random.split()));
    }

    /// Describes a broker that has an outdated subscription.
    pub(super) fn is_behind(&self, brokers: &Brokers) -> Option<String> {
        let changes = self.changes.borrow();
        (0..brokers.count).find_map(|broker| {
            let found = Subscription::in_image(&brokers.image(broker)?);
            let is_outdated = changes.iter().all(|change| change.subscription != found);
            is_outdated.then(|| format!("broker {} has {found:?} after {changes:?}", id(broker).0))
        })
    }

    async fn administer(self: Rc<Self>, brokers: Rc<Brokers>, mut random: Random) {
        for interval_ms in (FIRST_INTERVAL_MS..).take_while(|_| !brokers.is_healed.get()) {
            let metric = METRICS[random.index(METRICS.len())].to_owned();
            let subscription =
                (random.index(DELETE_EVERY) > 0).then_some(Subscription { metric, interval_ms });
            self.changes
                .borrow_mut()
                .push(Change { subscription: subscription.clone(), is_acknowledged: false });
            let code = alter(&brokers, subscription.as_ref(), &mut random).await;
            brokers.trace(|| format!("telemetry: changing to {subscription:?} returned {code:?}"));
            if code == Some(ErrorCode::None) {
                let mut changes = self.changes.borrow_mut();
                changes.pop();
                // Keep the earlier changes after a deletion. An isolated broker that does not know the subscription
                // yet acknowledges the deletion without writing anything.
                changes.retain(|change| !change.is_acknowledged || subscription.is_none());
                changes.push(Change { subscription, is_acknowledged: true });
            }
            brokers.world.sleep(Duration::from_millis(random.within(1..CHANGE_DELAY_MS_MAX))).await;
        }
    }
}

async fn alter(
    brokers: &Brokers,
    subscription: Option<&Subscription>,
    random: &mut Random,
) -> Option<ErrorCode> {
    const VERSION: i16 = 2;
    let settings = subscription
        .map(|new| [("metrics", new.metric.clone()), ("interval.ms", new.interval_ms.to_string())]);
    let configs =
        settings.iter().flatten().map(|(name, value)| alter_configs::Config { name, value: Some(value) });
    let resource = alter_configs::Resource {
        resource_type: RESOURCE_CLIENT_METRICS,
        resource_name: NAME,
        configs: configs.collect(),
    };
    let request = alter_configs::Request { resources: vec![resource], validate_only: false };
    let body = brokers.request(random.index(brokers.count), (VERSION, &request), random).await?;
    let response = alter_configs::Response::decode(VERSION, &mut Reader::new(&body)).ok()?;
    Some(response.responses.first()?.error_code)
}

#[derive(Default, Debug)]
struct TelemetryClient {
    instance_id: Uuid,
    /// The subscription ID, or `None` if the client must fetch its subscription.
    subscription_id: Option<i32>,
    subscription: Option<Subscription>,
    /// For each broker, the time at which the push interval after the last accepted push ends.
    due_at: [Instant; BROKERS],
}

impl TelemetryClient {
    async fn run(mut self, brokers: Rc<Brokers>, mut random: Random) {
        // Each push is identified by its gauge value. Start at 2, because the series `kafka_client_info` always has
        // the value 1.
        for value in 2.. {
            brokers.world.sleep(Duration::from_millis(random.within(1..PUSH_DELAY_MS_MAX))).await;
            if self.subscription_id.is_none() {
                self.fetch_subscription(&brokers, &mut random).await;
            }
            let broker = random.index(brokers.count);
            if let Err(error) = self.push(&brokers, broker, value, &mut random).await {
                return brokers.fail(format!("telemetry push to broker {}: {error}: {self:?}", id(broker).0));
            }
        }
    }

    async fn fetch_subscription(&mut self, brokers: &Brokers, random: &mut Random) {
        let request = get_telemetry_subscriptions::Request { client_instance_id: self.instance_id };
        let Some(body) = brokers.request(random.index(brokers.count), (0, &request), random).await else {
            return;
        };
        match get_telemetry_subscriptions::Response::decode(0, &mut Reader::new(&body)) {
            Ok(response) if response.error_code == ErrorCode::None => {
                let (metric, interval_ms) =
                    (response.requested_metrics.join(","), response.push_interval_ms as u64);
                self.instance_id = response.client_instance_id;
                self.subscription_id = Some(response.subscription_id);
                self.subscription = (!metric.is_empty()).then_some(Subscription { metric, interval_ms });
            }
            other => brokers.fail(format!("GetTelemetrySubscriptions failed: {other:?}")),
        }
    }

    async fn push(
        &mut self,
        brokers: &Brokers,
        broker: usize,
        value: i64,
        random: &mut Random,
    ) -> CheckResult {
        let Some((subscription_id, store)) = self.subscription_id.zip(brokers.telemetry(broker)) else {
            return Ok(());
        };
        let metrics = &METRICS.map(|name| gauge(name, value)).concat();
        let request = push_telemetry::Request {
            client_instance_id: self.instance_id,
            subscription_id,
            metrics,
            ..Default::default()
        };
        let (sent_at, before) = (brokers.world.now().mono, brokers.settled_image(broker));
        let Some(body) = brokers.request(broker, (0, &request), random).await else {
            // The push may still arrive and throttle a later one, so the client continues as a new instance.
            *self = TelemetryClient::default();
            return Ok(());
        };
        let code = push_telemetry::Response::decode(0, &mut Reader::new(&body))
            .map_err(|e| e.to_string())?
            .error_code;
        if let Some((before, after)) = before.zip(brokers.settled_image(broker))
            && before.position() == after.position()
        {
            let current = Subscription::in_image(&after);
            if (code == ErrorCode::UnknownSubscriptionId) == (current == self.subscription) {
                return Err(format!("got error {code:?} although the broker has {current:?}"));
            }
        }
        let mut expected = Vec::new();
        match (code, &self.subscription) {
            (ErrorCode::None, Some(Subscription { metric, interval_ms })) => {
                expected.push(format!("kafka_client_{metric}"));
                self.due_at[broker] = brokers.world.now().mono.after(Duration::from_millis(*interval_ms));
                brokers.story.borrow_mut().telemetry_pushes += 1;
            }
            (ErrorCode::None, None) => {}
            (ErrorCode::ThrottlingQuotaExceeded, _) if sent_at < self.due_at[broker] => {}
            (ErrorCode::UnknownSubscriptionId, _) => self.subscription_id = None,
            _ => return Err(format!("failed with {code:?}")),
        }
        let exported = exported_names(&store, value);
        if exported == expected {
            Ok(())
        } else {
            Err(format!("exported {exported:?} instead of {expected:?}"))
        }
    }
}

/// An OpenTelemetry `MetricsData` message with one integer gauge. The name must have one byte.
fn gauge(name: &str, value: i64) -> Vec<u8> {
    [&b"\x0a\x14\x12\x12\x12\x10\x0a\x01"[..], name.as_bytes(), b"\x2a\x0b\x0a\x09\x31", &value.to_le_bytes()]
        .concat()
}

/// Returns the names of the exported metric series whose value is `value`.
fn exported_names(store: &ClientTelemetry, value: i64) -> Vec<String> {
    // Take the snapshot at time zero, so that it expires no metrics.
    let instances = store.snapshot(Instant::default()).instances;
    let all = instances.iter().flat_map(|series| series.iter());
    all.filter(|series| series.value as i64 == value).map(|series| series.name.to_string()).collect()
}
