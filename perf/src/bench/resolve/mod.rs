//! Builds a plan from load options. The order of precedence is flags, client properties, workload file, defaults.
//! Each value is recorded with its origin for the report.

mod clients;
mod faults;
mod groups;

use std::fmt::Display;
use std::path::PathBuf;
use std::time::Duration;

use base::record::Codec;
use client::connection_config::ConnectionConfig;
use load::plan::{
    Acks, Arrivals, FetchLimits, Membership, Mode, Pace, Payload, Plan, ProducerLimits, QueueSettings, Stage,
    TopicDurability,
};
use load::schedule;
use load::warm::WarmRule;
use report::run::data::{self, LoadSettings, Origin, Setting};
use text::quantity::{Bytes, CodecArg, DurationArg, Fraction, SettingArg, SizeRange};

use self::clients::{batch_bytes, fetch_limits, idempotence, producer_limits};
pub(crate) use self::faults::has_timed_faults;
use super::faults::FaultSchedule;
use super::load_options::{GroupProtocolArg, LoadOptions};
use super::slo::Slo;
use super::topic_profile::{self, TopicProfileArg};
use crate::quantity::{AcksArg, RatePlan, ThreadsArg, TransactionSizeArg};

/// Default rate in records per second, low enough for any disk.
const RATE_DEFAULT: f64 = 20_000.0;

/// Preload size for hot fetches, small enough to fit in a broker's memory.
const PRELOAD_HOT: u64 = 16 << 20;

/// Preload size for cold fetches, larger than a broker's memory.
const PRELOAD_COLD: u64 = 8 << 30;

/// Default window length for an adaptive warm-up.
const WARM_WINDOW: Duration = Duration::from_secs(5);

/// Default maximum duration of an adaptive warm-up.
const WARM_MAX: Duration = Duration::from_secs(120);

/// How long to wait for outstanding responses. This matches Kafka's default `request.timeout.ms`.
const RESPONSE_WAIT_MAX: Duration = Duration::from_secs(30);

/// Kafka's default `auto.commit.interval.ms`.
const COMMIT_INTERVAL: Duration = Duration::from_secs(5);

/// Kafka's default `max.poll.records`.
const MAX_POLL_RECORDS: usize = 500;

/// Default replication factor with several brokers.
const REPLICAS: i16 = 3;

/// A benchmark's effective configuration, resolved from flags, the workload file and defaults.
#[derive(Clone, Debug)]
pub struct ResolvedLoad {
    /// The resolved load plan.
    pub plan: Plan,
    /// `--threads auto`: the session replaces `plan.threads` once it knows the free CPUs.
    pub threads_auto: bool,
    /// Number of local brokers to start.
    pub nodes: usize,
    /// The faults and commands of the measurement.
    pub faults: FaultSchedule,
    /// Name of the workload.
    pub name: String,
    /// How a captured workload differs from its source.
    pub approximations: Vec<String>,
    /// The file that supplies record values. It still has to be loaded into the plan.
    pub payload_file: Option<PathBuf>,
    /// An earlier report whose measurement serves as the reference for the first warm-up window. It still has to be
    /// loaded into the plan.
    pub warm_like: Option<PathBuf>,
    /// Service level objectives from flags and the workload. A flag overrides the workload's limit on the same
    /// metric.
    pub slos: Vec<Slo>,
    /// The effective value of every option.
    pub settings: Vec<Setting>,
}

impl ResolvedLoad {
    /// Returns whether records are replicated across several local brokers.
    pub(super) fn replicates(&self) -> bool {
        self.nodes > 1 && self.plan.replication != 1
    }

    /// Returns the maximum number of copies of the data on disk. The previous run's data may still exist when the
    /// next run starts, and a bucket may be on the same disk.
    pub(super) fn copies(&self) -> u64 {
        let in_logs = if self.replicates() { u64::from(self.plan.replication.unsigned_abs()) + 1 } else { 1 };
        in_logs + u64::from(self.plan.preload_remote)
    }
}

