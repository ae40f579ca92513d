//! The effect of faults, as the first sentence of a run and as rows of its summary.

use report::RunReport;
use text::units;

use crate::cluster;
use crate::lines::{line, row};

/// States what failed, the pause and the recovery, without a full stop.
pub(crate) fn answer(document: &RunReport) -> Option<String> {
    let commands = (1..).zip(document.faults.iter().flat_map(|faults| &faults.commands));
    let recoveries = commands.map(|(number, command)| format!("command {number}: {}", command.recovery()));
    let parts = document.failover.iter().map(cluster::failover).chain(recoveries);
    parts.reduce(|all, part| format!("{all}; {part}"))
}

/// Appends the latency before, during and after each fault.
pub(crate) fn summary(out: &mut String, document: &RunReport) {
    let Some(faults) = &document.faults else { return };
    for (name, period) in faults.periods() {
        let rate = units::grouped(period.records_per_s.round() as u64);
        match period.response_us {
            Some(figures) => row(out, &name, figures, &format!("{} · {rate}/s", period.span())),
            None => line(out, &format!("{name:12} no records acknowledged in {}", period.span())),
        }
    }
    for (number, command) in (1..).zip(&faults.commands) {
        line(out, &format!("command {number} `{}` {}", command.command, command.status()));
    }
}
