//! Structural rules that Cargo and Clippy cannot check. Each rule is also tested on a violation, to show that it can
//! fail.

mod guarantees;
mod import_cycles;
mod layers;
mod links;
mod manifests;
mod rules;
mod source;

use source::Source;

/// Applies every rule except the link check.
fn check(sources: &[Source]) -> Vec<String> {
    let mut violations = layers::check(sources);
    violations.extend(manifests::check(sources));
    violations.extend(import_cycles::check(sources));
    violations.extend(rules::check_module_docs(sources));
    violations.extend(guarantees::check(sources));
    violations.extend(sources.iter().flat_map(rules::check_file));
    violations
}

/// Returns the violations in one test file, which is checked as if its folder had a documented `mod.rs`.
fn violations_in(path: &str, text: &str) -> Vec<String> {
    let mut sources = vec![Source::new(path, text)];
    if let Some((folder, name)) = path.rsplit_once('/')
        && path.ends_with(".rs")
        && !matches!(name, "mod.rs" | "lib.rs" | "main.rs")
    {
        sources.push(Source::new(&format!("{folder}/mod.rs"), "//! A folder.\n"));
    }
    check(&sources)
}

#[track_caller]
fn assert_rejected(path: &str, text: &str, expected: &str) {
    let violations = violations_in(path, text);
    assert!(
        violations.iter().any(|f| f.contains(expected)),
        "{path}: {text:?} gave {violations:?}, not `{expected}`"
    );
}

#[track_caller]
fn assert_accepted(path: &str, text: &str) {
    assert_eq!(violations_in(path, text), Vec::<String>::new(), "{path}: {text:?}");
}

#[test]
fn the_repository_is_tidy() {
    let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("tools has a parent");
    let sources = source::read_all(root);
    let rust = sources.iter().filter(|s| s.is_rust()).count();
    assert!(rust > 20, "the directory walk returned only {rust} Rust files");
    assert!(sources.iter().any(|s| s.path == guarantees::PAGE), "the guarantees page is missing");
    assert!(sources.iter().any(|s| s.path == manifests::CARGO_CONFIG), "Cargo's configuration is missing");
    for folder in import_cycles::ACYCLIC_CRATES {
        assert!(root.join(folder).is_dir(), "{folder} has moved, so its import cycles are not checked");
    }

    let mut violations = check(&sources);
    violations.extend(links::check(&sources, |path| root.join(path).exists()));
    assert!(violations.is_empty(), "{} violations:\n{}", violations.len(), violations.join("\n"));
}

#[test]
fn imports_must_follow_the_module_order() {
    let index = "engine/storage/src/log/index.rs";
    assert_rejected(index, "use crate::{log::Log, journal::Frame};", "`log` may not import `journal`");
    assert_rejected(index, "use super::super::shard::Shard;", "`log` may not import `shard`");
    assert_rejected(
        "engine/storage/src/log/mod.rs",
        "//! x\nuse super::shard::Shard;",
        "`log` may not import `shard`",
    );
    assert_rejected("engine/base/src/ids.rs", "use crate::io::FileId;", "`ids` may not import `io`");
    assert_rejected(
        "engine/metadata/src/config/topic.rs",
        "use crate::Image;",
        "`config` may not import `Image`",
    );
    assert_rejected(
        "engine/coordinator/src/txn/state.rs",
        "use crate::group::Group;",
        "`txn` may not import `group`",
    );
    assert_rejected(
        "engine/cluster/src/peer/frame.rs",
        "use crate::replica::X;",
        "`peer` may not import `replica`",
    );
    assert_rejected(
        "engine/src/memory/plan.rs",
        "fn f() { crate::node::wait() }",
        "`memory` may not import `node`",
    );
    assert_rejected("server/src/net/send.rs", "use crate::admin::Board;", "`net` may not import `admin`");
    assert_rejected(
        "server/src/admin/metrics.rs",
        "use crate::net::Connection;",
        "`admin` may not import `net`",
    );
    assert_rejected("engine/src/attic/mod.rs", "//! x", "`attic` has no row");
    assert_accepted("engine/base/src/record/walk.rs", "use crate::{Offset, io::{FileId, Disk}};");
    assert_accepted(
        "engine/metadata/src/topics.rs",
        "use crate::{Topic, config::TopicConfig, record::Record};",
    );
    assert_accepted(index, "use super::segment::Segment; use crate::log::names;");
    assert_accepted(index, "// use crate::shard::Shard;\nconst A: &str = \"crate::shard::x\";");
    assert_accepted(index, "#[cfg(test)]\nmod tests { use crate::shard::Shard; }");
}

