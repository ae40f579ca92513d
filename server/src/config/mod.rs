//! Loads the broker's settings. These are the sources, from the highest precedence to the lowest:
//!
//! | Source | Example |
//! |---|---|
//! | Flags | `--listen`, `--data`, `--cores` |
//! | `--set` | `--set num.partitions=4`, `--set memory.pool_bytes=67108864` |
//! | Ringlog's environment variables | `RINGLOG_NUM_PARTITIONS` or `RINGLOG_KAFKA__NUM_PARTITIONS` |
//! | Variables of Kafka's container images | `KAFKA_NUM_PARTITIONS` |
//! | File | A `server.properties`, or TOML with Ringlog's sections and Kafka's settings under `[kafka]` |
//!
//! `metadata::config` defines all settings. An unknown setting is an error, except in a `server.properties` or a `KAFKA_`
//! variable, which may contain settings that only Kafka has. There, only a likely misspelling is an error.

mod cluster_id;
mod container;
mod file;
mod host_names;
mod jaas_file;
mod known;
mod listen_flag;
mod providers;
mod variables;
mod zookeeper;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

pub use cluster_id::ClusterIdSource;
use container::Environment;
use engine::memory::MemorySettings;
pub(crate) use host_names::local_addresses;
use known::is_known;
use metadata::config::{BrokerSettings, Layer, Origin, broker};
use runtime::executor::{RingKind, ZeroCopyMode};
use storage::shard::RateLimit;

use crate::cores::CpuSelection;

/// An unknown or invalid setting, described in one sentence.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidConfig(pub String);

/// The settings of a configuration file, neither validated nor resolved.
///
/// # Errors
/// The file is unreadable or malformed.
pub fn file_settings(path: &Path) -> Result<Vec<(String, String)>, InvalidConfig> {
    Ok(file::read(path)?.values)
}

/// Checks the names of the `KAFKA_*` variables in `env`, as [`Config::load`] does.
///
/// # Errors
/// If one is a likely misspelling of a setting.
pub fn check_variable_names(env: &[(String, String)]) -> Result<(), InvalidConfig> {
    refuse_misspellings(container::misspelled_variables(&Environment {
        variables: env,
        root: Path::new("/"),
    }))
}

/// The sources from which settings are read.
#[derive(Clone, Default, Debug)]
pub struct ConfigSources {
    /// A TOML file or a Kafka `server.properties`.
    pub file: Option<PathBuf>,
    /// The `name=value` arguments of `--set`, in order.
    pub set: Vec<String>,
    /// The environment; settings come from `RINGLOG_*`, `KAFKA_*` and `CLUSTER_ID`.
    pub env: Vec<(String, String)>,
    /// The values of dedicated command-line flags, by setting name: `listeners`, `log.dirs` and `server.cores`.
    pub flags: Vec<(String, String)>,
}

