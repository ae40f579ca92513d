//! How `ringlog bench` uses workload files, client properties, secrets and SSH logins.

use std::fs;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use crate::bench_dir::directory;
use crate::brokers::{Broker, ports};

fn bench(dir: &Path, duration: &str, flags: &str) -> (Broker, Command) {
    let [port] = ports();
    let broker = Broker::start_with(dir, 1, port, &[]);
    broker.until_said("ready BROKERS", 1);
    let line = format!(
        "bench -b 127.0.0.1:{port} --unpinned --rate 100 --warmup 0 --duration {duration} --out run {flags}"
    );
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
    command.current_dir(dir).args(line.split(' '));
    (broker, command)
}

#[test]
fn the_report_has_applied_properties_but_no_secrets_or_internal_references() {
    let dir = directory();
    let flags =
        "--json --command-config /dev/stdin --apply-properties -X linger.ms=7 -X user=me -X pass=s3cret";
    let (_broker, mut command) = bench(dir.path(), "300ms", flags);
    // The connection must also use this piped `security.protocol`. Otherwise `-X user=me` would enable SASL.
    let (reader, mut writer) = std::io::pipe().unwrap();
    writer.write_all(b"security.protocol=PLAINTEXT\nacks=1\n").unwrap();
    drop(writer);
    let output = command.stdin(reader).output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    let report: Value = serde_json::from_slice(&output.stdout).expect(&stderr);
    assert!(stderr.contains("applied client properties: acks, linger.ms"), "{stderr}");
    let setting = json!({"name": "load.acks", "value": "1", "origin": "file"});
    assert!(report["settings"].as_array().unwrap().contains(&setting));
    let repeat = report["command_line"].as_str().unwrap();
    assert!(repeat.contains("--linger 7ms") && repeat.contains("'pass=[hidden]'"), "{repeat}");
    let all = format!("{stderr}{report}{}", fs::read_to_string(dir.path().join("run/index.html")).unwrap());
    assert!(!all.contains("s3cret") && !all.contains("HIDDEN_ARGUMENT"));
}

#[test]
fn a_workload_cannot_control_the_terminal_and_the_password_of_a_url_is_not_published() {
    let dir = directory();
    fs::write(dir.path().join("w.toml"), r#"name = "a\u001b]0;title\u0007\u009b2J""#).unwrap();
    let (_broker, mut command) = bench(dir.path(), "2s", "--workload w.toml --at");
    let output = command.arg("1s=true http://ops:s3cret@127.0.0.1:1/restart").output().unwrap();
    let compare = ["report", "compare", "run", "run", "--overlay", "--json"];
    let compared =
        Command::new(env!("CARGO_BIN_EXE_ringlog")).current_dir(dir.path()).args(compare).output().unwrap();

    let printed = String::from_utf8([output.stdout, output.stderr, compared.stdout].concat()).unwrap();
    assert!(printed.contains("]0;title") && !printed.contains(['\x1b', '\x07', '\u{9b}']), "{printed:?}");
    for name in ["report.json", "index.html"] {
        let text = fs::read_to_string(dir.path().join("run").join(name)).expect(&printed);
        assert!(text.contains("http://[hidden]@127.0.0.1:1/restart") && !text.contains("s3cret"), "{name}");
    }
}

#[test]
fn a_missing_omb_payload_file_is_refused_unless_a_flag_replaces_it() {
    let dir = directory();
    let workload = "topics: 1\npartitionsPerTopic: 1\nmessageSize: 100\npayloadFile: payload/none.data\n\
        subscriptionsPerTopic: 1\nconsumerPerSubscription: 1\nproducersPerTopic: 1\nproducerRate: 100\n\
        testDurationMinutes: 1\n";
    fs::write(dir.path().join("w.yaml"), workload).unwrap();
    let (_broker, mut command) = bench(dir.path(), "300ms", "--workload w.yaml");

    let refused = command.output().unwrap();
    assert_eq!(refused.status.code(), Some(2), "{refused:?}");
    assert!(String::from_utf8_lossy(&refused.stderr).contains("payload/none.data"), "{refused:?}");

    let replaced = command.args(["--random-share", "50%"]).output().unwrap();
    assert!(dir.path().join("run/report.json").exists(), "{replaced:?}");
}

#[test]
fn all_ssh_hosts_are_tried_with_fewer_than_ten_logins_pending_at_once() {
    let dir = directory();
    let ssh = dir.path().join("ssh");
    fs::write(&ssh, "#!/bin/sh\necho 1 >>logins; sleep 0.5; echo -1 >>logins; exit 255\n").unwrap();
    fs::set_permissions(&ssh, fs::Permissions::from_mode(0o755)).unwrap();
    let (_broker, mut command) =
        bench(dir.path(), "300ms", &format!("--producers 16 --hosts {}", ["127.0.0.1"; 16].join(",")));
    let output = command.env("PATH", format!("{}:/usr/bin:/bin", dir.path().display())).output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(
        (output.status.code(), stderr.matches("SSH session ended").count()),
        (Some(4), 16),
        "{stderr}"
    );
    let mut pending = 0;
    for change in fs::read_to_string(dir.path().join("logins")).unwrap().lines() {
        pending += change.parse::<i32>().unwrap();
        assert!(pending < 10, "{pending} pending logins");
    }
}