#[test]
fn import_cycles_are_rejected() {
    let cycles_in = |files: &[(&str, &str)]| {
        let sources: Vec<Source> = files.iter().map(|(path, text)| Source::new(path, text)).collect();
        import_cycles::check(&sources)
    };
    let (a, b) = ("engine/storage/src/log/a.rs", "engine/storage/src/log/b.rs");
    let mod_rs = ("engine/storage/src/log/mod.rs", "//! x\nmod a;\nmod b;\npub use a::A;\n");
    for import_of_a in [
        "use super::a::A;",
        "use super::A;",
        "use crate::log::{\n    C, A,\n};",
        "fn f() { super::a::g() }",
        "use crate::log;\nfn f() { log::A::new() }",
        "use crate::log::{self, C};\nfn f() { log::a::g() }",
    ] {
        let violations = cycles_in(&[mod_rs, (a, "use super::b::{B, c::C};"), (b, import_of_a)]);
        assert_eq!(violations, [format!("import cycle: {a}, {b}")], "{import_of_a}");
    }
    assert_eq!(
        cycles_in(&[(mod_rs.0, "mod a;\nfn f() { a::g() }"), (a, "use super::f;")]),
        [format!("import cycle: {a}, {}", mod_rs.0)]
    );
    assert_eq!(
        cycles_in(&[mod_rs, (a, "use super::b::B;"), (b, "use crate::base::A;\n// use super::a::A;")]),
        [""; 0]
    );
}

#[test]
fn import_cycles_in_the_crates_of_the_benchmark_are_rejected() {
    for folder in ["tools/text", "perf/report", "perf/render", "perf/deploy", "perf/observe"] {
        let a = format!("{folder}/src/a.rs");
        let b = format!("{folder}/src/b.rs");
        let sources = [Source::new(&a, "use crate::b::B;"), Source::new(&b, "use super::a::A;")];
        assert_eq!(import_cycles::check(&sources), [format!("import cycle: {a}, {b}")]);
    }
}

#[test]
fn the_administrative_commands_may_not_depend_on_the_benchmark() {
    let commands = "tools/commands/Cargo.toml";
    assert_rejected(commands, "[dependencies]\nperf.workspace = true\n", "may not depend on `perf`");
    assert_rejected(commands, "[dev-dependencies]\nreport.workspace = true\n", "may not depend on `report`");
    assert_accepted(commands, "[dependencies]\nclient.workspace = true\ntext.workspace = true\n");
}

#[test]
fn the_network_layer_may_import_neither_messages_nor_the_broker() {
    let file = "server/src/net/conn.rs";
    assert_rejected(file, "use wire::produce::ProduceRequest;", "may not import `wire::produce`");
    assert_rejected(file, "use engine::node::Core;", "may not import `engine::node`");
    assert_rejected(file, "use runtime::pool::Pool;", "may not import `runtime::pool`");
    assert_accepted(file, "use runtime::executor::spawn;\nuse crate::runtime::Outbox;");
    assert_accepted(file, "use base::Instant; use wire::header::RequestHeader;");
}

#[test]
fn cargo_configuration_may_not_change_the_binary() {
    let config = manifests::CARGO_CONFIG;
    assert_rejected(config, "[env]\nAWS_LC_SYS_NO_JITTER_ENTROPY = \"1\"\n", "would ignore");
    assert_rejected(config, "[build]\nrustflags = [\"-Ctarget-cpu=native\"]\n", "would ignore");
    assert_accepted(config, "[env]\n# a = b\nRUST_TEST_THREADS = \"4\"\n[alias]\nt = \"test\"\n");
}