/// A broker's validated configuration.
#[derive(Clone, Debug)]
pub struct Config {
    /// All settings by name, with typed fields for Kafka's settings.
    pub broker: BrokerSettings,
    /// A one-line warning about settings that will not take effect.
    pub warning: Option<String>,
    /// SCRAM users from the environment, which the first start creates.
    pub initial_users: metadata::Credentials,
    /// The CPUs to use.
    pub cores: CpuSelection,
    /// Whether `server.cores` is `auto` or starts with `auto:`, and so leaves the number of shards open.
    pub is_cores_auto: bool,
    /// `server.shards`; 0 derives the count from the CPUs, the memory and the disks.
    pub shards: usize,
    /// The I/O backend (`server.ring`).
    pub ring: RingKind,
    /// Whether `server.ring` is `auto`.
    pub is_ring_auto: bool,
    /// `server.busy_poll_us`.
    pub busy_poll: Duration,
    /// `net.zero_copy`.
    pub zero_copy: ZeroCopyMode,
    /// The value of `server.read_only`.
    pub read_only: bool,
    /// The value of `server.stop_ms`.
    pub stop: Duration,
    /// The value of `server.tick_ms`.
    pub tick: Duration,
    /// `disk.max_iops` and `disk.max_bytes_per_second`.
    pub disk_limit: RateLimit,
    /// The value of `disk.allow_volatile`.
    pub allows_volatile: bool,
    /// The form in which `cluster.id` is set.
    pub cluster_id_source: ClusterIdSource,
    /// `memory.limit_bytes`, or `None` for `auto`.
    pub memory_limit: Option<u64>,
    /// The total buffer pool size (`memory.pool_bytes`). 0 selects a default based on the core count.
    pub pool_bytes: usize,
    /// The maximum size of the record cache (`memory.cache_bytes`), or `None` for `auto`.
    pub cache_bytes: Option<u64>,
    /// The total receive buffer size (`net.receive_bytes`). 0 selects a default based on the memory limit.
    pub receive_bytes: usize,
    /// The time limit for a connection's first request (`net.first_frame_ms`).
    pub first_frame: Duration,
    /// How long a partially received request may stall (`net.frame_ms`).
    pub frame: Duration,
    /// How long a send may stall (`net.send_stall_ms`).
    pub send_stall: Duration,
    /// The upper-case name of the core-direct listener, or empty if there is none (`net.core_direct`).
    pub core_direct: String,
    /// The size of a journal file (`journal.file_bytes`).
    pub journal_bytes: u64,
    /// The size of the first journal file (`journal.first_file_bytes`).
    pub journal_bytes_first: u64,
    /// The value of `journal.files`.
    pub journal_files: usize,
    /// The value of `journal.fill_bytes`.
    pub journal_fill_bytes: u64,
    /// The address of the admin endpoint, if it is enabled (`admin.listen`).
    pub admin: Option<SocketAddr>,
    /// The local addresses of the host name in `admin.listen`. Empty if the setting has no host name.
    pub admin_ips: Vec<IpAddr>,
    /// Supplies the hardware description for the admin endpoint's `/host` page. The binary passes in the load
    /// generator's hardware probe, because this crate cannot depend on the load generator.
    pub host_probe: Option<HostProbe>,
}

/// Describes this machine and the disk that holds the given data directory.
pub type HostProbe = fn(&std::path::Path) -> serde_json::Value;

impl Default for Config {
    fn default() -> Config {
        Config::load(&ConfigSources::default()).expect("the defaults pass their own checks")
    }
}

/// Kafka's default `listeners`, which applies when the broker is configured by a Kafka properties file or container
/// environment.
const KAFKA_LISTENERS: &str = "PLAINTEXT://:9092";

impl Config {
    /// Loads and validates the configuration from all sources.
    ///
    /// # Errors
    /// The first setting that is unknown or invalid.
    pub fn load(sources: &ConfigSources) -> Result<Config, InvalidConfig> {
        Config::load_below(Path::new("/"), sources)
    }

