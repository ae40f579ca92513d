//! A broker's settings. In order of precedence, they come from dynamic configuration, the command line, the
//! environment, the configuration file, the dedicated controllers and the defaults.

use core::net::IpAddr;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::NodeId;

use super::alter::{self, AlterOp};
use super::backlog::BacklogLimit;
use super::cleaner::CleanerSettings;
use super::connection_limits::{self, ListenerConnectionLimits};
use super::def::{ConfigError, Def, Kind, Support, list_items};
use super::describe::{DescribedSetting, DescribedSynonym, Source};
use super::group::{self, Assignor, ConsumerGroupSettings, GroupSettings, Migration};
use super::layers::{ConfiguredValue, Defaults, Layer, Origin};
use super::listener::{self, Listener};
use super::liveness::{self, LivenessSettings};
pub use super::misspelling::intended_name;
use super::peers::{self, PeerSettings, PeerSources};
use super::roles::{self, ProcessRoles};
use super::security::SecuritySettings;
use super::share::ShareSettings;
use super::streams::StreamsSettings;
pub use super::tables::{check_of_listener, def, defs, ringlog_specific_defs};
use super::tiering::{SYSTEM_ENABLE, TieringSettings};
use super::topic::{self, TopicSettings};
use super::transaction::TransactionSettings;
use super::{interbroker_security, security_values, store_reload, tables};

/// The class name of Kafka's rack-aware replica selector.
const BY_RACK: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";

/// The maximum number of unknown dynamic settings per level (cluster-wide or per-broker). Unknown settings are stored
/// in the metadata but have no effect.
const UNKNOWN_MAX: usize = 1000;

/// A broker's resolved settings.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BrokerSettings {
    /// All configured values of each setting, highest precedence first.
    given: BTreeMap<&'static str, Vec<ConfiguredValue>>,
    /// Unknown dynamic settings, which may be meant for a plug-in or a later version.
    unknown: BTreeMap<String, Origin>,
    /// This machine's host name; empty if unknown.
    host_name: String,
    /// The TLS, authentication and authorization settings.
    pub security: Arc<SecuritySettings>,
    /// `node.id`.
    pub node_id: NodeId,
    /// `process.roles`.
    pub roles: ProcessRoles,
    /// The client listeners, which have distinct names. Only a dedicated controller has none.
    pub listeners: Vec<Listener>,
    /// The advertised address of each listener, in the order of `listeners`. A listener with port 0 may also be
    /// advertised with port 0 here; [`BrokerSettings::advertise`] fills in the bound port.
    pub advertised: Vec<Listener>,
    /// The inter-broker settings, or `None` for a standalone broker.
    pub peers: Option<PeerSettings>,
    /// Timeouts of failure detection.
    pub liveness: LivenessSettings,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// Whether `replica.selector.class` directs consumers to a replica in their own rack.
    pub selects_by_rack: bool,
    /// `log.dirs`: the data directories, at least one.
    pub log_dirs: Vec<String>,
    /// `metadata.log.dir`.
    pub metadata_dir: Option<String>,
    /// A log directory that cannot keep a flush, unless `disk.allow_volatile` accepts it. The broker then refuses
    /// durable topics. This is no setting: the server fills it in at startup.
    pub volatile_dir: Option<String>,
    /// `num.partitions`, at least 1.
    pub num_partitions: i32,
    /// `default.replication.factor`, at least 1.
    pub default_replication_factor: i16,
    /// `auto.create.topics.enable`.
    pub auto_create_topics: bool,
    /// `delete.topic.enable`.
    pub delete_topics: bool,
    /// `auto.leader.rebalance.enable`.
    pub rebalances_leaders: bool,
    /// `server.rebalance_cores`.
    pub rebalances_cores: bool,
    /// `controller.quorum.auto.join.enable`.
    pub joins_quorum: bool,
    /// `socket.request.max.bytes`.
    pub socket_request_bytes_max: u32,
    /// `fetch.max.bytes`.
    pub fetch_bytes_max: u32,
    /// `connections.max.idle.ms`. `None` disables the timeout.
    pub connections_idle_ms_max: Option<u64>,
    /// `max.connections`.
    pub connections_max: u32,
    /// `max.connections.per.ip`.
    pub connections_per_ip_max: u32,
    /// `max.connections.per.ip.overrides`.
    pub connections_per_ip_overrides: BTreeMap<IpAddr, u32>,
    /// `listener.name.NAME.max.connections` and `listener.name.NAME.max.connection.creation.rate`.
    pub connections_per_listener: ListenerConnectionLimits,
    /// `max.connection.creation.rate`, per second. `None` means no limit.
    pub connection_rate_max: Option<u32>,
    /// `telemetry.max.bytes`.
    pub telemetry_bytes_max: usize,
    /// `max.incremental.fetch.session.cache.slots`, for all cores together.
    pub fetch_session_slots: u32,
    /// `log.scrub.io.max.bytes.per.second`, for the whole broker. 0 disables scrubbing.
    pub scrub_bytes_per_second: u64,
    /// `log.scrub.interval.ms`.
    pub scrub_interval_ms: u64,
    /// `log.retention.check.interval.ms`, at least 1.
    pub retention_check_interval_ms: u64,
    /// `producer.id.expiration.ms`, at least 1.
    pub producer_id_expiration_ms: u64,
    /// `ringlog.disk.floor.bytes`. If `None`, it is derived from the size of the file system.
    pub disk_floor_bytes: Option<u64>,
    /// `ringlog.disk.ballast.bytes`.
    pub disk_ballast_bytes: u64,
    /// `journal.backlog_bytes`, for all cores together.
    pub backlog_limit: BacklogLimit,
    /// Settings of log compaction, for all cores together.
    pub cleaner: CleanerSettings,
    /// Settings of tiered storage.
    pub tiering: TieringSettings,
    /// Settings of consumer groups.
    pub groups: GroupSettings,
    /// Settings of transactions.
    pub transactions: TransactionSettings,
}

