//! Determines whether runs are comparable, and how their settings differ.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::host::machine::client_hardware_id;
use crate::run::data::{BrokerFacts, BufferMode, DurabilityMode, Origin, Verdict};
use crate::upgrade::{self, BUFFER_MEMORY, OMB_REVISION, OMB_WARNING, PARTITIONER_WARNING};
use crate::{Run, RunReport};

/// Settings that change with every run and are ignored in comparisons.
const NEW_EACH_RUN: [&str; 4] = ["load.topic", "load.brokers", "listeners", "bench.out"];
/// Maximum number of distinct values to list per setting.
const VALUES_SHOWN_MAX: usize = 4;

/// Settings that affect the load but are not in `report.load`, each with the value to assume if a report lacks it.
const LOAD_SETTINGS: [(&str, &str); 8] = [
    ("group-protocol", "none"),
    ("commit-interval", "none"),
    ("processing-time", "none"),
    ("max-poll-records", "none"),
    ("release-fraction", "0%"),
    ("request-size", "none"),
    ("group-per-topic", "false"),
    ("catch-up-once", "false"),
];

const FETCH_SETTINGS: [&str; 5] =
    ["fetch-sessions", "fetch-max-bytes", "max-partition-fetch-bytes", "fetch-min-bytes", "fetch-max-wait"];

const SESSIONS_DENIED_WARNING: &str = "in only some runs, most fetches were full because the brokers granted too few \
    fetch sessions; check max.incremental.fetch.session.cache.slots";

/// A report has this load field only with topic profiles.
const TOTAL_PARTITIONS: &str = "total_partitions";

/// The ways in which runs are not comparable, as phrases.
#[derive(Debug, Default)]
pub struct Mismatches {
    /// Mismatches that prevent a verdict unless it is forced.
    pub blocking: Vec<String>,
    /// Mismatches that only cause a warning.
    pub tolerated: Vec<String>,
}

impl Mismatches {
    fn add(&mut self, tolerated: bool, phrase: Option<String>) {
        let list = if tolerated { &mut self.tolerated } else { &mut self.blocking };
        list.extend(phrase);
    }
}

/// Finds the differences that keep runs from being comparable. A difference that a Ringlog upgrade can cause between
/// two runs of the same command is only a warning, so that saved baselines stay usable.
pub fn mismatches(runs: &[&Run]) -> Mismatches {
    let reports = || runs.iter().map(|run| &run.document);
    let mut found = Mismatches::default();
    let hosts_differ = differing(reports().map(|report| client_hardware_id(&report.machine))).is_some();
    let compared = reports().filter(|report| hosts_differ || uses_local_disk(report));
    let machines = differing(compared.map(|report| report.machine.hardware_id.clone()));
    found.add(false, machines.map(|ids| format!("the machines differ (hardware id {ids})")));
    let workloads = differing(reports().map(|report| report.workload.clone()));
    let across_correction = reports().filter(|report| report.setting(OMB_REVISION).is_some()).any(|new| {
        reports()
            .any(|old| old.workload == new.workload && old.setting(OMB_REVISION) != new.setting(OMB_REVISION))
    });
    found.add(true, across_correction.then(|| OMB_WARNING.to_string()));
    found.add(false, workloads.map(|names| format!("the workloads differ ({names})")));
    let remote = |report: &RunReport| {
        report.remote.is_some() || matches!(report.durability.mode, DurabilityMode::Unknown { .. })
    };
    found.add(reports().all(remote), unlike_durability(runs));

    let default_idempotence = reports().all(|report| {
        report
            .settings
            .iter()
            .any(|setting| setting.name == "load.idempotence" && setting.origin == Origin::Default)
    });
    for (name, values) in differing_fields(&reports().map(load_fields).collect::<Vec<_>>()) {
        // Without topic profiles, the total partition count differs only if the topic or partition count does, and
        // that is already reported.
        if name == TOTAL_PARTITIONS && reports().all(|report| report.load.total_partitions.is_none()) {
            continue;
        }
        let tolerated = across_correction || (name == "idempotence" && default_idempotence);
        found.add(tolerated, Some(format!("the load differs in {name} ({values})")));
    }
    for (name, values) in differing_fields(&reports().map(client_fields).collect::<Vec<_>>()) {
        found.add(true, Some(format!("the load differs in {name} ({values})")));
    }
    for (name, values) in differing_fields(&reports().map(setup_fields).collect::<Vec<_>>()) {
        found.add(true, Some(format!("the setup differs in {name} ({values})")));
    }
    let counts = reports().filter_map(|report| report.fetch_sessions);
    let denied: BTreeSet<_> = counts.map(|counts| counts.full_fetches > counts.incremental_fetches).collect();
    found.add(true, (denied.len() > 1).then(|| SESSIONS_DENIED_WARNING.to_string()));
    let affected = reports().filter(|report| depends_on_partitioner(report));
    let buffered: BTreeSet<_> = affected.map(|report| report.setting(BUFFER_MEMORY).is_some()).collect();
    found.add(true, (buffered.len() > 1).then(|| PARTITIONER_WARNING.to_string()));
    found
}