struct OptionResolver<'a> {
    flags: &'a LoadOptions,
    file: &'a LoadOptions,
    settings: Vec<Setting>,
}

impl OptionResolver<'_> {
    fn pick<T: Clone + Display>(
        &mut self,
        name: &str,
        of: impl Fn(&LoadOptions) -> &Option<T>,
        default: impl FnOnce() -> T,
    ) -> T {
        self.maybe(name, of).unwrap_or_else(|| {
            let value = default();
            self.note(name, &value, Origin::Default);
            value
        })
    }

    fn maybe<T: Clone + Display>(
        &mut self,
        name: &str,
        of: impl Fn(&LoadOptions) -> &Option<T>,
    ) -> Option<T> {
        let (value, origin) = self.given(of)?;
        self.note(name, &value, origin);
        Some(value)
    }

    /// The value with the highest precedence, without recording it.
    fn given<T: Clone>(&self, of: impl Fn(&LoadOptions) -> &Option<T>) -> Option<(T, Origin)> {
        let layers = [
            (Some(self.flags), Origin::Flag),
            (self.file.properties.as_deref(), Origin::File),
            (Some(self.file), Origin::Workload),
        ];
        layers.into_iter().find_map(|(options, origin)| Some((of(options?).clone()?, origin)))
    }

    fn note(&mut self, name: &str, value: &impl Display, origin: Origin) {
        self.settings.push(Setting { name: format!("load.{name}"), value: value.to_string(), origin });
    }
}

/// Resolves the options of a run. `topic` is the default topic name.
#[must_use]
pub fn resolve_load(flags: &LoadOptions, file: &LoadOptions, topic: String) -> ResolvedLoad {
    let mut p = OptionResolver { flags, file, settings: Vec::new() };
    let nodes = p.maybe("nodes", |k| &k.nodes).unwrap_or(1);
    let faults = faults::schedule(&mut p, nodes);
    // Only record the setting for the report. `BenchSession` sets up TLS itself.
    p.maybe("tls", |k| &k.tls);
    let mut plan = base_plan(&mut p, topic, &faults);
    plan.idempotence = idempotence(&mut p, &plan, nodes > 1 || faults.has_built_in());
    if plan.mode != Mode::Produce && plan.queue.is_none() {
        plan.fetch_sessions = p.maybe("fetch-sessions", |k| &k.fetch_sessions).unwrap_or(false);
    }
    if !plan.existing_topic {
        plan.topic_configs = topic_configs(&mut p);
        plan.partitions = p.pick("partitions", |k| &k.partitions, || 6);
        let replicas = if nodes > 1 { REPLICAS } else { -1 };
        plan.replication = p.pick("replication-factor", |k| &k.replication_factor, || replicas);
    }
    topic_profile::apply(&topic_profiles(&mut p), &mut plan);
    plan.limits = producer_limits(&mut p, &plan);
    plan.fetch = fetch_limits(&mut p, &plan);
    groups::apply(&mut p, &mut plan);
    note_distinct_values(&mut p, &plan);
    (plan.pace, plan.stages) = pace(&mut p, plan.record_bytes_mean(), plan.duration);
    let threads = p.maybe("threads", |k| &k.threads);
    if let Some(ThreadsArg::Count(count)) = threads {
        plan.threads = count;
    }
    if let Some(revision) = file.omb_revision {
        p.note("omb-revision", &revision, Origin::Derived);
    }
    ResolvedLoad {
        plan,
        approximations: file.approximations.clone(),
        threads_auto: threads == Some(ThreadsArg::Auto),
        nodes,
        faults,
        name: flags
            .name
            .as_deref()
            .or(file.name.as_deref())
            .unwrap_or(report::identity::DEFAULT_WORKLOAD)
            .to_string(),
        slos: slos(&mut p),
        payload_file: p.maybe("payload-file", |k| &k.payload_file).map(PathBuf::from),
        warm_like: p.maybe("warmup-like", |k| &k.warmup_like).map(PathBuf::from),
        settings: p.settings,
    }
}

