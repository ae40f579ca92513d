//! `ringlog bench` with consumer groups and share groups.

use std::fmt::Display;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use client::Client;
use client::group::requests::MemberIdentity;
use client::group::{GroupProtocol, leave};
use load::check::DataCheckCounts;
use report::RunReport;
use report::traffic::events::EventKind;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use wire::ErrorCode;

use crate::brokers::ringlog;
use crate::harness::{Broker, directory, until};

const PROTOCOLS: [GroupProtocol; 2] = [GroupProtocol::Classic, GroupProtocol::Consumer];

fn start_broker() -> (Broker, String) {
    let broker = Broker::start_on("0", &["group.initial.rebalance.delay.ms=0"]);
    let address = broker.addr().to_string();
    (broker, address)
}

/// A benchmark with two threads that is killed when the test ends.
struct Bench(Child);

impl Bench {
    fn start(address: &str, protocol: impl Display, out: &Path, arguments: &str) -> Bench {
        let common =
            "--rate 200 --warmup 0s --threads 2 --producers 2 --consumers 2 --topics 2 --partitions 2";
        let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
        command
            .args(format!("bench -b {address} --group-protocol {protocol} {common} {arguments}").split(' '));
        Bench(command.arg("--out").arg(out).stdout(Stdio::null()).spawn().expect("the binary runs"))
    }

    fn report(mut self, out: &Path) -> RunReport {
        self.0.wait().unwrap();
        report::run::read(out).expect("a report").document
    }
}

