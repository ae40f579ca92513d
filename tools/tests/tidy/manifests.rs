//! The dependencies and features that Cargo would accept, but that the architecture forbids.

use crate::source::Source;

/// Crate folders and the crates that they must not depend on, even in tests.
const FORBIDDEN_DEPENDENCIES: &[(&[&str], &[&str])] = &[
    // Storage builds and is tested without the broker. Its tests use `sim-machine`.
    (
        &["engine/storage", "engine/storage/tests", "engine/sim/machine"],
        &["engine", "coordinator", "cluster", "sim", "server"],
    ),
    // The load generator talks to brokers only through the Kafka protocol, and must build without Ringlog's broker
    // crates.
    (
        &[
            "tools/text",
            "perf/client",
            "perf/load",
            "perf/report",
            "perf/render",
            "perf/deploy",
            "perf/observe",
            "perf",
        ],
        &["storage", "engine", "sim-machine", "sim", "server"],
    ),
    // The administrative commands compile beside the benchmark.
    (&["tools/commands"], &["perf", "report", "render", "deploy", "observe"]),
    // Rendering needs only saved results, and compiles beside deployment and observation.
    (&["perf/deploy", "perf/observe"], &["render"]),
    (&["perf/render"], &["deploy", "observe"]),
    // These crates must perform all I/O through the traits of `base::io`, or the simulator could not replace that
    // I/O.
    (
        &[
            "engine/wire",
            "engine/base",
            "engine/metadata",
            "engine/storage",
            "engine/tiering",
            "engine/coordinator",
            "engine/cluster",
            "engine",
        ],
        &["runtime"],
    ),
];

/// The only crate folders that may depend on glommio.
const GLOMMIO_USERS: &[&str] = &["engine/runtime", "server"];

/// The only manifest lines, apart from comments, that may mention the `planted` feature, which injects deliberate
/// bugs, or the test suite of that name.
const PLANTED_LINES: &[(&str, &str)] = &[
    ("engine/sim/Cargo.toml", r#"planted = ["base/planted"]"#),
    ("engine/sim/Cargo.toml", r#"default = ["buggify", "planted"]"#),
    ("engine/sim/tests/Cargo.toml", r#"name = "planted""#),
    ("engine/sim/tests/Cargo.toml", r#"path = "planted.rs""#),
];

pub(crate) const CARGO_CONFIG: &str = ".cargo/config.toml";

/// The environment variables that affect only the test harness or the compiler's own speed.
const TOOL_VARIABLES: &[&str] = &["RUST_TEST_THREADS", "MALLOC_CONF"];

/// Reports each forbidden dependency and feature.
pub(crate) fn check(sources: &[Source]) -> Vec<String> {
    let mut violations = Vec::new();
    for manifest in sources.iter().filter(|source| source.path.ends_with("Cargo.toml")) {
        check_planted_bugs(manifest, &mut violations);
        // Skip the root manifest, and test programs that are outside the workspace.
        if !manifest.text.contains("[workspace]") {
            check_dependencies(manifest, &mut violations);
        }
    }
    for config in sources.iter().filter(|source| source.path == CARGO_CONFIG) {
        check_cargo_config(config, &mut violations);
    }
    violations
}

/// Reports settings that could change the binary. They would be missing from a build by `cargo install --git`.
fn check_cargo_config(config: &Source, violations: &mut Vec<String>) {
    let mut table = "";
    for (number, line) in (1..).zip(config.text.lines()) {
        if line.starts_with('[') {
            table = line;
        }
        let Some((key, _)) = line.split_once('=').filter(|_| !line.starts_with('#')) else { continue };

        let is_allowed = table == "[alias]" || table == "[env]" && TOOL_VARIABLES.contains(&key.trim());
        if !is_allowed {
            violations
                .push(format!("{CARGO_CONFIG}:{number}: `cargo install --git` would ignore this setting"));
        }
    }
}

fn check_dependencies(manifest: &Source, violations: &mut Vec<String>) {
    let path = &manifest.path;
    let folder = path.trim_end_matches("/Cargo.toml");
    for (section, dependency) in dependencies(&manifest.text) {
        let is_forbidden = FORBIDDEN_DEPENDENCIES
            .iter()
            .any(|(folders, forbidden)| folders.contains(&folder) && forbidden.contains(&dependency));
        if is_forbidden {
            violations.push(format!("{path}: this crate may not depend on `{dependency}`"));
        }
        if dependency == "glommio" && !GLOMMIO_USERS.contains(&folder) {
            violations.push(format!("{path}: only runtime and server may depend on glommio"));
        }
        if dependency == "kafka-protocol" && section != "dev-dependencies" {
            violations.push(format!("{path}: kafka-protocol is a test oracle; make it a dev-dependency"));
        }
    }
}

/// Reports any manifest other than the simulator's that enables the `planted` feature, which `base` defines to inject
/// deliberate bugs.
fn check_planted_bugs(manifest: &Source, violations: &mut Vec<String>) {
    if manifest.path == "engine/base/Cargo.toml" {
        return;
    }
    for (number, line) in (1..).zip(manifest.text.lines()) {
        let is_allowed = line.starts_with('#') || PLANTED_LINES.contains(&(manifest.path.as_str(), line));
        if line.contains("planted") && !is_allowed {
            violations
                .push(format!("{}:{number}: only the simulator may enable planted bugs", manifest.path));
        }
    }
}

/// The section and the crate name of each dependency in a manifest.
fn dependencies(manifest: &str) -> Vec<(&str, &str)> {
    let mut section = "";
    let mut dependencies = Vec::new();
    for line in manifest.lines().map(str::trim) {
        if let Some(header) = line.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            let mut parts = header.rsplit('.');
            section = parts.next().unwrap_or_default();
            // The header `[dependencies.name]` declares a dependency itself.
            if let Some(parent) = parts.next().filter(|parent| parent.ends_with("dependencies")) {
                dependencies.push((parent, section));
            }
            continue;
        }
        let name = line.split(|c: char| !c.is_alphanumeric() && !"-_".contains(c)).next().unwrap_or_default();
        if section.ends_with("dependencies") && !name.is_empty() {
            dependencies.push((section, name));
        }
    }
    dependencies
}
