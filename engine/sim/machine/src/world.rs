//! [`World`] simulates one machine on one thread. The seed decides the order in which its tasks run, time advances
//! only when no task is ready, and the disk can lose power at any step.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use base::io::{FileName, Priority};
use base::{CoreId, Instant, Now, Signal, WallMs};

use crate::clock_model::ClockModel;
use crate::cpu::Cpu;
use crate::disk::SimDisk;
use crate::faults::{CrashPoint, Faults};
use crate::file_system::{Counters, Storage};
use crate::hang::HungCores;
use crate::inode::PageCorruption;
use crate::random::Random;
pub use crate::task::both;
use crate::task::{Ready, Task, TaskWaker};
use crate::timer::Timer;
use crate::trace::Trace;
use crate::volume::Volume;

/// The step limit of a run. No test needs this many, so reaching it indicates a livelock.
pub const STEPS_MAX: u64 = 4_000_000;

/// The initial wall-clock time of a simulation, in milliseconds since the Unix epoch.
pub const WALL_AT_START: i64 = 1_700_000_000_000;

/// A handle to a simulated machine. Clones share the same machine. Dropping the original handle ends the machine's
/// tasks, which hold clones and would otherwise keep the disk's memory allocated.
pub struct World {
    pub(crate) inner: Rc<Inner>,
    /// The disk that this handle's disk operations apply to.
    pub(crate) volume: Rc<Volume>,
    is_original: bool,
}

impl Clone for World {
    fn clone(&self) -> World {
        World { inner: self.inner.clone(), volume: self.volume.clone(), is_original: false }
    }
}

impl Drop for World {
    fn drop(&mut self) {
        // Do not drop the tasks during a panic, because a task's destructor could fail a second assertion.
        if self.is_original && !std::thread::panicking() {
            self.kill();
        }
    }
}

pub(crate) struct Inner {
    pub(crate) tasks: RefCell<BTreeMap<u64, Task>>,
    pub(crate) hung: RefCell<HungCores>,
    cpu: RefCell<Cpu>,
    /// Whether `cpu` has a limit. Tasks read this while `cpu` is borrowed.
    is_cpu_limited: Cell<bool>,
    next_task: Cell<u64>,
    ready: Ready,
    timers: RefCell<BinaryHeap<Timer>>,
    next_timer: Cell<u64>,
    clock: Cell<u64>,
    steps: Cell<u64>,
    random: RefCell<Random>,
    volumes: RefCell<BTreeMap<usize, Rc<Volume>>>,
    /// The machine's incarnation number. Every crash increments it, which invalidates the disk handles and tasks of
    /// earlier incarnations.
    pub(crate) life: Cell<u64>,
    /// Whether the machine has stopped at a crash point.
    is_cut: Cell<bool>,
    /// The sum of all wall-clock jumps, in milliseconds.
    wall_ahead_ms: Cell<i64>,
    /// A model of the time that this incarnation of the broker may trust.
    pub(crate) belief: Cell<ClockModel>,
    /// How much faster the wall clock runs than the monotonic clock, in parts per million.
    drift_ppm: Cell<i64>,
    trace: Trace,
    /// The invariants to check after every step. See [`World::check_always`].
    checks: RefCell<Vec<Check>>,
    never_checks: Cell<bool>,
    steps_per_check: Cell<u64>,
}

/// An invariant check. Its argument is the number of steps so far.
type Check = Box<dyn Fn(usize)>;

impl World {
    /// Creates a machine with an empty disk.
    #[must_use]
    pub fn new(seed: u64) -> World {
        let volume = Rc::new(Volume::new());
        let inner = Inner {
            tasks: RefCell::default(),
            hung: RefCell::default(),
            cpu: RefCell::default(),
            is_cpu_limited: Cell::new(false),
            next_task: Cell::new(0),
            ready: Ready::default(),
            timers: RefCell::default(),
            next_timer: Cell::new(0),
            clock: Cell::new(0),
            steps: Cell::new(0),
            random: RefCell::new(Random::new(seed)),
            volumes: RefCell::new([(0, volume.clone())].into()),
            life: Cell::new(0),
            is_cut: Cell::new(false),
            wall_ahead_ms: Cell::new(0),
            belief: Cell::new(ClockModel::of(WALL_AT_START)),
            drift_ppm: Cell::new(0),
            trace: Trace::new(),
            checks: RefCell::default(),
            never_checks: Cell::new(false),
            steps_per_check: Cell::new(1),
        };
        World { inner: Rc::new(inner), volume, is_original: true }
    }

