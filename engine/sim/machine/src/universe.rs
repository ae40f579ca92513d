//! [`Universe`]: several machines under one virtual clock, each with its own disk, wall clock and chance, and the network
//! between them. Whichever can run does, in an order that the seed chooses; time passes only when none can.

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::time::Duration;

use crate::network::Net;
use crate::random::Random;
use crate::world::World;

/// More steps than any run of a test needs: one that takes them runs in a circle.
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

/// Machines and what lies between them. They are run by it alone: none of them by itself, for then its clock would be ahead.
pub struct Universe {
    machines: Vec<World>,
    /// Until when each does nothing, in nanoseconds.
    frozen: Vec<Cell<u64>>,
    net: Net,
    random: RefCell<Random>,
    clock: Cell<u64>,
    steps: Cell<u64>,
}

impl Universe {
    /// So many machines with empty disks.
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

    /// A machine, by its number.
    ///
    /// # Panics
    /// If there is no such machine.
    #[must_use]
    pub fn machine(&self, number: usize) -> &World {
        &self.machines[number]
    }

    /// What lies between them.
    #[must_use]
    pub fn net(&self) -> &Net {
        &self.net
    }

    /// Virtual time since it began.
    #[must_use]
    pub fn now(&self) -> Duration {
        Duration::from_nanos(self.clock.get())
    }

    /// Draws from chance that belongs to no machine.
    pub fn random<T>(&self, draw: impl FnOnce(&mut Random) -> T) -> T {
        draw(&mut self.random.borrow_mut())
    }

    /// Ends every task of a machine, as `kill -9` would: its connections end.
    pub fn kill(&self, machine: usize) {
        self.frozen[machine].set(0);
        self.machines[machine].kill();
    }

    /// Cuts the power of a machine: nobody is told, and its disk keeps what was flushed and some of the rest.
    pub fn crash(&self, machine: usize) {
        self.frozen[machine].set(0);
        self.net.silence(machine);
        self.machines[machine].crash();
    }

    /// A machine does nothing for so long, as after SIGSTOP: its connections stay, and its clocks go on.
    pub fn freeze(&self, machine: usize, time: Duration) {
        self.frozen[machine].set((self.now() + time).as_nanos() as u64);
    }

    /// Stands for everything that was noted on any machine: equal for equal runs.
    #[must_use]
    pub fn trace_hash(&self) -> u64 {
        self.machines.iter().fold(self.steps.get(), |hash, world| hash.rotate_left(7) ^ world.trace_hash())
    }

    /// Runs everything until `main` ends, a task of this machine.
    ///
    /// # Panics
    /// If nothing can ever happen any more, or the universe runs in a circle.
    pub fn run_until<T: 'static>(&self, machine: usize, main: impl Future<Output = T> + 'static) -> T {
        let running = self.machines[machine].start(main);
        loop {
            if let Some(value) = running.take() {
                return value;
            }
            assert!(self.step(u64::MAX), "every task waits and no timer is set: a deadlock");
        }
    }

    /// Lets time pass and everything happen that does meanwhile.
    ///
    /// # Panics
    /// If the universe runs in a circle.
    pub fn pass(&self, time: Duration) {
        let end = self.clock.get().saturating_add(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX));
        while self.step(end) {}
        self.set_clock(end);
    }

    /// One task's turn, or the next event of any machine or of the network. False if there is none before `end`.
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
        let timers = all().filter_map(|(world, thaws)| Some((due(world)?.max(thaws), Some(world))));
        let events = self.net.next_event().map(|time| (time, None));
        match timers.chain(events).min_by_key(|(time, _)| *time) {
            Some((time, whose)) if time <= end => {
                self.set_clock(time.max(self.clock.get()));
                match whose {
                    Some(world) => world.step(),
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
        self.machines.iter().for_each(|world| world.set_clock(now));
    }
}
