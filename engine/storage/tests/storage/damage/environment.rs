//! Tests that a fault of the environment, such as a missing permission, never counts as corruption.

use base::Offset;
use base::io::DiskFault;
use storage::shard::FetchError;

use crate::damage::log::{MIB, POOL, RECORDS, bases, batches, bytes_of, closed, file, key, open, pass, put};

const FAULTS: [DiskFault; 4] =
    [DiskFault::Denied, DiskFault::ReadOnly, DiskFault::NoResources, DiskFault::NoDescriptor];

#[test]
fn a_refused_segment_is_not_quarantined_and_is_served_once_it_is_allowed() {
    for fault in FAULTS {
        closed(1).run(|world| async move {
            let base = bases(&world.disk(POOL)).await[1];
            let shard = open(&world).await;
            world.faults(|f| f.refused = [(file(base, ".log"), fault)].into());

            let Err(error) = shard.read(key(), Offset(base), MIB, true).await else { panic!("{fault:?}") };
            assert!(matches!(&error, FetchError::Disk(disk) if disk.fault == fault), "{error}");
            assert!(!error.is_data_lost());

            world.faults(|f| f.refused.clear());
            assert_eq!(pass(&shard, MIB).await.read.len() as i64, RECORDS);
            assert_eq!(shard.stats().corruptions_found, 0);
        });
    }
}

#[test]
fn a_refused_index_does_not_extend_a_quarantine_over_intact_records() {
    closed(1).run(|world| async move {
        let disk = world.disk(POOL);
        let base = bases(&disk).await[1];
        let mut bytes = bytes_of(&disk, &file(base, ".log")).await;
        let (position, offset) = batches(&bytes)[2];
        bytes[position..position + 100].fill(0);
        put(&disk, &file(base, ".log"), &bytes).await;

        let shard = open(&world).await;
        world.faults(|f| f.refused = [(file(base, ".index"), DiskFault::Denied)].into());
        assert!(shard.read(key(), Offset(offset), MIB, true).await.is_err());

        world.faults(|f| f.refused.clear());
        let found = pass(&shard, MIB).await;
        let [(first, end, _)] = found.fenced[..] else { panic!("{found:?}") };
        assert!(end - first <= 8, "{first}..{end}");
    });
}