impl Default for BrokerSettings {
    fn default() -> Self {
        BrokerSettings::parse(&[]).expect("the defaults pass their own checks")
    }
}

impl Defaults for BrokerSettings {
    fn given(&self, name: &str) -> Option<ConfiguredValue> {
        BrokerSettings::given(self, name)
    }

    fn all_values(&self, name: &str) -> Vec<ConfiguredValue> {
        self.values(name).into_iter().flatten().collect()
    }
}

impl BrokerSettings {
    /// Resolves the static settings that were given at startup.
    ///
    /// # Errors
    /// The first unknown or invalid setting, including an invalid topic default.
    pub fn parse(layers: &[Layer]) -> Result<BrokerSettings, ConfigError> {
        BrokerSettings::parse_on_host(layers, "")
    }

    /// Like [`BrokerSettings::parse`], but also recognizes this machine's `host_name` among the bootstrap servers.
    ///
    /// # Errors
    /// The same as [`BrokerSettings::parse`].
    pub fn parse_on_host(layers: &[Layer], host_name: &str) -> Result<BrokerSettings, ConfigError> {
        let mut given: BTreeMap<&'static str, Vec<ConfiguredValue>> = BTreeMap::new();
        let mut of_listeners = BTreeMap::new();
        for layer in layers {
            for (name, value) in &layer.values {
                if tables::check_of_listener(name, value)? {
                    of_listeners.insert(name.to_ascii_lowercase(), value.trim().to_owned());
                    continue;
                }
                let def = tables::find(name, value)?;
                let value = value.trim().to_owned();
                def.check(&value)?;
                let name = match def.alias_of {
                    None => def.name,
                    // Skip an alias if the setting's main name is also set. Also skip `broker.id=-1`, which means
                    // unset in Kafka.
                    Some(main) if layer.values.contains_key(main) || value == "-1" => continue,
                    Some(main) => main,
                };
                // Of two layers with the same origin, the later one wins.
                given.entry(name).or_default().insert(0, ConfiguredValue { value, origin: layer.origin });
            }
        }
        BrokerSettings::resolve(given, BTreeMap::new(), &of_listeners, None, host_name)
    }