    /// Loads the configuration, treating `root` as the file system root when it looks for the files of container
    /// images.
    fn load_below(root: &Path, sources: &ConfigSources) -> Result<Config, InvalidConfig> {
        let mut unknown = Vec::new();
        let env = Environment { variables: &sources.env, root };
        let jaas = jaas_file::read(&env)?;
        let mut layers = vec![Layer { origin: Origin::File, values: jaas.settings }];
        let contents = sources.file.as_deref().map(file::read).transpose()?;
        let zookeeper = zookeeper::servers(contents.as_ref().map_or(&[], |file| &file.values), &sources.env);
        let containers = env.settings();
        let has_kafka_defaults =
            contents.as_ref().is_some_and(|c| c.is_kafkas) || containers.contains_key("advertised.listeners");
        let toml = contents.as_ref().filter(|file| !file.is_kafkas).map(|file| file.values.clone());
        if let Some(contents) = contents {
            let values = match contents.is_kafkas {
                true => of_kafkas_file(contents.values, &mut unknown)?,
                false => named(contents.values),
            };
            layers.push(Layer { origin: Origin::File, values });
        }
        check_variable_names(&sources.env)?;
        layers.push(Layer { origin: Origin::Env, values: containers });
        layers.push(Layer { origin: Origin::Env, values: named(variables::of_environment(&sources.env)?) });
        layers.push(Layer { origin: Origin::Set, values: named(parse_assignments(&sources.set)?) });
        layers.push(Layer { origin: Origin::Flag, values: named(sources.flags.clone()) });
        providers::resolve(&mut layers, &sources.env)?;
        layers.iter_mut().for_each(|layer| at_home(&mut layer.values, &sources.env));
        let admin_ips = host_names::resolve(&mut layers)?;
        let (mut implied, initial_users) =
            container::implied_settings(&env, &layers).map_err(InvalidConfig)?;
        if has_kafka_defaults {
            implied.values.entry("listeners".to_owned()).or_insert_with(|| KAFKA_LISTENERS.to_owned());
        }
        layers.insert(0, implied);
        let host_name = rustix::system::uname().nodename().to_string_lossy().into_owned();
        let broker =
            BrokerSettings::parse_on_host(&layers, &host_name).map_err(|error| match &jaas.read_error {
                Some(cause) if error.name == jaas_file::SETTING => InvalidConfig(format!("{cause}; {error}")),
                _ => InvalidConfig(container::explain(&env, &layers[1..], &error)),
            })?;
        let standalone =
            zookeeper::check(&broker, zookeeper).map_err(|reason| InvalidConfig(reason.to_owned()))?;
        let downgrade = listen_flag::check(&layers, &broker)?;
        let cluster_id_source = ClusterIdSource::find(&broker, &toml.unwrap_or_default(), &env);
        let mut config =
            Config { admin_ips, initial_users, cluster_id_source, ..Config::resolve(broker, &unknown)? };
        let warnings = [
            standalone,
            downgrade,
            jaas.read_error,
            config.warning.take(),
            container::ignored_variables(&env),
        ];
        config.warning = warnings.into_iter().flatten().reduce(|all, next| format!("{all}; {next}"));
        Ok(config)
    }

    fn resolve(broker: BrokerSettings, unknown: &[String]) -> Result<Config, InvalidConfig> {
        const MIB: u64 = 1024 * 1024;
        let text = |name: &str| broker.given(name).map(|given| given.value).unwrap_or_default();
        let number =
            |name: &str| text(name).parse::<u64>().expect("validated against the setting's definition");
        let ms = |name: &str| Duration::from_millis(number(name));
        let at_least = |name: &str, least: u64| match number(name) {
            0 => 0,
            n => n.max(least) as usize,
        };
        let (journal_bytes, journal_bytes_first) =
            (number("journal.file_bytes"), number("journal.first_file_bytes"));
        if journal_bytes_first > journal_bytes {
            return Err(InvalidConfig(format!(
                "invalid value \"{journal_bytes_first}\" for journal.first_file_bytes: it must be between {MIB} and \
                 journal.file_bytes ({journal_bytes})"
            )));
        }
        Ok(Config {
            warning: warning(&broker, unknown),
            cores: CpuSelection::parse(&text("server.cores")).ok_or_else(|| {
                let text = text("server.cores");
                InvalidConfig(format!(
                    "invalid value {text:?} for server.cores: use auto, all, or a CPU list such as 0,2-3"
                ))
            })?,
            is_cores_auto: text("server.cores").starts_with("auto"),
            shards: number("server.shards") as usize,
            is_ring_auto: text("server.ring") == "auto",
            ring: match text("server.ring").as_str() {
                "plain" => RingKind::Plain,
                "glommio" => RingKind::Glommio,
                "epoll" => RingKind::Epoll,
                // If the probe fails, starting the first core reports the reason.
                "io_uring" => runtime::executor::probe_io_uring().unwrap_or(RingKind::Own),
                _ => RingKind::of_kernel(),
            },
            busy_poll: Duration::from_micros(number("server.busy_poll_us")),
            zero_copy: match text("net.zero_copy").as_str() {
                "always" => ZeroCopyMode::Always,
                "never" => ZeroCopyMode::Never,
                _ => ZeroCopyMode::Auto,
            },
            read_only: text("server.read_only").eq_ignore_ascii_case("true"),
            stop: ms("server.stop_ms"),
            tick: ms("server.tick_ms"),
            disk_limit: RateLimit {
                ops: number("disk.max_iops"),
                bytes: number("disk.max_bytes_per_second"),
            },
            allows_volatile: text("disk.allow_volatile").eq_ignore_ascii_case("true"),
            cluster_id_source: ClusterIdSource::default(),
            memory_limit: text("memory.limit_bytes").parse().ok(),
            pool_bytes: at_least("memory.pool_bytes", 4 * MIB),
            cache_bytes: text("memory.cache_bytes").parse().ok(),
            receive_bytes: at_least("net.receive_bytes", MIB),
            first_frame: ms("net.first_frame_ms"),
            frame: ms("net.frame_ms"),
            send_stall: ms("net.send_stall_ms"),
            core_direct: text("net.core_direct").to_ascii_uppercase(),
            journal_bytes,
            journal_bytes_first,
            journal_files: number("journal.files") as usize,
            journal_fill_bytes: number("journal.fill_bytes"),
            // An empty value disables the endpoint. Any other value has already been validated.
            admin: metadata::config::address(&text("admin.listen")),
            admin_ips: Vec::new(),
            host_probe: None,
            initial_users: BTreeMap::new(),
            broker,
        })
    }

