//! [`SimRuntime`]: `engine::io::Runtime` over a [`World`]. Time is virtual, chance is the seed's, and what works beside a core
//! ends a little later.

use std::future::Future;
use std::time::Duration;

use base::io::{Loan, Runtime, Slice};
use base::{Instant, Now};
use storage::shard::Shard;
use uuid::Uuid;

use crate::disk::SimDisk;
use crate::faults::Buggify;
use crate::memory::Chunk;
use crate::world::World;

/// One piece of work in so many gives the others their turn.
const TURNS: u64 = 4;

/// What works beside a core takes up to this, µs.
const ASIDE_US_MAX: u64 = 500;

/// Timers that are late are late by this.
const LATE: Duration = Duration::from_millis(200);

/// Runs the jobs of a core in a world. Cores of one machine share it, each with a runtime of its own.
#[derive(Clone)]
pub struct SimRuntime {
    world: World,
    clock_synchronised: bool,
}

impl SimRuntime {
    /// A core's runtime, on a machine whose wall clock something keeps right, or nothing does.
    #[must_use]
    pub fn new(world: World, clock_synchronised: bool) -> SimRuntime {
        SimRuntime { world, clock_synchronised }
    }

    /// The machine.
    #[must_use]
    pub fn world(&self) -> &World {
        &self.world
    }
}

/// The number of a client's connection: all that there is of a socket here.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Socket(pub u64);

impl Runtime for SimRuntime {
    type Disk = SimDisk;
    type Socket = Socket;
    type Loan = CopiedLoan;
    type Job = u64;
    type Work = ();

    fn now(&self) -> Now {
        self.world.now()
    }

    fn monotonic(&self) -> Instant {
        self.world.now().mono
    }

    fn asleep(&self) -> Duration {
        Duration::ZERO
    }

    fn is_clock_synchronised(&self) -> bool {
        self.clock_synchronised
    }

    fn spawn(&self, job: impl Future<Output = ()> + 'static) {
        self.world.spawn(job);
    }

    fn start(&self, job: impl Future<Output = ()> + 'static) -> u64 {
        self.world.spawn(job)
    }

    async fn stop(&self, job: u64) {
        self.world.stop_task(job);
    }

    async fn sleep(&self, time: Duration) {
        let may = self.world.volume.faults.borrow().buggify.late_timers;
        let is_late = may && self.world.random(|r| r.chance(Buggify::FIRES_PPM));
        self.world.sleep(if is_late { time + LATE } else { time }).await;
    }

    fn begin_work(&self) {}

    async fn end_work(&self, (): ()) {
        maybe_take_turns(&self.world).await;
    }

    async fn aside<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        let took = self.world.random(|r| r.within(0..ASIDE_US_MAX));
        self.world.sleep(Duration::from_micros(took)).await;
        work()
    }

    fn random_id(&self) -> Uuid {
        let (high, low) = self.world.random(|r| (r.bits(), r.bits()));
        uuid::Builder::from_random_bytes((u128::from(high) << 64 | u128::from(low)).to_be_bytes()).into_uuid()
    }
}

/// The jobs of a shard that has no broker around it: all of them, or parts for scripts. They end when the machine dies.
impl World {
    /// All of them, with a clock that ticks so often, on a machine whose wall clock something keeps right, or nothing does.
    pub fn run_jobs(&self, shard: &Shard<SimDisk>, tick: Duration, clock_synchronised: bool) {
        self.check_shard(shard);
        let _ = shard.start_tasks(&SimRuntime::new(self.clone(), clock_synchronised), tick, |_| {});
    }

    /// Group commits and the writer of segments.
    pub fn run_shard(&self, shard: &Shard<SimDisk>) {
        self.check_shard(shard);
        let _ = shard.start_writes(&SimRuntime::new(self.clone(), true));
    }

    /// The cleaner.
    pub fn run_cleaner(&self, shard: &Shard<SimDisk>) {
        let _ = shard.start_cleaner(&SimRuntime::new(self.clone(), true));
    }

    /// The clock.
    pub fn run_clock(&self, shard: &Shard<SimDisk>, tick: Duration) {
        let _ = shard.start_clock(&SimRuntime::new(self.clone(), true), tick, |_| {});
    }

    /// Looks at what must always hold of a shard, after every step.
    pub(crate) fn check_shard(&self, shard: &Shard<SimDisk>) {
        let shard = shard.clone();
        self.check_always(move |turn| shard.check(turn));
    }
}

/// Slices of another core, copied as they are lent.
pub struct CopiedLoan {
    slices: Vec<Vec<u8>>,
    release: Option<Box<dyn FnOnce()>>,
}

impl Loan<Chunk> for CopiedLoan {
    type Lent = Vec<u8>;

    fn lend(slice: &Slice<Chunk>) -> Vec<u8> {
        slice.to_vec()
    }

    fn new(slices: Vec<Vec<u8>>, release: impl FnOnce() + 'static) -> CopiedLoan {
        CopiedLoan { slices, release: Some(Box::new(release)) }
    }

    fn bytes(&self, index: usize) -> &[u8] {
        &self.slices[index]
    }
}

impl Drop for CopiedLoan {
    fn drop(&mut self) {
        if let Some(release) = self.release.take() {
            release();
        }
    }
}

/// Now and then the turn is over, and others go first.
pub(crate) async fn maybe_take_turns(world: &World) {
    if world.random(|r| r.within(0..TURNS)) == 0 {
        world.sleep(Duration::from_nanos(1)).await;
    }
}
