//! Tests the sources of the settings of `ringlog serve`.

use std::io::{BufRead, BufReader, Read};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Command, Output, Stdio};

use metadata::config::broker;

use crate::harness::directory;

/// A broker's output from startup to shutdown: its ready line and its log.
struct Said {
    ready: String,
    log: String,
}

impl Said {
    /// Returns the client address from the ready line.
    fn brokers(&self) -> &str {
        self.ready
            .trim_end()
            .strip_prefix("ready BROKERS=")
            .unwrap_or_else(|| panic!("{}{}", self.ready, self.log))
    }
}

fn command(args: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
    command.arg("serve").args(args);
    command.env("RINGLOG_MEMORY__POOL_BYTES", "33554432").env("RINGLOG_JOURNAL__FIRST_FILE_BYTES", "4194304");
    command
}

/// Starts a broker, calls `meanwhile` once it is ready, and stops it.
fn serve(mut command: Command, meanwhile: impl FnOnce(&str)) -> Said {
    command.args(["--cores", "0", "--stop-at-eof"]);
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary runs");
    let mut ready = String::new();
    BufReader::new(child.stdout.take().expect("piped")).read_line(&mut ready).expect("it says something");
    if !ready.is_empty() {
        meanwhile(&ready);
    }
    drop(child.stdin.take());
    let mut log = String::new();
    child.stderr.take().expect("piped").read_to_string(&mut log).expect("text");
    child.wait().expect("it ends");
    Said { ready, log }
}

fn data(dir: &Path) -> String {
    dir.join("data").display().to_string()
}

#[test]
fn broker_starts_from_kafka_server_properties_and_logs_ignored_settings_once() {
    let dir = directory();
    let file = dir.path().join("server.properties");
    let text = format!(
        "process.roles=broker,controller\nnode.id=3\nlisteners=PLAINTEXT://127.0.0.1:0,CONTROLLER://:9093\n\
         controller.listener.names=CONTROLLER\ncontroller.quorum.voters=3@localhost:9093\nlog.dirs={}\n\
         zookeeper.connect=zk:2181\n",
        data(dir.path())
    );
    std::fs::write(&file, text).expect("a file");
    let said = serve(command(&["--config", &file.display().to_string()]), |_| {});
    let addr: SocketAddr = said.brokers().parse().expect("an address");
    assert!(addr.ip().is_loopback());
    let told: Vec<&str> = said.log.lines().filter(|line| line.contains("controller.quorum.voters")).collect();
    assert!(told.len() == 1 && told[0].contains("zookeeper.connect"), "{}", said.log);
}

#[test]
fn listener_without_a_host_binds_all_interfaces_and_advertises_a_reachable_name() {
    let dir = directory();
    let args = ["--data", &data(dir.path()), "--listen", "PLAINTEXT://:0"];
    let said = serve(command(&args), |ready| {
        let (_, port) = ready.trim_end().rsplit_once(':').expect("a port");
        let port: u16 = port.parse().expect("a number");
        TcpStream::connect(("127.0.0.1", port)).expect("it listens on IPv4");
        if TcpListener::bind("[::1]:0").is_ok() {
            TcpStream::connect(("::1", port)).expect("it listens on IPv6");
        }
        TcpStream::connect(ready.trim_end().trim_start_matches("ready BROKERS=")).expect("clients get here");
    });
    assert!(!said.brokers().starts_with(':'), "{}", said.ready);
}

#[test]
fn ipv6_address_is_printed_in_brackets() {
    let dir = directory();
    let said = serve(command(&["--data", &data(dir.path()), "--listen", "[::1]:0"]), |_| {});
    if TcpListener::bind("[::1]:0").is_ok() {
        assert!(said.brokers().parse::<SocketAddr>().is_ok_and(|addr| addr.is_ipv6()), "{}", said.ready);
    } else {
        assert!(said.log.contains("cannot listen on [::1]:0"), "{}", said.log);
    }
}

fn list(command: &mut Command) -> Output {
    command.arg("--list-settings").output().expect("the binary runs")
}

#[test]
fn every_setting_is_listed_with_its_value_and_source() {
    let mut command = command(&["--set", "num.partitions=4"]);
    let output = list(command.env("RINGLOG_KAFKA__NUM_PARTITIONS", "5").env("RINGLOG_NET__FRAME_MS", "7"));
    let text = String::from_utf8(output.stdout).expect("text");
    for def in broker::defs() {
        assert!(text.lines().any(|line| line.starts_with(&format!("{}=", def.name))), "{}", def.name);
    }
    for line in ["num.partitions=4  (--set)", "net.frame_ms=7  (environment)", "fetch.max.bytes=57671680"] {
        assert!(text.lines().any(|l| l == line), "{line}");
    }
    let texts = text.lines().filter(|line| line.starts_with(' '));
    assert!(texts.clone().count() > 100 && texts.clone().all(|line| line.chars().count() < 80));
}

#[test]
fn ringlog_log_variable_filters_log_lines() {
    let dir = directory();
    let args = ["--data", &data(dir.path()), "--listen", "127.0.0.1:0", "--log-format", "json"];
    let log = |chosen: &str| {
        let mut command = command(&args);
        command.env("RINGLOG_LOG", chosen);
        serve(command, |_| {}).log
    };
    assert!(log("info").contains("\"serving\""));
    assert!(!log("error").contains("\"serving\""));
    let refused = list(command(&[]).env("RINGLOG_LOG", "server=loudly"));
    assert_eq!(refused.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&refused.stderr).contains("RINGLOG_LOG"));
}
