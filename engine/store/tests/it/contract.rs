//! The contract of `engine::io::Disk`, on a real file system: with each kind of ring.

use crate::common::{on, real_dir};
use sim::contract::{self, POOL_BYTES};
use sim::contract_tests;
use store::runtime::{ExecutorSettings, RingKind};
use store::{DiskSettings, RingDisk};

fn on_real_disk(scenario: &'static str) {
    for ring in RingKind::available() {
        let settings = ExecutorSettings { pool_bytes: POOL_BYTES, ring, ..ExecutorSettings::default() };
        on(settings, real_dir().path(), move |dir| async move {
            let disk = RingDisk::open(dir, DiskSettings::default()).await.unwrap();
            contract::run(scenario, disk).await;
        });
    }
}

sim::for_each_scenario!(contract_tests, on_real_disk);