    /// Returns a handle to the same machine whose faults, counters and file operations apply to disk `number`. The
    /// default handle uses disk 0.
    #[must_use]
    pub fn log_dir(&self, number: usize) -> World {
        let mut volumes = self.inner.volumes.borrow_mut();
        let volume = volumes.entry(number).or_insert_with(|| Rc::new(Volume::new())).clone();
        World { inner: self.inner.clone(), volume, is_original: false }
    }

    /// Returns a disk handle for one core, with its own buffer pool of `pool_bytes`.
    #[must_use]
    pub fn disk(&self, pool_bytes: usize) -> SimDisk {
        SimDisk::new(self.clone(), pool_bytes)
    }

    /// Changes which faults are injected from now on.
    pub fn faults(&self, change: impl FnOnce(&mut Faults)) {
        change(&mut self.volume.faults.borrow_mut());
    }

    /// Sets the disk's capacity in bytes, where `None` is unlimited. Returns the previous capacity.
    pub fn capacity(&self, bytes: Option<u64>) -> Option<u64> {
        std::mem::replace(&mut self.volume.faults.borrow_mut().capacity, bytes)
    }

    /// Returns the disk's counters since the simulation began.
    #[must_use]
    pub fn counters(&self) -> Counters {
        self.volume.storage.borrow().counters.clone()
    }

    /// Returns the number of steps that have modified the disk. See [`Counters::persist_steps`].
    #[must_use]
    pub fn persist_steps(&self) -> u64 {
        self.volume.storage.borrow().counters.persist_steps
    }

    /// Returns the total size of all files, in bytes.
    #[must_use]
    pub fn used(&self) -> u64 {
        self.volume.storage.borrow().used()
    }

    /// Returns the bytes allocated to the files whose names `pick` accepts.
    #[must_use]
    pub fn used_by(&self, pick: fn(&str) -> bool) -> u64 {
        self.volume.storage.borrow().used_by(pick)
    }

    /// Returns whether `pick` accepts the name of any file.
    #[must_use]
    pub fn has_file(&self, pick: impl Fn(&str) -> bool) -> bool {
        self.volume.storage.borrow().has_file(pick)
    }

    /// Returns whether any disk operation has failed because of an injected fault.
    pub fn has_errors(&self) -> bool {
        self.volume.storage.borrow().counters.faults > 0
    }

    /// Advances the clock without running tasks. Timers that expire in that interval fire late.
    pub fn skip(&self, time: Duration) {
        let nanos = u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        self.inner.clock.set(self.inner.clock.get().saturating_add(nanos));
    }

    /// Returns the current monotonic and wall-clock time.
    #[must_use]
    pub fn now(&self) -> Now {
        let nanos = self.inner.clock.get();
        let passed_ms = (nanos / 1_000_000) as i64;
        let drift_ms = passed_ms / 1_000 * self.inner.drift_ppm.get() / 1_000;
        let wall = WALL_AT_START + passed_ms + drift_ms + self.inner.wall_ahead_ms.get();
        Now { mono: Instant(nanos), wall: WallMs(wall) }
    }

    /// Moves the wall clock forward by `ms`, or backward if `ms` is negative.
    pub fn jump(&self, ms: i64) {
        self.inner.wall_ahead_ms.set(self.inner.wall_ahead_ms.get() + ms);
    }

    /// Sets the wall clock's drift from the monotonic clock, in parts per million. It applies from the beginning of
    /// the simulation.
    pub fn drift(&self, ppm: i64) {
        self.inner.drift_ppm.set(ppm);
    }

    /// Records an event in the trace. `numbers` go into the trace hash, and `words` builds the text for a printed
    /// trace.
    pub fn note(&self, numbers: &[u64], words: impl FnOnce() -> String) {
        self.inner.trace.note(self.inner.clock.get(), numbers, words);
    }

    /// Prints all trace events from now on.
    pub fn print_trace(&self) {
        self.inner.trace.print();
    }

    /// Returns a hash of all trace events and their times. Identical runs have the same hash.
    #[must_use]
    pub fn trace_hash(&self) -> u64 {
        self.inner.trace.hash()
    }

    /// Sets the crash point. If the machine reaches that disk-modifying step, it halts and the disk operation never
    /// returns.
    pub fn set_crash_point(&self, cut: Option<CrashPoint>) {
        self.volume.set_crash_point.set(cut);
    }

    /// Returns whether the machine halted at the crash point set by [`World::set_crash_point`]. A halted machine runs
    /// again only after the caller crashes it.
    #[must_use]
    pub fn is_at_crash_point(&self) -> bool {
        self.inner.is_cut.get()
    }

