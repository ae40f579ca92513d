//! Divides a core's memory for the records that are copied into responses, so that slow consumers cannot hold all of it.
//!
//! | Share | Size | Holds | Order |
//! |---|---|---|---|
//! | common | 5/8 | any response | FIFO |
//! | fast | 1/4 | responses of a size that their consumer has received quickly before | fastest first |
//! | trial | 1/8 | one large batch for a consumer that is not known to be slow | fastest first |
//!
//! Normally all responses use the common share. When it is exhausted they become smaller, down to [`UNCHARGED_BYTES`],
//! which need no memory from any share. A slow consumer therefore waits only for a batch above that size.
//!
//! The sizes are guaranteed. The common share also borrows from the broker's shared budget.

use std::cell::Cell;
use std::future::poll_fn;
use std::ops::RangeInclusive;
use std::rc::Rc;

use base::SharedBudget;
use base::io::AsPiece;

use super::copy_grant::{CopyGrant, UNCHARGED_BYTES};
use super::memory_share::{MemoryGrant, MemoryShare, MemoryWaiter, QueueRank};
use super::outbox::Outbox;

/// The common share does not shorten a response to less than this.
const COMMON_BYTES_MIN: usize = 256 * 1024;

/// The memory that a fetch asks for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum CopyDemand {
    /// Any amount up to this size.
    UpTo(usize),
    /// Exactly this size, because a batch cannot be split.
    Batch(usize),
}

/// One core's memory for the records that are copied into unsent responses.
#[derive(Debug)]
pub struct CopyBudget {
    common: Rc<MemoryShare>,
    fast: Rc<MemoryShare>,
    trial: Rc<MemoryShare>,
    /// Counts the responses of up to [`UNCHARGED_BYTES`], without limiting them.
    uncharged: Rc<MemoryShare>,
    last_ticket: Cell<u64>,
}

/// A share that a fetch may use, its rank there and the amounts that it accepts.
type ShareOption<'a> = (&'a Rc<MemoryShare>, QueueRank, RangeInclusive<usize>);

impl CopyBudget {
    #[cfg(test)]
    fn new(bytes: usize) -> Rc<CopyBudget> {
        CopyBudget::borrowing(bytes, &SharedBudget::default())
    }

    /// Creates a budget that borrows from `shared` beyond `bytes`.
    pub(crate) fn borrowing(bytes: usize, shared: &SharedBudget) -> Rc<CopyBudget> {
        let eighths = |count: usize| MemoryShare::new(bytes / 8 * count);
        Rc::new(CopyBudget {
            common: MemoryShare::borrowing(shared.account(bytes / 8 * 5)),
            fast: eighths(2),
            trial: eighths(1),
            uncharged: MemoryShare::new(usize::MAX),
            last_ticket: Cell::new(0),
        })
    }

    /// Lets waiting fetches take the memory that other cores and uses have freed.
    pub(crate) fn retry_waiters(&self) {
        self.common.wake_first();
    }

    /// Returns the bytes that responses hold or have reserved.
    #[must_use]
    pub fn held(&self) -> usize {
        [&self.common, &self.fast, &self.trial, &self.uncharged].map(|share| share.held()).iter().sum()
    }

    /// Returns whether responses are being shortened or delayed for lack of memory.
    #[must_use]
    pub fn is_short(&self) -> bool {
        self.common.is_short()
    }

    /// Returns how many bytes one response may hold when the budget is otherwise unused.
    pub(crate) fn response_bytes_max(&self) -> usize {
        MemoryShare::portion_of(self.common.limit()).max(COMMON_BYTES_MIN)
    }

