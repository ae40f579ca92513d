//! Tests the diagnosis of latency peaks, using scripted `/stages` responses and a fake clock.

use report::broker::attribution::LatencyCause::{
    self, CpuThrottling, Disk, Queueing, Replication, Unexplained,
};
use report::broker::attribution::LatencyPeak;
use report::traffic::events::{EventKind, TimelineEvent};
use serde_json::{Value, json};

use super::diagnosis::{LoadContext, diagnose};
use super::history::{BrokerHistory, SPANS_MAX};
use super::reading::StageReading;
use super::window::EvidenceWindow;

const LOAD: LoadContext<'static> = LoadContext {
    start_s: 0.0,
    end_s: 20.0,
    waits_for_followers: true,
    is_transactional: false,
    events: &[],
    in_flight_max: 10.0,
    client_delay_s: 0.0,
};

/// A peak latency of 800 ms, which the clients measured between seconds 10 and 11.
const PEAK: LatencyPeak =
    LatencyPeak { start_s: 10.0, length_s: 1.0, response_max_us: 8e5, service_max_us: 8e5 };

struct ScriptedBroker {
    page: Value,
    responds: bool,
    /// How long the poll waited for its response.
    poll_s: f64,
}

impl ScriptedBroker {
    /// Adds requests that spent `ms` in each of `stages`.
    fn serve(&mut self, count: u64, ms: u64, stages: &[&str]) {
        for stage in stages {
            add_count(&mut self.page["produce_us"][stage][(ms * 1000).to_string()], count);
        }
    }

    fn add_to_core(&mut self, counter: &str, seconds: f64) {
        add_seconds(&mut self.page["cores"][0][counter], seconds);
    }

    /// Adds five CPU quota periods, in each of which the broker is throttled for `pause_s`.
    fn throttle(&mut self, pause_s: f64) {
        let cgroup = &mut self.page["cgroup"];
        cgroup["cpu_limit"] = json!(0.1);
        add_count(&mut cgroup["periods"], 5);
        add_count(&mut cgroup["throttled_periods"], 5);
        add_seconds(&mut cgroup["throttled_s"], 5.0 * pause_s);
    }
}

fn add_count(counter: &mut Value, count: u64) {
    *counter = json!(counter.as_u64().unwrap_or(0) + count);
}

fn add_seconds(counter: &mut Value, seconds: f64) {
    *counter = json!(counter.as_f64().unwrap() + seconds);
}

/// Simulates polling a lightly loaded broker twice a second. Before each poll, `script` receives the time and may
/// change the broker.
fn history_of(id: i32, readings: usize, script: impl Fn(f64, &mut ScriptedBroker)) -> BrokerHistory {
    let page = json!({
        "node_id": id, "incarnation": 1, "quota_throttled_requests": 0,
        "cores": [{ "age_s": 0.1, "clock_s": 0, "busy_s": 0, "stalled_s": 0 }],
        "cgroup": { "periods": 0, "throttled_periods": 0, "throttled_s": 0 },
    });
    let (mut broker, mut history) =
        (ScriptedBroker { page, responds: true, poll_s: 0.0 }, BrokerHistory::new(id));
    for now in (0..readings).map(|reading| reading as f64 / 2.0) {
        broker.serve(100, 1, &["flush", "total"]);
        broker.add_to_core("clock_s", 0.5);
        broker.add_to_core("busy_s", 0.05);
        script(now, &mut broker);
        if broker.responds {
            let page = serde_json::from_value(broker.page.clone()).unwrap();
            history.record(StageReading { requested_s: now - broker.poll_s, received_s: now, page });
        } else {
            history.record_failure("connection refused".to_string());
        }
    }
    history
}

fn history(id: i32, script: impl Fn(f64, &mut ScriptedBroker)) -> BrokerHistory {
    history_of(id, 44, script)
}

fn healthy(id: i32) -> BrokerHistory {
    history(id, |_, _| {})
}

/// Returns a script that adds one request of 780 ms in `stage` to the reading at time `at`.
fn slow(at: f64, stage: &'static str) -> impl Fn(f64, &mut ScriptedBroker) {
    move |now, broker| broker.serve(u64::from(now == at), 780, &[stage, "total"])
}

fn paused(now: f64, broker: &mut ScriptedBroker) {
    broker.add_to_core("stalled_s", if now == 10.5 { 0.6 } else { 0.0 });
}

#[track_caller]
fn assert_cause(brokers: &[BrokerHistory], cause: LatencyCause, broker: Option<i32>, evidence: &str) {
    let found = diagnose(PEAK, LOAD, brokers);
    assert!((found.cause, found.broker) == (cause, broker) && found.evidence.contains(evidence), "{found:?}");
}