/// Whether the run sent records without keys to several brokers in an open loop.
fn depends_on_partitioner(report: &RunReport) -> bool {
    report.load.keys == 0
        && report.load.arrivals.records_per_s().is_some()
        && !report.setting("load.mode").is_some_and(|mode| mode.starts_with("fetch"))
        && cluster_size(report).is_some_and(|brokers| brokers > 1)
}

fn cluster_size(report: &RunReport) -> Option<i64> {
    let remote = report.remote.as_ref().map(|_| report.brokers.len() as i64);
    remote.or(report.cluster.as_ref().map(|cluster| cluster.brokers.into()))
}

/// Whether the disk in the report's `machine` is the broker's.
fn uses_local_disk(report: &RunReport) -> bool {
    report.remote.is_none() || report.broker.pid.is_some()
}

/// Returns a description of the mismatch if these runs differ in their durability guarantees.
pub fn unlike_durability(runs: &[&Run]) -> Option<String> {
    let labels = distinct(runs.iter().map(|run| run.document.durability.displayed().to_string()));
    (labels.len() > 1).then(|| format!("the durability modes differ ({})", labels.join(" | ")))
}

/// Returns the properties that runs of a workload must share to form one trend. The broker's version and settings may
/// vary, because a trend exists to show their effect.
pub(crate) fn series_key(report: &RunReport) -> BTreeMap<String, String> {
    let mut key = load_fields(report);
    key.extend(client_fields(report));
    key.extend(setup_fields(report));
    let product = report.broker.name.split_whitespace().next().unwrap_or_default();
    let machine = &report.machine;
    let machine =
        if uses_local_disk(report) { machine.hardware_id.clone() } else { client_hardware_id(machine) };
    let fields = [
        ("machine", machine.as_str()),
        ("durability", report.durability.displayed()),
        ("broker", product),
        ("target", if report.remote.is_some() { &report.broker.address } else { "local" }),
        ("mode", report.setting("load.mode").unwrap_or_default()),
        ("omb-revision", report.setting(OMB_REVISION).unwrap_or("none")),
    ];
    key.extend(fields.map(|(name, value)| (name.to_string(), value.to_string())));
    key
}

