//! The state of one disk of a machine. Each log directory has its own disk.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use crate::faults::{CrashPoint, Faults};
use crate::file_system::Storage;
use crate::inode::InFlightWrite;
use crate::random::Random;

pub(crate) struct Volume {
    pub(crate) storage: RefCell<Storage>,
    pub(crate) faults: RefCell<Faults>,
    pub(crate) in_flight: RefCell<BTreeMap<u64, InFlightWrite>>,
    pub(crate) set_crash_point: Cell<Option<CrashPoint>>,
}

impl Volume {
    pub(crate) fn new() -> Volume {
        Volume {
            storage: RefCell::new(Storage::new()),
            faults: RefCell::default(),
            in_flight: RefCell::default(),
            set_crash_point: Cell::new(None),
        }
    }

    /// Loses or tears the unflushed writes and those that were `in_flight`.
    pub(crate) fn lose_power(&self, in_flight: BTreeMap<u64, InFlightWrite>, mut random: Random) {
        self.storage.borrow_mut().crash(in_flight.into_values().collect(), &mut random);
    }

    /// Completes the writes in flight, as the kernel does when the process dies.
    pub(crate) fn complete_writes(&self) {
        for (inode, write) in self.in_flight.take().into_values() {
            inode.borrow_mut().write(write);
        }
    }
}
