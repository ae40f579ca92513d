//! The heap of a process gives back what nobody uses any more, also while nobody asks it for anything.
//!
//! mimalloc returns freed pages to the system a second later, but only when somebody next frees or gives up a whole page.
//! A broker that falls quiet after a crowd of readers would hold what their answers held for as long as it is quiet.

use std::ffi::{c_int, c_long};
use std::io;
use std::time::Duration;

// Its allocator is what is called here; the binary chooses it.
use libmimalloc_sys as _;

unsafe extern "C" {
    /// Gives this thread a heap, if it has none: without one it collects nothing.
    safe fn mi_thread_init();
    /// Returns what was freed a while ago, on any thread; with `force` what was freed just now, too.
    safe fn mi_collect(force: bool);
    /// Changes one of its options, for all threads.
    safe fn mi_option_set(option: c_int, value: c_long);
}

/// `mi_option_purge_delay` of `mimalloc.h`, which the crate has no name for: milliseconds that a freed page stays.
const PURGE_DELAY: c_int = 15;

/// How often it is looked whether there is anything to give back.
const EVERY: Duration = Duration::from_secs(1);

/// From now on freed pages go back at once. Whoever takes large buffers then pays for their pages each time.
pub fn give_back_at_once() {
    mi_option_set(PURGE_DELAY, 0);
}

/// Starts the thread that gives back what a quiet process has freed, until the process ends. Without mimalloc as its allocator it finds nothing.
///
/// # Errors
/// If there can be no further thread.
pub fn keep_lean() -> io::Result<()> {
    let work = || {
        mi_thread_init();
        loop {
            std::thread::sleep(EVERY);
            mi_collect(false);
        }
    };
    std::thread::Builder::new().name("heap".to_owned()).spawn(work).map(drop)
}