impl Drop for Bench {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn groups(address: &str, command: &str) -> Vec<Value> {
    let output: Value =
        serde_json::from_str(&ringlog(address, &format!("group {command} --format json"), "")).unwrap();
    output["groups"].as_array().expect("a list of groups").clone()
}

/// The sum of a group's committed offsets.
fn committed(group: &Value) -> u64 {
    group["partitions"].as_array().unwrap().iter().filter_map(|row| row["committed_offset"].as_u64()).sum()
}

fn evict_members(address: &str, protocol: GroupProtocol, group: &Value) {
    let mut client = Client::connect(address, &Default::default()).unwrap();
    for member in group["members"].as_array().unwrap() {
        let mut identity = MemberIdentity::new(group["group"].as_str().unwrap().to_owned());
        identity.member_id = member["id"].as_str().unwrap().to_owned();
        assert_eq!(leave(&mut client, &identity, protocol).unwrap(), ErrorCode::None);
    }
}

#[test]
fn each_group_reads_every_record_and_is_deleted() {
    let dir = directory();
    let (_broker, address) = start_broker();
    for protocol in PROTOCOLS {
        let out = dir.path().join(protocol.to_string());
        let check = Bench::start(&address, protocol, &out, "--groups 2 --duration 500ms").report(&out).check;
        let expected = DataCheckCounts { read: 2 * check.sent, ..DataCheckCounts::default() };
        assert_eq!(DataCheckCounts { redelivered: 0, ..check.found }, expected, "{protocol}");
        assert!(check.sent > 0 && groups(&address, "list").is_empty(), "{protocol}");
    }
}

#[test]
fn evicted_members_rejoin_and_their_redeliveries_are_not_duplicates() {
    let dir = directory();
    let (_broker, address) = start_broker();
    for protocol in PROTOCOLS {
        let out = dir.path().join(protocol.to_string());
        let sessions = protocol == PROTOCOLS[0];
        let arguments =
            format!("--topic load --duration 10m --commit-interval 0s --fetch-sessions {sessions}");
        let bench = Bench::start(&address, protocol, &out, &arguments);
        until("the group exists", || !groups(&address, "list").is_empty());
        let group = || groups(&address, "describe load*").remove(0);
        until("the group commits", || committed(&group()) > 50);
        evict_members(&address, protocol, &group());
        let before = committed(&group());
        until("the group commits again", || committed(&group()) > before + 100);
        kill_process(Pid::from_child(&bench.0), Signal::INT).unwrap();

        let report = bench.report(&out);
        assert_eq!(report.fetch_sessions.is_some_and(|counts| counts.incremental_fetches > 0), sessions);
        let (found, measured) = (report.check.found, report.consumer_groups.expect("group figures"));
        assert!(report.events.iter().any(|event| event.kind == EventKind::Rebalance), "{protocol}");
        assert!(found.clean() && found.redelivered > 0, "{protocol}: {found:?}");
        assert!(
            measured.rebalance_pause_us.is_some()
                && measured.commits > 0
                && measured.lag_records.is_some_and(|lag| lag.max > 0.0),
            "{measured:?}"
        );
        assert!(groups(&address, "list").is_empty(), "{protocol}");
    }
}

#[test]
fn slow_restarting_groups_have_their_own_rows_and_lose_nothing() {
    const WORKLOAD: &str = "rate = 400\nwarmup = '0s'\nduration = '2500ms'\nthreads = 2\npartitions = 2
        [[topic-profile]]\nname = 'orders'
        [[topic-profile]]\nname = 'clicks'
        [group.classic]\ntopics = ['clicks']\nmembers = 1\nprocessing-time = '50ms'\nrestart-every = '1s'
        [group.crashing]\ntopics = ['clicks']\nmembers = 1\nprotocol = 'consumer'\nrestart-every = '1s'
        commit-on-restart = false
        [group.fast]\ntopics = ['orders']
        [group.jobs]\ntopics = ['clicks']\nprotocol = 'share'\nprocessing-time = '50ms'\nstart-delay = '1s'
        [group.late]\ntopics = ['clicks']\nmembers = 1\nstart-delay = '1s'";
    let dir = directory();
    let (_broker, address) = start_broker();
    let workload = dir.path().join("groups.toml");
    let out = dir.path().join("out");
    std::fs::write(&workload, WORKLOAD).unwrap();

    let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
    command.args(["bench", "-b", &address, "--slo", "classic.lag < 1", "--slo", "fast.lost <= 0"]);
    command.arg("--workload").arg(&workload).arg("--out").arg(&out);
    let report = Bench(command.stdout(Stdio::null()).spawn().expect("the binary runs")).report(&out);

    let [classic, crashing, fast, jobs, late] = &report.per_group[..] else {
        panic!("{:?}", report.per_group)
    };
    assert!(report.check.found.clean() && report.check.found.unchecked == 0, "{:?}", report.check);
    assert!(report.per_group.iter().all(|group| group.lost == Some(0)));
    assert!(classic.restarts > 0 && classic.rebalance_s > 0.0 && classic.redelivered == 0, "{classic:?}");
    assert!(crashing.restarts > 0 && crashing.redelivered > 0, "{crashing:?}");
    assert!(late.rebalance_s > 0.0, "{late:?}");
    assert!(fast.restarts == 0 && fast.in_totals && !jobs.in_totals);
    assert_eq!(report.end_to_end_us, fast.end_to_end_us);
    assert_eq!(report.per_topic[0].end_to_end_us, fast.end_to_end_us);
    assert_eq!(report.slo.iter().map(|slo| slo.held).collect::<Vec<_>>(), [false, true]);
    assert!(groups(&address, "list").is_empty());
}

#[test]
fn share_groups_accept_every_record_and_count_redeliveries() {
    let dir = directory();
    let (_broker, address) = start_broker();
    let out = dir.path().join("share");
    let arguments = "--groups 2 --duration 500ms --processing-time 1ms --release-fraction 25%";
    let report = Bench::start(&address, "share", &out, arguments).report(&out);
    let (check, stats) = (report.check, report.share_groups.expect("share group figures"));
    let expected =
        DataCheckCounts { read: 2 * check.sent, redelivered: stats.released, ..DataCheckCounts::default() };
    assert_eq!(check.found, expected);
    assert_eq!(
        (stats.accepted, stats.redelivered, stats.delivery_count_max),
        (2 * check.sent, stats.released, 2)
    );
    assert!(groups(&address, "list").is_empty());
}

#[test]
fn share_group_lag_counts_the_unprocessed_records() {
    let dir = directory();
    let (_broker, address) = start_broker();
    let out = dir.path().join("share");
    let report =
        Bench::start(&address, "share", &out, "--duration 500ms --processing-time 25ms").report(&out);
    let (lag, read) = (report.consumer_lag.expect("lag"), report.throughput_read.expect("consumers"));
    // Before the load, one record is written to each of the four partitions.
    assert_eq!(
        (lag.start_records, lag.end_records),
        (4, (4 + report.throughput.records).saturating_sub(read.records))
    );
    assert_eq!(report.per_broker[0].throughput_read, Some(read));
}