#[test]
fn forbidden_dependencies_are_rejected() {
    let storage = "engine/storage/Cargo.toml";
    assert_rejected(storage, "[dependencies]\ncluster.workspace = true\n", "may not depend on `cluster`");
    assert_rejected(
        storage,
        "[dev-dependencies]\nengine = { path = \"..\" }\n",
        "may not depend on `engine`",
    );
    assert_rejected(
        "perf/load/Cargo.toml",
        "[dependencies.storage]\npath = \"..\"\n",
        "may not depend on `storage`",
    );
    assert_rejected(
        "engine/Cargo.toml",
        "[dependencies]\nruntime.workspace = true\n",
        "may not depend on `runtime`",
    );
    assert_rejected(
        "tools/Cargo.toml",
        "[dependencies]\nglommio.workspace = true\n",
        "only runtime and server",
    );
    assert_rejected(
        "engine/Cargo.toml",
        "[dev-dependencies]\nglommio = \"0.9\"\n",
        "only runtime and server",
    );
    assert_rejected("server/Cargo.toml", "[dependencies]\nkafka-protocol = \"0.18\"\n", "oracle");
    assert_accepted(storage, "[dev-dependencies]\nsim-machine.workspace = true\n");
    assert_accepted("engine/wire/Cargo.toml", "[dev-dependencies]\nkafka-protocol.workspace = true\n");
    assert_accepted(
        "engine/runtime/Cargo.toml",
        "[dependencies]\nbase.workspace = true\nglommio.workspace = true\n",
    );
}

#[test]
fn only_the_simulator_may_enable_planted_bugs() {
    let expected = "planted bugs";
    assert_rejected("server/Cargo.toml", "[dependencies]\nbase = { features = [\"planted\"] }\n", expected);
    assert_rejected("tools/Cargo.toml", "[features]\nplanted = [\"sim/planted\"]\n", expected);
    assert_rejected("engine/sim/Cargo.toml", "[features]\ndefault = [\"planted\"]\n", expected);
    assert_accepted("engine/sim/Cargo.toml", "[features]\nplanted = [\"base/planted\"]\n");
}

#[test]
fn oversized_files_are_rejected() {
    assert_rejected("engine/storage/src/log/index.rs", &"\n".repeat(rules::LINES_MAX + 1), "601 lines");
    assert_accepted("engine/storage/src/log/index.rs", &"\n".repeat(rules::LINES_MAX));
}

#[test]
fn each_folder_needs_a_documented_root_module() {
    let sources = [Source::new("engine/storage/src/log/index.rs", "")];
    assert!(check(&sources).iter().any(|f| f.contains("engine/storage/src/log: no mod.rs")));
    assert_rejected("engine/storage/src/log/mod.rs", "mod index;\n", "does not start with");
    assert_accepted("engine/storage/src/log/mod.rs", "//! One partition's log.\nmod index;\n");
}

#[test]
fn deterministic_code_may_not_perform_io_directly() {
    let file = "engine/storage/src/log/index.rs";
    for line in [
        "let t = std::time::Instant::now();",
        "let t = Instant::now();",
        "use std::time::SystemTime;",
        "use std::fs::File;",
        "use std::{cell::Cell, fs};",
        "std::thread::yield_now();",
        "use std::net::TcpStream;",
        "use glommio::io::DmaFile;",
        "let n: u8 = rand::random();",
        "let id = uuid::Uuid::new_v4();",
    ] {
        assert_rejected(file, line, "in deterministic code");
        assert_rejected("engine/wire/src/frame.rs", line, "in deterministic code");
    }
    assert_rejected(file, "async fn f() {}", "`async` in a module");
    assert_rejected("engine/metadata/src/config/topic.rs", "async fn f() {}", "`async` in a module");
    assert_accepted("engine/storage/src/shard/commit.rs", "async fn f() {}");
    assert_accepted("engine/runtime/src/file.rs", "use std::fs::File;");
    assert_accepted(
        file,
        "let operand = brand; let x = \"std::fs\"; let l: &'static str = r#\"SystemTime\"#; // async",
    );
}