/// The plan without its rate, idempotence, topic layout and threads.
fn base_plan(p: &mut OptionResolver<'_>, topic: String, faults: &FaultSchedule) -> Plan {
    let mode = p.pick("mode", |k| &k.mode, || Mode::Both);
    let sizes = p.pick("record-size", |k| &k.record_size, || SizeRange { min: 1024, max: 1024 }.into());
    let codec = p.pick("compression", |k| &k.compression, || CodecArg(Codec::None)).0;
    Plan {
        brokers: Vec::new(),
        access: ConnectionConfig::default(),
        topic: p.pick("topic", |k| &k.topic, || topic),
        topics: p.maybe("topics", |k| &k.topics).unwrap_or(1),
        existing_topic: p.maybe("existing-topic", |k| &k.existing_topic).unwrap_or(false),
        topic_configs: Vec::new(),
        partitions: 1,
        profiles: None,
        replication: -1,
        mode,
        pace: Pace::Closed,
        stages: Vec::new(),
        batch_records: p.maybe("batch-records", |k| &k.batch_records).unwrap_or(1),
        depth: p.pick("depth", |k| &k.depth, || 5),
        sizes: sizes.bounds(),
        size_weights: sizes.weights(),
        payload: payload(p, codec),
        payload_pool: p.maybe("payload-pool", |k| &k.payload_pool),
        keys: faults::keys(p, faults),
        key_spread: p.maybe("key-spread", |k| &k.key_spread).unwrap_or_default(),
        batch_bytes: batch_bytes(p),
        linger: p.pick("linger", |k| &k.linger, || DurationArg(Duration::ZERO)).0,
        request_bytes: p.maybe("request-size", |k| &k.request_size).map(|bytes| bytes.0 as usize),
        limits: ProducerLimits::default(),
        producers: p.pick("producers", |k| &k.producers, || 4),
        consumers: match mode {
            Mode::Produce => 0,
            _ => p.pick("consumers", |k| &k.consumers, || 2),
        },
        groups: p.maybe("groups", |k| &k.groups).unwrap_or(1),
        named_groups: Vec::new(),
        membership: membership(p, mode),
        queue: queue(p, mode),
        start_at: p.maybe("start-at", |k| &k.start_at).unwrap_or_default(),
        catch_up: p.maybe("catch-up", |k| &k.catch_up).unwrap_or(0),
        catch_up_after: p.maybe("catch-up-after", |k| &k.catch_up_after).map_or(Duration::ZERO, |t| t.0),
        catch_up_once: p.maybe("catch-up-once", |k| &k.catch_up_once).unwrap_or(false),
        acks: p.pick("acks", |k| &k.acks, || AcksArg(Acks::All)).0,
        codec,
        idempotence: false,
        warm_up: p.pick("warmup", |k| &k.warmup, || DurationArg(Duration::from_secs(5))).0,
        warm_rule: warm_rule(p),
        transaction: p.maybe("transactional", |k| &k.transactional).map(|size| size.0),
        duration: faults::duration(p, faults),
        interval: Duration::from_secs(1),
        bytes_max: p.maybe("bytes", |k| &k.bytes).map_or(u64::MAX, |bytes| bytes.0),
        preload_bytes: preload_bytes(p, mode),
        preload_remote: p.maybe("preload-remote", |k| &k.preload_remote).unwrap_or(false),
        fetch: FetchLimits::JAVA,
        fetch_sessions: false,
        rtt: p.maybe("rtt", |k| &k.rtt).map_or(Duration::ZERO, |rtt| rtt.0),
        answers_max: RESPONSE_WAIT_MAX,
        read_back: true,
        seed: p.pick("seed", |k| &k.seed, || 1),
        threads: 1,
        cpus: Vec::new(),
        worker: None,
    }
}

fn preload_bytes(p: &mut OptionResolver<'_>, mode: Mode) -> u64 {
    match mode {
        Mode::FetchHot => p.pick("preload", |k| &k.preload, || Bytes(PRELOAD_HOT)).0,
        Mode::FetchCold => p.pick("preload", |k| &k.preload, || Bytes(PRELOAD_COLD)).0,
        Mode::Both | Mode::Produce => p.maybe("preload", |k| &k.preload).map_or(0, |bytes| bytes.0),
    }
}

