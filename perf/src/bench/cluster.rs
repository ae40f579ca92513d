//! Checks the options of a local cluster (`--nodes`).

use std::collections::BTreeSet;

use deploy::setting_name;
use deploy::topology::{parse_cpus, picked_cores};
use report::broker::cluster::Cluster;
use report::run::data::BrokerFacts;
use text::exit::UsageError;

use super::BenchArgs;
use super::experiment::first_cpus;
use super::load_options::LoadOptions;
use super::resolve::ResolvedLoad;

/// Broker settings that `--nodes` sets, and that the user may not override.
const OURS: [&str; 3] = ["node.id", "interbroker.listen", "controller.quorum.voters"];

/// Derives `--broker-cores` from `server.cores` or a variant's core count, and refuses settings that would have no
/// effect. The benchmark chooses the CPUs, directories and listeners of a local broker.
pub(super) fn apply_settings(args: &mut BenchArgs, file: &LoadOptions) -> Result<(), UsageError> {
    if !args.set.is_empty() && (args.null || !args.brokers.is_empty()) {
        return Err(UsageError::new(
            "--set and broker settings cannot be applied to --brokers or the null broker",
        ));
    }
    if !args.is_local() || args.null || args.prepared.is_some() {
        return Ok(());
    }

    for setting in args.set.iter().cloned().chain(file.broker_config.iter().map(ToString::to_string)) {
        if matches!(setting_name(&setting)?, "log.dirs" | "listeners") {
            return Err(UsageError::new(
                "the benchmark sets log.dirs and listeners itself; use --data or --tls",
            ));
        }
    }

    let given = |name: &str| args.set.iter().rev().find_map(|set| set.strip_prefix(name)?.strip_prefix('='));
    let (flag, setting) = (args.broker_cores.as_deref(), given("server.cores"));
    let from_file = file.broker_config.iter().rfind(|setting| setting.name == "server.cores");
    let from_file = from_file.map(|setting| setting.value.as_str());
    // The command in a report repeats the workload's settings with --set.
    if flag.is_some() && setting.is_some() && setting != flag && setting != from_file {
        return Err(UsageError::new("--broker-cores and server.cores differ; use only one of them"));
    }

    let list = flag.or(setting).or(from_file);
    args.broker_cores = match args.core_count {
        Some(count) => {
            let available = flag.map_or_else(load::cpus::usable_cpus, parse_cpus);
            let total = count.saturating_mul(args.load_options.nodes.or(file.nodes).unwrap_or(1));
            Some(picked_cores(&first_cpus(&available, total)?))
        }
        None => list.map(str::to_owned),
    };
    Ok(())
}

/// Checks that the cluster options are compatible with the load.
///
/// # Errors
/// If they conflict. The message suggests a fix.
pub(super) fn check(resolved_load: &ResolvedLoad, args: &BenchArgs) -> Result<(), UsageError> {
    let ResolvedLoad { plan, nodes, faults, .. } = resolved_load;
    let (nodes, replicas) = (*nodes, plan.replication);
    let ours = |set: &String| OURS.iter().any(|name| set.split('=').next() == Some(name));
    let refuse = |why: &str| Err(UsageError::new(why));
    let hosts = args.ssh.broker_hosts.len();
    match () {
        () if hosts > 0 && nodes > 1 => {
            refuse("--nodes applies to local brokers; --broker-hosts starts one broker on each host")
        }
        () if hosts > 0 && usize::try_from(replicas).is_ok_and(|replicas| replicas > hosts) => refuse(
            "a topic has at most one replica on each broker; lower --replication-factor or add --broker-hosts",
        ),
        () if args.prepared.is_none() && ![1, 3, 5].contains(&nodes) => refuse(
            "--nodes must be 1, 3 or 5: the metadata quorum needs a majority, so an even number adds no \
             fault tolerance",
        ),
        () if nodes > 1 && !args.brokers.is_empty() => {
            refuse("--nodes starts local brokers and --brokers selects running ones; use only one of them")
        }
        () if plan.existing_topic && args.brokers.is_empty() => {
            refuse("--existing-topic needs --brokers: a local broker starts without topics")
        }
        () if plan.transaction.is_some() && args.null => {
            refuse("the null broker does not support transactions; drop --transactional")
        }
        () if plan.access.tls.is_some() && args.null => {
            refuse("the null broker does not support TLS; drop --tls")
        }
        () if nodes > 1 && args.null => refuse("the null broker does not support replication; drop --nodes"),
        () if nodes > 1 && args.set.iter().any(ours) => refuse(
            "--nodes sets node.id, interbroker.listen and controller.quorum.voters itself; remove them \
                 from --set",
        ),
        () if nodes > 1 && usize::try_from(replicas).is_ok_and(|replicas| replicas > nodes) => refuse(
            "a topic has at most one replica on each broker; lower --replication-factor or raise --nodes",
        ),
        () => faults.check(plan, (args.brokers.is_empty() && !args.null).then_some(&args.set)),
    }
}

