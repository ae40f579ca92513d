//! The memory of share sessions, and the limits that end the wait of a share fetch.

use sim::share_session::ShareSession;
use uuid::Uuid;
use wire::ErrorCode;

use crate::cluster::Cluster;
use crate::share_client::topic_id;
use crate::share_fetch::{GROUP, PAUSE, TOPIC, configure, consumer, node, produce, single_broker};

fn charged_bytes(cluster: &Cluster) -> usize {
    node(cluster).cores.iter().map(|core| core.fetch_state_bytes()).sum()
}

/// Opens a session on core 0 without fetching records, and returns it with the error of the request.
fn open(cluster: &Cluster, member: usize, topic: Uuid, partitions: i32) -> (ShareSession, ErrorCode) {
    let mut session = ShareSession::new(node(cluster).connect(0), GROUP, &member.to_string());
    session.max_records = 0;
    let all: Vec<_> = (0..partitions).map(|index| ((topic, index), Vec::new())).collect();
    let response = cluster.universe.run_until(0, session.fetch(&all)).expect("a response");
    (session, response.error)
}

#[test]
fn share_sessions_are_refused_beyond_the_memory_budget_and_return_their_memory() {
    let cluster = single_broker(&[]);
    let (topic, before) = (topic_id(&cluster, TOPIC), charged_bytes(&cluster));
    let (sessions, errors): (Vec<_>, Vec<_>) =
        (0..7).map(|member| open(&cluster, member, topic, 10_000)).unzip();
    assert_eq!(errors[..6], [ErrorCode::None; 6]);
    assert_eq!(errors[6], ErrorCode::ShareSessionLimitReached);
    assert_eq!(node(&cluster).cores[0].node.share_sessions.count(), 6);

    for session in sessions {
        session.disconnect();
    }
    cluster.universe.pass(PAUSE);
    assert_eq!(charged_bytes(&cluster), before);
}

#[test]
fn a_wide_share_session_of_an_unknown_topic_is_not_retained() {
    let cluster = single_broker(&[]);
    let before = charged_bytes(&cluster);
    let (_session, error) = open(&cluster, 0, Uuid::from_u128(7), 10_000);
    assert_eq!((error, charged_bytes(&cluster)), (ErrorCode::None, before));
    assert_eq!(node(&cluster).cores[0].node.share_sessions.count(), 0);
}

#[test]
fn a_share_fetch_waits_for_min_bytes_only_below_its_record_and_lock_limits() {
    for (max_records, batches, waits) in [(20, 1, true), (20, 2, false), (500, 9, true), (500, 10, false)] {
        let cluster = single_broker(&[]);
        configure(&cluster, "share.partition.max.record.locks", "100");
        produce(&cluster, batches);
        let mut a = consumer(&cluster, "a");
        (a.session.max_wait_ms, a.session.min_bytes, a.session.max_records) = (20_000, 1 << 20, max_records);

        let began = cluster.universe.now();
        assert_eq!(a.fetch(&cluster, &[]).deliveries().len(), 10 * batches);
        assert_eq!((cluster.universe.now() - began).as_secs() >= 10, waits, "{batches} batches");
    }
}
