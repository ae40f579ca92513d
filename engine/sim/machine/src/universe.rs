//! [`Universe`] simulates several machines and their network on one virtual clock. Each machine has its own disk,
//! wall clock and random number generator. The seed decides the order in which machines run, and time advances only
//! when no task is ready.

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::time::Duration;

use crate::network::Net;
use crate::random::Random;
use crate::world::World;

/// The step limit of a run. No test needs this many, so reaching it indicates a livelock.
const STEPS_MAX: u64 = 40_000_000;

thread_local! {
    static CURRENT_STEP: Cell<(usize, u64)> = const { Cell::new((0, 0)) };
}

/// The machine whose task this thread is polling, and the virtual time. Used to label log lines.
#[must_use]
pub fn current_step() -> (usize, Duration) {
    let (machine, nanos) = CURRENT_STEP.get();
    (machine, Duration::from_nanos(nanos))
}

/// Simulated machines and the network between them. Always advance the machines through the methods of `Universe`,
/// because a machine that is run directly gets ahead of the shared clock.
pub struct Universe {
    machines: Vec<World>,
    /// The time until which each machine is paused, in nanoseconds.
    frozen: Vec<Cell<u64>>,
    net: Net,
    random: RefCell<Random>,
    clock: Cell<u64>,
    steps: Cell<u64>,
}

impl Universe {
    /// Creates `machines` machines with empty disks.
    #[must_use]
    pub fn new(seed: u64, machines: usize) -> Universe {
        let mut random = Random::new(seed);
        Universe {
            machines: (0..machines).map(|_| World::new(random.bits())).collect(),
            frozen: vec![Cell::new(0); machines],
            net: Net::new(random.split()),
            random: RefCell::new(random),
            clock: Cell::new(0),
            steps: Cell::new(0),
        }
    }

    /// Returns the machine with the given index.
    ///
    /// # Panics
    /// If there is no such machine.
    #[must_use]
    pub fn machine(&self, number: usize) -> &World {
        &self.machines[number]
    }

    /// Returns the network between the machines.
    #[must_use]
    pub fn net(&self) -> &Net {
        &self.net
    }

    /// Returns the virtual time since the simulation began.
    #[must_use]
    pub fn now(&self) -> Duration {
        Duration::from_nanos(self.clock.get())
    }

    /// Calls `draw` with the universe's random number generator, which is separate from those of the machines.
    pub fn random<T>(&self, draw: impl FnOnce(&mut Random) -> T) -> T {
        draw(&mut self.random.borrow_mut())
    }

    /// Stops all tasks of a machine and closes its connections, like `kill -9`.
    pub fn kill(&self, machine: usize) {
        self.frozen[machine].set(0);
        self.machines[machine].kill();
    }

    /// Simulates a power loss on a machine. Its peers are not notified. Its disk keeps the flushed data and some of
    /// the unflushed data.
    pub fn crash(&self, machine: usize) {
        self.frozen[machine].set(0);
        self.net.silence(machine);
        self.machines[machine].crash();
    }

    /// Pauses a machine for `time`, like SIGSTOP. Its connections stay open and its clocks keep running.
    pub fn freeze(&self, machine: usize, time: Duration) {
        self.frozen[machine].set((self.now() + time).as_nanos() as u64);
    }

    /// Returns a hash of the traces of all machines. Identical runs have the same hash.
    #[must_use]
    pub fn trace_hash(&self) -> u64 {
        self.machines.iter().fold(self.steps.get(), |hash, world| hash.rotate_left(7) ^ world.trace_hash())
    }

    /// Spawns `main` on `machine`, and runs all machines until it completes.
    ///
    /// # Panics
    /// On a deadlock, or if the step limit is reached.
    pub fn run_until<T: 'static>(&self, machine: usize, main: impl Future<Output = T> + 'static) -> T {
        let running = self.machines[machine].start(main);
        loop {
            if let Some(value) = running.take() {
                return value;
            }
            assert!(self.step(u64::MAX), "every task waits and no timer is set: a deadlock");
        }
    }

    /// Runs the simulation for `time` of virtual time.
    ///
    /// # Panics
    /// If the step limit is reached.
    pub fn pass(&self, time: Duration) {
        let end = self.clock.get().saturating_add(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX));
        while self.step(end) {}
        self.set_clock(end);
    }

    /// Polls one task, or processes the next event of a machine or the network. Returns false if there is nothing to
    /// do before `end`.
    fn step(&self, end: u64) -> bool {
        self.steps.set(self.steps.get() + 1);
        assert!(self.steps.get() < STEPS_MAX, "the universe runs in a circle");
        let all = || self.machines.iter().zip(self.frozen.iter().map(Cell::get));
        let runs =
            |(_, (world, thaws)): &(usize, (&World, u64))| *thaws <= self.clock.get() && world.is_ready();
        let mut ready = all().enumerate().filter(runs);
        let count = ready.clone().count();
        if count > 0
            && let Some((machine, (world, _))) = ready.nth(self.random(|r| r.index(count)))
        {
            CURRENT_STEP.set((machine, self.clock.get()));
            return world.step();
        }
        let due = |world: &World| if world.is_ready() { Some(0) } else { world.next_timer() };
        let timers = all()
            .enumerate()
            .filter_map(|(machine, (world, thaws))| Some((due(world)?.max(thaws), Some(machine))));
        let events = self.net.next_event().map(|time| (time, None));
        match timers.chain(events).min_by_key(|(time, _)| *time) {
            Some((time, whose)) if time <= end => {
                self.set_clock(time.max(self.clock.get()));
                match whose {
                    Some(machine) => {
                        CURRENT_STEP.set((machine, self.clock.get()));
                        self.machines[machine].step()
                    }
                    None => {
                        self.net.advance(self.clock.get());
                        true
                    }
                }
            }
            _ => false,
        }
    }

    fn set_clock(&self, now: u64) {
        self.clock.set(now);
        self.net.set_clock(now);
        self.machines.iter().for_each(|world| world.set_clock(now));
    }
}
