//! The header of a run, its settings and the command that repeats it.

use std::path::Path;

use client::security::secrets::redacted;
use load::cpus::usable_cpus;
use load::plan::{Pace, Plan};
use report::broker::placement::ProcessPlacement;
use report::identity;
use report::run::data::{BrokerFacts, MachineFingerprint, Origin, Setting};
use text::printable::printable;
use text::quantity::{DurationArg, Fraction};
use text::shell::quoted;
use text::{terminal, units};

use super::BenchArgs;
use super::resolve::{ResolvedLoad, load_settings};

/// Prints the machine, broker and load to standard error.
pub(super) fn header(resolved_load: &ResolvedLoad, machine: &MachineFingerprint, broker: &BrokerFacts) {
    let plan = &resolved_load.plan;
    eprintln!(
        "ringlog {}  bench \"{}\"",
        text::version::build(),
        printable(&identity::title(&resolved_load.name, broker))
    );
    terminal::note(&super::floors::machine_line(machine));
    let cores: std::collections::BTreeSet<_> = broker.cores.iter().collect();
    let cores = cores.into_iter().map(u32::to_string).collect::<Vec<_>>().join(",");
    let pinned = if cores.is_empty() { String::new() } else { format!(" on core {cores}") };
    let place = broker.pid.map(|pid| format!(" · pid {pid}")).unwrap_or_default();
    let generator = generator_label(plan);
    terminal::note(&format!("broker  {}{place}{pinned}{generator}", identity::target(broker)));
    let way = if plan.rtt.is_zero() { String::new() } else { format!(" · rtt +{}", DurationArg(plan.rtt)) };
    // The size of any other cluster is known only after it has been queried, so the summary states it.
    let size = match broker.placement.len() {
        0 => String::new(),
        brokers => format!(" · {}", identity::size(brokers, broker.cpu_count())),
    };
    terminal::note(&format!(
        "load    {} · {} · {} · {} · {} · {}{size} · acks={}{way}{} · warm-up {}",
        pace_label(resolved_load),
        units::bytes(plan.value_bytes_mean() as u64),
        load_settings(plan).linger(),
        load_settings(plan).layout(),
        units::counted(plan.producers as u64, "producer"),
        consumers_label(plan),
        crate::quantity::AcksArg(plan.acks),
        load_settings(plan).extras(),
        DurationArg(plan.warm_up),
    ));
    let placement = super::placement::with_generator(&broker.placement, &plan.cpus);
    if let Some(caveat) = ProcessPlacement::caveat(&placement) {
        terminal::note(&format!("note    {caveat}"));
    }
    // A generator that is confined to one CPU may still have it to itself.
    let usable = usable_cpus();
    let is_apart = !broker.placement.is_empty()
        && ProcessPlacement::caveat(&super::placement::with_generator(&broker.placement, &usable)).is_none();
    if broker.pid.is_some() && usable.len() < 2 && !is_apart {
        eprintln!(
            "note    the broker and the load generator share one CPU; treat the results as a smoke test"
        );
    }
}

fn cpu_list(plan: &Plan) -> String {
    plan.cpus.iter().map(usize::to_string).collect::<Vec<_>>().join(",")
}

fn generator_label(plan: &Plan) -> String {
    match (plan.threads, plan.cpus.is_empty()) {
        (1, true) => String::new(),
        (1, false) => format!(" · generator on core {}", cpu_list(plan)),
        (threads, true) => format!(" · {threads} generator threads"),
        (threads, false) => format!(" · {threads} generator threads on cores {}", cpu_list(plan)),
    }
}

fn consumers_label(plan: &Plan) -> String {
    let counted = |count: usize, noun| units::counted(count as u64, noun);
    let members = counted(plan.total_consumers(), "consumer");
    if !plan.named_groups.is_empty() {
        return format!("{members} in {}", counted(plan.groups, "named group"));
    }
    if plan.queue.is_some() {
        return format!("{members} in {}", counted(plan.groups, "share group"));
    }

    let Some(membership) = plan.membership else { return counted(plan.consumers, "consumer") };
    let scope = if membership.per_topic { " per topic" } else { "" };
    format!("{members} in {}{scope} ({} protocol)", counted(plan.groups, "group"), membership.protocol)
}

