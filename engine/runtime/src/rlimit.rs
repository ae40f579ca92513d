//! Resource limits of the process.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The locked memory that the io_uring backends need, in bytes. glommio refuses to start with less.
pub(crate) const MEMLOCK_MIN: u64 = 512 * 1024;

/// Raises a soft limit to the hard limit if possible. Returns the resulting limit, or `None` if the resource is
/// unlimited.
pub fn raise_limit(resource: Resource) -> Option<u64> {
    let limit = getrlimit(resource);
    if limit.current.is_some() && limit.current != limit.maximum {
        let _ = setrlimit(resource, Rlimit { current: limit.maximum, maximum: limit.maximum });
    }
    getrlimit(resource).current
}
