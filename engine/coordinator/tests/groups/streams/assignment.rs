//! Task assignment and reconciliation.

use std::collections::BTreeSet;

use coordinator::group::StreamsStatus;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use wire::streams_group_heartbeat::{Endpoint, KeyValue, Request, TaskOffset};

use super::client::*;

#[test]
fn new_member_takes_only_its_fair_share_of_tasks_and_a_stable_group_writes_nothing() {
    let mut world = start(with_standbys(0));
    let mut threads = ["b", "c", "a"].map(StreamThread::new);
    settle(&mut world, &mut threads[..2]);
    let before = threads.clone();
    settle(&mut world, &mut threads);
    assert!(threads.iter().all(|thread| thread.active.len() == 2));
    assert!((0..2).all(|index| threads[index].active.is_subset(&before[index].active)));

    let records = world.log.len();
    let mut world = reload(world, 0);
    settle(&mut world, &mut threads);
    assert_eq!(threads[0].heartbeat(&mut world).active_tasks, None);
    assert_eq!(world.log.len(), records);
}

#[test]
fn standbys_are_promoted_without_being_closed() {
    let mut world = start(with_standbys(1));
    let mut threads = ["a", "b"].map(StreamThread::new);
    settle(&mut world, &mut threads);
    assert_eq!(threads[0].active, threads[1].standby);
    threads[0].leave(&mut world, -1);
    threads[1].heartbeat(&mut world);
    assert_eq!((threads[1].active.len(), threads[1].standby.len()), (6, 0));
}

#[test]
fn tasks_are_assigned_to_the_processes_that_report_local_state_for_them() {
    let mut settings = with_standbys(0);
    let delay = std::time::Duration::from_secs(3);
    settings.streams.defaults.initial_delay = delay;
    let mut world = start(settings);
    let mut threads = ["a", "b"].map(StreamThread::new);
    let offset = |partition| TaskOffset { subtopology_id: "0".into(), partition, offset: 10 };
    threads[1].join.task_offsets = Some([0, 1, 5].map(offset).to_vec());
    for thread in &mut threads {
        assert_eq!(statuses(&thread.heartbeat(&mut world)), [StreamsStatus::AssignmentDelayed as i8]);
        assert_eq!((thread.epoch, thread.active.len()), (1, 0));
    }
    world.pass(delay);
    settle(&mut world, &mut threads);
    assert_eq!(threads[1].active, [0, 1, 5].into());
}

#[test]
fn standbys_go_to_another_zone() {
    let mut settings = with_standbys(1);
    settings.streams.defaults.rack_tags = vec!["zone".to_owned()];
    let mut world = start(settings);
    let mut threads = [("a", "east"), ("b", "east"), ("c", "west")].map(|(id, zone)| {
        let mut thread = StreamThread::new(id);
        thread.join.client_tags = Some(vec![KeyValue { key: "zone".into(), value: zone.into() }]);
        thread
    });
    settle(&mut world, &mut threads);
    assert_eq!(threads[2].standby, &threads[0].active | &threads[1].active);
}

#[test]
fn stateful_and_stateless_tasks_are_both_balanced() {
    let mut world = start(with_standbys(1));
    world.topics(&[("orders", 6), ("totals", 6), ("clicks", 6)]);
    for member in ["a", "b", "c", "d"] {
        send(&mut world, &join_request(member, vec![aggregation(), reading("1", &["clicks"])])).unwrap();
    }
    for target in describe(&world).members.into_iter().map(|member| member.target_assignment) {
        let counts: Vec<usize> = target.active_tasks.iter().map(|ids| ids.partitions.len()).collect();
        assert!(counts == [1, 2] || counts == [2, 1], "{target:?}");
        assert!(target.standby_tasks.iter().all(|ids| ids.subtopology_id == "0"));
    }
}

#[test]
fn endpoints_are_sent_only_if_the_client_has_outdated_ones_even_after_a_reload() {
    let mut world = start(with_standbys(1));
    let mut threads = ["a", "b"].map(StreamThread::new);
    threads[1].join.user_endpoint = Some(Endpoint { host: "old".into(), port: 80 });
    settle(&mut world, &mut threads);
    let mut world = reload(world, 1);
    assert_eq!(threads[0].heartbeat(&mut world).partitions_by_user_endpoint, None);

    let user_endpoint = Some(Endpoint { host: "new".into(), port: 80 });
    send(&mut world, &Request { user_endpoint, ..threads[1].request() }).unwrap();
    let mut world = reload(world, 1);
    let endpoints = threads[0].heartbeat(&mut world).partitions_by_user_endpoint.unwrap();
    let [endpoint] = &endpoints[..] else { panic!("{endpoints:?}") };
    assert_eq!((&*endpoint.user_endpoint.host, &*endpoint.active_partitions[0].topic), ("new", "orders"));
    assert!(endpoint.active_partitions[0].partitions.iter().eq(&threads[1].active));
    assert!(endpoint.standby_partitions[0].partitions.iter().eq(&threads[1].standby));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, rng_seed: RngSeed::Fixed(1071), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn tasks_stay_exclusive_through_churn_lost_responses_and_reloads(
        standbys in 0..3usize,
        events in prop::collection::vec((0..6usize, 0..40u8), 0..120),
    ) {
        let mut world = start(with_standbys(standbys));
        let mut threads = Vec::from(["a1", "a2", "a3", "b1", "b2", "c1"].map(StreamThread::new));
        for (index, event) in events {
            let thread = &mut threads[index];
            match event {
                0 => world = reload(world, standbys),
                1..8 if thread.epoch > 0 => {
                    thread.leave(&mut world, -1);
                    *thread = StreamThread::new(thread.join.member_id);
                }
                8..14 => {
                    // The client retries after a lost response, and is not fenced.
                    send(&mut world, &thread.request()).unwrap();
                    thread.heartbeat(&mut world);
                }
                _ => drop(thread.heartbeat(&mut world)),
            }
            assert_exclusive(&threads);
        }
        threads[0].heartbeat(&mut world);
        threads.retain(|thread| thread.epoch > 0);
        settle(&mut world, &mut threads);
        let processes: BTreeSet<_> = threads.iter().map(|thread| thread.join.process_id).collect();
        for task in 0..6 {
            prop_assert!(threads.iter().any(|thread| thread.active.contains(&task)));
            let copies = threads.iter().filter(|thread| thread.standby.contains(&task)).count();
            prop_assert_eq!(copies, standbys.min(processes.len() - 1));
        }
        let share = 6 / threads.len();
        prop_assert!(threads.iter().all(|thread| (share..=share + 1).contains(&thread.active.len())));
    }
}
