//! [`SimRuntime`] implements `base::io::Runtime` on a [`World`]. Time is virtual, randomness comes from the seed,
//! and work for a helper thread completes after a short delay.

use std::future::Future;
use std::time::Duration;

use base::io::{Loan, Piece, Priority, Runtime, Slice};
use base::{CoreId, Instant, Now};
use storage::shard::Shard;
use uuid::Uuid;

use crate::disk::SimDisk;
use crate::faults::Buggify;
use crate::memory::Chunk;
use crate::world::World;

/// On average, a task yields once in this many opportunities to yield.
const TURNS: u64 = 4;

/// The maximum duration of simulated work on a helper thread, in microseconds.
const ASIDE_US_MAX: u64 = 500;

/// The extra delay of a timer that fires late.
const LATE: Duration = Duration::from_millis(200);

/// Runs one core's tasks in a [`World`]. The cores of a machine share the world, but each has its own runtime.
#[derive(Clone)]
pub struct SimRuntime {
    world: World,
    clock_synchronised: bool,
    core: Option<CoreId>,
}

impl SimRuntime {
    /// Creates a core's runtime. `clock_synchronised` is whether the machine's wall clock is synchronized with a time
    /// source.
    #[must_use]
    pub fn new(world: World, clock_synchronised: bool) -> SimRuntime {
        SimRuntime { world, clock_synchronised, core: None }
    }

    /// Returns a runtime whose tasks use the CPU time of `core`. See [`World::limit_cpu`].
    #[must_use]
    pub fn on_core(&self, core: CoreId) -> SimRuntime {
        SimRuntime { core: Some(core), ..self.clone() }
    }

    /// Returns the simulated machine that this runtime runs on.
    #[must_use]
    pub fn world(&self) -> &World {
        &self.world
    }
}

/// A simulated socket, which is only the ID of a client connection.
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
        self.start(job);
    }

    fn start(&self, job: impl Future<Output = ()> + 'static) -> u64 {
        self.start_with(Priority::Normal, job)
    }

    fn spawn_with(&self, priority: Priority, job: impl Future<Output = ()> + 'static) {
        self.start_with(priority, job);
    }

    fn start_with(&self, priority: Priority, job: impl Future<Output = ()> + 'static) -> u64 {
        self.world.spawn_on(self.core.map(|core| (core, priority)), Box::pin(job))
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

    async fn run_offloaded<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        let took = self.world.random(|r| r.within(0..ASIDE_US_MAX));
        self.world.sleep(Duration::from_micros(took)).await;
        work()
    }

    fn random_id(&self) -> Uuid {
        let (high, low) = self.world.random(|r| (r.bits(), r.bits()));
        uuid::Builder::from_random_bytes((u128::from(high) << 64 | u128::from(low)).to_be_bytes()).into_uuid()
    }
}

/// Starts the background tasks of a shard that runs without a broker. Tests can start all of them or a subset. The
/// tasks end when the machine crashes or is killed.
impl World {
    /// Starts all of the shard's background tasks, with a timer that fires every `tick`. `clock_synchronised` is
    /// whether the machine's wall clock is synchronized with a time source.
    pub fn run_jobs(&self, shard: &Shard<SimDisk>, tick: Duration, clock_synchronised: bool) {
        self.check_shard(shard);
        let _ = shard.start_tasks(&SimRuntime::new(self.clone(), clock_synchronised), tick, |_| {});
    }

    /// Starts the shard's group commit and segment writer tasks.
    pub fn run_shard(&self, shard: &Shard<SimDisk>) {
        self.check_shard(shard);
        let _ = shard.start_writes(&SimRuntime::new(self.clone(), true));
    }

    /// Starts the shard's log cleaner task.
    pub fn run_cleaner(&self, shard: &Shard<SimDisk>) {
        let _ = shard.start_cleaner(&SimRuntime::new(self.clone(), true));
    }

    /// Starts the task that ticks the shard at intervals of `tick`.
    pub fn run_clock(&self, shard: &Shard<SimDisk>, tick: Duration) {
        let _ = shard.start_clock(&SimRuntime::new(self.clone(), true), tick, |_| {});
    }

    /// Checks the shard's invariants after every simulation step.
    pub(crate) fn check_shard(&self, shard: &Shard<SimDisk>) {
        let shard = shard.clone();
        self.check_always(move |turn| shard.check(turn));
    }
}

/// Buffer slices borrowed from another core. Unlike the real runtime, the simulator copies the bytes when it borrows
/// them.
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

    fn piece(&self, index: usize) -> Piece<'_> {
        self.slices[index][..].into()
    }
}

impl Drop for CopiedLoan {
    fn drop(&mut self) {
        if let Some(release) = self.release.take() {
            release();
        }
    }
}

/// Randomly yields to the scheduler, so that other tasks can run first. With a CPU limit it always yields, so that
/// the task pays for its work before it does more.
pub(crate) async fn maybe_take_turns(world: &World) {
    if world.is_cpu_limited() || world.random(|r| r.within(0..TURNS)) == 0 {
        world.sleep(Duration::from_nanos(1)).await;
    }
}