fn warm_rule(p: &mut OptionResolver<'_>) -> Option<WarmRule> {
    let tolerance = p.maybe("warmup-tolerance", |k| &k.warmup_tolerance);
    tolerance.map(|tolerance| WarmRule {
        tolerance,
        window: p.pick("warmup-window", |k| &k.warmup_window, || DurationArg(WARM_WINDOW)).0,
        max: p.pick("warmup-max", |k| &k.warmup_max, || DurationArg(WARM_MAX)).0,
        before: None,
    })
}

fn membership(p: &mut OptionResolver<'_>, mode: Mode) -> Option<Membership> {
    // Ignore the workload's group protocol in the other modes, so that such a workload can still run with `--mode
    // produce`.
    if mode != Mode::Both && p.flags.group_protocol.is_none() {
        return None;
    }
    Some(Membership {
        protocol: p.maybe("group-protocol", |k| &k.group_protocol)?.protocol()?,
        commit_interval: p.pick("commit-interval", |k| &k.commit_interval, || DurationArg(COMMIT_INTERVAL)).0,
        per_topic: p.maybe("group-per-topic", |k| &k.group_per_topic).unwrap_or(false),
    })
}

fn queue(p: &mut OptionResolver<'_>, mode: Mode) -> Option<QueueSettings> {
    let protocol = p.flags.group_protocol.or(p.file.group_protocol.filter(|_| mode == Mode::Both));
    (protocol == Some(GroupProtocolArg::Share)).then(|| QueueSettings {
        processing_time: p.pick("processing-time", |k| &k.processing_time, || DurationArg(Duration::ZERO)).0,
        max_poll_records: p.pick("max-poll-records", |k| &k.max_poll_records, || MAX_POLL_RECORDS),
        release_fraction: p
            .maybe("release-fraction", |k| &k.release_fraction)
            .map_or(0.0, |fraction| fraction.0),
    })
}

/// Resolves the pacing. A rate selects an open loop, a depth without a rate selects a closed loop, and otherwise the
/// default rate applies. A rate or depth flag overrides any rate in the workload.
fn pace(p: &mut OptionResolver<'_>, record_bytes: f64, window: Duration) -> (Pace, Vec<Stage>) {
    let (flags, file) = (p.flags, p.file);
    let nothing = LoadOptions::default();
    let (source, origin) = match () {
        () if flags.is_paced() => (flags, Origin::Flag),
        () if flags.depth.is_some() => (&nothing, Origin::Default),
        () => (file, Origin::Workload),
    };
    let mut stages = Vec::new();
    let records_per_s = if let Some(mb) = source.mb_rate {
        p.note("mb-rate", &mb, origin);
        mb * 1e6 / record_bytes
    } else if let Some(rate) = source.rate {
        p.note("rate", &rate, origin);
        rate
    } else if let Some(plan) = &source.rate_plan {
        p.note("rate-plan", plan, origin);
        stages.clone_from(&plan.0);
        schedule::mean_rate(&stages, window)
    } else if let Some(share) = source.rate_of_max {
        p.note("rate-of-max", &share, origin);
        let arrivals = p.pick("arrivals", |k| &k.arrivals, || Arrivals::Poisson);
        return (Pace::OfMax { share: share.0, arrivals }, stages);
    } else if flags.depth.or(file.depth).is_some() {
        0.0
    } else {
        p.note("rate", &RATE_DEFAULT, Origin::Default);
        RATE_DEFAULT
    };
    if records_per_s == 0.0 {
        return (Pace::Closed, stages);
    }
    let arrivals = p.pick("arrivals", |k| &k.arrivals, || Arrivals::Poisson);
    (Pace::Open { records_per_s, arrivals }, stages)
}

