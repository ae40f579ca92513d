//! The two systems of a comparison. Each is either started temporarily or an existing cluster.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use client::Client;
use client::security::SecurityArgs;
use deploy::BrokerDefinition;
use deploy::ssh::MonitoredHost;
use report::versus::document::Side;
use text::exit::UsageError;
use text::quantity::DurationArg;
use wire::metadata;

use super::args::{VersusArgs, texts};
use super::client_settings;

/// Name of Ringlog's own broker definition.
const OURS: &str = "ringlog";

/// The longest default warm-up of a broker whose definition has none.
const WARM_UP_MAX: Duration = Duration::from_secs(30);

/// The system on each side.
pub(super) type Systems = BTreeMap<Side, ComparedSystem>;

/// Ringlog or the other broker.
#[derive(Debug)]
pub(super) struct ComparedSystem {
    pub(super) definition: BrokerDefinition,
    /// Broker settings from the command line.
    pub(super) settings: Vec<String>,
    pub(super) existing: Option<ExistingCluster>,
    /// The value of `--broker-warmup`.
    given_warm_up: Option<DurationArg>,
}

/// A cluster that the comparison neither starts, stops, configures nor warms up.
#[derive(Debug)]
pub(super) struct ExistingCluster {
    pub(super) addresses: Vec<String>,
    pub(super) security: SecurityArgs,
    pub(super) hosts: Vec<MonitoredHost>,
    pub(super) broker_count: usize,
}

impl ComparedSystem {
    /// Returns the warm-up of new brokers before a first run of length `run`, unless their definition decides. A broker
    /// without a JVM needs one too, because it creates its files under the first load.
    pub(super) fn warm_up(&self, run: Duration) -> Option<DurationArg> {
        let default = self.definition.warm.at_least.is_none().then_some(DurationArg(run.min(WARM_UP_MAX)));
        self.given_warm_up.or(default)
    }

    /// Returns the name and version for reports.
    pub(super) fn title(&self) -> String {
        format!("{} {}", self.definition.title, self.definition.version)
    }
}

/// Reads both definitions from `peers`. Connects to existing clusters, so that a wrong address or password is reported
/// before anything starts.
pub(super) fn read(args: &VersusArgs, peers: &Path) -> anyhow::Result<Systems> {
    ensure!(
        args.ssh.hosts.is_empty() || !args.has_local_brokers(),
        UsageError::new("--hosts cannot reach temporary brokers on this machine; add --broker-hosts")
    );
    ensure!(
        args.ssh.broker_hosts.is_empty() || args.starts_brokers(),
        UsageError::new("both sides are existing clusters; remove --broker-hosts")
    );
    // Report invalid shared settings even if no cluster uses them.
    client_settings::connection(args, None).and_then(|shared| shared.read()).map_err(UsageError::because)?;

    let sides = [
        (Side::Ours, OURS, &args.set, &args.our_brokers, &args.our_config, &args.our_hosts),
        (
            Side::Theirs,
            &args.peer,
            &args.their_set,
            &args.their_brokers,
            &args.their_config,
            &args.their_hosts,
        ),
    ];
    let mut systems = Systems::new();
    for (side, name, settings, addresses, config, hosts) in sides {
        let mut definition = BrokerDefinition::read(peers, name).map_err(UsageError::because)?;
        let mut existing = None;
        if let Some(first) = addresses.first() {
            let security = client_settings::connection(args, config.as_ref()).map_err(UsageError::because)?;
            let broker_count = count_brokers(addresses, &security)
                .with_context(|| format!("cannot use the {} cluster at {first}", definition.title))?;
            // The definition describes the package that a comparison downloads, not the user's cluster.
            definition.version = format!("at {first}");
            definition.about = "an existing cluster, with its own version, hardware and settings".to_string();
            (definition.warm.at_least, definition.warm.at_most) = (None, None);
            let (addresses, hosts) = (addresses.clone(), hosts.clone());
            existing = Some(ExistingCluster { addresses, security, hosts, broker_count });
        } else {
            definition.check(1, false, false)?;
        }

        let given_warm_up = args.broker_warmup;
        systems
            .insert(side, ComparedSystem { definition, settings: texts(settings), existing, given_warm_up });
    }
    Ok(systems)
}

fn count_brokers(addresses: &[String], security: &SecurityArgs) -> anyhow::Result<usize> {
    let mut client = Client::connect_any(addresses, &security.read().map_err(UsageError::because)?.access)?;
    let request = metadata::Request { topics: Some(Vec::new()), ..metadata::Request::default() };
    Ok(client.call::<_, metadata::Response<'_>>(&request)?.brokers.len())
}