fn pace_label(resolved_load: &ResolvedLoad) -> String {
    let plan = &resolved_load.plan;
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

/// All settings in effect, including the local broker's.
pub(super) fn settings(resolved_load: &ResolvedLoad, args: &BenchArgs) -> Vec<Setting> {
    let mut all = resolved_load.settings.clone();
    let derived =
        |name: &str, value: String| Setting { name: name.to_string(), value, origin: Origin::Derived };
    all.push(derived("load.brokers", resolved_load.plan.brokers.join(",")));
    if resolved_load.plan.existing_topic {
        all.push(derived("load.partitions", resolved_load.plan.partitions.to_string()));
    }
    if !resolved_load.plan.cpus.is_empty() {
        all.push(derived("load.core", cpu_list(&resolved_load.plan)));
    }
    for set in args.set.iter().map(|set| redacted(set)) {
        let (name, value) = set.split_once('=').unwrap_or((&set, ""));
        all.push(Setting { name: name.to_string(), value: value.to_string(), origin: Origin::Set });
    }
    all
}

/// The command that repeats the run, with every load option spelled out and without secrets.
pub(super) fn command_line(resolved_load: &ResolvedLoad, args: &BenchArgs) -> String {
    if args.prepared.is_some() && args.is_local() {
        return command_line_for_running_brokers(resolved_load, args);
    }

    let mut words = load_args(resolved_load);
    if resolved_load.plan.existing_topic {
        push_option(&mut words, "topic", &resolved_load.plan.topic);
    }
    words.extend(local_args(args));
    words.extend(target_args(args));
    let words: Vec<String> = words.iter().map(|word| quoted(word)).collect();
    format!("ringlog bench {}", words.join(" "))
}

/// No option of a plain run starts a comparison's local brokers. Without their addresses, the command would run a load
/// that was measured on Kafka against Ringlog.
fn command_line_for_running_brokers(load: &ResolvedLoad, args: &BenchArgs) -> String {
    let mut load = load.clone();
    load.settings.retain(|setting| setting.name != "load.nodes");

    let brokers = load.plan.brokers.clone();
    command_line(&load, &BenchArgs { brokers, set: Vec::new(), broker_warmup: None, ..args.clone() })
}

/// Every load option except `--topic`, as unquoted arguments.
pub(super) fn load_args(resolved_load: &ResolvedLoad) -> Vec<String> {
    args_from(resolved_load, |origin| origin != Origin::Derived)
}

/// The load options whose origin `is_wanted`, except `--topic`, as unquoted arguments.
pub(crate) fn args_from(load: &ResolvedLoad, is_wanted: impl Fn(Origin) -> bool) -> Vec<String> {
    let mut words = Vec::new();
    for setting in &load.settings {
        let name = setting.name.trim_start_matches("load.");
        if name != "topic" && is_wanted(setting.origin) {
            push_option(&mut words, name, &setting.value);
        }
    }
    words
}

/// The arguments for the local broker and the load generator.
fn local_args(args: &BenchArgs) -> Vec<String> {
    let mut words = Vec::new();
    let switches =
        [("--null", args.null), ("--share-of-limit", args.share_of_limit), ("--unpinned", args.unpinned)];
    words.extend(switches.iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag.to_string()));
    if let Some(file) = &args.floors {
        words.push("--floors".to_string());
        words.extend(file.as_deref().map(path_text));
    }
    // Include `--data` only if it lists several disks, because their number affects the result. A single path is
    // specific to this host.
    if text::default_dirs::split(&args.data).len() > 1 {
        push_each(&mut words, "data", [path_text(&args.data)]);
    }
    // The CPUs of a comparison's brokers on SSH hosts have no flag.
    let broker_cores = args.broker_cores.as_ref().filter(|_| args.ssh.broker_hosts.is_empty());
    push_each(&mut words, "broker-cores", broker_cores);
    push_each(&mut words, "broker-binary", args.broker_binary.as_deref().map(path_text));
    push_each(&mut words, "broker-warmup", args.broker_warmup);
    push_each(&mut words, "load-core", args.load_core);
    push_each(&mut words, "set", args.set.iter().map(|set| redacted(set)));
    words
}