    /// Returns the settings that affect the memory plan.
    #[must_use]
    pub fn memory_settings(&self) -> MemorySettings {
        let unless_default = |bytes: usize| (bytes > 0).then_some(bytes as u64);
        MemorySettings {
            pool_bytes: unless_default(self.pool_bytes),
            cache_bytes: self.cache_bytes,
            receive_bytes: unless_default(self.receive_bytes),
            request_bytes_max: self.broker.socket_request_bytes_max as u64,
            dedupe_bytes: self.broker.cleaner.dedupe_bytes,
            has_tiering: self.broker.tiering.url.is_some() && self.broker.roles.is_broker(),
            tiering_bytes: self.broker.tiering.memory_bytes,
        }
    }
}

fn parse_assignments(items: &[String]) -> Result<Vec<(String, String)>, InvalidConfig> {
    let parse = |item: &String| match item.split_once('=') {
        Some((name, value)) => Ok((name.trim().to_owned(), value.to_owned())),
        None => Err(InvalidConfig(format!("--set {item:?} has no value: write --set name=value"))),
    };
    items.iter().map(parse).collect()
}

/// Collects settings into a map, in which the last duplicate wins. Strips the optional `kafka.` section prefix.
fn named(settings: Vec<(String, String)>) -> BTreeMap<String, String> {
    let bare = |name: String| match name.strip_prefix("kafka.") {
        Some(bare) if broker::def(&name).is_none() => bare.to_owned(),
        _ => name,
    };
    settings.into_iter().map(|(name, value)| (bare(name), value)).collect()
}

/// Returns the known settings of a `server.properties` file, and adds the other names to `unknown`.
fn of_kafkas_file(
    settings: Vec<(String, String)>,
    unknown: &mut Vec<String>,
) -> Result<BTreeMap<String, String>, InvalidConfig> {
    let mut values = BTreeMap::new();
    for (name, value) in settings {
        if is_known(&name, &value) {
            values.insert(name, value);
        } else {
            unknown.push(name);
        }
    }

    let misspelled = unknown.iter().filter_map(|name| Some((name.as_str(), broker::intended_name(name)?)));
    refuse_misspellings(misspelled.collect())?;
    Ok(values)
}

/// Fails if there are any misspelled names, each given with the setting that was probably meant.
fn refuse_misspellings(misspelled: Vec<(&str, String)>) -> Result<(), InvalidConfig> {
    if misspelled.is_empty() {
        return Ok(());
    }

    let describe = |(name, intended)| format!("unknown setting {name} (did you mean {intended}?)");
    let all: Vec<String> = misspelled.into_iter().map(describe).collect();
    Err(InvalidConfig(format!("{}: correct the name, or remove the setting", all.join(", "))))
}

