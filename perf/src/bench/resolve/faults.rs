//! Resolves the faults of a load, and the defaults that depend on them.

use std::time::Duration;

use load::plan::ProducerLimits;
use report::run::data::Origin;
use text::quantity::DurationArg;

use super::OptionResolver;
use crate::bench::faults::{FaultList, FaultSchedule};
use crate::bench::load_options::LoadOptions;
use crate::bench::named_group;

/// The length of a measurement without faults.
const DURATION: Duration = Duration::from_secs(30);

/// The default of `--keys` with a timed fault.
const KEYS: u64 = 10_000;

/// Returns the faults in effect, with their origin. A flag replaces all faults of the workload.
fn given(flags: &LoadOptions, file: &LoadOptions) -> Option<(FaultList, Origin)> {
    let kill = |is_given: bool| is_given.then(FaultList::kill_one);
    let of_flags = flags.fault.clone().or_else(|| kill(flags.kill_one == Some(true)));
    let of_file = file.fault.clone().or_else(|| kill(flags.kill_one.or(file.kill_one) == Some(true)));
    of_flags.map(|list| (list, Origin::Flag)).or(of_file.map(|list| (list, Origin::Workload)))
}

/// Returns whether the faults decide the default duration.
pub(crate) fn has_timed_faults(flags: &LoadOptions, file: &LoadOptions) -> bool {
    given(flags, file).is_some_and(|(list, _)| list.has_timed())
}

pub(super) fn schedule(p: &mut OptionResolver<'_>, nodes: usize) -> FaultSchedule {
    let mut list = FaultList::default();
    if let Some((found, origin)) = given(p.flags, p.file).filter(|(found, _)| *found != list) {
        p.note("fault", &found, origin);
        list = found;
    }
    FaultSchedule { list, commands: p.flags.commands.clone(), brokers: p.file.broker_hosts.unwrap_or(nodes) }
}

/// Producers without keys stick to one partition for a while, so a light load could miss the failed broker and
/// understate the pause.
pub(super) fn keys(p: &mut OptionResolver<'_>, faults: &FaultSchedule) -> u64 {
    p.pick("keys", |k| &k.keys, || if faults.list.has_timed() { KEYS } else { 0 })
}

/// A workload's duration was chosen without the faults of the command line, so those can extend it.
pub(super) fn duration(p: &mut OptionResolver<'_>, faults: &FaultSchedule) -> Duration {
    let given = p.given(|k| &k.request_timeout);
    let request_timeout = given.map_or(ProducerLimits::default().request_timeout, |(timeout, _)| timeout.0);
    let needed = faults.default_duration(request_timeout);

    let with_groups = |usual| named_group::default_duration(p.flags, p.file, usual);
    let default = with_groups(needed.unwrap_or(DURATION));
    let are_flags = !faults.commands.is_empty() || has_timed_faults(p.flags, &LoadOptions::default());
    let is_too_short = p.flags.duration.is_none() && needed > p.file.duration.map(|time| time.0);

    if are_flags && is_too_short {
        p.note("duration", &DurationArg(default), Origin::Default);
        return default;
    }
    p.pick("duration", |k| &k.duration, || DurationArg(default)).0
}