/// Returns the faults and the sizes of the load generator and the cluster by name, omitting sizes that the report lacks.
pub(crate) fn setup_fields(report: &RunReport) -> BTreeMap<String, String> {
    let (local, remote) = (report.cluster.as_ref(), report.remote.as_ref());
    let replicas = remote
        .and_then(|cluster| cluster.topic.replication_factor)
        .or(local.map(|cluster| cluster.replicas.into()));
    let single_broker = report.broker.pid.map(|_| 1);
    let steps = report.faults.iter().flat_map(|faults| &faults.commands);
    let counts = [
        ("generator threads", Some(report.generator.threads.len().max(1) as i64)),
        ("--at commands", Some(steps.filter(|step| step.action.is_none()).count() as i64)),
        ("workers", Some(report.generator.workers.len().max(1) as i64)),
        ("brokers", cluster_size(report).or(single_broker)),
        ("replication factor", replicas.or(single_broker)),
        ("min.insync.replicas", remote.and_then(|cluster| cluster.topic.min_insync_replicas)),
    ];
    let mut fields: BTreeMap<_, _> =
        counts.iter().filter_map(|(name, count)| Some((name.to_string(), (*count)?.to_string()))).collect();

    fields.insert("faults".to_string(), fault_schedule(report));

    // Only a Ringlog broker has an I/O backend, and that is io_uring unless the report names epoll.
    if report.broker.buffers != BufferMode::Unknown
        || report.brokers.iter().any(|broker| broker.machine.is_some())
    {
        let uses_epoll = report.broker.uses_epoll()
            || report.brokers.iter().any(|broker| broker.io_backend.as_deref() == Some(BrokerFacts::EPOLL));
        fields.insert("I/O backend".to_string(), if uses_epoll { "epoll" } else { "io_uring" }.to_string());
    }
    // The hardware of local brokers is the report's own `machine`.
    let machines = report.brokers.iter().filter(|_| remote.is_some()).flat_map(|broker| &broker.machine);
    let hardware = distinct(machines.map(|machine| machine.hardware_id.clone()));
    fields.extend((!hardware.is_empty()).then(|| ("broker hardware".to_string(), hardware.join("+"))));
    fields
}

/// Returns the value of `--fault`, or only the kinds of fault if the report lacks that setting.
fn fault_schedule(report: &RunReport) -> String {
    if let Some(schedule) = report.setting("load.fault") {
        return schedule.to_string();
    }

    let steps = report.faults.iter().flat_map(|faults| &faults.commands);
    let kinds: Vec<&str> = steps.filter_map(|step| Some(step.action?.name())).collect();
    if kinds.is_empty() { "none".to_string() } else { kinds.join(",") }
}

/// The distinct values as a list, if there are several.
fn differing(values: impl Iterator<Item = String>) -> Option<String> {
    let values = distinct(values);
    (values.len() > 1).then(|| values.join(", "))
}

/// The fields that differ among the runs that have them, with their values.
fn differing_fields(runs: &[BTreeMap<String, String>]) -> Vec<(&str, String)> {
    let names: BTreeSet<&str> = runs.iter().flat_map(BTreeMap::keys).map(String::as_str).collect();
    let values = |name| Some((name, differing(runs.iter().filter_map(|fields| fields.get(name).cloned()))?));
    names.into_iter().filter_map(values).collect()
}

