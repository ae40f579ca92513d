//! Tests for rack-aware assignment (KIP-881).

use std::time::Duration;

use base::NodeId;
use metadata::config::Assignor;
use metadata::{Broker, Image, MetadataRecord, PartitionState};

use crate::harness::*;
use crate::test_members::*;

const TOPICS: [&str; 2] = ["orders", "payments"];

/// Builds metadata in which partition `i` of both topics has one replica, in the rack named by character `i` of
/// `racks`.
fn placed(racks: &str, version: u64) -> Image {
    let mut image = image(&TOPICS.map(|name| (name, racks.len() as i32)), version);
    for rack in ['a', 'b'] {
        let broker = Broker { rack: Some(rack.into()), endpoints: Vec::new() };
        image.apply(&MetadataRecord::BrokerRegistered { node: NodeId(rack as i32), broker }).unwrap();
    }
    for key in TOPICS.into_iter().flat_map(|name| keys(name, 0..racks.len() as i32)) {
        let (before, node) =
            (image.partition(key).unwrap().clone(), NodeId(racks.as_bytes()[key.index as usize].into()));
        let (replicas, isr, partition_epoch) = (vec![node], vec![node], before.partition_epoch + 1);
        let state = PartitionState { replicas, isr, leader: Some(node), partition_epoch, ..before };
        image.apply(&MetadataRecord::PartitionChanged { key, state }).unwrap();
    }
    image
}

#[test]
fn assignment_follows_the_racks_of_replicas_when_they_move() {
    for assignor in [Assignor::Uniform, Assignor::Range] {
        let mut settings = settings();
        settings.consumer.assignors = vec![assignor];
        let mut world = World::new(settings);
        let mut crew = ["a", "b"].map(|rack| TestMember::new(rack, &TOPICS));
        crew.iter_mut().for_each(|mate| mate.ask.rack = Some(mate.ask.member.clone()));
        for (version, racks, in_a) in [(1, "baab", [1, 2]), (2, "abab", [0, 2])] {
            world.pass(Duration::from_secs(2));
            world.coordinator.follow(placed(racks, version));
            world.settle(&mut crew);
            assert_eq!(
                crew[0].owned,
                &keys("orders", in_a) | &keys("payments", in_a),
                "{assignor:?}, {racks}"
            );
            assert_eq!(crew[1].owned.len(), 4);
        }
    }
}
