//! Polls one broker during the measurement. Each broker has its own thread, so that a slow one delays no other.

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use client::admin::AdminEndpoint;
use deploy::{Broker, Cluster};
use report::broker::observed::ObservedBroker;

use super::backlog::BacklogSettings;
use super::events::EventLog;
use super::figures::{BrokerFigures, no_metrics};
use crate::link::ProbeLink;

/// The time between polls of `/metrics`, for events and the peaks of the journal backlog.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A broker with many partitions has more work with each poll, so it is polled less often to stay below this rate.
const POLLED_BYTES_PER_S: f64 = 1e6;

/// The time between readings of all figures, which are needed for interim reports and in case the broker fails.
const READING_INTERVAL: Duration = Duration::from_secs(10);

/// The run's handle to a broker's thread. The thread is never joined, because a request cannot be cancelled.
#[derive(Debug)]
pub(crate) struct BrokerProbe {
    pub(crate) link: Arc<ProbeLink<ObservedBroker>>,
}

impl BrokerProbe {
    pub(crate) fn start(cluster: &Cluster, broker: &Broker) -> BrokerProbe {
        let settings = broker.ringlog_settings.as_ref();
        let busy_poll_us = settings.and_then(|settings| settings.get("server.busy_poll_us"));
        let known = ObservedBroker {
            id: broker.id,
            address: broker.address.clone(),
            round_trip_us: broker.round_trip_us,
            admin: broker.admin.as_ref().ok().map(|endpoint| endpoint.address().to_owned()),
            version: settings.map(|_| "ringlog".to_owned()),
            busy_polls: busy_poll_us.is_some_and(|us| us != "0"),
            ..ObservedBroker::default()
        };
        let link = Arc::new(ProbeLink::new(known.clone()));

        let started = broker.admin.clone().and_then(|endpoint| {
            let backlog = settings.map(BacklogSettings::parse).unwrap_or_default();
            let events = EventLog::new(cluster.brokers.len());
            let figures = BrokerFigures::new(known.clone(), cluster.identity(broker), backlog, events);

            let link = Arc::clone(&link);
            let thread = thread::Builder::new().name("observer".to_owned());
            thread
                .spawn(move || observe(&endpoint, figures, &link))
                .map_err(|e| format!("cannot start a thread: {e}"))
        });
        if let Err(reason) = started {
            link.publish(ObservedBroker { note: Some(no_metrics(&reason)), ..known }, false);
        }
        BrokerProbe { link }
    }

    /// Waits until `deadline` for the last reading.
    pub(crate) fn finish(&self, deadline: Instant) {
        if !self.link.await_results(deadline) {
            let note =
                Some("metrics are missing or incomplete: the broker did not respond in time".to_owned());
            self.link.publish(ObservedBroker { note, ..self.link.results() }, false);
        }
    }
}

fn observe(endpoint: &AdminEndpoint, mut figures: BrokerFigures, link: &ProbeLink<ObservedBroker>) {
    let Some(start) = link.await_start() else { return };
    let get = |path: &str| endpoint.request("GET", path);

    let mut has_ended = false;
    loop {
        // The final report does not wait for a broker that has already failed to respond.
        let responds = figures.read_all(&get, start);
        link.publish(figures.observed(), responds && !has_ended);
        if has_ended {
            return;
        }

        let next_reading = Instant::now() + READING_INTERVAL;
        loop {
            let pause = Duration::from_secs_f64(figures.page_bytes() as f64 / POLLED_BYTES_PER_S);
            has_ended = link.await_end(pause.clamp(POLL_INTERVAL, READING_INTERVAL));
            if has_ended || Instant::now() >= next_reading {
                break;
            }
            figures.poll(&get, start);
        }
    }
}