/// Returns the load's settings by name, for comparing loads. Loads count as equal if only their seeds differ, or if
/// each ran at the same fraction of its own measured maximum rate.
fn load_fields(report: &RunReport) -> BTreeMap<String, String> {
    let setting = |(name, absent): (&str, &str)| {
        (name.to_string(), report.setting(&format!("load.{name}")).unwrap_or(absent).to_string())
    };
    let mut out = BTreeMap::from(LOAD_SETTINGS.map(setting));
    // Compare topic profiles by checksum, because a workload can have a thousand of them.
    let profiles = report.settings.iter().filter(|setting| setting.name == "load.topic-profile");
    let checksum = profiles
        .fold(None, |crc, setting| Some(crc32c::crc32c_append(crc.unwrap_or(0), setting.value.as_bytes())));
    out.insert(
        "topic profiles".to_string(),
        checksum.map_or("none".to_string(), |crc| format!("checksum {crc:08x}")),
    );
    let groups = report.settings.iter().filter(|setting| setting.name == "load.group");
    let groups = groups.map(|setting| format!("[{}]", setting.value)).reduce(|a, b| format!("{a} {b}"));
    out.insert("named groups".to_string(), groups.unwrap_or_else(|| "none".to_string()));
    // Also compare the weighted record sizes, because `record_bytes` is only their mean.
    let weights = report.setting("load.record-size").filter(|sizes| sizes.contains([',', ':']));
    out.insert("record size weights".to_string(), weights.unwrap_or("none").to_string());
    out.insert("share_of_max".to_string(), "none".to_string());
    let load = &report.load;
    let value = serde_json::to_value(load).expect("settings serialize to JSON");
    let mut open = vec![(String::new(), value)];
    while let Some((name, value)) = open.pop() {
        match value {
            Value::Object(fields) => open.extend(fields.into_iter().map(|(field, value)| {
                let name = if name.is_empty() { field } else { format!("{name}.{field}") };
                (name, value)
            })),
            Value::String(text) => {
                out.insert(name, text);
            }
            other => {
                out.insert(name, other.to_string());
            }
        }
    }
    let total = load.total_partitions.unwrap_or(load.topics.max(1).saturating_mul(load.partitions));
    out.insert(TOTAL_PARTITIONS.to_string(), total.to_string());
    out.remove("seed");
    if let Some(max) = load.max_records_per_s {
        out.remove("max_records_per_s");
        let planned = out.iter().find(|(name, _)| name.ends_with("records_per_s"));
        if let Some((name, Ok(planned))) = planned.map(|(name, rate)| (name.clone(), rate.parse::<f64>())) {
            out.remove(&name);
            out.insert("share_of_max".to_string(), format!("{:.2}", planned / max));
        }
    }
    out
}

/// Returns the fetch and payload settings by name. An upgrade can change them for the same workload, so a difference
/// only warns.
fn client_fields(report: &RunReport) -> BTreeMap<String, String> {
    let mut names = Vec::new();
    if report.setting("load.mode") != Some("produce") {
        names.extend(FETCH_SETTINGS);
    }

    let broker_compresses =
        report.settings.iter().any(|setting| setting.value.starts_with("compression.type="));
    if broker_compresses || report.load.compression != "none" {
        names.push("values");
    }

    names.into_iter().map(|name| (name.to_string(), upgrade::client_setting(report, name))).collect()
}

/// Removes duplicates, keeping the order of first appearance.
fn distinct(values: impl Iterator<Item = String>) -> Vec<String> {
    let mut out: Vec<String> = Vec::new();
    for value in values {
        if !out.contains(&value) {
            out.push(value);
        }
    }
    out
}

/// Returns the IDs of the runs whose data check failed, which makes their speed irrelevant.
pub fn broken<'a>(runs: &[&'a Run]) -> Vec<&'a str> {
    let of = |run: &&'a Run| run.document.verdict == Verdict::DataCheckFailed;
    runs.iter().copied().filter(of).map(|run| run.document.run_id.as_str()).collect()
}

/// A setting or property whose values differ between the two sides.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Difference {
    /// Name of the setting or property.
    pub name: String,
    /// Values of the first side.
    pub a: String,
    /// Values of the second side.
    pub b: String,
}

/// Returns the settings and the tool, broker and machine properties that differ between the sides.
pub fn differences(a: &[Run], b: &[Run]) -> Vec<Difference> {
    let (a, b) = (facts(a), facts(b));
    let names: BTreeSet<&String> = a.keys().chain(b.keys()).collect();
    names
        .into_iter()
        .filter(|name| a.get(*name) != b.get(*name))
        .map(|name| Difference {
            name: name.clone(),
            a: list_values(a.get(name)),
            b: list_values(b.get(name)),
        })
        .collect()
}

/// Formats the values that one setting or property had in a side's runs.
pub(crate) fn list_values(values: Option<&BTreeSet<String>>) -> String {
    let Some(values) = values else { return "not set".to_string() };
    let more = (values.len() > VALUES_SHOWN_MAX).then_some("…");
    values.iter().map(String::as_str).take(VALUES_SHOWN_MAX).chain(more).collect::<Vec<_>>().join(" | ")
}

