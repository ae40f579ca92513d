//! Turns a broker definition into the command line, files and placeholders of each broker in a cluster.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, ensure};
use client::host_port;
use client::security::secrets;
use text::exit::UsageError;

use super::definition::{BrokerDefinition, StartSpec};
use super::protocol::BrokerLaunch;
use crate::certificate::Certificate;
use crate::ports::ReservedPort;

/// Indexes into a broker's ports.
pub(super) const CLIENT_PORT: usize = 0;
const QUORUM_PORT: usize = 1;
pub(super) const TLS_PORT: usize = 2;
pub(super) const ADMIN_PORT: usize = 3;

/// Half of the margin at which a local run ends by itself, so that such a run still writes its report.
const MIN_FREE_BYTES: u64 = 1 << 30;

/// The heap of `kafka-server-start.sh`, and the one in Kafka's operations guide.
const HEAP_MIN_BYTES: u64 = 1 << 30;
const HEAP_MAX_BYTES: u64 = 6 << 30;

/// Settings that would move data out of the scratch directory, or change the listeners that the benchmark connects to.
const RESERVED_SETTINGS: [&str; 11] = [
    "log.dir",
    "log.dirs",
    "metadata.log.dir",
    "listeners",
    "advertised.listeners",
    "listener.security.protocol.map",
    "ssl.keystore.type",
    "ssl.keystore.location",
    "interbroker.listen",
    "node.id",
    "controller.quorum.voters",
];

/// The size and settings of a temporary cluster.
#[derive(Debug, Clone, Default)]
pub struct ClusterSpec {
    /// The number of brokers.
    pub nodes: usize,
    /// The CPUs to divide among local brokers, or to use on each SSH host. `None` uses all CPUs.
    pub cores: Option<String>,
    /// Broker settings as `NAME=VALUE`.
    pub settings: Vec<String>,
    /// Adds a TLS listener, if the broker supports one.
    pub certificate: Option<Arc<Certificate>>,
    /// For each broker, the file to which its output is appended.
    pub logs: Vec<PathBuf>,
    /// For each Ringlog broker, its `server.cores`. Empty to leave the setting alone.
    pub server_cores: Vec<String>,
    /// Keeps the data of local brokers, in directories whose names start with this.
    pub kept_name: Option<String>,
    /// Gives local Ringlog brokers a directory as the bucket for tiered storage.
    pub has_bucket: bool,
}

impl ClusterSpec {
    /// Checks that a temporary cluster can take these settings.
    pub fn check_settings(settings: &[String]) -> anyhow::Result<()> {
        for setting in settings {
            let name = setting_name(setting)?;
            ensure!(
                !RESERVED_SETTINGS.contains(&name),
                UsageError::new(format!(
                    "the benchmark sets {name} for its temporary brokers; remove that setting"
                ))
            );
        }
        Ok(())
    }

    /// Returns the effective value of the setting `name`, if it is among the settings.
    pub fn setting(&self, name: &str) -> Option<&str> {
        let mut settings = self.settings.iter().filter_map(|setting| setting.split_once('='));
        settings.rfind(|(found, _)| found.trim() == name).map(|(_, value)| value.trim())
    }
}

/// Returns the name in `NAME=VALUE`, as the broker understands it.
pub fn setting_name(setting: &str) -> Result<&str, UsageError> {
    let (name, _) = setting
        .split_once('=')
        .ok_or_else(|| UsageError::new(format!("expected a setting as NAME=VALUE, not {setting:?}")))?;
    Ok(name.trim().trim_start_matches("kafka."))
}

/// The resources of one broker. Paths are on its host.
#[derive(Debug, Clone, Default)]
pub(super) struct BrokerPlacement {
    /// The SSH destination, or `None` on this machine.
    pub(super) destination: Option<String>,
    pub(super) address: String,
    pub(super) ports: Vec<u16>,
    /// Keeps parallel benchmarks from choosing the same ports on this machine.
    pub(super) _reserved_ports: Arc<[ReservedPort]>,
    pub(super) cores: Option<String>,
    /// The broker's share of its host's CPUs, which applies without `cores`.
    pub(super) host_cpus: usize,
    pub(super) memory_bytes: u64,
    /// The directory in which the scratch directory is created.
    pub(super) scratch_parent: PathBuf,
    /// The data directories of a local broker. On an SSH host, the data is in the scratch directory.
    pub(super) data_dirs: Vec<PathBuf>,
    pub(super) home: String,
}

impl BrokerPlacement {
    /// Returns `HOST:PORT` for the port at `index`.
    pub(super) fn endpoint(&self, index: usize) -> String {
        host_port(&self.address, self.ports[index].into())
    }

