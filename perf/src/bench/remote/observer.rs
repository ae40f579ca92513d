//! The interface through which a run starts, stops and reads the observation of a remote cluster.

use std::sync::Arc;
use std::time::Duration;

use load::plan::Plan;

use super::collector::Collector;
use super::state::{SharedObservations, Window};
use crate::bench::BenchArgs;
use crate::bench::attribution::StagePollers;
use crate::report::backlog::JournalBacklog;
use crate::report::data::{BrokerFacts, DurabilityMode};
use crate::report::iops::IopsShortage;
use crate::report::json::RunReport;

/// How long the final report waits for readings that are still in flight.
const FINISH_TIMEOUT: Duration = Duration::from_secs(5);

/// Observes `--brokers` during one load. It does nothing for other targets.
#[derive(Debug)]
pub(crate) struct RemoteObserver {
    collector: Option<Arc<Collector>>,
}

impl RemoteObserver {
    /// Starts to discover the brokers in the background, and adds each to `stages`.
    pub(in crate::bench) fn new(args: &BenchArgs, plan: &Plan, stages: Arc<StagePollers>) -> Self {
        if args.brokers.is_empty() {
            return Self { collector: None };
        }
        let mut topics = plan.topic_names();
        if !plan.existing_topic {
            // The run creates all topics with the same settings, so reading the first topic's settings is enough.
            topics.truncate(1);
        }
        let collector = Arc::new(Collector {
            bootstrap: args.brokers.clone(),
            access: plan.access.clone(),
            security: args.security.clone(),
            args: args.remote.clone(),
            topics,
            stages,
            shared: SharedObservations::default(),
        });
        collector.start();
        Self { collector: Some(collector) }
    }

    fn advance(&self, from: Window, to: Window) {
        let Some(collector) = &self.collector else { return };
        collector.shared.update(|state| state.window = if state.window == from { to } else { state.window });
    }

    /// Triggers the first readings.
    pub(crate) fn window_started(&self) {
        self.advance(Window::Before, Window::Open);
    }

    /// Triggers the final readings.
    pub(crate) fn window_ended(&self) {
        self.advance(Window::Open, Window::Closed);
        self.advance(Window::Before, Window::Skipped);
    }

    /// Waits for the final readings, at most [`FINISH_TIMEOUT`]. Call it before the topics are deleted.
    pub(crate) fn finish(&self) {
        self.window_ended();
        let Some(collector) = &self.collector else { return };
        if collector.shared.lock().window == Window::Skipped {
            return;
        }
        let state = &mut *collector
            .shared
            .wait(FINISH_TIMEOUT, |state| state.described && !state.awaited.contains(&true));
        if !state.described {
            state
                .cluster
                .notes
                .push("cannot read the topic settings: the cluster did not respond in time".to_string());
        }
        for (broker, _) in
            state.cluster.brokers.iter_mut().zip(&state.awaited).filter(|(_, awaited)| **awaited)
        {
            broker.note =
                Some("metrics are missing or incomplete: the broker did not respond in time".to_string());
        }
    }

    /// Adds the observations so far to a report. `--broker-name` and `--broker-flushes` take precedence.
    pub(crate) fn annotate(&self, report: &mut RunReport) {
        let Some(collector) = &self.collector else { return };
        let mut cluster = collector.shared.lock().cluster.clone();
        if let Some(versions) = cluster.versions().filter(|_| report.broker.name == BrokerFacts::UNKNOWN) {
            report.broker.name = versions;
        }
        match (&report.durability.mode, cluster.durability(report.load.acks)) {
            (DurabilityMode::Unknown { .. }, observed) => report.durability = observed.into(),
            (DurabilityMode::Flushed { .. }, DurabilityMode::Relaxed { .. }) => {
                cluster.notes.push("the topic's flush settings do not confirm --broker-flushes".to_string());
            }
            _ => {}
        }
        report.broker.backlog =
            JournalBacklog::total(cluster.brokers.iter().filter_map(|broker| broker.backlog));
        report.broker.iops_shortage =
            IopsShortage::worst(cluster.brokers.iter().filter_map(|broker| broker.iops_shortage));
        report.broker.shards = cluster.brokers.iter().filter_map(|broker| broker.shards.clone()).collect();
        report.remote = Some(cluster);
    }
}

impl Drop for RemoteObserver {
    fn drop(&mut self) {
        self.window_ended();
    }
}