/// Returns each setting and property of one side, with the set of values that its runs had.
pub fn facts(runs: &[Run]) -> BTreeMap<String, BTreeSet<String>> {
    let mut out: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    let mut add = |name: String, value: String| {
        out.entry(name).or_default().insert(value);
    };
    for run in runs {
        let RunReport { settings, machine, broker, tool_version, durability, .. } = &run.document;
        for setting in settings.iter().filter(|s| !NEW_EACH_RUN.contains(&s.name.as_str())) {
            add(setting.name.clone(), setting.value.clone());
        }
        setup_fields(&run.document).into_iter().for_each(|(name, value)| add(name, value));
        add("tool version".to_string(), tool_version.clone());
        add("broker".to_string(), broker.name.clone());
        add(
            "broker cores".to_string(),
            broker.cores.iter().map(u32::to_string).collect::<Vec<_>>().join(","),
        );
        add("broker buffers".to_string(), broker.buffers_text().to_string());
        add("durability".to_string(), durability.displayed().to_string());
        if let Ok(Value::Object(fields)) = serde_json::to_value(machine) {
            for (name, value) in fields {
                let value = value.as_str().map_or_else(|| value.to_string(), str::to_string);
                add(format!("machine.{name}"), value);
            }
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::remote::RemoteCluster;
    use crate::run::data::{Acks, Arrivals, Setting};
    use crate::sample;

    fn run_with(name: &str, value: &str) -> Run {
        let mut run = sample::run(7);
        run.document
            .settings
            .insert(0, Setting { name: name.into(), value: value.into(), origin: Origin::Flag });
        run
    }

    #[test]
    fn groups_request_sizes_and_size_weights_change_the_load() {
        let base = sample::run(7);
        for (name, value, blocking) in [
            ("load.group-protocol", "consumer", 1),
            ("load.request-size", "1MiB", 1),
            ("load.record-size", "24:1,2024:1", 1),
            ("load.group-per-topic", "false", 0),
            ("load.core", "3", 0),
        ] {
            let other = run_with(name, value);
            assert_eq!(mismatches(&[&base, &other]).blocking.len(), blocking, "{name}");
            assert_eq!(series_key(&base.document) == series_key(&other.document), blocking == 0, "{name}");
        }
    }

    #[test]
    fn different_use_of_fetch_sessions_warns_and_an_older_report_used_none() {
        let [granted, denied] = [(90, 1), (0, 90)].map(|(incremental_fetches, full_fetches)| {
            let mut run = run_with("load.fetch-sessions", "true");
            run.document.fetch_sessions =
                Some(load::FetchSessionCounts { incremental_fetches, full_fetches, resets: 0 });
            run
        });
        let old = sample::run(7);
        let found = mismatches(&[&old, &granted]);
        assert!(found.blocking.is_empty(), "{found:?}");
        assert_eq!(found.tolerated, ["the load differs in fetch-sessions (false, true)"]);
        assert_eq!(mismatches(&[&granted, &denied]).tolerated, [SESSIONS_DENIED_WARNING]);
        assert!(mismatches(&[&old, &run_with("load.fetch-sessions", "false")]).tolerated.is_empty());
    }

    #[test]
    fn partition_totals_are_compared_even_if_one_run_has_no_topic_profiles() {
        let [plain, wider, profiled] = [(3, None), (4, None), (3, Some(5))].map(|(partitions, total)| {
            let mut run = sample::run(7);
            let load = &mut run.document.load;
            (load.topics, load.partitions, load.total_partitions) = (2, partitions, total);
            run
        });
        assert_eq!(
            mismatches(&[&plain, &profiled]).blocking,
            ["the load differs in total_partitions (6, 5)"]
        );
        assert_eq!(mismatches(&[&plain, &wider]).blocking, ["the load differs in partitions (3, 4)"]);
    }

    #[test]
    fn a_fallback_to_epoll_warns_and_an_older_report_counts_as_io_uring() {
        let [old, io_uring, epoll] = [None, Some("io_uring"), Some("epoll")].map(|backend| {
            let mut run = sample::run(7);
            run.document.broker.io_backend = backend.map(str::to_string);
            run
        });
        assert_eq!(series_key(&old.document), series_key(&io_uring.document));
        let found = mismatches(&[&old, &epoll]);
        assert!(found.blocking.is_empty() && found.tolerated[0].contains("I/O backend"), "{found:?}");
    }

    #[test]
    fn a_different_partitioner_warns_only_for_keyless_open_loops_on_several_brokers() {
        let (open, closed) = (Arrivals::Fixed { records_per_s: 100.0 }, Arrivals::Closed { depth: 1 });
        for (brokers, keys, arrivals, warns) in
            [(3, 0, open, true), (1, 0, open, false), (3, 9, open, false), (3, 0, closed, false)]
        {
            let [old, new] = [sample::run(7), run_with(BUFFER_MEMORY, "32MiB")].map(|mut run| {
                (run.document.load.keys, run.document.load.arrivals) = (keys, arrivals);
                run.document.remote.get_or_insert_default();
                run.document.brokers.resize_with(brokers, Default::default);
                run
            });
            let found = mismatches(&[&old, &new]);
            assert_eq!(found.tolerated, Vec::from_iter(warns.then_some(PARTITIONER_WARNING)));
            assert!(found.blocking.is_empty() && mismatches(&[&new, &new]).tolerated.is_empty());
            assert_eq!(series_key(&old.document), series_key(&new.document));
        }
    }

    #[test]
    fn a_different_omb_translation_revision_warns_instead_of_blocking() {
        let mut new = run_with(OMB_REVISION, "2");
        new.document.load.topics = 100;
        let found = mismatches(&[&sample::run(7), &new]);
        assert!(found.blocking.is_empty() && found.tolerated[0] == OMB_WARNING, "{found:?}");
        let found = mismatches(&[&run_with(OMB_REVISION, "2"), &new]);
        assert!(found.blocking[0].contains("topics") && found.tolerated.is_empty(), "{found:?}");
    }

    #[test]
    fn a_remote_baseline_of_an_earlier_release_stays_comparable() {
        let (mut old, mut new) = (sample::run(7), sample::run(7));
        old.document.durability = DurabilityMode::Unknown { acks: Acks::All }.into();
        old.document.load.idempotence = false;
        new.document.remote = Some(RemoteCluster::default());
        let found = mismatches(&[&old, &new]);
        assert!(found.blocking.is_empty(), "{found:?}");
        assert!(found.tolerated[0].contains("durability") && found.tolerated[1].contains("idempotence"));
    }

    #[test]
    fn the_client_machines_disk_is_ignored_when_comparing_remote_runs() {
        let mut first = sample::run(7);
        (first.document.remote, first.document.broker.pid) = (Some(RemoteCluster::default()), None);
        for (more_cores, comparable) in [(0, true), (1, false)] {
            let mut second = first.clone();
            let machine = &mut second.document.machine;
            (machine.filesystem, machine.hardware_id) = ("tmpfs".to_string(), "0000ffff".to_string());
            machine.cores += more_cores;
            assert_eq!(mismatches(&[&first, &second]).blocking.is_empty(), comparable);
            assert_eq!(series_key(&first.document) == series_key(&second.document), comparable);
        }
    }

    #[test]
    fn differences_from_an_older_reports_fetches_and_values_are_named() {
        for (name, value, expected) in [
            ("fetch-max-wait", "500ms", None),
            ("max-partition-fetch-bytes", "1MiB", None),
            ("max-partition-fetch-bytes", "128KiB", Some("1MiB")),
            ("values", "distinct", Some("repeated from a pool of 1")),
        ] {
            let [old, new] = [sample::run(7), run_with(&format!("load.{name}"), value)].map(|mut run| {
                run.document.load.compression = "lz4".to_string();
                run
            });

            let found = mismatches(&[&old, &new]);
            let warning = expected.map(|before| format!("the load differs in {name} ({before}, {value})"));
            assert!(found.blocking.is_empty(), "{found:?}");
            assert_eq!(found.tolerated, Vec::from_iter(warning));
        }
    }
}
