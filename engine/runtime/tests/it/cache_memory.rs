//! Tests that cache memory is taken from the system on demand, and returned to it.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use base::io::{CacheUse, Disk, IO_BYTES_MAX, SLAB_BYTES};
use runtime::executor::ExecutorSettings;
use runtime::{CacheBudget, DiskSettings, RingDisk};

use crate::common::{on, real_dir};

const LIMIT: usize = 80 << 20;

/// Counts the buffers whose first page is resident.
fn resident(buffers: &[*const u8]) -> usize {
    let (map, page_bytes) = (File::open("/proc/self/pagemap").unwrap(), rustix::param::page_size());
    let is_resident = |buffer: &&*const u8| {
        let mut entry = [0; 8];
        map.read_exact_at(&mut entry, (buffer.addr() / page_bytes * 8) as u64).unwrap();
        u64::from_ne_bytes(entry) >> 63 == 1
    };
    buffers.iter().filter(is_resident).count()
}

#[test]
fn cache_memory_is_resident_before_its_use_and_released_when_the_limit_falls() {
    on(ExecutorSettings::default(), real_dir().path(), |dir| async move {
        let disk = RingDisk::open(dir, DiskSettings::default()).await.unwrap();
        let budget = Arc::new(CacheBudget::new(LIMIT, 1));
        disk.use_cache(Arc::clone(&budget));
        disk.resize_cache(0);
        assert_eq!(budget.used(), 0, "an idle cache takes no memory");
        let mut held = Vec::new();
        while held.len() < LIMIT / IO_BYTES_MAX {
            held.extend(disk.take_cache_buffer(CacheUse::Written, IO_BYTES_MAX));
            disk.pause().await;
        }
        let buffers: Vec<*const u8> = held.iter().map(|buf| buf.as_ptr()).collect();
        assert_eq!((resident(&buffers), budget.used()), (buffers.len(), LIMIT));

        held.truncate(3);
        held.iter_mut().for_each(|buf| buf.fill(7));
        disk.report_cache_demand(5, 7);
        assert_eq!(budget.take_demands().chain(budget.take_demands()).collect::<Vec<_>>(), [(5, 7), (5, 0)]);
        budget.set_limit(LIMIT, [0]);
        disk.resize_cache(0);
        while budget.used() > SLAB_BYTES {
            disk.pause().await;
        }
        assert_eq!(resident(&buffers), SLAB_BYTES / IO_BYTES_MAX);
        assert!(held.iter().all(|buf| buf.iter().all(|byte| *byte == 7)), "buffers in use are kept");
    });
}

#[test]
fn slow_writes_prepare_little_spare_memory() {
    on(ExecutorSettings::default(), real_dir().path(), |dir| async move {
        let disk = RingDisk::open(dir, DiskSettings::default()).await.unwrap();
        let budget = Arc::new(CacheBudget::new(LIMIT, 1));
        disk.use_cache(Arc::clone(&budget));

        let mut held = Vec::new();
        while held.len() < 64 {
            held.extend(disk.take_cache_buffer(CacheUse::Written, IO_BYTES_MAX));
            disk.resize_cache(0);
            disk.pause().await;
        }
        assert!(budget.used() <= 64 * IO_BYTES_MAX + SLAB_BYTES, "{} bytes", budget.used());
    });
}
