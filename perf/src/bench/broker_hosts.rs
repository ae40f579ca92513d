//! Chooses the broker for `--broker-hosts`, and adapts the workload to it.

use anyhow::ensure;
use deploy::BrokerDefinition;
use text::exit::UsageError;
use text::terminal;

use super::load_options::LoadOptions;
use super::{BenchArgs, builtin};

pub(super) const RINGLOG: &str = "ringlog";
const MIN_ISR: &str = "min.insync.replicas";

/// Returns the definition of `--broker`, and gives `workload` the defaults of such a cluster.
pub(super) fn choose_broker(
    args: &BenchArgs,
    workload: &mut LoadOptions,
    tls: bool,
) -> anyhow::Result<BrokerDefinition> {
    let nodes = args.ssh.broker_hosts.len();
    let name = args.broker.as_deref().unwrap_or(RINGLOG);
    let definition =
        BrokerDefinition::read(&builtin::lab(None)?.join("peers"), name).map_err(UsageError::because)?;
    ensure!(
        args.broker_binary.is_none() || args.starts_ringlog(),
        UsageError::new(format!("a ringlog binary cannot run as {name}; drop --broker"))
    );
    let definition = definition.with_binary(args.broker_binary.as_deref())?;
    definition.check(nodes, !args.set.is_empty(), true)?;
    ensure!(
        !tls || !definition.start.tls.is_empty(),
        UsageError::new(format!("the definition of {name} has no TLS listener; drop --tls"))
    );

    if !args.starts_ringlog() && !workload.broker_config.is_empty() {
        let names: Vec<String> = workload.broker_config.drain(..).map(|setting| setting.name).collect();
        terminal::note(&format!(
            "note    the workload's broker-config is for Ringlog and was ignored: {}; configure {name} with --set",
            names.join(", ")
        ));
    }
    if workload.nodes.take().is_some_and(|wanted| wanted != nodes) {
        terminal::note("note    the workload's nodes key is ignored, because each host runs one broker");
    }

    workload.broker_hosts = Some(nodes);
    default_replication(args, workload);
    definition.topic.iter().for_each(|(name, value)| workload.default_topic_config(name, value));
    Ok(definition)
}

/// Applies the usual production settings where the user chose none: three replicas, two of them in sync.
fn default_replication(args: &BenchArgs, workload: &mut LoadOptions) {
    let default = *workload.replication_factor.get_or_insert(args.ssh.broker_hosts.len().min(3) as i16);
    let is_set_on_brokers = args.set.iter().any(|set| set.split('=').next() == Some(MIN_ISR))
        || workload.broker_config.iter().any(|setting| setting.name == MIN_ISR);
    if args.load_options.replication_factor.unwrap_or(default) >= 3 && !is_set_on_brokers {
        workload.default_topic_config(MIN_ISR, "2");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::Bench;
    use crate::bench::resolve::resolve_load;

    fn args(line: &str) -> BenchArgs {
        Bench::parse(format!("bench {line}").split(' ')).expect(line).args
    }

    #[test]
    fn replication_follows_the_hosts_unless_the_user_chose_it() {
        for (line, replicas, min_isr) in [
            ("a,b", 2, None),
            ("a,b,c,d", 3, Some("2")),
            ("a,b,c --replication-factor 1", 1, None),
            ("a,b,c --topic-config min.insync.replicas=3", 3, Some("3")),
            ("a,b,c --set min.insync.replicas=3", 3, None),
        ] {
            let (args, mut file) = (args(&format!("--broker-hosts {line}")), LoadOptions::default());
            default_replication(&args, &mut file);
            let plan = resolve_load(&args.load_options, &file, String::new()).plan;
            let found = plan.topic_configs.iter().find(|(name, _)| name == MIN_ISR);
            assert_eq!(
                (plan.replication, found.map(|(_, value)| value.as_str())),
                (replicas, min_isr),
                "{line}"
            );
        }
    }
}
