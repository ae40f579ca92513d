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
mod timeline;
mod victim;

use std::sync::atomic::AtomicBool;

use deploy::RunningCluster;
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

/// Refuses a limit on a figure that `load` cannot have.
pub(super) fn check_slos(load: &ResolvedLoad) -> Result<(), UsageError> {
    if load.faults.is_empty() && load.slos.iter().any(|slo| slo.key().starts_with("faults.")) {
        return Err(UsageError::new(
            "a limit on faults needs --at TIME=COMMAND, which a report's repeat command omits, or --fault",
        ));
    }

    let limits = |path: &str| load.slos.iter().any(|slo| slo.path() == path);
    if limits("faults.recovery_s") && !load.faults.has_steps() {
        return Err(UsageError::new(
            "a limit on recovery_time needs a fault during the measurement, such as --fault kill@30s",
        ));
    }
    if limits("faults.isr_recovery_s") && load.faults.left_down() > 0 {
        return Err(UsageError::new(format!(
            "a limit on isr_recovery_time needs every broker to return, but --fault {} leaves a broker down; repair \
             each fault, as in kill@30s,restart@60s",
            load.faults.list
        )));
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
