//! Checks which modules of a crate may import each other. Cargo already enforces the dependency order between crates.

use crate::source::Source;

/// A crate's top-level modules, each with the other modules that it may import.
type ImportTable = &'static [(&'static str, &'static [&'static str])];

/// The import table key that stands for all modules without a row of their own, and for the items that the crate root
/// exports.
const OTHERS: &str = "*";

/// The import table of each source folder whose module order matters.
const IMPORT_TABLES: &[(&str, ImportTable)] = &[
    ("engine/base/src", &[(OTHERS, &[]), ("io", &[OTHERS]), ("record", &[OTHERS, "io"])]),
    ("engine/metadata/src", &[("config", &[]), (OTHERS, &["config"]), ("security", &["config", OTHERS])]),
    (
        "engine/storage/src",
        &[
            ("log", &[]),
            ("journal", &[]),
            ("partition", &["log", "journal"]),
            ("shard", &["log", "journal", "partition"]),
        ],
    ),
    (
        "engine/coordinator/src",
        &[
            ("budget", &[]),
            ("re2", &[]),
            ("share", &[]),
            ("txn", &["budget"]),
            ("group", &["budget", "re2", "share"]),
        ],
    ),
    (
        "engine/cluster/src",
        &[("controller", &[]), ("flow", &[]), ("peer", &[]), ("quorum", &[]), ("replica", &["peer"])],
    ),
    ("engine/src", &[("memory", &[]), ("shard_count", &[]), ("telemetry", &[]), ("node", &["telemetry"])]),
    (
        "server/src",
        &[
            ("cgroup", &[]),
            ("cores", &[]),
            ("config", &["cores"]),
            ("tls", &[]),
            ("runtime", &["config", "tls"]),
            ("net", &["config", "tls", "runtime"]),
            // Inter-broker connections use the sockets of `net`.
            ("peer", &["config", "tls", "runtime", "net"]),
            ("watchdog", &["net"]),
            ("admin", &["cgroup", "config", "tls", "runtime", "watchdog"]),
            ("start", &["cgroup", "config", "cores", "tls", "runtime", "net", "peer", "admin"]),
        ],
    ),
];

/// The folder of the network layer. That layer only transfers frames, and must not depend on Kafka's message types or
/// on the broker.
const NETWORK_LAYER: &str = "server/src/net/";

/// The crates that the network layer may use only in part or not at all, with the modules that it may import.
const NETWORK_LAYER_IMPORTS: ImportTable = &[
    ("wire", &["frame", "header"]),
    ("runtime", &["executor", "send"]),
    ("engine", &[]),
    ("metadata", &[]),
    ("storage", &[]),
    ("coordinator", &[]),
    ("cluster", &[]),
];

/// Reports each import that the tables do not allow.
pub(crate) fn check(sources: &[Source]) -> Vec<String> {
    let mut violations = Vec::new();
    for source in sources.iter().filter(|source| source.is_rust() && !source.is_test()) {
        for (crate_src, table) in IMPORT_TABLES {
            check_module_order(source, crate_src, table, &mut violations);
        }
        if source.path.starts_with(NETWORK_LAYER) {
            check_network_layer(source, &mut violations);
        }
    }
    violations
}

fn check_module_order(source: &Source, crate_src: &str, table: ImportTable, violations: &mut Vec<String>) {
    let find_row = |name: &str| table.iter().find(|(module, _)| *module == name);
    let row_of = |name: &str| find_row(name).or_else(|| find_row(OTHERS));
    let Some(module) = source.module_in(crate_src) else { return };
    let Some((own_row, may_import)) = row_of(module) else {
        violations.push(format!("{}: `{module}` has no row in the import table", source.path));
        return;
    };
    for (line, name) in source.names_in_crate(crate_src) {
        if row_of(&name).is_some_and(|(row, _)| row != own_row && !may_import.contains(row)) {
            violations.push(format!("{}:{line}: `{module}` may not import `{name}`", source.path));
        }
    }
}

fn check_network_layer(source: &Source, violations: &mut Vec<String>) {
    for (crate_name, may_import) in NETWORK_LAYER_IMPORTS {
        for (line, name) in source.names_below(crate_name) {
            // The server has a module with the same name as the `runtime` crate.
            let is_own_module = source.lines_with(&format!("crate::{crate_name}")).contains(&line);
            if !is_own_module && !may_import.contains(&name.as_str()) {
                violations
                    .push(format!("{}:{line}: `net` may not import `{crate_name}::{name}`", source.path));
            }
        }
    }
}