/// The arguments that select the brokers and client hosts, and authenticate to them.
fn target_args(args: &BenchArgs) -> Vec<String> {
    let mut words = Vec::new();
    if !args.ssh.broker_hosts.is_empty() {
        // The other options were derived from the temporary cluster, and would not apply to the next one.
        words.extend(args.ssh.flags());
        push_each(&mut words, "broker", &args.broker);
        return words;
    }
    push_each(&mut words, "brokers", &args.brokers);
    push_each(&mut words, "broker-name", &args.broker_name);
    words.extend(args.broker_flushes.then(|| "--broker-flushes".to_string()));
    words.extend(args.remote.flags());
    words.extend(args.ssh.flags());
    push_each(&mut words, "monitor-hosts", &args.monitor_hosts);
    push_each(&mut words, "command-config", args.security.command_config.as_deref().map(path_text));
    push_each(&mut words, "command-property", args.security.properties.iter().map(|text| redacted(text)));
    words
}

fn path_text(path: &Path) -> String {
    path.display().to_string()
}

fn push_each(words: &mut Vec<String>, name: &str, values: impl IntoIterator<Item = impl ToString>) {
    for value in values {
        push_option(words, name, &value.to_string());
    }
}

fn push_option(words: &mut Vec<String>, name: &str, value: &str) {
    if value.starts_with('-') && value != "-1" {
        // As a separate argument, the value would be parsed as a flag.
        words.push(format!("--{name}={value}"));
    } else {
        words.extend([format!("--{name}"), value.to_string()]);
    }
}

/// Returns this process's command line, with secrets redacted.
pub(super) fn as_typed() -> String {
    std::env::args_os().map(|word| quoted(&redacted(&word.to_string_lossy()))).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::{Bench, builtin, resolve, workload};

    fn resolved<'a>(words: impl Iterator<Item = &'a str>) -> (ResolvedLoad, BenchArgs) {
        let args = Bench::parse(std::iter::once("bench").chain(words)).expect("valid arguments").args;
        let file = workload::of(&args).expect("a valid workload");
        (resolve::resolve_load(&args.load_options, &file, "generated".to_string()), args)
    }

    #[test]
    fn the_load_arguments_reproduce_the_plan_of_every_workload() {
        let custom = "--threads 2 --topics 2 --group-protocol consumer --group-per-topic --commit-interval 0s \
                      --linger 250us --record-size 100:0.9,1k..4k:0.1 -b b:1";
        for line in
            builtin::workloads().map(|(name, _)| format!("--workload {name}")).chain([custom.to_string()])
        {
            let (first, _) = resolved(line.split(' '));
            assert_eq!(first.plan.check(), Ok(()), "{line}");
            let (second, _) = resolved(load_args(&first).iter().map(String::as_str));
            assert_eq!(format!("{:?}", second.plan), format!("{:?}", first.plan), "{line}");
        }
    }

    #[test]
    fn remote_brokers_get_idempotent_producers_unless_an_option_conflicts() {
        for (option, expected) in
            [("--seed 1", true), ("--acks 1", false), ("--depth 6", false), ("--idempotence false", false)]
        {
            let (load, _) = resolved(format!("-b b:1 {option}").split(' '));
            assert_eq!(load.plan.idempotence, expected, "{option}");
        }
    }

    #[test]
    fn the_repeat_command_keeps_the_target_without_secrets() {
        let kept = [
            "--brokers b:1",
            "--hosts c1,c2",
            "--broker-admin none",
            "--existing-topic true",
            "--topic orders",
        ];
        let (load, args) =
            resolved(format!("{} --workload typical -X sasl.password=s3cret", kept.join(" ")).split(' '));
        let line = command_line(&load, &args);
        assert!(kept.iter().all(|flag| line.contains(flag)), "{line}");
        assert!(line.contains("sasl.password") && !line.contains("s3cret"), "{line}");
        assert!(!line.contains("--partitions"), "{line}");
    }
}
