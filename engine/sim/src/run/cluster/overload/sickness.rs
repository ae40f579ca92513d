//! One sick broker among healthy ones. It must cost producers no more than a dead broker would.

use std::time::Duration;

use super::limit::Limit;
use super::load::Load;
use super::scenario::Scenario;
use crate::run::topic::CheckResult;

/// How long after the fault producers must have recovered.
const RECOVERED_WITHIN: Duration = Duration::from_secs(10);

const MEASURED_TIME: Duration = Duration::from_secs(3);

/// The throughput that producers must regain, as a percentage of what they get without the broker.
const RECOVERED_PERCENT: u64 = 80;

/// What is wrong with a broker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Sickness {
    /// Its links carry a tenth of the load.
    NarrowLink,
    /// Its disk carries a tenth of the load, if each record is written twice.
    NarrowDisk,
    /// Each write takes three seconds.
    LateWrites,
    /// Its disk has too little space for producers.
    FullDisk,
}

impl Sickness {
    /// Every variant.
    pub const ALL: [Sickness; 4] =
        [Sickness::NarrowLink, Sickness::NarrowDisk, Sickness::LateWrites, Sickness::FullDisk];
}

impl Scenario<'_, '_> {
    /// Makes a broker sick, in a cluster that carries `rate` bytes per second.
    pub fn sicken(&mut self, broker: usize, sickness: Sickness, rate: u64) {
        self.run.brokers.trace(|| format!("machine {broker} gets sick: {sickness:?}"));
        match sickness {
            Sickness::NarrowLink => self.limit(broker, Limit::Link(rate / 10)),
            Sickness::NarrowDisk => self.limit(broker, Limit::DiskBandwidth(rate / 5)),
            Sickness::LateWrites => self.run.machines.delay_writes(broker, Duration::from_secs(3)),
            Sickness::FullDisk => self.run.machines.fill(broker, 8 << 20),
        }
    }

    /// Waits until producers must have recovered from a fault, and returns the throughput that they then have.
    pub fn recovered_throughput(&mut self, load: &Load) -> Result<u64, String> {
        self.pass(RECOVERED_WITHIN)?;
        self.measure(load)
    }

    /// Returns the throughput of the next seconds.
    pub fn measure(&mut self, load: &Load) -> Result<u64, String> {
        load.restart_measurement();
        self.pass(MEASURED_TIME)?;
        Ok(load.throughput())
    }
}

/// Compares the throughput with a sick broker to that without the broker.
pub fn check_recovered(sickness: Sickness, sick: u64, dead: u64) -> CheckResult {
    if dead > 0 && sick * 100 >= dead * RECOVERED_PERCENT {
        return Ok(());
    }

    let (sick, dead) = (sick >> 10, dead >> 10);
    Err(format!("a broker with {sickness:?} leaves producers {sick} KiB/s, and a dead one {dead} KiB/s"))
}