    /// Reserves memory for the next response of `out`, if that needs no waiting.
    pub(crate) fn try_reserve<P: AsPiece + Clone + 'static>(
        &self,
        demand: CopyDemand,
        out: &Outbox<P>,
    ) -> Option<CopyGrant> {
        let ticket = out.queue_ticket.get().unwrap_or(self.last_ticket.get() + 1);
        let is_clear = !out.is_sending();
        let (CopyDemand::UpTo(bytes) | CopyDemand::Batch(bytes)) = demand;
        let uncharged = || self.uncharged.charge(bytes.min(UNCHARGED_BYTES));
        if is_clear && bytes <= UNCHARGED_BYTES {
            return Some(self.grant(uncharged()));
        }
        let try_grant = |(share, rank, bytes): ShareOption<'_>| share.try_grant(rank, bytes);
        let memory = match try_grant(self.common_option(demand, ticket)) {
            Some(memory) => memory,
            // A connection that has not sent its previous response is not fast, whatever its history.
            None if !is_clear => return None,
            None => match (self.short_term_options(demand, out, ticket), demand) {
                ([None, None], CopyDemand::UpTo(_)) => uncharged(),
                (options, _) => options.into_iter().flatten().find_map(try_grant)?,
            },
        };
        out.queue_ticket.set(None);
        Some(self.grant(memory))
    }

    /// Waits for memory for the next response of `out`. If the wait is cancelled, the connection's next fetch resumes
    /// at the same place in the queue, so that deadlines do not starve it.
    pub(crate) async fn reserve<P: AsPiece + Clone + 'static>(
        &self,
        demand: CopyDemand,
        out: &Outbox<P>,
    ) -> CopyGrant {
        out.flush();
        out.until_sent().await;
        if let Some(grant) = self.try_reserve(demand, out) {
            return grant;
        }
        let ticket = out.queue_ticket.take().unwrap_or_else(|| {
            self.last_ticket.update(|last| last + 1);
            self.last_ticket.get()
        });
        let mut kept = KeptTicket { slot: &out.queue_ticket, ticket: Some(ticket) };
        let short_term = self.short_term_options(demand, out, ticket).into_iter().flatten();
        let options = std::iter::once(self.common_option(demand, ticket)).chain(short_term);
        let waiters: Vec<_> = options.map(|(share, rank, bytes)| share.enqueue(rank, bytes)).collect();
        let memory = poll_fn(|cx| MemoryWaiter::poll_any(&waiters, cx)).await;
        kept.ticket = None;
        self.grant(memory)
    }

    fn common_option(&self, demand: CopyDemand, ticket: u64) -> ShareOption<'_> {
        let bytes = match demand {
            CopyDemand::UpTo(bytes) => bytes.min(COMMON_BYTES_MIN)..=bytes,
            CopyDemand::Batch(bytes) => bytes..=bytes,
        };
        (&self.common, QueueRank::oldest_first(0, ticket), bytes)
    }

    /// Returns the fast share and the trial share, as far as `out` may use them for `demand`.
    fn short_term_options<P: AsPiece + Clone + 'static>(
        &self,
        demand: CopyDemand,
        out: &Outbox<P>,
        ticket: u64,
    ) -> [Option<ShareOption<'_>>; 2] {
        let rate = out.send_rate();
        if !rate.may_be_fast(out.round_trip_time()) {
            return [None, None];
        }
        let trusted = rate.trusted_bytes().min(MemoryShare::portion_of(self.fast.limit()));
        let (fast, trial) = match demand {
            CopyDemand::UpTo(bytes) => {
                let most = bytes.min(trusted);
                ((most > UNCHARGED_BYTES).then(|| most.min(COMMON_BYTES_MIN)..=most), None)
            }
            CopyDemand::Batch(bytes) => ((bytes <= trusted).then_some(bytes..=bytes), Some(bytes..=bytes)),
        };
        let priority = rate.nanos_per_mib();
        [
            fast.map(|bytes| (&self.fast, QueueRank::oldest_first(priority, ticket), bytes)),
            trial.map(|bytes| (&self.trial, QueueRank::newest_first(priority, ticket), bytes)),
        ]
    }

    fn grant(&self, memory: MemoryGrant) -> CopyGrant {
        CopyGrant { is_short_term: memory.is_from(&self.fast) || memory.is_from(&self.trial), memory }
    }
}

/// Returns a ticket to its connection if the wait for memory is cancelled.
struct KeptTicket<'a> {
    slot: &'a Cell<Option<u64>>,
    ticket: Option<u64>,
}