/// Resolves the topic settings. A flag overrides the workload's setting of the same name.
fn topic_configs(p: &mut OptionResolver<'_>) -> Vec<(String, String)> {
    let (flags, file) = (p.flags, p.file);
    let mut configs = Vec::new();
    let replaced = |pair: &SettingArg| flags.topic_config.iter().any(|flag| flag.name == pair.name);
    for pair in file.topic_config.iter().filter(|pair| !replaced(pair)) {
        p.note("topic-config", pair, Origin::Workload);
        configs.push((pair.name.clone(), pair.value.clone()));
    }
    for pair in &flags.topic_config {
        p.note("topic-config", pair, Origin::Flag);
        configs.push((pair.name.clone(), pair.value.clone()));
    }
    // Record only one of `--promise` and `--relaxed`, because a command line cannot have both.
    let relaxed = if flags.promise.is_some() { None } else { p.maybe("relaxed", |k| &k.relaxed) };
    let messages =
        relaxed.or_else(|| p.maybe("promise", |k| &k.promise).map(TopicDurability::flush_messages));
    if let Some(messages) = messages {
        configs.retain(|(name, _)| name != "flush.messages");
        configs.push(("flush.messages".to_string(), messages.to_string()));
    }
    configs
}

/// Resolves the topic profiles. Profiles given as flags replace all of the workload's.
fn topic_profiles(p: &mut OptionResolver<'_>) -> Vec<TopicProfileArg> {
    let (profiles, origin) = match &p.flags.topic_profile[..] {
        [] => {
            let overrides = || p.file.properties.as_deref().into_iter().chain([p.flags]);
            let reduced = |arg: &TopicProfileArg| overrides().fold(arg.clone(), TopicProfileArg::without);
            (p.file.topic_profile.iter().map(reduced).collect(), Origin::Workload)
        }
        given => (given.to_vec(), Origin::Flag),
    };
    for profile in &profiles {
        p.note("topic-profile", profile, origin);
    }
    profiles
}

/// Resolves the service level objectives. A flag overrides the workload's limit on the same metric.
fn slos(p: &mut OptionResolver<'_>) -> Vec<Slo> {
    let (flags, file) = (p.flags, p.file);
    let replaced = |slo: &&Slo| flags.slo.iter().any(|flag| flag.key() == slo.key());
    let kept: Vec<Slo> = file.slo.iter().filter(|slo| !replaced(slo)).cloned().collect();
    kept.iter().for_each(|slo| p.note("slo", slo, Origin::Workload));
    flags.slo.iter().for_each(|slo| p.note("slo", slo, Origin::Flag));
    kept.into_iter().chain(flags.slo.iter().cloned()).collect()
}

fn payload(p: &mut OptionResolver<'_>, codec: Codec) -> Payload {
    let has_file = p.flags.payload_file.is_some() || p.file.payload_file.is_some();
    let share =
        if has_file { None } else { p.maybe("random-share", |k| &k.random_share).map(|share| share.0) };
    // Fully random values would measure only a codec's worst case.
    Payload::Random { share: share.unwrap_or(if codec == Codec::None { 1.0 } else { 0.5 }) }
}

/// Records that values do not repeat, so that a comparison can tell this run from one in which they did.
fn note_distinct_values(p: &mut OptionResolver<'_>, plan: &Plan) {
    let Some(share) = plan.distinct_share().filter(|_| p.given(|k| &k.payload_file).is_none()) else {
        return;
    };

    p.note("values", &"distinct", Origin::Derived);
    if p.given(|k| &k.random_share).is_none() {
        p.note("random-share", &Fraction(share), Origin::Derived);
    }
}