/// Builds the warning about settings that will not take effect.
fn warning(broker: &BrokerSettings, unknown: &[String]) -> Option<String> {
    let mut parts = Vec::new();
    let idle = broker.without_effect();
    if !idle.is_empty() {
        parts.push(format!("ignored settings that have no effect in Ringlog: {}", idle.join(", ")));
    }
    if !unknown.is_empty() {
        parts.push(format!("ignored unknown settings: {}", unknown.join(", ")));
    }
    let switch = broker.given("remote.log.storage.system.enable");
    if broker.tiering.url.is_none() && switch.is_some_and(|given| given.value.eq_ignore_ascii_case("true")) {
        parts.push(
            "remote.log.storage.system.enable is true, but tiered storage stays off until tiering.url is set"
                .to_owned(),
        );
    }
    let brokers = broker.peers.as_ref().map_or(1, |peers| peers.voters.len().max(peers.bootstrap.len() + 1));
    // The voter count is an estimate of the broker count only if there are no dedicated controllers.
    let is_combined = broker.roles.is_broker() && broker.roles.is_controller();
    if (is_combined || broker.peers.is_none())
        && usize::from(broker.default_replication_factor.unsigned_abs()) > brokers
    {
        let there = match brokers {
            1 => "there is one broker".to_owned(),
            _ => format!("there are {brokers} brokers"),
        };
        parts.push(format!(
            "default.replication.factor is {}, but {there}: creating a topic with the default replication factor will fail",
            broker.default_replication_factor
        ));
    }
    (!parts.is_empty()).then(|| parts.join("; "))
}