#[test]
fn unsafe_is_confined_to_the_io_layer() {
    assert_rejected("engine/storage/src/log/index.rs", "fn f() { unsafe { g() } }", "`unsafe` outside");
    assert_rejected("server/src/admin/mail.rs", "unsafe impl Send for X {}", "`unsafe` outside");
    assert_rejected("tools/tests/x.rs", "unsafe fn f() {}", "`unsafe` outside");
    assert_accepted("engine/runtime/src/pool.rs", "fn f() { unsafe { g() } }");
    assert_accepted("server/src/net/socket/ring.rs", "fn f() { unsafe { g() } }");
    assert_accepted(
        "tools/src/cli/mod.rs",
        "//! x\n#![deny(unsafe_code)]\nlet unsafe_count = '\"'; // unsafe",
    );
}

#[test]
fn sockets_are_confined_to_the_socket_and_admin_modules() {
    for line in ["use std::net::TcpStream;", "use glommio::net::UnixStream;", "rustix::net::recv(fd, b, f);"]
    {
        assert_rejected("server/src/net/conn.rs", line, "outside server::net::socket");
        assert_rejected("server/src/start/serve.rs", line, "outside server::net::socket");
        assert_accepted("server/src/net/socket/ring.rs", line);
    }
    assert_accepted("server/src/admin/mod.rs", "//! x\nuse std::net::TcpListener;");
}

#[test]
fn unfinished_work_is_rejected() {
    for line in ["#[ignore]", "#[ignore = \"slow\"]", "todo!()", "unimplemented!()", "dbg!(x)"] {
        assert_rejected("tools/src/cli/topic.rs", line, &line[..4]);
    }
    assert_rejected("tools/src/cli/utils.rs", "", "after its subject");
}

#[test]
fn machine_paths_and_registry_addresses_are_rejected() {
    assert_rejected(".ci/run", concat!("cd /wo", "rk/main"), "hard-coded location");
    assert_rejected("README.md", concat!("see /ro", "ot/.cargo"), "hard-coded location");
    assert_rejected(
        "server/tests/clients/run",
        concat!("curl https://py", "pi.org/simple"),
        "hard-coded location",
    );
    assert_accepted(".ci/run", "cd \"$(dirname \"$0\")/..\"");
}

#[test]
fn each_guarantee_needs_a_test_file_or_a_reason() {
    let page =
        |tests: &str| format!("| Situation | Guarantee | Tests |\n|---|---|---|\n| a | b | {tests} |\n");
    assert_accepted(guarantees::PAGE, &page("[a](../../server/tests/a.rs)"));
    assert_accepted(guarantees::PAGE, &page("not yet: it needs a second machine"));
    for tests in ["", "`server/tests/a.rs`", "[a](storage.md)", "[a](../../server/src/a.rs)"] {
        assert_rejected(guarantees::PAGE, &page(tests), "links to no test file");
    }
}

#[test]
fn broken_markdown_links_are_rejected() {
    let page = |text: &str| {
        let readme = Source::new("README.md", "## Run `ringlog`, twice\n```sh\n# comment\n```\n");
        links::check(&[readme, Source::new("docs/a.md", text)], |path| path == "docs/chart.png")
    };
    for (text, expected) in [
        ("[a](README.md)", "no such file"),
        ("[a](a.md) and [`b`](b.md)", "no such file"),
        ("![a](other.png)", "no such file"),
        ("[a](../../README.md)", "outside the repository"),
        ("[a](../README.md#comment)", "no such heading"),
        ("[a](#title)", "no such heading"),
    ] {
        let violations = page(text);
        assert!(violations.iter().any(|f| f.contains(expected)), "{text:?} gave {violations:?}");
    }
    for text in [
        "[a](../README.md#run-ringlog-twice)",
        "# Title\n[a](#title)",
        "![a](./chart.png \"A chart\")",
        "[a](https://example.com/b.md)",
        "`[a](b.md)`\n```\n[a](b.md)\n```",
    ] {
        assert_eq!(page(text), Vec::<String>::new(), "{text:?}");
    }
}
