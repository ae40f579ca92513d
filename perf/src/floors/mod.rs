//! Measures *floors*: the limits of the disk, loopback network and CPU, using plain system calls and no broker code.
//! Reports compare the broker's results with these limits. The measured loops are in [`load::floors`].
//!
//! | File | Purpose |
//! |---|---|
//! | `spec` | Defines the tests and selects those relevant to a load |
//! | `session` | Runs the tests in passes and merges the results |
//! | `ratios` | Compares a run's metrics with the relevant floors |
//! | `table` | Terminal output |
//!
//! Invariants:
//! - The server side runs on the broker's core and the client side on the load generator's.
//! - Each test ends at its time limit or its byte limit, whichever comes first.
//! - Flush tests use pre-written files, so their results exclude block allocation.
//! - Histograms from several passes are merged, never averaged.

mod ratios;
mod session;
mod spec;
mod table;

pub use ratios::shares;
pub use session::{FloorSession, disk_bytes};
pub use spec::{FloorSpec, all, at_rate, for_load};
pub use table::table;