    pub(crate) fn stops_at(&self, here: CrashPoint) -> bool {
        let stops = self.volume.set_crash_point.get() == Some(here);
        self.inner.is_cut.set(self.inner.is_cut.get() || stops);
        stops
    }

    /// Returns the names and durable contents of the files whose names `pick` accepts.
    #[must_use]
    pub fn files(&self, pick: impl Fn(&str) -> bool) -> Vec<(String, Vec<u8>)> {
        let files = self.volume.storage.borrow().files(pick);
        files.into_iter().map(|(name, inode)| (name, inode.borrow().on_platter())).collect()
    }

    /// Returns a file's contents as a reader would see them, including unflushed writes.
    pub fn as_seen(&self, name: &FileName) -> Vec<u8> {
        let file = self.volume.storage.borrow().file(name).ok().flatten();
        file.map_or_else(Vec::new, |inode| inode.borrow().as_seen())
    }

    /// Corrupts one page of a file on disk. Returns false if there is no such page.
    pub fn harm(&self, name: &str, page: usize, harm: PageCorruption) -> bool {
        let mut random = self.random(Random::split);
        self.volume.storage.borrow_mut().harm(name, page, harm, &mut random)
    }

    /// Returns the pages of a file that have ever differed from the data last written to them.
    #[must_use]
    pub fn damaged(&self, name: &FileName) -> BTreeSet<usize> {
        let file = self.volume.storage.borrow().file(name).ok().flatten();
        file.map_or_else(BTreeSet::new, |inode| inode.borrow().damaged().clone())
    }

    /// Returns whether any file that `pick` accepts was ever corrupted.
    #[must_use]
    pub fn is_damaged(&self, pick: impl Fn(&str) -> bool) -> bool {
        let storage = self.volume.storage.borrow();
        storage.seen_files().any(|(name, inode)| pick(name) && !inode.borrow().damaged().is_empty())
    }

    /// Calls `draw` with this machine's random number generator.
    pub fn random<T>(&self, draw: impl FnOnce(&mut Random) -> T) -> T {
        draw(&mut self.inner.random.borrow_mut())
    }

    /// Returns a future that completes after `time` of virtual time.
    pub fn sleep(&self, time: Duration) -> Sleep {
        let nanos = u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        Sleep { world: self.clone(), at: self.inner.clock.get().saturating_add(nanos), waker: None }
    }

    /// Spawns a task and returns its ID. The task runs until it completes, the machine crashes, or
    /// [`World::stop_task`] cancels it.
    pub fn spawn(&self, task: impl Future<Output = ()> + 'static) -> u64 {
        self.spawn_on(None, Box::pin(task))
    }

    pub(crate) fn spawn_on(
        &self,
        core: Option<(CoreId, Priority)>,
        future: Pin<Box<dyn Future<Output = ()>>>,
    ) -> u64 {
        let number = self.inner.next_task.replace(self.inner.next_task.get() + 1);
        let waker = Waker::from(Arc::new(TaskWaker { task: number, ready: self.inner.ready.clone() }));
        waker.wake_by_ref();
        self.inner.tasks.borrow_mut().insert(number, Task { future, waker, core });
        number
    }

    /// Limits the record bytes per second that all cores together handle, also after restarts.
    pub fn limit_cpu(&self, bytes_per_second: Option<u64>) {
        self.inner.cpu.borrow_mut().limit = bytes_per_second;
        self.inner.is_cpu_limited.set(bytes_per_second.is_some());
    }

    /// Gives one core no CPU until the universe's time is `until`. The machine must have a CPU limit.
    pub fn stall_core(&self, core: CoreId, until: Duration) {
        assert!(self.is_cpu_limited(), "only the cores of a limited machine take turns");
        self.inner.cpu.borrow_mut().stall(core, until.as_nanos() as u64);
    }

    /// Returns whether the tasks of cores take virtual time.
    #[must_use]
    pub fn is_cpu_limited(&self) -> bool {
        self.inner.is_cpu_limited.get()
    }

    /// Subjects a core to the CPU limit until the machine stops. `meter` returns the record bytes that it has handled.
    pub fn meter_core(&self, core: CoreId, meter: impl Fn() -> u64 + 'static) {
        self.inner.cpu.borrow_mut().add_core(core, Box::new(meter));
    }

    /// Cancels a task at its current await point. A task cannot cancel itself.
    pub fn stop_task(&self, number: u64) {
        let task = self.inner.tasks.borrow_mut().remove(&number);
        // Drop the task after releasing the borrow, because its destructors may access the world.
        drop(task);
    }

