//! The system clocks. This is the only module that reads them for the engine.

use std::time::{SystemTime, UNIX_EPOCH};

use base::{Now, WallMs};
pub use runtime::clock::monotonic;

/// Returns the current monotonic and wall-clock time. The monotonic time is relative to the first call in this
/// process, and is shared by all cores.
#[must_use]
pub fn now() -> Now {
    let wall = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Now { mono: monotonic(), wall: WallMs(i64::try_from(wall.as_millis()).unwrap_or(i64::MAX)) }
}