    /// Returns these static settings with `values` from dedicated controllers, which override only the built-in
    /// defaults. Invalid values are ignored; only a release with different rules can have accepted them.
    #[must_use]
    pub fn with_controller_values(&self, values: &[(&'static str, &str)]) -> BrokerSettings {
        let mut settings = self.clone();
        for &(name, value) in values {
            if def(name).is_some_and(|def| def.check(value).is_ok()) {
                let value = ConfiguredValue { value: value.to_owned(), origin: Origin::Controller };
                settings.given.entry(name).or_default().push(value);
            }
        }
        settings.with_dynamic(&BTreeMap::new(), &BTreeMap::new()).unwrap_or_else(|_| self.clone())
    }

    /// Returns these settings with dynamic overrides applied: `all` holds the cluster-wide defaults, and `this` the
    /// per-broker values.
    ///
    /// # Errors
    /// The same as [`BrokerSettings::parse`].
    pub fn with_dynamic(
        &self,
        all: &BTreeMap<String, String>,
        this: &BTreeMap<String, String>,
    ) -> Result<BrokerSettings, ConfigError> {
        let mut given = self.given.clone();
        for list in given.values_mut() {
            list.retain(|g| g.origin < Origin::DynamicDefault);
        }
        let mut unknown = BTreeMap::new();
        for (origin, values) in [(Origin::DynamicDefault, all), (Origin::DynamicBroker, this)] {
            for (name, value) in values {
                let Some(def) = def(name) else {
                    unknown.insert(name.clone(), origin);
                    continue;
                };
                def.check(value)?;
                given.entry(def.name).or_default().push(ConfiguredValue { value: value.clone(), origin });
            }
        }
        given.retain(|_, list| !list.is_empty());
        // Reuse the security settings. They cannot change dynamically, and their patterns are slow to compile.
        let mut settings = BrokerSettings::resolve(
            given,
            unknown,
            &BTreeMap::new(),
            Some(self.security.clone()),
            &self.host_name,
        )?;
        settings.connections_per_listener = self.connections_per_listener.with_dynamic(all, this);
        settings.volatile_dir.clone_from(&self.volatile_dir);
        Ok(settings)
    }

    /// Like [`BrokerSettings::with_dynamic`], for stored overrides that may have been validated under older rules.
    /// Overrides that are now invalid, alone or in combination, are skipped and returned as errors.
    #[must_use]
    pub fn with_stored(
        &self,
        all: &BTreeMap<String, String>,
        this: &BTreeMap<String, String>,
    ) -> (BrokerSettings, Vec<ConfigError>) {
        if let Ok(settings) = self.with_dynamic(all, this) {
            return (settings, Vec::new());
        }
        let mut held = [BTreeMap::new(), BTreeMap::new()];
        let mut settings = self.clone();
        let mut left: Vec<(usize, &String, &String)> = [all, this]
            .into_iter()
            .enumerate()
            .flat_map(|(i, m)| m.iter().map(move |(n, v)| (i, n, v)))
            .collect();
        // Repeat until no more overrides are accepted, because an override may be valid only after a later one is
        // applied, for example when the later one raises a maximum.
        loop {
            let (before, mut ignored) = (left.len(), Vec::new());
            left.retain(|&(level, name, value)| {
                held[level].insert(name.clone(), value.clone());
                match self.with_dynamic(&held[0], &held[1]) {
                    Ok(better) => {
                        settings = better;
                        false
                    }
                    Err(error) => {
                        held[level].remove(name);
                        ignored.push(error);
                        true
                    }
                }
            });
            if left.len() == before {
                return (settings, ignored);
            }
        }
    }

    /// Applies `ops` to the dynamic overrides of one level, cluster-wide or per-broker, and returns the validated
    /// result.
    ///
    /// # Errors
    /// The first rejected change, in which case nothing is changed.
    pub fn alter(
        &self,
        overrides: &BTreeMap<String, String>,
        ops: &[(String, AlterOp)],
    ) -> Result<BTreeMap<String, String>, ConfigError> {
        let ops: &[_] = &ops
            .iter()
            .filter(|(name, op)| !store_reload::is_requested(&self.listeners, &self.security, name, op))
            .cloned()
            .collect::<Vec<_>>();
        let current = |def: &'static Def| self.given(def.name).map_or_else(String::new, |g| g.value.clone());
        let altered = alter::apply(overrides, ops, tables::find_or_keep, &current)?;
        let known = |name: &str| def(name).is_some();
        if altered.keys().filter(|name| !known(name)).count() > UNKNOWN_MAX
            && let Some((name, op)) = ops.iter().find(|(name, _)| !known(name))
        {
            let reason = format!(
                "unknown setting, and the limit of {UNKNOWN_MAX} stored unknown settings has been reached"
            );
            return Err(ConfigError::new(name, op.value(), reason));
        }
        self.with_dynamic(&BTreeMap::new(), &alter::sound(overrides, &altered, def))?;
        Ok(altered)
    }

    /// Returns a setting's effective value and its origin, or `None` if it is null.
    #[must_use]
    pub fn given(&self, name: &str) -> Option<ConfiguredValue> {
        self.values(name)?.next()
    }

    /// Returns a setting's values, highest precedence first, or `None` if the setting is unknown.
    fn values(&self, name: &str) -> Option<impl Iterator<Item = ConfiguredValue>> {
        let def = match def(name)? {
            Def { alias_of: Some(main), .. } => def(main)?,
            def => def,
        };
        let default = |value: &str| ConfiguredValue { value: value.to_owned(), origin: Origin::Default };
        Some(
            self.given
                .get(def.name)
                .into_iter()
                .flatten()
                .cloned()
                .chain(def.default.into_iter().map(default)),
        )
    }

    /// Returns the static settings that differ from their defaults but have no effect in Ringlog.
    #[must_use]
    pub fn without_effect(&self) -> Vec<&'static str> {
        let at_start =
            |list: &[ConfiguredValue]| list.iter().find(|g| g.origin < Origin::DynamicDefault).cloned();
        let asks = |(name, list): (&&'static str, &Vec<ConfiguredValue>)| {
            let def = def(name)?;
            let given = at_start(list)?;
            let is_unused = [peers::VOTERS, peers::BOOTSTRAP].contains(&def.name) && self.peers.is_none();
            let idle = (is_unused || def.support != Support::Works)
                && def.default.unwrap_or_default() != given.value;
            idle.then_some(def.name)
        };
        self.given.iter().filter_map(asks).collect()
    }

    /// Returns the settings of a topic without overrides.
    #[must_use]
    pub fn topic_defaults(&self) -> TopicSettings {
        topic::parse(&BTreeMap::new(), self).expect("checked when these settings were resolved")
    }

    /// Describes every setting with its value and source, for DescribeConfigs.
    #[must_use]
    pub fn describe(&self) -> Vec<DescribedSetting> {
        let known = defs().iter().map(|def| {
            let main = def.alias_of.unwrap_or(def.name);
            let default =
                def.default.map(|value| ConfiguredValue { value: value.to_owned(), origin: Origin::Default });
            let set = self.given.get(main).into_iter().flatten().cloned();
            let synonyms: Vec<DescribedSynonym> = set
                .chain(default)
                .map(|g| DescribedSynonym { name: def.name, value: Some(g.value), source: g.origin.into() })
                .collect();
            let given = self.given(def.name);
            let source = given.as_ref().map_or(Origin::Default, |g| g.origin).into();
            DescribedSetting::of(def, given.map(|g| g.value), source, !def.dynamic, synonyms)
        });
        // Withhold the values of unknown settings, because they may be secrets.
        let unknown = self.unknown.iter().map(|(name, &origin)| DescribedSetting {
            name: Cow::Owned(name.clone()),
            value: None,
            source: Source::from(origin),
            read_only: false,
            sensitive: true,
            value_type: Kind::Text.value_type(),
            synonyms: Vec::new(),
            documentation: match connection_limits::limited_listener(name) {
                Some((_, def)) => def.doc.to_owned(),
                None => "Unknown setting, stored without effect.".to_owned(),
            },
        });
        known.chain(unknown).collect()
    }

    /// Returns the advertised listeners, with port 0 replaced by the bound port. `bound` holds each listener's port,
    /// in order.
    ///
    /// # Panics
    /// If the number of ports differs from the number of listeners.
    #[must_use]
    pub fn advertise(&self, bound: &[u16]) -> Vec<Listener> {
        assert_eq!(bound.len(), self.advertised.len(), "one port for each listener");
        let with_port = |(listener, &port): (&Listener, &u16)| match listener.port {
            0 => Listener { port, ..listener.clone() },
            _ => listener.clone(),
        };
        self.advertised.iter().zip(bound).map(with_port).collect()
    }

    fn resolve(
        mut given: BTreeMap<&'static str, Vec<ConfiguredValue>>,
        unknown: BTreeMap<String, Origin>,
        of_listeners: &BTreeMap<String, String>,
        security: Option<Arc<SecuritySettings>>,
        host_name: &str,
    ) -> Result<BrokerSettings, ConfigError> {
        for list in given.values_mut() {
            // The sort is stable, so values with the same origin keep their order when the settings are resolved
            // again after a dynamic change.
            list.sort_by_key(|g| std::cmp::Reverse(g.origin));
        }
        let text = |name: &str| -> Option<&str> {
            let set = given.get(name).and_then(|list| list.first()).map(|g| g.value.as_str());
            set.or_else(|| def(name).expect("the setting is defined").default)
        };
        let long = |name: &str| -> i64 {
            text(name).and_then(|v| v.parse().ok()).expect("validated against the setting's definition")
        };
        let double = |name: &str| -> f64 {
            text(name).and_then(|v| v.parse().ok()).expect("validated against the setting's definition")
        };
        let int = |name: &str| u32::try_from(long(name)).expect("validated against the setting's definition");
        let ms = |name: &str| {
            Duration::from_millis(
                u64::try_from(long(name)).expect("validated against the setting's definition"),
            )
        };
        let bool = |name: &str| text(name).is_some_and(|v| v.eq_ignore_ascii_case("true"));

        let controllers = text("controller.listener.names").unwrap_or_default();
        let roles = ProcessRoles::parse(text(roles::ROLES).unwrap_or_default())?;
        let bound = text("listeners").unwrap_or_default();
        let (listeners, advertised) =
            roles.client_listeners(bound, text("advertised.listeners"), controllers)?;
        let map = text("listener.security.protocol.map").unwrap_or_default();
        let of_all = |name: &str| text(name).map(str::to_owned);
        let security = match security {
            Some(known) => known,
            None => Arc::new(security_values::resolve(&listeners, map, &of_all, of_listeners)?),
        };
        let node_id = NodeId(int("node.id") as i32);
        // Search all configured values, because `--listen` replaces the configuration file's client listeners but not
        // its controller listener.
        let controller_of = |name: &str| {
            given.get(name)?.iter().find_map(|given| listener::find_controller(&given.value, controllers))
        };
        let peers = peers::parse(&PeerSources {
            node_id,
            host_name,
            listen: text(peers::LISTEN).unwrap_or_default(),
            voters: text(peers::VOTERS).unwrap_or_default(),
            bootstrap: text(peers::BOOTSTRAP).unwrap_or_default(),
            has_secret: text(peers::SECRET).is_some_and(|secret| !secret.is_empty()),
            is_read_only: bool("server.read_only"),
            controller: controller_of("listeners"),
            advertised_controller: controller_of("advertised.listeners"),
            roles,
            inter_broker_name: text("inter.broker.listener.name").or(text("security.inter.broker.protocol")),
            listeners: &listeners,
            advertised: &advertised,
            security: &security,
        })?;
        let timeout =
            |name: &str| Duration::from_millis(long(name).max(0).unsigned_abs()).max(liveness::TIMEOUT_MIN);
        group::check_consumer_timeouts(long)?;
        let settings = BrokerSettings {
            node_id,
            roles,
            listeners,
            advertised,
            peers,
            liveness: LivenessSettings {
                session_timeout: timeout("broker.session.timeout.ms"),
                replica_lag_max: timeout("replica.lag.time.max.ms"),
            },
            rack: text("broker.rack").filter(|r| !r.is_empty()).map(str::to_owned),
            selects_by_rack: text("replica.selector.class") == Some(BY_RACK),
            log_dirs: super::def::directories(text("log.dirs").unwrap_or_default()),
            metadata_dir: text("metadata.log.dir").filter(|dir| !dir.is_empty()).map(str::to_owned),
            volatile_dir: None,
            num_partitions: int("num.partitions") as i32,
            default_replication_factor: long("default.replication.factor") as i16,
            auto_create_topics: bool("auto.create.topics.enable"),
            delete_topics: bool("delete.topic.enable"),
            rebalances_leaders: bool("auto.leader.rebalance.enable"),
            rebalances_cores: bool("server.rebalance_cores"),
            joins_quorum: bool("controller.quorum.auto.join.enable"),
            socket_request_bytes_max: int("socket.request.max.bytes"),
            fetch_bytes_max: int("fetch.max.bytes"),
            connections_idle_ms_max: u64::try_from(long("connections.max.idle.ms")).ok(),
            connections_max: int("max.connections"),
            connections_per_ip_max: int("max.connections.per.ip"),
            connections_per_ip_overrides: connection_limits::parse_overrides(
                text(connection_limits::OVERRIDES).unwrap_or_default(),
                int("max.connections.per.ip"),
            )?,
            connections_per_listener: ListenerConnectionLimits::new(of_listeners),
            telemetry_bytes_max: int("telemetry.max.bytes") as usize,
            connection_rate_max: Some(int("max.connection.creation.rate").max(1))
                .filter(|&rate| rate < i32::MAX as u32),
            fetch_session_slots: int("max.incremental.fetch.session.cache.slots"),
            scrub_bytes_per_second: long("log.scrub.io.max.bytes.per.second") as u64,
            scrub_interval_ms: long("log.scrub.interval.ms") as u64,
            retention_check_interval_ms: long("log.retention.check.interval.ms") as u64,
            producer_id_expiration_ms: int("producer.id.expiration.ms").into(),
            disk_floor_bytes: u64::try_from(long("ringlog.disk.floor.bytes")).ok(),
            disk_ballast_bytes: long("ringlog.disk.ballast.bytes") as u64,
            backlog_limit: BacklogLimit::from_setting(
                text("journal.backlog_bytes").map(|_| long("journal.backlog_bytes")),
            ),
            cleaner: CleanerSettings {
                enabled: bool("log.cleaner.enable"),
                dedupe_bytes: long("log.cleaner.dedupe.buffer.size") as u64,
                load_ppm: (double("log.cleaner.io.buffer.load.factor") * 1e6) as u32,
                // The cast saturates to `u64::MAX`, which means no limit.
                io_bytes_per_second: double("log.cleaner.io.max.bytes.per.second") as u64,
                backoff: ms("log.cleaner.backoff.ms"),
            },
            tiering: TieringSettings::parse(text)?,
            groups: GroupSettings {
                initial_rebalance_delay: ms("group.initial.rebalance.delay.ms"),
                session_timeout_min: ms("group.min.session.timeout.ms"),
                session_timeout_max: ms("group.max.session.timeout.ms"),
                members_max: int("group.max.size") as usize,
                offsets_retention: Duration::from_secs(u64::from(int("offsets.retention.minutes")) * 60),
                metadata_bytes_max: int("offset.metadata.max.bytes") as usize,
                offsets_partitions: int("offsets.topic.num.partitions") as i32,
                offsets_replication: long("offsets.topic.replication.factor") as i16,
                offsets_segment_bytes: int("offsets.topic.segment.bytes") as i32,
                retention_check_interval: ms("offsets.retention.check.interval.ms"),
                streams: StreamsSettings::parse(text),
                share: ShareSettings::parse(&text),
                consumer: ConsumerGroupSettings {
                    session: ms("group.consumer.session.timeout.ms"),
                    session_bounds: (
                        ms("group.consumer.min.session.timeout.ms"),
                        ms("group.consumer.max.session.timeout.ms"),
                    ),
                    heartbeat: ms("group.consumer.heartbeat.interval.ms"),
                    heartbeat_bounds: (
                        ms("group.consumer.min.heartbeat.interval.ms"),
                        ms("group.consumer.max.heartbeat.interval.ms"),
                    ),
                    members_max: int("group.consumer.max.size") as usize,
                    assignors: list_items(text("group.consumer.assignors").unwrap_or_default())
                        .filter_map(Assignor::named)
                        .collect(),
                    migration: Migration::named(text("group.consumer.migration.policy").unwrap_or_default()),
                    overrides: BTreeMap::new(),
                },
            },
            transactions: TransactionSettings {
                timeout_ms_max: int("transaction.max.timeout.ms") as i32,
                id_expiration: ms("transactional.id.expiration.ms"),
                expiration_check_interval: ms("transaction.remove.expired.transaction.cleanup.interval.ms"),
                verifies_partitions: bool("transaction.partition.verification.enable"),
                state_partitions: (int("transaction.state.log.num.partitions") as i32).min(10_000),
                state_replication: long("transaction.state.log.replication.factor") as i16,
                state_min_isr: long("transaction.state.log.min.isr").min(i16::MAX.into()) as i16,
                state_segment_bytes: (int("transaction.state.log.segment.bytes") as i32).max(1 << 20),
            },
            security,
            given,
            unknown,
            host_name: host_name.to_owned(),
        };
        topic::parse(&BTreeMap::new(), &settings)?;
        let switch = settings.given.get(SYSTEM_ENABLE).and_then(|list| list.first());
        settings.tiering.check_switch(switch.map(|given| given.value.as_str()))?;
        roles::check_maintenance(&settings)?;
        if settings.peers.is_some() {
            interbroker_security::check(&settings, &settings.security)?;
        }
        Ok(settings)
    }
}
