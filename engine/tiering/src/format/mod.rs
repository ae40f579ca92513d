//! The layout of an object, and its builder.
//!
//! An object is a run of record batches, byte for byte as in a segment, followed by an index. Numbers are big-endian,
//! and a list is a `u32` count followed by its items.
//!
//! | Field of the index | Encoding |
//! |---|---|
//! | Magic and version | `RLTI`, u16 2 if the object has a producer snapshot or unknown outcomes, and otherwise 1 |
//! | Identity | uuid ID, i64 base offset, u64 position |
//! | Blocks | list of i64 end offset, u32 size, i64 max timestamp, u32 CRC-32C |
//! | Aborted transactions, in marker order | list of i64 producer, i64 first offset, i64 marker offset |
//! | Spine, oldest first | list of u8 level, last object, and the following fields if the level is above 0 |
//! | | i64 base offset, i64 max timestamp, i64 retention time, u8 has second object, object if so |
//! | Blocks with unknown transaction outcomes, in version 2 | list of u32 block number |
//! | Producer snapshot, in version 2 | u8 has snapshot, and if so u32 size, u32 CRC-32C |
//! | Size of the whole index | u32 |
//!
//! The producer snapshot is the producer state at the object's base offset. It follows the index, so that consumers do
//! not download it. A `u32` then ends the object, which again is the distance from the start of the index to the end.
//!
//! Offsets that were corrupt on every replica have a block of their own, with an empty batch and an inverted checksum.
//! Every release therefore fails the reads of exactly those offsets.
//!
//! The spine encodes objects as [`metadata::RemoteObject`] does, which includes the size and checksum of their index.
//! Readers therefore need neither the identity nor the final size. Those make an object readable without metadata.
//!
//! | Module | Purpose |
//! |---|---|
//! | `block` | a run of batches that is read and checked as a unit |
//! | `spine` | the summary of all earlier objects |
//! | `index` | encodes and validates the index |
//! | `builder` | cuts batches into blocks, and completes an object |

mod block;
mod builder;
mod index;
mod spine;

pub(crate) use block::{Block, BlockRef};
pub use block::{RemoteAborted, RemoteBatches};
pub use builder::{BuiltObject, InvalidBatches, ObjectBuilder};
pub(crate) use index::ObjectIndex;
pub use spine::Spine;
pub(crate) use spine::SpineEntry;