#[test]
fn the_longest_stage_of_the_slowest_broker_is_the_cause() {
    // A request that spans cores records its wait for followers only in `total`.
    let stages = [
        ("journal", Disk),
        ("flush", Disk),
        ("parse", Queueing),
        ("append", Queueing),
        ("commit", Queueing),
        ("acknowledge", Replication),
        ("total", Replication),
    ];
    for (stage, cause) in stages {
        assert_cause(&[healthy(1), history(2, slow(10.5, stage))], cause, Some(2), "780 ms");
    }
    let unreplicated = LoadContext { waits_for_followers: false, ..LOAD };
    assert_eq!(diagnose(PEAK, unreplicated, &[history(1, slow(10.5, "acknowledge"))]).cause, Queueing);
}

#[test]
fn a_delay_outside_the_brokers_is_unexplained() {
    for at in [8.0, 13.0] {
        assert_cause(&[history(1, slow(at, "flush"))], Unexplained, None, "check the network");
    }
    let too_short = history(1, |_, broker| broker.serve(1, 300, &["flush", "total"]));
    assert_cause(&[too_short], Unexplained, None, "more than 300 ms");
    let quota = history(1, |_, broker| add_count(&mut broker.page["quota_throttled_requests"], 1));
    assert_cause(&[quota], Unexplained, None, "client quota");
}

#[test]
fn the_last_interval_is_diagnosed_with_responses_after_the_measurement_ends() {
    let brokers = [history(1, slow(12.0, "flush"))];
    assert_eq!(diagnose(PEAK, LOAD, &brokers).cause, Unexplained);
    assert_eq!(diagnose(PEAK, LoadContext { end_s: 11.0, ..LOAD }, &brokers).cause, Disk);
}

#[test]
fn a_slow_flush_is_not_blamed_if_the_broker_was_throttled_or_paused() {
    let flushing = |also: fn(f64, &mut ScriptedBroker)| {
        [history(1, |now, broker| {
            slow(10.5, "flush")(now, broker);
            also(now, broker);
        })]
    };
    assert_cause(&flushing(|_, broker| broker.throttle(0.09)), CpuThrottling, Some(1), "CPU quota");
    assert_cause(&flushing(|_, broker| broker.throttle(0.03)), Disk, Some(1), "flushes");
    assert_cause(&flushing(paused), Unexplained, Some(1), "paused");
}

#[test]
fn a_wait_for_replication_is_traced_to_the_follower() {
    let with = |follower: fn(f64, &mut ScriptedBroker)| {
        [history(1, slow(10.5, "acknowledge")), healthy(2), history(3, follower)]
    };
    assert_cause(&with(paused), Replication, Some(3), "broker 3 was paused");
    assert_cause(&with(|_, broker| broker.throttle(0.09)), CpuThrottling, Some(3), "waiting for followers");
    assert_cause(&with(|_, broker| broker.serve(1, 700, &["flush", "total"])), Disk, Some(3), "700 ms");
    assert_cause(
        &with(|now, broker| broker.responds = now < 10.0),
        Replication,
        Some(3),
        "stopped responding",
    );
    assert_cause(&with(|now, broker| broker.responds = now < 3.0), Replication, Some(1), "followers");
    assert_cause(&with(|_, broker| broker.responds = false), Replication, Some(1), "followers");
}

#[test]
fn overload_is_found_although_no_request_is_slow() {
    assert_cause(&[history(1, |_, broker| broker.throttle(0.09))], CpuThrottling, Some(1), "CPU quota");
    let busy = [healthy(1), history(2, |_, broker| broker.add_to_core("busy_s", 0.44))];
    assert_cause(&busy, Queueing, Some(2), "busy");
    assert_eq!(diagnose(PEAK, LoadContext { client_delay_s: 0.7, ..LOAD }, &busy).cause, Unexplained);

    let queued = LatencyPeak { service_max_us: 5e4, ..PEAK };
    let full = [history(1, |_, broker| broker.serve(100, 50, &["flush", "total"]))];
    assert_eq!(diagnose(queued, LOAD, &full).cause, Disk);
    assert_eq!(diagnose(LatencyPeak { service_max_us: 3e5, ..PEAK }, LOAD, &full).broker, None);
    assert_eq!(diagnose(PEAK, LOAD, &full).cause, Unexplained);
    assert_eq!(diagnose(queued, LOAD, &[healthy(1)]).cause, Unexplained);
}

#[test]
fn missing_metrics_leave_the_peak_unexplained_and_are_reported() {
    let with = |script: fn(f64, &mut ScriptedBroker)| {
        let second = history(2, |now, broker| {
            slow(10.5, "flush")(now, broker);
            script(now, broker);
        });
        [healthy(1), second]
    };
    assert_cause(&with(|_, b| b.responds = false), Unexplained, None, "broker 2: connection refused");
    assert_cause(&with(|now, b| b.responds = now > 12.0), Unexplained, None, "do not cover");
    assert_cause(&with(|now, b| b.responds = !(2.5..18.0).contains(&now)), Unexplained, None, "for 16 s");
    let restarted = with(|now, broker| broker.page["incarnation"] = json!(u8::from(now > 10.0)));
    assert_cause(&restarted, Unexplained, Some(2), "broker 2 restarted");
}

