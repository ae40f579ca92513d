//! The rules for single files and folders: size, module documentation and forbidden code.

use crate::source::Source;

/// The maximum number of lines in a Rust file.
pub(crate) const LINES_MAX: usize = 600;

/// The folders whose code must be deterministic, so that the simulator can replay it.
const DETERMINISTIC_FOLDERS: &[&str] = &[
    "engine/wire/src/",
    "engine/base/src/",
    "engine/metadata/src/",
    "engine/storage/src/",
    "engine/tiering/src/",
    "engine/coordinator/src/",
    "engine/cluster/src/",
    "engine/src/",
];

/// Names that access a clock, a file, a socket, a thread, an async runtime or randomness. The address types of
/// `std::net` are plain data, and are allowed.
const NONDETERMINISTIC_NAMES: &[&str] = &[
    "Instant::now",
    "SystemTime",
    "std::time::Instant",
    "std::fs",
    "std::thread",
    "TcpStream",
    "TcpListener",
    "UdpSocket",
    "ToSocketAddrs",
    "std::process",
    "std::env",
    "glommio",
    "tokio",
    "rustix",
    "libc",
    "rand",
    "getrandom",
    "new_v4",
    "now_v7",
];

/// The deterministic folders that may use `async`, because they drive I/O through the traits of `base::io`.
const ASYNC_FOLDERS: &[&str] = &[
    "engine/base/src/io/",
    "engine/metadata/src/",
    "engine/storage/src/shard/",
    "engine/tiering/src/",
    "engine/cluster/src/quorum/",
    "engine/src/node/",
];

/// The subfolders of [`ASYNC_FOLDERS`] that must not use `async`, because they perform no I/O.
const SYNCHRONOUS_FOLDERS: &[&str] = &["engine/metadata/src/config/", "engine/metadata/src/security/"];

/// The only folders that may use `unsafe`.
const UNSAFE_FOLDERS: &[&str] = &["engine/runtime/src/", "server/src/net/socket/"];

/// Names that access a socket.
const SOCKET_NAMES: &[&str] = &["TcpStream", "TcpListener", "socket2", "glommio::net", "rustix::net"];

/// The folders of `server` that may use sockets. The admin endpoints have their own sockets, so that they respond
/// even when a core is stalled.
const SOCKET_FOLDERS: &[&str] = &["server/src/net/socket/", "server/src/admin/"];

/// Markers of unfinished work.
const UNFINISHED_MARKERS: &[&str] = &["#[ignore", "todo!", "unimplemented!", "dbg!"];

/// Reports the violations in one file.
pub(crate) fn check_file(source: &Source) -> Vec<String> {
    let mut violations = Vec::new();
    if source.is_rust() {
        check_size(source, &mut violations);
        check_determinism(source, &mut violations);
        check_unsafe(source, &mut violations);
        check_sockets(source, &mut violations);
        check_unfinished_work(source, &mut violations);
    }
    check_locations(source, &mut violations);
    violations
}

fn is_under(source: &Source, folders: &[&str]) -> bool {
    folders.iter().any(|folder| source.path.starts_with(folder))
}

fn check_size(source: &Source, violations: &mut Vec<String>) {
    let lines = source.text.lines().count();
    if lines > LINES_MAX {
        violations.push(format!("{}: {lines} lines, but the limit is {LINES_MAX}", source.path));
    }
}

fn check_determinism(source: &Source, violations: &mut Vec<String>) {
    if source.is_test() || !is_under(source, DETERMINISTIC_FOLDERS) {
        return;
    }
    for word in NONDETERMINISTIC_NAMES {
        for line in source.lines_with(word) {
            violations
                .push(format!("{}:{line}: `{word}` in deterministic code; use `base::io`", source.path));
        }
    }
    // Also catch grouped imports such as `use std::{fs, thread}`.
    for (line, name) in source.names_below("std") {
        if matches!(name.as_str(), "fs" | "thread" | "process" | "env") {
            violations
                .push(format!("{}:{line}: `std::{name}` in deterministic code; use `base::io`", source.path));
        }
    }
    if !is_under(source, ASYNC_FOLDERS) || is_under(source, SYNCHRONOUS_FOLDERS) {
        for line in source.lines_with("async") {
            violations.push(format!("{}:{line}: `async` in a module that may not perform I/O", source.path));
        }
    }
}

