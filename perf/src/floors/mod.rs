//! Measures *floors*: the limits of the disk, loopback network and CPU, using plain system calls and no broker code.
//! Reports compare the broker's results with these limits.
//!
//! | File | Purpose |
//! |---|---|
//! | `spec` | Defines the tests and selects those relevant to a load |
//! | `session` | Runs the tests in passes and merges the results |
//! | `budget` | Time and byte limits for each test |
//! | `sample` | The result of one pass of one test |
//! | `scratch` | Temporary files and their cleanup |
//! | `aligned` | Aligned buffers for direct I/O |
//! | `cores` | CPU assignment for server and client |
//! | `disk` | Direct writes, direct reads and flushes |
//! | `network` | TCP round trips and streaming over loopback |
//! | `processor` | CRC-32C, memory copy and AES-GCM |
//! | `echo` | A minimal durable server: receive, write, flush, reply |
//! | `ratios` | Compares a run's metrics with the relevant floors |
//! | `table` | Terminal output |
//!
//! Invariants:
//! - The server side runs on the broker's core and the client side on the load generator's.
//! - Each test ends at its time limit or its byte limit, whichever comes first.
//! - Flush tests use pre-written files, so their results exclude block allocation.
//! - Histograms from several passes are merged, never averaged.

mod aligned;
mod budget;
mod cores;
mod disk;
mod echo;
mod network;
mod processor;
mod ratios;
mod sample;
mod scratch;
mod session;
mod spec;
mod table;

pub use budget::Budget;
pub use cores::Cores;
pub use ratios::shares;
pub use session::{FloorSession, disk_bytes};
pub use spec::{FloorSpec, all, at_rate, for_load};
pub use table::table;
