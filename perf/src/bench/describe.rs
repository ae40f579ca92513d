//! A bench in words: what is about to happen, every setting, and the command that repeats it.

use super::BenchArgs;
use super::quantity::{DurationArg, Fraction};
use super::resolve::{ResolvedLoad, load_settings};
use crate::load::cpus::usable_cpus;
use crate::load::plan::Pace;
use crate::report;
use crate::report::data::{BrokerFacts, MachineFingerprint, Origin, Setting};
use crate::report::terminal;
use crate::security::secrets::redacted;

/// What is about to happen, on standard error.
pub(super) fn header(settled: &ResolvedLoad, machine: &MachineFingerprint, broker: &BrokerFacts) {
    let plan = &settled.plan;
    eprintln!("ringlog {}  bench \"{}\"", env!("CARGO_PKG_VERSION"), settled.name);
    terminal::note(&super::floors::machine_line(machine));
    let cores = broker.cores.iter().map(u32::to_string).collect::<Vec<_>>().join(",");
    let pinned = if cores.is_empty() { String::new() } else { format!(" on core {cores}") };
    let place = broker.pid.map(|pid| format!(" · pid {pid}")).unwrap_or_default();
    let generator = settled.plan.core.map(|core| format!(" · generator on core {core}")).unwrap_or_default();
    terminal::note(&format!("broker  {} at {}{place}{pinned}{generator}", broker.name, broker.address));
    let way = if plan.rtt.is_zero() { String::new() } else { format!(" · rtt +{}", DurationArg(plan.rtt)) };
    terminal::note(&format!(
        "load    {} · {} · {} partitions · {} producers · {} consumers · acks={}{way}{} · warm-up {}",
        pace_label(settled),
        report::units::bytes(plan.sizes.mean() as u64),
        plan.partitions,
        plan.producers,
        plan.consumers,
        super::quantity::AcksArg(plan.acks),
        load_settings(plan).extras(),
        DurationArg(plan.warm_up),
    ));
    if usable_cpus().len() < 2 {
        eprintln!(
            "note    the broker and the load generator share one CPU; treat the results as a smoke test"
        );
    }
}

fn pace_label(settled: &ResolvedLoad) -> String {
    let plan = &settled.plan;
    let load = load_settings(plan);
    match (plan.pace, load.rate_plan) {
        _ if !plan.mode.produces() => plan.mode.to_string(),
        (Pace::OfMax { share, .. }, _) => {
            format!("open loop at {} of the maximum, which is measured first", Fraction(share))
        }
        (_, Some(stages)) => format!("open loop, {stages}"),
        _ => load.arrivals.label(),
    }
}

/// All settings in effect, those of our broker included.
pub(super) fn settings(settled: &ResolvedLoad, args: &BenchArgs) -> Vec<Setting> {
    let mut all = settled.settings.clone();
    let derived =
        |name: &str, value: String| Setting { name: name.to_string(), value, origin: Origin::Derived };
    all.push(derived("load.brokers", settled.plan.brokers.join(",")));
    if let Some(core) = settled.plan.core {
        all.push(derived("load.core", core.to_string()));
    }
    for set in args.set.iter().map(|set| redacted(set)) {
        let (name, value) = set.split_once('=').unwrap_or((&set, ""));
        all.push(Setting { name: name.to_string(), value: value.to_string(), origin: Origin::Set });
    }
    all
}

/// The command that repeats the run, every knob spelled out.
pub(super) fn command_line(settled: &ResolvedLoad, args: &BenchArgs) -> String {
    let mut line = "ringlog bench".to_string();
    for setting in &settled.settings {
        let name = setting.name.trim_start_matches("load.");
        // A new run has a topic and a plan of its own.
        if name != "topic" && setting.origin != Origin::Derived {
            line.push_str(&format!(" --{name} {}", quoted(&setting.value)));
        }
    }
    if args.null {
        line.push_str(" --null");
    }
    if let Some(floors) = &args.floors {
        line.push_str(" --floors");
        if let Some(file) = floors {
            line.push_str(&format!(" {}", quoted(&file.to_string_lossy())));
        }
    }
    if args.share_of_limit {
        line.push_str(" --share-of-limit");
    }
    if args.unpinned {
        line.push_str(" --unpinned");
    }
    if let Some(cores) = &args.broker_cores {
        line.push_str(&format!(" --broker-cores {cores}"));
    }
    if let Some(exe) = &args.broker_binary {
        line.push_str(&format!(" --broker-binary {}", quoted(&exe.to_string_lossy())));
    }
    if let Some(core) = args.load_core {
        line.push_str(&format!(" --load-core {core}"));
    }
    for broker in &args.brokers {
        line.push_str(&format!(" --brokers {broker}"));
    }
    for set in &args.set {
        line.push_str(&format!(" --set {}", quoted(&redacted(set))));
    }
    if let Some(file) = &args.security.command_config {
        line.push_str(&format!(" --command-config {}", quoted(&file.to_string_lossy())));
    }
    for property in &args.security.properties {
        line.push_str(&format!(" --command-property {}", quoted(&redacted(property))));
    }
    line
}

/// The command line of this process, without its secrets.
pub(super) fn as_typed() -> String {
    std::env::args_os().map(|word| quoted(&redacted(&word.to_string_lossy()))).collect::<Vec<_>>().join(" ")
}

/// A value as a shell takes it.
pub(super) fn quoted(value: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_.,:/=%+".contains(c);
    if !value.is_empty() && value.chars().all(plain) {
        value.to_string()
    } else {
        format!("'{}'", value.replace('\'', "'\\''"))
    }
}
