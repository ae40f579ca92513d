//! Allocates the pool buffer for a read.

use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use base::io::Credit;

use crate::chunk::Buf;
use crate::pool::Pool;
use crate::ring::Sleep;

/// How long a read waits for a free buffer in the pool's memory region before it uses a heap buffer, which still
/// counts against the pool's size.
const MISS_WAIT: Duration = Duration::from_millis(5);

/// Allocates a read buffer. If the pool's region has no free block of that size, waits briefly for one before using
/// the heap.
pub(crate) async fn memory(pool: &Pool, credit: Credit) -> Buf {
    if let Some(memory) = pool.take(&credit) {
        return Buf { memory, _credit: credit };
    }
    briefly(MISS_WAIT, pool.credits.until_freed()).await;
    Buf { memory: pool.allocate(&credit), _credit: credit }
}

/// Waits until the future `change` completes, but no longer than `limit`.
async fn briefly(limit: Duration, change: impl Future<Output = ()>) {
    let (mut change, mut timer) = (pin!(change), pin!(Sleep::new(limit)));
    std::future::poll_fn(|cx| match change.as_mut().poll(cx) {
        Poll::Ready(()) => Poll::Ready(()),
        Poll::Pending => timer.as_mut().poll(cx),
    })
    .await;
}
