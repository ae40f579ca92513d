//! Tells a run that ended too soon after a repair from one whose load kept a broker from catching up.

use report::RunReport;
use report::run::cause::InvalidCause;
use report::traffic::faults::{FaultAction, RECOVERY_TIME};

/// Makes a complete run invalid, instead of blaming its load, if it ended while a repaired broker was still catching up
/// and gave that broker less than the default time. Returns whether it did.
pub(super) fn mark(report: &mut RunReport) -> bool {
    let Some(reason) = reason(report) else { return false };

    report.replicas.iter_mut().for_each(|health| health.fell_behind = None);
    report.validity.add(InvalidCause::TooShortAfterFault, reason);
    true
}

fn reason(report: &RunReport) -> Option<String> {
    let faults = report.faults.as_ref()?;
    let last = faults.commands.iter().rfind(|step| step.action.is_some())?;
    let action = last.action?;
    let left_s = report.duration_s - last.at_s;
    if report.partial || action.takes_broker_down() || left_s >= RECOVERY_TIME.as_secs_f64() {
        return None;
    }

    let is_catching_up = match last.took_s {
        None => true,
        // A turn of a rolling restart ends only when the ISRs are full.
        Some(_) if action == FaultAction::RollingRestart => false,
        // The ISRs cannot be full while another broker is down.
        Some(_) if faults.brokers_left_down() > 0 => report.lagging_replicas().is_some(),
        Some(_) => {
            let repaired_s = faults.last_built_in_s()?;
            let readings = &report.replicas.as_ref()?.points;
            let mut later = readings.iter().filter(|point| point.at_s >= repaired_s);
            readings.last()?.under_replicated > 0 && later.all(|point| point.under_replicated > 0)
        }
    };
    is_catching_up.then(|| {
        format!(
            "the run was too short after the fault: it ended {left_s:.0} s after the last {} was due, before the ISRs \
             were full again; raise --duration",
            if action == FaultAction::Resume { "resume" } else { "restart" }
        )
    })
}

#[cfg(test)]
mod tests {
    use report::assess::validity;
    use report::broker::replicas::{ReplicaHealth, ReplicaPoint};
    use report::curve::{LimitingFactor, assess};
    use report::sample::sweep::SampleSystem;
    use report::traffic::faults::{FaultCommand, Faults};

    use super::*;

    /// Returns a run with a kill, and a restart at 2 s. Each character of `isr` is a second, and `u` is a reading with
    /// under-replicated partitions.
    fn restarted(isr: &str) -> report::Run {
        let step = |action, at_s| FaultCommand {
            action: Some(action),
            at_s,
            started_s: Some(at_s),
            took_s: Some(0.1),
            ..FaultCommand::default()
        };
        let point = |(second, symbol): (u32, char)| ReplicaPoint {
            at_s: f64::from(second) + 0.5,
            under_replicated: u64::from(symbol == 'u'),
            lag_change_records: None,
        };

        let mut run = SampleSystem { produce_max: 1e5, consume_max: 1e6, idle_us: 500.0 }.run(500.0);
        let commands = vec![step(FaultAction::Kill, 1.0), step(FaultAction::Restart, 2.0)];
        run.document.faults = Some(Faults { commands, ..Faults::default() });
        run.document.replicas =
            Some(ReplicaHealth::of(6, (0..).zip(isr.chars()).map(point).collect(), 500.0));
        run.document.duration_s = isr.len() as f64;

        mark(&mut run.document);
        run.with_derived_fields()
    }

    #[test]
    fn a_run_that_ends_while_a_broker_catches_up_is_too_short_and_not_overloaded() {
        let run = restarted(".uuu");
        let point = assess(&run, "01", 500.0, false);
        assert_eq!(point.stopped_by, Some(LimitingFactor::Incomplete));
        assert!(point.reason.unwrap().contains("too short after the fault"));

        let (_, command) = &validity::rest(&run.document).expect("it is invalid").next[0];
        assert!(command.ends_with("--duration 34s"), "{command}");
    }

    #[test]
    fn the_load_is_blamed_if_the_isrs_shrink_again_or_had_the_default_time() {
        for isr in [".uu..uu", &"u".repeat(32)] {
            let point = assess(&restarted(isr), "01", 500.0, false);
            assert_eq!(point.stopped_by, Some(LimitingFactor::Replicas), "{isr}");
        }
    }
}
