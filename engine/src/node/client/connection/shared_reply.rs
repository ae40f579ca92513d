//! Responses that an outbox shares with zero-copy sends. The kernel still reads their bytes after the send call has
//! returned.

use std::ops::{Deref, Range};
use std::rc::Rc;

use base::io::{AsPiece, Piece, Pieces};
use smallvec::SmallVec;

use super::reply::Reply;

/// A response in an outbox. It moves to the heap only when it is shared, so plain sends do not allocate.
#[expect(clippy::large_enum_variant, reason = "boxing would allocate for every response")]
pub(super) enum QueuedReply<P> {
    Owned(Reply<P>),
    Shared(Rc<Reply<P>>),
}

impl<P> QueuedReply<P> {
    pub(super) fn into_shared(self) -> Rc<Reply<P>> {
        match self {
            QueuedReply::Owned(reply) => Rc::new(reply),
            QueuedReply::Shared(reply) => reply,
        }
    }

    /// Returns the response, unless a send still holds it.
    pub(super) fn into_owned(self) -> Option<Reply<P>> {
        match self {
            QueuedReply::Owned(reply) => Some(reply),
            QueuedReply::Shared(reply) => Rc::into_inner(reply),
        }
    }
}

impl<P> Deref for QueuedReply<P> {
    type Target = Reply<P>;

    fn deref(&self) -> &Reply<P> {
        match self {
            QueuedReply::Owned(reply) => reply,
            QueuedReply::Shared(reply) => reply,
        }
    }
}

/// A byte range within one part of a queued response.
pub(super) struct ReplySlice {
    /// The response's distance from the front of the queue.
    pub(super) reply: usize,
    pub(super) part: usize,
    pub(super) range: Range<usize>,
}

/// The bytes of one zero-copy send. It keeps whole responses alive, so their memory stays charged to the memory
/// budgets.
pub(super) struct SharedReplies<P> {
    pub(super) replies: Vec<Rc<Reply<P>>>,
    pub(super) slices: Vec<ReplySlice>,
}

impl<P: AsPiece + Clone + 'static> Pieces for SharedReplies<P> {
    fn pieces(&self) -> SmallVec<[Piece<'_>; 32]> {
        self.slices
            .iter()
            .map(|slice| self.replies[slice.reply].part(slice.part).slice(slice.range.clone()))
            .collect()
    }
}