/// The plan as the report's `load` section.
#[must_use]
pub fn load_settings(plan: &Plan) -> LoadSettings {
    LoadSettings {
        arrivals: match plan.pace {
            Pace::Open { records_per_s, arrivals: Arrivals::Fixed } => {
                data::Arrivals::Fixed { records_per_s }
            }
            Pace::Open { records_per_s, arrivals: Arrivals::Poisson } => {
                data::Arrivals::Poisson { records_per_s }
            }
            // `OfMax` is reported as a closed loop until the maximum rate has been measured.
            Pace::OfMax { .. } | Pace::Closed => data::Arrivals::Closed { depth: plan.depth as u32 },
        },
        rate_plan: (!plan.stages.is_empty()).then(|| RatePlan(plan.stages.clone()).to_string()),
        batch_records: plan.batch_records,
        max_records_per_s: None,
        keys: plan.keys,
        record_bytes: plan.value_bytes_mean() as u64,
        batch_bytes: plan
            .profiles
            .as_ref()
            .filter(|_| plan.pace != Pace::Closed)
            .and_then(|profiles| profiles.batch_bytes_mean())
            .map_or(plan.batch_bytes as u64, |mean| mean as u64),
        linger_ms: plan.linger.as_secs_f64() * 1e3,
        rtt_ms: plan.rtt.as_secs_f64() * 1e3,
        topics: plan.topics as u32,
        partitions: plan.partitions as u32,
        total_partitions: plan.profiles.as_ref().map(|_| plan.total_partitions() as u32),
        producers: plan.producers as u32,
        consumers: plan.consumers as u32,
        groups: plan.groups as u32,
        acks: plan.acks,
        compression: topic_profile::codec_names(plan),
        idempotence: plan.idempotence,
        transaction: plan.transaction.map(|size| TransactionSizeArg(size).to_string()),
        security: (!plan.access.is_plain()).then(|| plan.access.protocol().to_string()),
        seed: plan.seed,
    }
}

#[cfg(test)]
mod tests {
    use load::plan::Sizes;

    use super::*;

    fn load_options(toml: &str) -> LoadOptions {
        crate::bench::workload::parse(toml).expect("a workload")
    }

    #[test]
    fn default_load_is_an_open_loop_at_a_moderate_rate() {
        let resolved_load = resolve_load(&LoadOptions::default(), &LoadOptions::default(), "t".to_string());
        let plan = &resolved_load.plan;
        assert_eq!(plan.check(), Ok(()));
        assert_eq!(plan.pace, Pace::Open { records_per_s: 20_000.0, arrivals: Arrivals::Poisson });
        assert_eq!((plan.mode, plan.duration.as_secs(), plan.warm_up.as_secs()), (Mode::Both, 30, 5));
        assert_eq!(plan.acks, Acks::All);
        assert_eq!((plan.bytes_max, plan.threads, plan.topics), (u64::MAX, 1, 1));
        assert_eq!((plan.membership, plan.request_bytes, plan.idempotence), (None, None, false));
        assert!(resolved_load.settings.iter().all(|s| matches!(s.origin, Origin::Default | Origin::Derived)));
    }

    #[test]
    fn flags_override_the_workload_which_overrides_defaults() {
        let file =
            load_options("name = 'x'\nrate = 500\npartitions = 16\nacks = 1\nrecord-size = '100..200'");
        let flags = load_options("partitions = 3");
        let resolved_load = resolve_load(&flags, &file, "t".to_string());
        assert_eq!(
            (resolved_load.plan.partitions, resolved_load.plan.acks, resolved_load.name.as_str()),
            (3, Acks::Leader, "x")
        );
        assert_eq!(resolved_load.plan.sizes, Sizes { min: 100, max: 200 });
        let origin = |name: &str| resolved_load.settings.iter().find(|s| s.name == name).map(|s| s.origin);
        assert_eq!(origin("load.partitions"), Some(Origin::Flag));
        assert_eq!(origin("load.rate"), Some(Origin::Workload));
        assert_eq!(origin("load.seed"), Some(Origin::Default));
    }

    #[test]
    fn a_depth_without_a_rate_is_a_closed_loop() {
        let pace = |flags: &str, file: &str| {
            resolve_load(&load_options(flags), &load_options(file), String::new()).plan.pace
        };
        assert_eq!(pace("depth = 8", ""), Pace::Closed);
        assert_eq!(pace("depth = 8", "rate = 100"), Pace::Closed);
        assert_eq!(pace("rate = 0", ""), Pace::Closed);
        assert!(matches!(pace("rate = 9", "depth = 8"), Pace::Open { records_per_s: 9.0, .. }));
        let by_volume = pace("mb-rate = 1.024\nrecord-size = 1024", "rate = 5");
        assert!(matches!(by_volume, Pace::Open { records_per_s: 1_000.0, .. }), "{by_volume:?}");
    }