/// Returns the cluster section of the report, or `None` for a single broker.
pub(super) fn facts(resolved_load: &ResolvedLoad, broker: &BrokerFacts, cpus_of_all: u32) -> Option<Cluster> {
    let generator = &resolved_load.plan.cpus;
    let pinned: BTreeSet<u32> =
        broker.cores.iter().copied().chain(generator.iter().map(|cpu| *cpu as u32)).collect();
    // An unpinned generator can run on any CPU.
    let cpus = if generator.is_empty() { cpus_of_all } else { pinned.len() as u32 };
    let replicas = u32::from(resolved_load.plan.replication.unsigned_abs());
    let brokers = resolved_load.nodes as u32;
    (brokers > 1).then_some(Cluster { brokers, replicas, cpus, replication: None })
}

#[cfg(test)]
mod tests {
    use super::super::resolve::resolve_load;
    use super::super::workload::parse;
    use super::*;

    /// Returns the error from `check` for a workload and `args`, or an empty string if they are valid.
    fn said(load: &str, args: &BenchArgs) -> String {
        let resolved_load =
            resolve_load(&parse(load).expect("a workload"), &Default::default(), String::new());
        check(&resolved_load, args).map_or_else(|why| why.to_string(), |()| String::new())
    }

    #[test]
    fn conflicting_cluster_options_are_rejected_with_a_fix() {
        let own = BenchArgs::default();
        for good in ["", "nodes = 1", "nodes = 3\nkill-one = true", "nodes = 5\nreplication-factor = 5"] {
            assert_eq!(said(good, &own), "", "{good}");
        }
        let theirs = BenchArgs { brokers: vec!["h:1".to_string()], ..BenchArgs::default() };
        let null = BenchArgs { null: true, ..BenchArgs::default() };
        let set = BenchArgs { set: vec!["node.id=7".to_string()], ..BenchArgs::default() };
        for (load, args, words) in [
            ("nodes = 2", &own, "1, 3 or 5"),
            ("nodes = 3", &theirs, "only one of them"),
            ("nodes = 3", &null, "drop --nodes"),
            ("nodes = 3", &set, "remove them"),
            ("nodes = 3\nreplication-factor = 5", &own, "at most one replica"),
        ] {
            assert!(said(load, args).contains(words), "{load}: {}", said(load, args));
        }
        assert_eq!(said("", &theirs), "");
    }

    #[test]
    fn a_setting_that_a_local_broker_cannot_take_is_refused() {
        for (set, workload, words) in [
            ("flush.messages:1", "", "NAME=VALUE"),
            ("kafka.log.dirs=/srv", "", "use --data"),
            ("flush.messages=1", "[broker-config]\nlisteners = 'PLAINTEXT://:9092'", "or --tls"),
        ] {
            let mut args = BenchArgs { set: vec![set.to_owned()], ..BenchArgs::default() };
            let error = apply_settings(&mut args, &parse(workload).unwrap()).unwrap_err().to_string();
            assert!(error.contains(words), "{set}: {error}");
        }
    }
}