impl Drop for KeptTicket<'_> {
    fn drop(&mut self) {
        self.slot.set(self.ticket);
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};
    use std::time::Duration;

    use base::Instant;
    use wire::Writer;

    use super::super::buffers::Buffers;
    use super::super::reply::Reply;
    use super::super::socket::OutboxSocket;
    use super::*;
    use crate::node::context::measure::counters::CloseReason;

    const MIB: usize = 1 << 20;

    /// Returns a connection that has sent a response of `bytes` in `millis`.
    fn connection(bytes: usize, millis: u64) -> Outbox<Vec<u8>> {
        let (out, mut writer) = (Outbox::new(Rc::new(Buffers::new(MIB))), Writer::new());
        writer.raw(&vec![0; bytes]);
        out.reply(Reply::new(writer));
        out.advance(1, Instant(0), |_| {});
        out.advance(bytes - 1, Instant(0).after(Duration::from_millis(millis)), |_| {});
        out
    }

    fn granted(budget: &CopyBudget, demand: CopyDemand, out: &Outbox<Vec<u8>>) -> Option<usize> {
        budget.try_reserve(demand, out).map(|grant| grant.memory.bytes())
    }

    #[test]
    fn one_response_gets_the_default_fetch_size_and_is_admitted_however_small_the_budget() {
        let (out, all) = (connection(10, 0), CopyDemand::UpTo(50 * MIB));
        assert_eq!(granted(&CopyBudget::new(128 * MIB), all, &out), Some(50 * MIB));
        assert_eq!(granted(&CopyBudget::new(1000), all, &out), Some(COMMON_BYTES_MIN));
    }

    #[test]
    fn oversized_batches_leave_the_memory_of_fast_consumers() {
        let budget = CopyBudget::new(8 * MIB);
        let (new, slow, fast) = (connection(10, 0), connection(MIB, 1000), connection(MIB / 2, 1));
        let (batch, all) = (CopyDemand::Batch(20 * MIB), CopyDemand::UpTo(50 * MIB));
        let _common = budget.try_reserve(batch, &slow).expect("the budget is unused");
        assert_eq!(granted(&budget, batch, &slow), None, "a slow consumer gets no trial");
        let _trial = budget.try_reserve(batch, &new).expect("a new consumer gets a trial");
        assert_eq!(granted(&budget, batch, &fast), None);
        assert_eq!(granted(&budget, all, &fast), Some(MIB));
        assert_eq!(granted(&budget, CopyDemand::Batch(MIB), &fast), Some(MIB));
        assert_eq!([&slow, &new].map(|out| granted(&budget, all, out)), [Some(UNCHARGED_BYTES); 2]);
    }

    #[test]
    fn a_consumer_behind_a_congested_link_is_not_trusted_for_filling_its_socket_quickly() {
        struct Congested;
        impl OutboxSocket for Congested {
            fn flush(self: Rc<Self>) {}
            fn close(&self, _: CloseReason) {}
            fn round_trip_time(&self) -> Option<Duration> {
                Some(Duration::from_millis(500))
            }
        }
        let (budget, out, batch) = (CopyBudget::new(MIB), connection(100_000, 0), CopyDemand::Batch(MIB));
        let socket: Rc<dyn OutboxSocket> = Rc::new(Congested);
        out.attach(Rc::downgrade(&socket));
        let _common = budget.try_reserve(batch, &out).expect("the budget is unused");
        assert_eq!(granted(&budget, batch, &out), None);
        assert_eq!(granted(&budget, CopyDemand::UpTo(MIB), &out), Some(UNCHARGED_BYTES));
    }

    #[test]
    fn a_fetch_that_gave_up_waiting_keeps_its_place_for_the_next_one() {
        let (budget, batch) = (CopyBudget::new(MIB), CopyDemand::Batch(MIB));
        let [first, second] = [(); 2].map(|()| connection(MIB, 1000));
        let held = budget.try_reserve(batch, &first).expect("the budget is unused");
        let cx = &mut Context::from_waker(Waker::noop());
        assert!(Box::pin(budget.reserve(batch, &first)).as_mut().poll(cx).is_pending());
        let mut later = Box::pin(budget.reserve(batch, &second));
        assert!(later.as_mut().poll(cx).is_pending());
        let mut again = Box::pin(budget.reserve(batch, &first));
        assert!(again.as_mut().poll(cx).is_pending());
        drop(held);
        assert!(later.as_mut().poll(cx).is_pending() && again.as_mut().poll(cx).is_ready());
    }
}