    /// Runs `check` after every step of any task, until the machine stops. `check` receives the number of steps so
    /// far.
    pub fn check_always(&self, check: impl Fn(usize) + 'static) {
        if !self.inner.never_checks.get() {
            self.inner.checks.borrow_mut().push(Box::new(check));
        }
    }

    /// Runs the invariant checks only once in `steps` steps.
    pub fn check_every(&self, steps: u64) {
        self.inner.steps_per_check.set(steps);
    }

    /// Disables all invariant checks, also after restarts, so that they do not distort measurements of the broker's
    /// work.
    pub fn disable_invariant_checks(&self) {
        self.inner.never_checks.set(true);
        self.inner.checks.borrow_mut().clear();
    }

    /// Spawns a task and returns a handle for awaiting its result.
    pub fn start<T: 'static>(&self, task: impl Future<Output = T> + 'static) -> TaskHandle<T> {
        let running = TaskHandle { value: Rc::default() };
        let value = running.value.clone();
        self.spawn(async move {
            let result = task.await;
            *value.0.borrow_mut() = Some(result);
            value.1.notify();
        });
        running
    }

    /// Runs the simulation until `main` completes, and stops immediately afterwards.
    ///
    /// # Panics
    /// On a deadlock, or if `main` does not complete within [`STEPS_MAX`] steps.
    pub fn run_until<T: 'static>(&self, main: impl Future<Output = T> + 'static) -> T {
        let running = self.start(main);
        loop {
            if let Some(value) = running.take() {
                return value;
            }
            assert!(self.step(), "every task waits and no timer is set: a deadlock");
            assert!(self.inner.steps.get() < STEPS_MAX, "the world runs in a circle");
        }
    }

    /// Like [`World::run_until`], but passes a handle to this world to `main`.
    ///
    /// # Panics
    /// See [`World::run_until`].
    pub fn run<T: 'static, F: Future<Output = T> + 'static>(&self, main: impl FnOnce(World) -> F) -> T {
        self.run_until(main(self.clone()))
    }

    /// Like [`World::run_until`], but returns `None` if the machine first reaches the crash point set by
    /// [`World::set_crash_point`].
    ///
    /// # Panics
    /// See [`World::run_until`].
    pub fn run_until_crash_point<T: 'static>(&self, main: impl Future<Output = T> + 'static) -> Option<T> {
        let running = self.start(main);
        loop {
            if self.is_at_crash_point() {
                return None;
            }
            if let Some(value) = running.take() {
                return Some(value);
            }
            assert!(self.step(), "every task waits and no timer is set: a deadlock");
            assert!(self.inner.steps.get() < STEPS_MAX, "the world runs in a circle");
        }
    }

    /// Runs the simulation for `time` of virtual time, or until the machine reaches its crash point.
    ///
    /// # Panics
    /// If the simulation takes more than [`STEPS_MAX`] steps.
    pub fn pass(&self, time: Duration) {
        let end = self.inner.clock.get().saturating_add(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX));
        while !self.is_at_crash_point() {
            if !self.is_ready() && self.next_timer().is_none_or(|at| at > end) {
                self.inner.clock.set(end);
                return;
            }
            self.step();
            assert!(self.inner.steps.get() < STEPS_MAX, "the world runs in a circle");
        }
    }

    /// Runs the simulation for up to `steps` steps. Stops early if there is nothing left to do.
    pub fn run_steps(&self, steps: u64) {
        for _ in 0..steps {
            if !self.step() {
                return;
            }
        }
    }

    /// Returns whether any task is ready to run.
    pub(crate) fn is_ready(&self) -> bool {
        self.inner.ready.has_any.load(Ordering::Relaxed)
    }

    /// Returns the deadline of the next timer or turn on a limited core, in nanoseconds.
    pub(crate) fn next_timer(&self) -> Option<u64> {
        let timer = self.inner.timers.borrow().peek().map(|timer| timer.at);
        let Some((turn, _)) = self.inner.cpu.borrow().next_turn() else { return timer };
        Some(turn.min(timer.unwrap_or(u64::MAX)))
    }

    /// Sets the virtual time. The universe calls this to keep the clocks of its machines in step.
    pub(crate) fn set_clock(&self, nanos: u64) {
        self.inner.clock.set(nanos);
    }

    /// Polls a randomly chosen ready task, or advances time to the next timer. Returns false if there is neither.
    pub(crate) fn step(&self) -> bool {
        self.inner.steps.set(self.inner.steps.get() + 1);
        let task = self.inner.ready.update(|ready| match ready.len() {
            0 => None,
            len => Some(ready.swap_remove(self.random(|r| r.index(len)))),
        });
        let Some(number) = task else { return self.pass_time() };

        let core = self.is_cpu_limited().then(|| self.inner.tasks.borrow().get(&number)?.core).flatten();
        if !self.parks(number) && !core.is_some_and(|core| self.inner.cpu.borrow_mut().enqueue(core, number))
        {
            self.poll(number);
        }
        true
    }

    fn poll(&self, number: u64) {
        let Some(mut task) = self.inner.tasks.borrow_mut().remove(&number) else { return };
        let life = self.inner.life.get();
        let poll = task.future.as_mut().poll(&mut Context::from_waker(&task.waker));
        assert_eq!(life, self.inner.life.get(), "a task cannot cut its own power");
        if poll.is_pending() {
            self.inner.tasks.borrow_mut().insert(number, task);
        }

        let (steps, period) = (self.inner.steps.get(), self.inner.steps_per_check.get());
        if steps.is_multiple_of(period) {
            self.inner.checks.borrow().iter().for_each(|check| check((steps / period) as usize));
        }
    }

    fn pass_time(&self) -> bool {
        let turn = self.inner.cpu.borrow().next_turn();
        if let Some((at, core)) = turn.filter(|(at, _)| Some(*at) == self.next_timer()) {
            self.inner.clock.set(self.inner.clock.get().max(at));
            self.inner
                .cpu
                .borrow_mut()
                .run_turn(core, self.inner.clock.get(), &self.inner.ready, |task| self.poll(task));
            return true;
        }

        let timer = self.inner.timers.borrow_mut().pop();
        let Some(timer) = timer else { return false };
        self.inner.clock.set(self.inner.clock.get().max(timer.at));
        timer.waker.wake();
        true
    }

    /// Simulates a power loss. All tasks are dropped, and the disk keeps the flushed data and some of the unflushed
    /// data. Disk handles and tasks created afterwards belong to the restarted machine.
    pub fn crash(&self) {
        self.inner.life.set(self.inner.life.get() + 1);
        let in_flight: Vec<_> = self.inner.volumes.borrow().values().map(|v| v.in_flight.take()).collect();
        self.stop();
        for (volume, writes) in self.inner.volumes.borrow().values().zip(in_flight) {
            volume.lose_power(writes, self.random(Random::split));
        }
    }

    /// Stops all tasks, like `kill -9`. Writes that were already submitted still complete.
    pub fn kill(&self) {
        self.inner.life.set(self.inner.life.get() + 1);
        self.inner.volumes.borrow().values().for_each(|volume| volume.complete_writes());
        self.stop();
    }

    /// Simulates a power loss and replaces the disk with an empty one.
    pub fn swap_in_empty_disk(&self) {
        self.crash();
        self.volume.storage.replace(Storage::new());
    }

    fn stop(&self) {
        self.inner.volumes.borrow().values().for_each(|volume| volume.set_crash_point.set(None));
        self.inner.is_cut.set(false);
        drop(self.inner.checks.take());
        // Dropping a task runs its destructors, which may access the world.
        let tasks = std::mem::take(&mut *self.inner.tasks.borrow_mut());
        drop(tasks);
        let timers = std::mem::take(&mut *self.inner.timers.borrow_mut());
        drop(timers);
        self.inner.cpu.borrow_mut().reset();
        self.inner.hung.take();
        self.inner.ready.update(Vec::clear);
    }
}