/// Expands `~` in the data directories and drops empty list items. A path that exists exactly as written is left
/// unchanged.
fn at_home(values: &mut BTreeMap<String, String>, env: &[(String, String)]) {
    let home = env.iter().find(|(name, home)| name == "HOME" && !home.is_empty());
    let expand = |dir: &str| match (dir.strip_prefix("~/"), home) {
        (Some(rest), Some((_, home))) if !Path::new(dir).exists() => {
            format!("{}/{rest}", home.trim_end_matches('/'))
        }
        _ => dir.to_owned(),
    };
    for name in ["log.dirs", "log.dir", "metadata.log.dir"] {
        let Some(value) = values.get_mut(name) else { continue };
        let literal = expand(value.trim());
        let items = value.split(',').map(str::trim).filter(|dir| !dir.is_empty());
        *value = if Path::new(&literal).exists() {
            literal
        } else {
            items.map(expand).collect::<Vec<_>>().join(",")
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(
        file: &str,
        set: &[&str],
        env: &[(&str, &str)],
        flags: &[(&str, &str)],
    ) -> Result<Config, String> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("ringlog.toml");
        std::fs::write(&path, file).unwrap();
        let pair = |(a, b): &(&str, &str)| ((*a).to_owned(), (*b).to_owned());
        Config::load(&ConfigSources {
            file: Some(path),
            set: set.iter().map(|s| (*s).to_owned()).collect(),
            env: env.iter().map(pair).collect(),
            flags: flags.iter().map(pair).collect(),
        })
        .map_err(|e| e.to_string())
    }

    #[test]
    fn precedence_is_flag_then_set_then_environment_then_file() {
        let file = "[kafka]\nnum.partitions = 2\n\"node.id\" = 2\nauto.create.topics.enable = false\n[journal]\nfiles = 5\n";
        let set = ["num.partitions=3", "node.id=3", "log.dirs=set", "journal.files=6"];
        let env = [("RINGLOG_KAFKA__NODE_ID", "4"), ("RINGLOG_KAFKA__LOG_DIRS", "env"), ("HOME", "/")];
        let config = load(file, &set, &env, &[("log.dirs", "flag")]).unwrap();
        assert!(!config.broker.auto_create_topics);
        assert_eq!(config.broker.num_partitions, 3);
        assert_eq!(config.broker.node_id.0, 3);
        assert_eq!(config.broker.log_dirs.join("|"), "flag");
        assert_eq!(config.journal_files, 6);
    }

    #[test]
    fn unknown_setting_is_rejected_with_a_suggestion() {
        let error = load("[kafka]\nnum.partition = 2\n", &[], &[], &[]).unwrap_err();
        assert!(error.contains("num.partitions"), "{error}");
        let error = load("[memory]\npool = 2\n", &[], &[], &[]).unwrap_err();
        assert!(error.contains("memory.pool_bytes"), "{error}");
        let error = load("num_partitions = 2\n", &[], &[], &[]).unwrap_err();
        assert!(error.contains("[kafka]"), "{error}");
        let error = load("", &[], &[("RINGLOG_DATA", "1")], &[]).unwrap_err();
        assert!(error.contains("RINGLOG_DATA") && error.contains("RINGLOG_NUM_PARTITIONS"), "{error}");
        let error = load("", &[], &[("RINGLOG_KAFKA__NUM_PARTITION", "1")], &[]).unwrap_err();
        assert!(error.contains("did you mean num.partitions"), "{error}");
        let service = [("RINGLOG_PORT_9092_TCP", "tcp://1"), ("RINGLOG_EU_SERVICE_HOST", "10.0.0.1")];
        assert!(load("", &[], &service, &[]).is_ok(), "Kubernetes speaks of a Service of our name");
    }

    #[test]
    fn every_setting_can_be_set_by_an_environment_variable() {
        for def in broker::defs() {
            let name = def.name.to_uppercase().replace('.', "_");
            for spelled in [name.clone(), name.replacen('_', "__", 1), format!("KAFKA__{name}")] {
                assert_eq!(variables::from_env("", &spelled), Ok(def.name.to_owned()), "{spelled}");
            }
        }
    }

    #[test]
    fn tilde_in_log_dirs_expands_to_the_home_directory() {
        let dir =
            |file: &str| load(file, &[], &[("HOME", "/home/me/")], &[]).unwrap().broker.log_dirs.join("|");
        assert_eq!(dir("[kafka]\nlog.dirs = \"~/ringlog\"\n"), "/home/me/ringlog");
        assert_eq!(dir("[kafka]\nlog.dir = \"~me/ringlog\"\n"), "~me/ringlog");
        assert_eq!(dir("[kafka]\nlog.dirs = \"~/a, ~/b\"\n"), "/home/me/a|/home/me/b");
        assert_eq!(dir("[kafka]\nlog.dirs = \"/a,\"\n"), "/a");
    }

    #[test]
    fn warns_if_the_replication_factor_exceeds_the_broker_count() {
        let warned = |set: &[&str]| load("", set, &[], &[]).unwrap().warning.unwrap_or_default();
        let (three, voters) = ("default.replication.factor=3", "controller.quorum.voters=1@a:1,2@b:1,3@c:1");
        assert!(warned(&[three]).contains("is 3, but there is one broker"));
        assert_eq!(warned(&[three, voters, "interbroker.listen=9094"]), "");
        let four = warned(&["default.replication.factor=4", voters, "interbroker.listen=9094"]);
        assert!(four.contains("is 4, but there are 3 brokers"), "{four}");
    }

    #[test]
    fn warns_if_tiered_storage_is_enabled_without_a_url() {
        let warned = |set: &[&str]| load("", set, &[], &[]).unwrap().warning.unwrap_or_default();
        let enable = "remote.log.storage.system.enable=true";
        assert!(warned(&[enable]).contains("until tiering.url is set"));
        assert_eq!(warned(&[enable, "tiering.url=s3://bucket"]), "");
    }

    #[test]
    fn tiering_settings_come_from_the_environment() {
        let env = [
            ("RINGLOG_TIERING_URL", "s3://bucket"),
            ("RINGLOG_TIERING_ACCESS_KEY_ID", "id"),
            ("RINGLOG_TIERING_SECRET_ACCESS_KEY", "hunter2"),
        ];
        let config = load("", &[], &env, &[]).unwrap();
        assert_eq!(config.broker.tiering.secret_access_key.as_ref().unwrap().0, "hunter2");
        assert!(config.memory_settings().has_tiering);
    }

    #[test]
    fn the_cache_size_is_automatic_or_a_number_of_bytes() {
        let load = |value: &str| {
            let sources =
                ConfigSources { set: vec![format!("memory.cache_bytes={value}")], ..Default::default() };
            Config::load(&sources).map(|config| config.memory_settings().cache_bytes).ok()
        };
        assert_eq!(
            ["auto", "0", "4096", "-1", "1g"].map(load),
            [Some(None), Some(Some(0)), Some(Some(4096)), None, None]
        );
    }
}
