//! Bounds the working memory of one core's request handlers, by the number of items that they have decoded.
//!
//! An item can take one byte in a request and several hundred in its handler, so the receive budget is not enough.
//! The count is known only after decoding. A request is therefore admitted while the total is within the limit, and may
//! exceed it. One request alone never blocks another, and an admitted request never waits here again.

use std::cell::Cell;
use std::rc::Rc;

use base::Signal;
use wire::codec::REQUEST_ITEMS_MAX;

/// Requests up to this size have their own count, so that they never wait for wider ones.
const ORDINARY_REQUEST_BYTES_MAX: usize = 64 << 10;

/// The number of items in the requests that one core is handling.
#[derive(Debug, Default)]
pub(crate) struct InFlightItems {
    /// The counts of ordinary and of wide requests.
    counts: [Cell<u32>; 2],
    released: Signal,
}

impl InFlightItems {
    /// Waits until another request may be decoded. Set the charge before the next `await`.
    pub(crate) async fn admit(self: &Rc<Self>, request_bytes: usize) -> ItemCharge {
        let size_class = usize::from(request_bytes > ORDINARY_REQUEST_BYTES_MAX);
        while self.counts[size_class].get() > REQUEST_ITEMS_MAX {
            self.released.wait().await;
        }
        ItemCharge { in_flight: self.clone(), size_class, items: 0 }
    }
}

/// One request's part of [`InFlightItems`], which is released on drop.
#[derive(Debug)]
pub(crate) struct ItemCharge {
    in_flight: Rc<InFlightItems>,
    size_class: usize,
    items: u32,
}

impl ItemCharge {
    /// Sets the number of items that the request holds.
    pub(crate) fn set(&mut self, items: u32) {
        let count = &self.in_flight.counts[self.size_class];
        count.set(count.get() - self.items + items);
        self.items = items;
    }
}

impl Drop for ItemCharge {
    fn drop(&mut self) {
        self.set(0);
        self.in_flight.released.notify();
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    #[test]
    fn a_request_waits_only_while_its_size_class_exceeds_the_limit() {
        let in_flight = Rc::new(InFlightItems::default());
        let mut context = Context::from_waker(Waker::noop());
        let [_widest, second] = [REQUEST_ITEMS_MAX, 1].map(|items| {
            let admission = pin!(in_flight.admit(ORDINARY_REQUEST_BYTES_MAX + 1));
            let Poll::Ready(mut charge) = admission.poll(&mut context) else { panic!("not admitted") };
            charge.set(items);
            charge
        });

        let mut third = pin!(in_flight.admit(ORDINARY_REQUEST_BYTES_MAX + 1));
        assert!(third.as_mut().poll(&mut context).is_pending());

        let ordinary = pin!(in_flight.admit(ORDINARY_REQUEST_BYTES_MAX));
        assert!(ordinary.poll(&mut context).is_ready());

        drop(second);
        assert!(third.poll(&mut context).is_ready());
    }
}