fn check_unsafe(source: &Source, violations: &mut Vec<String>) {
    if !is_under(source, UNSAFE_FOLDERS) {
        for line in source.lines_with("unsafe") {
            violations
                .push(format!("{}:{line}: `unsafe` outside runtime and server::net::socket", source.path));
        }
    }
}

fn check_sockets(source: &Source, violations: &mut Vec<String>) {
    if !source.path.starts_with("server/src/") || is_under(source, SOCKET_FOLDERS) {
        return;
    }
    for word in SOCKET_NAMES {
        for line in source.lines_with(word) {
            violations.push(format!("{}:{line}: `{word}` outside server::net::socket", source.path));
        }
    }
}

fn check_unfinished_work(source: &Source, violations: &mut Vec<String>) {
    for word in UNFINISHED_MARKERS {
        for line in source.lines_with(word) {
            violations.push(format!("{}:{line}: `{word}` marks unfinished work", source.path));
        }
    }
    let name = source.path.rsplit('/').next().unwrap_or_default();
    if matches!(name, "utils.rs" | "util.rs" | "helpers.rs" | "misc.rs") {
        violations.push(format!("{}: name the file after its subject", source.path));
    }
}

/// Forbids machine-specific paths and the addresses of package registries, so that a clone works anywhere.
fn check_locations(source: &Source, violations: &mut Vec<String>) {
    // Skip lock files, because the package manager writes its registry's address into them.
    if source.path == "Cargo.lock" || source.path.ends_with("/Cargo.lock") || source.path.ends_with("uv.lock")
    {
        return;
    }
    // The strings are split so that this file passes the check.
    let banned = [
        concat!("/wo", "rk/"),
        concat!("/ro", "ot/"),
        concat!("/tmp/", "wt"),
        concat!("/tmp/", "tgt"),
        concat!("/tmp/", "h/"),
        concat!("py", "pi.org"),
        concat!("pythonhosted", ".org"),
        concat!("repo1", ".maven"),
        concat!("repo", ".maven"),
        concat!("registry", ".npmjs"),
        concat!("proxy", ".golang.org"),
        concat!("static", ".crates.io"),
        concat!("index", ".crates.io"),
        concat!("deb", ".debian.org"),
    ];
    for (number, line) in source.text.lines().enumerate() {
        for location in banned.iter().filter(|location| line.contains(**location)) {
            violations.push(format!("{}:{}: hard-coded location `{location}`", source.path, number + 1));
        }
    }
}

/// Reports each source folder whose root module is missing or does not start with documentation.
pub(crate) fn check_module_docs(sources: &[Source]) -> Vec<String> {
    let mut folders: Vec<&str> = sources
        .iter()
        .filter(|s| s.is_rust() && s.path.contains("src/"))
        .filter_map(|s| s.path.rsplit_once('/').map(|(folder, _)| folder))
        // Each file in `src/bin` is the root of its own crate.
        .filter(|folder| !folder.ends_with("/bin"))
        .collect();
    folders.dedup();
    let mut violations = Vec::new();
    for folder in folders {
        let roots: Vec<&Source> = ["mod.rs", "lib.rs", "main.rs"]
            .iter()
            .filter_map(|root| sources.iter().find(|s| s.path == format!("{folder}/{root}")))
            .collect();
        if roots.is_empty() {
            violations.push(format!("{folder}: no mod.rs describes this folder"));
        }
        for root in roots.iter().filter(|root| !root.text.starts_with("//!")) {
            violations.push(format!("{}: does not start with `//!`", root.path));
        }
    }
    violations
}