    #[test]
    fn rate_plan_uses_its_mean_rate_and_rate_of_max_is_resolved_later() {
        let resolved_load = resolve_load(
            &load_options("rate-plan = '1000 for 10s, 4000 for 10s'\nduration = 20"),
            &load_options("rate = 5"),
            String::new(),
        );
        assert!(
            matches!(resolved_load.plan.pace, Pace::Open { records_per_s: 2_500.0, .. }),
            "{:?}",
            resolved_load.plan.pace
        );
        assert_eq!((resolved_load.plan.stages.len(), resolved_load.plan.check()), (2, Ok(())));
        let share = resolve_load(
            &LoadOptions::default(),
            &load_options("rate-of-max = '50%'\ndepth = 4"),
            String::new(),
        )
        .plan;
        assert_eq!((share.pace, share.depth), (Pace::OfMax { share: 0.5, arrivals: Arrivals::Poisson }, 4));
    }

    #[test]
    fn topic_config_flags_override_the_workload_by_name() {
        let file = load_options(
            "relaxed = 7\n[topic-config]\n'flush.messages' = 1\n'segment.bytes' = 5\n'flush.ms' = 3",
        );
        let flags = LoadOptions {
            topic_config: vec!["segment.bytes=9".parse().expect("a pair")],
            ..LoadOptions::default()
        };
        let plan = resolve_load(&flags, &file, String::new()).plan;
        let text: Vec<String> = plan.topic_configs.iter().map(|(n, v)| format!("{n}={v}")).collect();
        assert_eq!(text, ["flush.ms=3", "segment.bytes=9", "flush.messages=7"]);
    }

    #[test]
    fn the_promise_option_sets_flush_messages_and_flags_override_the_workload() {
        let messages = |flags: &str, file: &str| {
            let mut configs =
                resolve_load(&load_options(flags), &load_options(file), String::new()).plan.topic_configs;
            configs.retain(|(name, _)| name == "flush.messages");
            configs.pop().map(|(_, value)| value)
        };
        assert_eq!(messages("", ""), None, "the broker's own");
        assert_eq!(messages("promise = 'durable'", "relaxed = 7").as_deref(), Some("1"));
        assert_eq!(messages("", "promise = 'relaxed'"), Some(i64::MAX.to_string()));
        assert_eq!(messages("relaxed = 7", "promise = 'durable'").as_deref(), Some("7"));
    }

    #[test]
    fn a_rate_in_megabytes_uses_the_weighted_mean_record_size() {
        let plan = resolve_load(
            &load_options("mb-rate = 1\nrecord-size = '100:9,1100:1'"),
            &load_options(""),
            String::new(),
        )
        .plan;
        assert!(matches!(plan.pace, Pace::Open { records_per_s: 5_000.0, .. }), "{:?}", plan.pace);
        assert_eq!(load_settings(&plan).record_bytes, 200);
    }

    #[test]
    fn only_compressed_random_values_are_distinct() {
        for (file, expected) in [
            ("", false),
            ("compression = 'lz4'", true),
            ("compression = 'lz4'\npayload-pool = 1", false),
            ("compression = 'lz4'\npayload-file = 'f'", false),
            ("[[topic-profile]]\ncompression = 'lz4'", true),
            ("[topic-config]\n'compression.type' = 'zstd'", true),
        ] {
            let settings = resolve_load(&load_options(""), &load_options(file), String::new()).settings;
            assert_eq!(settings.iter().any(|s| s.name == "load.values"), expected, "{file}");
        }
    }

    #[test]
    fn fetch_limits_must_fit_a_fetch_request() {
        for file in ["fetch-max-bytes = '2GiB'", "fetch-max-wait = '500us'", "fetch-max-wait = '6m'"] {
            assert!(
                resolve_load(&load_options(""), &load_options(file), String::new()).plan.check().is_err(),
                "{file}"
            );
        }
    }
}
