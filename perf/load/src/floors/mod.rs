//! The loops that measure *floors*: the limits of the disk, loopback network and CPU, without any broker code.
//!
//! `perf::floors` selects the tests and reports their results. The loops are in this crate because `perf` is only lightly
//! optimised. Keep their entry points free of type parameters, or they are compiled in the caller's crate.
//!
//! | File | Purpose |
//! |---|---|
//! | `aligned` | Aligned buffers for direct I/O |
//! | `budget` | Time and byte limits for each test |
//! | `cores` | CPU assignment for server and client |
//! | `disk` | Direct writes, direct reads and flushes |
//! | `echo` | A minimal durable server: receive, write, flush, reply |
//! | `network` | TCP round trips and streaming over loopback |
//! | `processor` | CRC-32C, memory copy and AES-GCM |
//! | `sample` | The result of one pass of one test |
//! | `scratch` | Temporary files and their cleanup |

mod aligned;
pub mod budget;
pub mod cores;
pub mod disk;
pub mod echo;
pub mod network;
pub mod processor;
pub mod sample;
pub mod scratch;