#[test]
fn a_long_run_keeps_its_peaks_and_counts_in_bounded_memory() {
    let history = history_of(1, 3 * SPANS_MAX + 1, |now, broker| {
        slow(10.5, "flush")(now, broker);
        broker.throttle(0.001);
    });
    let all = EvidenceWindow { start_s: 0.0, end_s: f64::MAX, peak_s: 1.0 };
    assert_eq!(history.spans(all).count(), SPANS_MAX);
    assert!(history.spans(all).all(|span| span.end_s - span.start_s < 3.0));
    let container = history.container(0.0, f64::MAX).expect("a limit");
    assert_eq!((container.cpu_limit, container.throttled_periods), (Some(0.1), 15 * SPANS_MAX as u64));
    assert_cause(&[history], Disk, Some(1), "780 ms");
    assert_eq!(healthy(1).container(0.0, f64::MAX), None);
}

/// Simulates a broker that SIGSTOP pauses. The poll that waits during the pause gets the old counters, and the next
/// poll shows the stall.
fn stopped(id: i32, from_s: f64, length_s: f64) -> BrokerHistory {
    history(id, |now, broker| {
        let until_s = from_s + length_s;
        broker.responds = now <= from_s || now >= until_s;
        broker.poll_s = if now == until_s { length_s - 0.5 } else { 0.0 };
        broker.page["cores"][0]["age_s"] = json!(if now == until_s { length_s } else { 0.1 });
        broker.add_to_core("stalled_s", if now == until_s + 0.5 { length_s - 0.1 } else { 0.0 });
    })
}

#[test]
fn a_broker_pause_or_failure_after_the_peak_is_not_blamed() {
    for length_s in [1.5, 4.0, 9.0] {
        assert_cause(&[stopped(2, 11.0, length_s)], Unexplained, None, "do not cover");
        assert_cause(&[stopped(2, 12.0, length_s)], Unexplained, None, "check the network");
        assert_cause(&[history(1, slow(10.5, "flush")), stopped(2, 11.0, length_s)], Disk, Some(1), "780 ms");
    }
    let killed = history(2, |now, broker| broker.responds = now <= 11.0);
    assert_cause(&[killed], Unexplained, None, "do not cover");
}

#[test]
fn a_follower_pause_that_outlasts_the_peak_is_still_blamed() {
    for length_s in [1.5, 3.0, 9.0] {
        let brokers = [history(1, slow(10.5, "acknowledge")), stopped(2, 9.5, length_s)];
        assert_cause(&brokers, Replication, Some(2), "waiting for followers");
    }
}

#[test]
fn a_request_slower_than_the_peak_latency_does_not_explain_the_peak() {
    let earlier =
        || history(1, |now, broker| broker.serve(u64::from(now == 10.5), 5_000, &["flush", "total"]));
    assert_cause(&[earlier()], Unexplained, None, "another delay");
    assert_cause(&[earlier(), history(2, slow(11.0, "parse"))], Queueing, Some(2), "780 ms");
}

#[test]
fn a_wait_during_a_failover_is_not_queueing() {
    let waiting = || history(3, slow(10.5, "append"));
    let killed = |at: f64| history(1, move |now, broker| broker.responds = now < at);
    assert_cause(&[killed(10.0), waiting()], Unexplained, Some(1), "stopped responding");
    assert_cause(&[killed(3.0), waiting()], Queueing, Some(3), "queued");

    let with = |kind, start_s| {
        let events = [TimelineEvent { kind, start_s, length_s: 0.7, label: String::new() }];
        diagnose(PEAK, LoadContext { events: &events, ..LOAD }, &[waiting()])
    };
    let found = with(EventKind::LeaderChange, 9.6);
    assert_eq!((found.cause, found.broker), (Unexplained, None));
    assert!(found.evidence.starts_with("leader change at 9.6 s"), "{found:?}");
    assert_eq!([5.0, 11.1].map(|at| with(EventKind::LeaderChange, at).cause), [Queueing; 2]);
    assert_eq!(with(EventKind::Rebalance, 9.6).cause, Queueing);
}

#[test]
fn a_possible_wait_for_the_transaction_coordinator_is_not_queueing() {
    let load = LoadContext { is_transactional: true, ..LOAD };
    let causes = ["append", "parse", "flush"]
        .map(|stage| diagnose(PEAK, load, &[history(1, slow(10.5, stage))]).cause);
    assert_eq!(causes, [Unexplained, Unexplained, Disk]);
}
