//! Runs the contract tests of `base::io::Disk` on a real file system, with every I/O backend.

use std::sync::Arc;

use runtime::executor::{ExecutorSettings, RingKind};
use runtime::{CacheBudget, DiskSettings, RingDisk};
use sim_machine::contract::POOL_BYTES;
use sim_machine::{contract, contract_tests};

use crate::common::{on, real_dir};

fn on_real_disk(scenario: &'static str) {
    for ring in RingKind::available() {
        let settings = ExecutorSettings { pool_bytes: POOL_BYTES, ring, ..ExecutorSettings::default() };
        on(settings, real_dir().path(), move |dir| async move {
            let disk = RingDisk::open(dir, DiskSettings::default()).await.unwrap();
            disk.use_cache(Arc::new(CacheBudget::new(contract::CACHE_BYTES, 1)));
            contract::run(scenario, disk).await;
        });
    }
}

sim_machine::for_each_scenario!(contract_tests, on_real_disk);