    /// Returns the placeholders that depend on the number of CPUs. The minimums are Kafka's defaults.
    fn thread_counts(&self) -> [(&'static str, usize); 4] {
        let cpus = self.cores.as_ref().map_or(self.host_cpus, |list| load::cpus::listed(list).len());
        [
            ("cpus", cpus.max(1)),
            ("network-threads", (cpus / 2).max(3)),
            ("io-threads", cpus.max(8)),
            ("fetchers", (cpus / 4).max(1)),
        ]
    }

    /// Returns the JVM heap size. Most of the memory is left to the page cache, on which Kafka depends.
    pub(super) fn heap(&self) -> String {
        format!("{}m", (self.memory_bytes / 4).clamp(HEAP_MIN_BYTES, HEAP_MAX_BYTES) >> 20)
    }
}

/// Returns the launch of the broker at each of `placements`.
pub(super) fn launches(
    definition: &BrokerDefinition,
    spec: &ClusterSpec,
    placements: &[BrokerPlacement],
) -> anyhow::Result<Vec<BrokerLaunch>> {
    let mut common = common_launch(definition, spec)?;
    let voters = (1..).zip(placements).map(|(id, broker)| format!("{id}@{}", broker.endpoint(QUORUM_PORT)));
    common.placeholders.set("voters", voters.collect::<Vec<_>>().join(","));
    let launch = |(id, broker): (usize, &BrokerPlacement)| {
        let BrokerPlacement { address, ports, cores, scratch_parent, home, .. } = broker.clone();
        let mut placeholders = common.placeholders.clone();
        placeholders.set("node", id);
        placeholders.set("home", home);
        placeholders.set("heap", broker.heap());
        for (name, count) in broker.thread_counts() {
            placeholders.set(name, count);
        }
        placeholders
            .set("host", if address.contains(':') { format!("[{address}]") } else { address.clone() });
        for (name, port) in ["port", "port2", "port3", "port4"].into_iter().zip(&ports) {
            placeholders.set(name, port);
        }

        let mut setting_arguments = common.setting_arguments.clone();
        if let Some(cores) = spec.server_cores.get(id - 1) {
            setting_arguments.extend(setting_words(&definition.start, &format!("server.cores={cores}")));
        }

        let data =
            broker.data_dirs.iter().map(|dir| dir.display().to_string()).reduce(|a, b| format!("{a},{b}"));
        BrokerLaunch {
            parent: scratch_parent,
            data,
            setting_arguments,
            address,
            ports,
            cores,
            placeholders,
            ignores_login_settings: broker.destination.is_some(),
            ..common.clone()
        }
    };
    Ok((1..).zip(placements).map(launch).collect())
}

/// Returns the part of the launch that is the same for all brokers.
fn common_launch(definition: &BrokerDefinition, spec: &ClusterSpec) -> anyhow::Result<BrokerLaunch> {
    let start = &definition.start;
    let mut launch = BrokerLaunch {
        prepare: start.prepare.clone(),
        prepare_timeout: start.ready_within.0,
        stop_timeout: start.stop_within.map(|time| time.0),
        command: start.command.clone(),
        env: start.env.clone(),
        // The benchmark has its own limit for attached brokers, `--min-free`.
        min_free_bytes: if definition.is_attached { 0 } else { MIN_FREE_BYTES },
        is_attached: definition.is_attached,
        ..BrokerLaunch::default()
    };
    for (name, source) in &start.files {
        let source = definition.here.join(source);
        let template =
            fs::read_to_string(&source).with_context(|| format!("cannot read {}", source.display()))?;
        launch.files.insert(name.clone(), template);
    }
    if spec.nodes > 1 {
        launch.command.extend(start.cluster.iter().flatten().cloned());
    }
    if let Some(certificate) = &spec.certificate {
        launch.keystore =
            Some(fs::read_to_string(certificate.path()).context("cannot read the certificate")?);
        launch.command.extend_from_slice(&start.tls);
    }

    add_settings(&mut launch, start, &spec.settings)?;
    launch.placeholders.set("here", definition.here.display());
    launch.placeholders.set("secret", uuid::Uuid::new_v4());
    launch.placeholders.set("replicas", spec.nodes.min(3));
    launch.placeholders.set("min-isr", if spec.nodes < 3 { 1 } else { 2 });
    Ok(launch)
}

/// Passes the user's settings to the broker without putting their values on its command line.
fn add_settings(launch: &mut BrokerLaunch, start: &StartSpec, settings: &[String]) -> anyhow::Result<()> {
    // The coordinator has moved its secret arguments to its own environment, which the brokers' hosts do not have.
    let settings: Vec<String> = settings.iter().map(|setting| secrets::as_typed(setting)).collect();
    for (index, (name, value)) in settings.iter().filter_map(|setting| setting.split_once('=')).enumerate() {
        if let Some(file) = &start.settings_file {
            let text = launch.files.get_mut(file).context("start.settings-file is not one of start.files")?;
            text.extend(["\n", &escape_property(name.trim()), "=", &escape_property(value), "\n"]);
        } else {
            let (setting, variable) = secrets::setting_from_environment(name, index);
            launch.setting_arguments.extend(setting_words(start, &setting));
            launch.setting_env.insert(variable, value.to_owned());
        }
    }
    Ok(())
}

fn setting_words(start: &StartSpec, setting: &str) -> Vec<String> {
    start.setting.iter().map(|word| word.replace("{setting}", setting)).collect()
}

/// Escapes text for a Java properties file, which Kafka reads as Latin-1. Braces are escaped too, so that the agent does
/// not take them for placeholders.
fn escape_property(text: &str) -> String {
    let escape = |unit: u16| match u8::try_from(unit) {
        Ok(byte) if byte.is_ascii_alphanumeric() || b"-_.,/".contains(&byte) => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    text.encode_utf16().map(escape).collect()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    const PASSWORD: &str = "hunter2 {node}=\\ #é😀\nlog.dirs=/srv";

    fn definition(name: &str) -> BrokerDefinition {
        BrokerDefinition::read(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../peers"), name).unwrap()
    }

    fn spec(nodes: usize, settings: Vec<String>) -> ClusterSpec {
        ClusterSpec { nodes, settings, ..ClusterSpec::default() }
    }

    #[test]
    fn a_setting_reaches_the_broker_unchanged_but_not_on_its_command_line() {
        let [kafka, ringlog] = ["kafka", "ringlog"].map(|name| {
            let placement = BrokerPlacement { ports: vec![1, 2, 3, 4], ..BrokerPlacement::default() };
            let spec = spec(1, vec![format!("ssl.key.password={PASSWORD}")]);
            let launch = launches(&definition(name), &spec, &[placement]).unwrap().remove(0);
            let words = [launch.prepare.concat(), launch.command.clone(), launch.setting_arguments.clone()];
            assert!(!words.concat().concat().contains("hunter2"), "{words:?}");
            launch
        });
        let text = kafka.placeholders.fill(&kafka.files["server.properties"]);
        let entries = auth::config_file::parse_properties(Path::new(""), &text).unwrap();
        assert_eq!(entries.last(), Some(&("ssl.key.password".to_owned(), PASSWORD.to_owned())));
        let (variable, value) = ringlog.setting_env.first_key_value().unwrap();
        assert_eq!(ringlog.setting_arguments, ["--set", &format!("ssl.key.password=${{env:{variable}}}")]);
        assert_eq!(value, PASSWORD);
    }

    #[test]
    fn kafka_brokers_get_one_quorum_replicated_internal_topics_and_a_heap_for_their_host() {
        let placements = [("a", 2), ("fd00::2", 16), ("c", 384)].map(|(address, gib)| BrokerPlacement {
            address: address.to_owned(),
            ports: vec![1, 2, 3, 4],
            memory_bytes: gib << 30,
            ..BrokerPlacement::default()
        });
        let launches = launches(&definition("kafka"), &spec(3, Vec::new()), &placements).unwrap();
        let properties = launches[1].placeholders.fill(&launches[1].files["server.properties"]);
        for expected in [
            "node.id=2",
            "controller.quorum.voters=1@a:2,2@[fd00::2]:2,3@c:2",
            "advertised.listeners=PLAINTEXT://[fd00::2]:1,CONTROLLER://[fd00::2]:2",
            "offsets.topic.replication.factor=3",
            "transaction.state.log.min.isr=2",
        ] {
            assert!(properties.lines().any(|line| line == expected), "{expected}");
        }
        for (launch, heap) in launches.iter().zip(["-Xmx1024m", "-Xmx4096m", "-Xmx6144m"]) {
            assert!(launch.placeholders.fill_all(&launch.command).contains(&heap.to_owned()), "{heap}");
        }
    }

    #[test]
    fn kafka_gets_automatic_socket_buffers_and_threads_for_its_cpus() {
        for (cores, [network, io, fetchers]) in [(None, [8, 16, 4]), (Some("3".to_owned()), [3, 8, 1])] {
            let placement = BrokerPlacement {
                ports: vec![1, 2, 3, 4],
                cores,
                host_cpus: 16,
                ..BrokerPlacement::default()
            };
            let launch =
                launches(&definition("kafka"), &spec(1, Vec::new()), &[placement]).unwrap().remove(0);

            let properties = launch.placeholders.fill(&launch.files["server.properties"]);
            let threads = format!(
                "num.network.threads={network}\nnum.io.threads={io}\nnum.replica.fetchers={fetchers}\n"
            );
            assert!(properties.contains(&threads), "{properties}");
            assert_eq!(properties.matches(".buffer.bytes=-1\n").count(), 3);
        }
    }

    #[test]
    fn settings_cannot_move_the_scratch_directory() {
        for (setting, valid) in [("num.io.threads=32", true), ("log.dirs=/srv", false), ("threads", false)] {
            assert_eq!(ClusterSpec::check_settings(&[setting.to_owned()]).is_ok(), valid, "{setting}");
        }
    }
}
