//! Counts a request as outstanding on its path.
//!
//! A core admits requests by itself while they drain in well under the horizon, so a busy broker below its capacity
//! takes no lock. All other requests enter the window that the cores share.

use std::cell::Cell;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Poll, Waker};

use base::Instant;
use cluster::flow::{Horizon, RecentBytes, WindowEntry};
use smallvec::SmallVec;

use super::shared::{SharedWindow, lock};

/// A core admits up to `1 / LOCAL_SHARE` of its own window without the other cores.
const LOCAL_SHARE: usize = 3;

/// One core's view of the requests that need the same followers or journals.
pub(super) struct ProducePath {
    shared: SharedWindow,
    horizon: Cell<Horizon>,
    /// All requests of this core that have drained.
    drained: Cell<RecentBytes>,
    /// The bytes that this core has admitted by itself.
    outstanding: Cell<usize>,
    local_bytes_max: usize,
}

impl ProducePath {
    pub(super) fn new(shared: SharedWindow, horizon: Horizon, local_bytes_max: usize) -> Rc<Self> {
        let (drained, outstanding) = Default::default();
        Rc::new(ProducePath { shared, horizon: Cell::new(horizon), drained, outstanding, local_bytes_max })
    }

    /// Admits a request if this core's own drain rate allows it.
    #[inline]
    pub(super) fn try_admit(self: &Rc<Self>, bytes: usize, now: Instant) -> Option<ProducePermit> {
        let limit = self.horizon.get().window(self.drained.get(), now) / LOCAL_SHARE;
        let outstanding = self.outstanding.get() + bytes;

        (outstanding <= limit.min(self.local_bytes_max)).then(|| {
            self.outstanding.set(outstanding);
            ProducePermit {
                path: self.clone(),
                bytes,
                entry: None,
                admitted_at: Cell::new(now),
                drained: None,
            }
        })
    }

    /// Enters the shared window. The permit is valid after [`ProducePermit::until_admitted`].
    pub(super) fn enter(
        self: Rc<Self>,
        bytes: usize,
        is_light: bool,
        horizon: Horizon,
        now: Instant,
    ) -> ProducePermit {
        self.horizon.set(horizon);
        let entry = lock(&self.shared).enter(bytes, is_light, horizon, now);
        ProducePermit { path: self, bytes, entry: Some(entry), admitted_at: Cell::new(now), drained: None }
    }
}

/// An outstanding request. Dropping the permit admits other requests.
pub(crate) struct ProducePermit {
    path: Rc<ProducePath>,
    bytes: usize,
    entry: Option<WindowEntry>,
    pub(super) admitted_at: Cell<Instant>,
    /// When the request drained, and the bytes by which that enlarges the window.
    drained: Option<(Instant, usize)>,
}

impl ProducePermit {
    pub(super) fn is_held(&self) -> bool {
        self.entry.is_some_and(|entry| lock(&self.path.shared).held(entry).is_some())
    }

    pub(super) async fn until_admitted(&self) {
        let Some(entry) = self.entry else { return };
        poll_fn(|cx| match lock(&self.path.shared).held(entry) {
            Some(waker) => {
                *waker = Some(cx.waker().clone());
                Poll::Pending
            }
            None => Poll::Ready(()),
        })
        .await;
    }

    /// Ends a request that has waited for its path. Only such requests show the drain rate.
    #[inline]
    pub(crate) fn drained(mut self, now: Instant) {
        let (horizon, mut drained) = (self.path.horizon.get(), self.path.drained.get());
        let bytes = horizon.credit(self.bytes, now.since(self.admitted_at.get()));

        drained.add(bytes, now, horizon.time());
        self.path.drained.set(drained);
        self.drained = Some((now, bytes));
    }
}

impl Drop for ProducePermit {
    fn drop(&mut self) {
        let Some(entry) = self.entry else { return self.path.outstanding.update(|bytes| bytes - self.bytes) };

        let (mut window, mut admitted) = (lock(&self.path.shared), SmallVec::<[Waker; 4]>::new());
        if let Some((now, bytes)) = self.drained {
            window.record_drained(bytes, self.path.horizon.get(), now);
        }
        window.leave(entry, |waker| admitted.push(waker));
        drop(window);

        admitted.into_iter().for_each(Waker::wake);
    }
}
