//! Requests moves between log directories, and checks that they leave no files behind.

use base::io::FileName;
use metadata::{Image, UNCOMMITTED_DIRECTORY};
use sim_machine::random::Random;
use sim_machine::world::World;
use wire::alter_replica_log_dirs::{Dir, Request, Response, Topic};
use wire::{ErrorCode, Message, Reader};

use super::brokers::{Brokers, id};
use super::ledger::Partition;
use crate::run::topic::CheckResult;

/// Asks to move each replica to a random log directory. Picking a replica's current directory cancels an earlier
/// move.
pub(super) async fn move_replicas(
    brokers: &Brokers,
    partition: &Partition,
    random: &mut Random,
) -> CheckResult {
    const VERSION: i16 = 2;
    let Some((_, state)) = brokers.partition(partition) else { return Ok(()) };
    for broker in (0..brokers.count).filter(|broker| state.replicas.contains(&id(*broker))) {
        let Some(image) = brokers.image(broker) else { continue };
        let directories = image.directories(id(broker));
        let Some(directory) = directories.get(random.index(directories.len().max(1))) else { continue };
        brokers.trace(|| partition.told(&format!("moving to {} on machine {broker}", directory.path)));
        let topics = vec![Topic { name: &partition.topic, partitions: vec![partition.index] }];
        let request = Request { dirs: vec![Dir { path: &directory.path, topics }] };
        let Some(body) = brokers.request(broker, (VERSION, &request), random).await else { continue };
        let response = Response::decode(VERSION, &mut Reader::new(&body)).map_err(|e| e.to_string())?;
        let error = response.results[0].partitions[0].error_code;
        if error != ErrorCode::None && !error.is_retriable() {
            return Err(format!("the move to {} is refused: {error:?}", directory.path));
        }
    }
    Ok(())
}

/// Checks that at most one of a broker's disks has files of the partition.
pub(super) fn check_single_copy(brokers: &Brokers, disks: &[World], partition: &Partition) -> CheckResult {
    let Some((key, _)) = brokers.partition(partition).filter(|_| disks.len() > 1) else { return Ok(()) };
    let prefix = format!("{}/", FileName::partition_dir(key));
    match disks.iter().filter(|disk| disk.has_file(|name| name.starts_with(&prefix))).count() {
        0 | 1 => Ok(()),
        count => Err(partition.told(&format!("{count} log directories of one broker have its files"))),
    }
}

/// Checks that no replica of the partition is assigned to a failed or replaced disk.
pub(super) fn check_directories_online(brokers: &Brokers, partition: &Partition) -> CheckResult {
    let Some((image, (_, state))) = brokers.newest().zip(brokers.partition(partition)) else { return Ok(()) };
    match state.replicas.iter().find(|node| image.is_directory_offline(**node, &state)) {
        Some(node) => Err(partition.told(&format!("its log directory on broker {} is offline", node.0))),
        None => Ok(()),
    }
}

/// Returns whether two brokers have the same metadata image. It ignores a replica's log directory if a broker has
/// corrected that locally and not yet committed the correction.
pub(super) fn images_agree(images: [&Image; 2]) -> bool {
    let mut masked = images.map(Image::clone);
    for (key, state) in images.iter().flat_map(|image| image.topics()).flat_map(|topic| topic.keyed()) {
        for pending in state.directories.iter().filter(|replica| replica.move_id == UNCOMMITTED_DIRECTORY) {
            for image in &mut masked {
                let Some(mut state) = image.partition(key).cloned() else { return false };
                state.set_directory(pending.node, pending.directory, UNCOMMITTED_DIRECTORY);
                image.override_partition(key, &state);
            }
        }
    }
    masked[0] == masked[1]
}