/// A handle to the result of a spawned task.
pub struct TaskHandle<T> {
    value: Rc<(RefCell<Option<T>>, Signal)>,
}

impl<T> TaskHandle<T> {
    /// Waits for the task to complete and returns its result.
    pub async fn join(self) -> T {
        loop {
            let ended = self.value.1.wait();
            if let Some(value) = self.value.0.borrow_mut().take() {
                return value;
            }
            ended.await;
        }
    }

    /// Returns whether the task has completed.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.value.0.borrow().is_some()
    }

    /// Takes the result if the task has completed.
    pub(crate) fn take(&self) -> Option<T> {
        self.value.0.borrow_mut().take()
    }
}

/// A future that completes at a given virtual time. See [`World::sleep`].
pub struct Sleep {
    world: World,
    at: u64,
    /// The waker of the timer that was set last. A future may move to another task between polls.
    waker: Option<Waker>,
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let inner = self.world.inner.clone();
        if inner.clock.get() >= self.at {
            return Poll::Ready(());
        }
        if !self.waker.as_ref().is_some_and(|waker| waker.will_wake(cx.waker())) {
            self.waker = Some(cx.waker().clone());
            let number = inner.next_timer.replace(inner.next_timer.get() + 1);
            inner.timers.borrow_mut().push(Timer { at: self.at, number, waker: cx.waker().clone() });
        }
        Poll::Pending
    }
}
