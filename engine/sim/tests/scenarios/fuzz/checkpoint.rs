//! Fuzzes the checkpoint decoder, starting from checkpoints that a simulated shard wrote.

use base::io::{Disk, FileName};
use base::{CoreId, LeaderEpoch, PartitionKey, TopicId};
use bolero::check;
use metadata::config::TopicSettings;
use sim_machine::{World, recover};
use storage::partition::HostedPartition;
use storage::shard::{Checkpoint, ShardSettings};
use uuid::Uuid;

use crate::fuzz::{BRIEF, Input, batches};

const POOL: usize = 8 << 20;

/// Returns the checkpoint files of a shard with three partitions, after a few batches and a clean shutdown.
fn checkpoints() -> Vec<Vec<u8>> {
    let world = World::new(1);
    world.run(|inner| async move {
        let world = inner;
        let hosted: Vec<HostedPartition> = (0..3)
            .map(|index| HostedPartition {
                topic_name: "test".to_owned(),
                key: PartitionKey { topic: TopicId(Uuid::from_u128(7)), index },
                core: CoreId(0),
                leader_epoch: LeaderEpoch(0),
                settings: TopicSettings::default(),
            })
            .collect();
        let disk = world.disk(POOL);
        let state = recover(&disk, &hosted, 1, world.now()).await.expect("recovery").cores.remove(0);
        let shard = state.open(ShardSettings::default(), world.now()).await.expect("open");
        world.run_shard(&shard);
        for (i, part) in hosted.iter().enumerate() {
            for batch in batches().iter().skip(i).step_by(2) {
                if let Ok(appended) = shard.append(world.now(), part.key, batch) {
                    shard.until_durable(appended.ticket).await.expect("online");
                }
            }
        }
        shard.close(world.now()).await.expect("a clean stop");
        let mut found = Vec::new();
        for slot in 0..2 {
            let name = FileName::core_dir(CoreId(0)).join(format_args!("checkpoint-{slot}"));
            found.extend(disk.read_small(&name, 1 << 20).await.expect("readable"));
        }
        found
    })
}

/// Fixes the header's length and checksum, treating all remaining bytes as the body.
fn mend(bytes: &mut [u8]) {
    if bytes.len() >= HEADER_BYTES {
        let body = (bytes.len() - HEADER_BYTES) as u64;
        bytes[42..50].copy_from_slice(&body.to_be_bytes());
        let crc = crc32c::crc32c_append(crc32c::crc32c(&bytes[..CRC_AT]), &bytes[HEADER_BYTES..]);
        bytes[CRC_AT..HEADER_BYTES].copy_from_slice(&crc.to_be_bytes());
    }
}

const HEADER_BYTES: usize = 58;
const CRC_AT: usize = 54;

/// Truncates a file to the length of its checkpoint. Any remaining bytes belong to an older, longer checkpoint.
fn trimmed(mut file: Vec<u8>) -> Vec<u8> {
    let body = u64::from_be_bytes(file[42..50].try_into().expect("eight bytes")) as usize;
    file.truncate(HEADER_BYTES + body);
    file
}

#[test]
fn fuzz_checkpoint_files() {
    let sound: Vec<Vec<u8>> = checkpoints().into_iter().map(trimmed).collect();
    assert!(sound.iter().any(|s| Checkpoint::decode(s).is_some_and(|c| c.partitions.len() == 3)));
    check!().with_iterations(BRIEF).with_type::<Input>().for_each(|input| {
        let bytes = input.bytes(&sound, mend);
        if let Some(checkpoint) = Checkpoint::decode(&bytes) {
            assert!(checkpoint.partitions.len() <= bytes.len());
        }
    });
}

#[test]
fn checkpoint_with_an_overflowing_body_length_is_rejected() {
    // Found by fuzzing: the decoder added the header size to the body length before validating it.
    let mut bytes = checkpoints().remove(0);
    bytes[42..50].fill(0xff);
    assert!(Checkpoint::decode(&bytes).is_none());
}
