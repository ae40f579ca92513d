//! Returns unused heap memory to the OS, even while the process is idle.
//!
//! mimalloc purges freed pages after a second, but only when a later call frees or abandons a whole page. A broker
//! that goes idle after serving many consumers would otherwise keep the memory of their responses indefinitely.

use std::ffi::{c_int, c_long};
use std::io;
use std::time::Duration;

// Link mimalloc for the functions below. The binary decides whether it is the global allocator.
use libmimalloc_sys as _;

unsafe extern "C" {
    /// Creates this thread's mimalloc heap if it has none. `mi_collect` does nothing on a thread without a heap.
    safe fn mi_thread_init();
    /// Returns to the OS the memory that any thread freed a while ago. With `force`, also returns recently freed
    /// memory.
    safe fn mi_collect(force: bool);
    /// Sets a mimalloc option for all threads.
    safe fn mi_option_set(option: c_int, value: c_long);
}

/// `mi_option_purge_delay` from `mimalloc.h`, which the crate does not export. It sets how many milliseconds a freed
/// page is kept.
const PURGE_DELAY: c_int = 15;

/// The interval between collections.
const EVERY: Duration = Duration::from_secs(1);

/// Makes mimalloc return freed pages to the OS immediately. Every large allocation then pays for its page faults
/// again.
pub fn purge_immediately() {
    mi_option_set(PURGE_DELAY, 0);
}

/// Starts a background thread that periodically returns freed memory to the OS. Has no effect unless mimalloc is the
/// global allocator.
///
/// # Errors
/// If the thread cannot be spawned.
pub fn start_purge_thread() -> io::Result<()> {
    let work = || {
        mi_thread_init();
        loop {
            std::thread::sleep(EVERY);
            mi_collect(false);
        }
    };
    std::thread::Builder::new().name("heap".to_owned()).spawn(work).map(drop)
}
