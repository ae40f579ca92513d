//! Failure tests: the built-in faults of `--fault` and the user's commands of `--at`, and their effect on the load.
//!
//! | File | Purpose |
//! |---|---|
//! | `list`, `command` | Parse `--fault` and `--at`; `command` also runs one command |
//! | `schedule` | The steps of a measurement, its default duration, and the refusals |
//! | `victim` | Chooses the broker that a fault affects |
//! | `injector` | Runs the steps at their times |
//! | `brokers` | Signals the brokers, and reads their roles and ISRs |
//! | `timeline`, `recovery` | Record each step, and divide the intervals into before, during and after it |
//! | `figures` | The pause, the degraded period and the ISRs' recovery |
//! | `short_run` | Recognizes a run that ended too soon after a repair |
//!
//! Invariants:
//! - A built-in fault signals only a process that this benchmark started.
//! - A cluster that has had a fault during a measurement is not used for another.
//! - Commands have no key in a workload file and are not among a report's settings, so that neither can make a later
//!   run execute them.

mod brokers;
mod command;
mod figures;
mod injector;
mod list;
mod recovery;
mod schedule;
mod short_run;
mod timeline;
mod victim;

use std::sync::atomic::AtomicBool;

use deploy::RunningCluster;
use report::compare::metric;
use report::traffic::faults::{AffectedBroker, FaultAction};
use text::exit::UsageError;
use text::terminal;

use super::resolve::ResolvedLoad;
use brokers::BrokerControl;
pub use command::ScheduledCommand;
pub(super) use injector::FaultInjector;
pub(crate) use injector::request_timeout_setting;
pub use list::FaultList;
pub(super) use list::Victim;
pub use schedule::FaultSchedule;

/// Refuses an SLO of `load`, or one of the deciding `metrics`, on a figure that its faults cannot give.
pub(super) fn check_figures(load: &ResolvedLoad, metrics: &[String]) -> Result<(), UsageError> {
    for slo in &load.slos {
        load.faults.check_figure(slo.path()).map_err(|why| UsageError::new(format!("SLO {slo}: {why}")))?;
    }
    for (name, spec) in metrics.iter().filter_map(|name| metric::lookup(name)) {
        load.faults
            .check_figure(&spec.path)
            .map_err(|why| UsageError::new(format!("--metric {name}: {why}")))?;
    }
    Ok(())
}

/// Stops `victim` for `--fault down`, before the load creates its topics.
pub(super) fn take_down(
    cluster: &RunningCluster,
    victim: Victim,
    stop: &AtomicBool,
) -> anyhow::Result<AffectedBroker> {
    let mut brokers = BrokerControl::new(cluster, Vec::new(), None, stop);
    let broker = brokers.find(victim)?;
    terminal::note(&format!("fault   {}", FaultAction::Down.applied_to(broker)));

    brokers.apply(FaultAction::Down, broker.id)?;
    brokers.await_fenced(broker.id)?;
    Ok(broker)
}
