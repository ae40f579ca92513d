//! Selects the pieces of a send that are worth splicing.

use std::sync::Arc;

use base::io::{Piece, SlabPages};
use smallvec::SmallVec;

use super::SPLICE_STEP_BYTES;
use super::held_slabs::HeldSlabs;
use crate::ring::IoCounter;

/// A smaller send is copied. Splicing takes more system calls and packets, which on loopback cost as much as copying
/// 128 KiB.
pub(super) const SEND_BYTES_MIN: usize = 160 * 1024;

/// A send is also copied if it has less for each slab that it would be the first to splice, which must then be renewed.
const BYTES_PER_SLAB_MIN: usize = 64 * 1024;

/// A send with smaller pieces on average is copied, because each piece takes one of a packet's few fragments.
const PIECE_BYTES_MIN: usize = 8 * 1024;

/// The most bytes outside slabs, such as response headers, that a spliced send copies.
pub(super) const COPIED_BYTES_MAX: usize = 16 * 1024;

/// Returns the longest prefix of `pieces` within the limits, or `None` if that is cheaper to copy. The socket has accepted
/// `position` bytes.
pub(super) fn spliceable_prefix<'a>(
    pieces: &'a [Piece<'a>],
    held: &HeldSlabs,
    position: u64,
) -> Option<&'a [Piece<'a>]> {
    let mut slabs: SmallVec<[&Arc<SlabPages>; 16]> = SmallVec::new();
    let mut new_slabs = 0;
    let mut spliced = 0;
    let mut copied = 0;
    let mut count = 0;

    for piece in pieces {
        let budget = piece.slab().and_then(|slab| slab.splice_budget());
        match piece.slab().zip(budget) {
            None if copied + piece.len() > COPIED_BYTES_MAX => break,
            None => copied += piece.len(),
            Some(_) if spliced >= SPLICE_STEP_BYTES => break,
            Some((slab, _)) if slabs.iter().any(|other| Arc::ptr_eq(other, slab)) => spliced += piece.len(),
            Some((slab, budget)) => {
                new_slabs += usize::from(!held.contains(slab));
                if new_slabs > held.capacity(budget, position) {
                    IoCounter::SpliceLimitHits.add(usize::from(spliced == 0));
                    break;
                }
                slabs.push(slab);
                spliced += piece.len();
            }
        }
        count += 1;
    }

    let unmarked = slabs.iter().filter(|slab| !slab.is_spliced()).count();
    let bytes_min = SEND_BYTES_MIN.max(unmarked * BYTES_PER_SLAB_MIN).max(count * PIECE_BYTES_MIN);
    (spliced >= bytes_min).then_some(&pieces[..count])
}
