//! Socket readiness through edge-triggered epoll, which never needs re-arming.

use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

use rustix::event::epoll::{self, CreateFlags, Event, EventData, EventFlags};
use rustix::event::{PollFd, PollFlags, Timespec};

/// Maximum number of events per poll. The next poll returns the rest.
const EVENTS_MAX: usize = 256;

/// A set of sockets.
#[derive(Debug)]
pub(super) struct Poll {
    epoll: OwnedFd,
}

/// A readiness event for one socket.
#[derive(Clone, Copy, Debug)]
pub(super) struct SocketEvent {
    pub(super) token: usize,
    pub(super) readable: bool,
    pub(super) writable: bool,
}

impl Poll {
    pub(super) fn new() -> io::Result<Poll> {
        Ok(Poll { epoll: epoll::create(CreateFlags::CLOEXEC)? })
    }

    pub(super) fn add(&self, socket: &impl AsFd, token: usize) -> io::Result<()> {
        let flags = EventFlags::IN | EventFlags::OUT | EventFlags::RDHUP | EventFlags::ET;
        Ok(epoll::add(&self.epoll, socket, EventData::new_u64(token as u64), flags)?)
    }

    /// Sleeps until a socket is ready, for `timeout` at most. Uses `ppoll` on the epoll descriptor, because `epoll_wait`
    /// rounds its timeout up to a millisecond, which would make sends late.
    pub(super) fn sleep(&self, timeout: Duration) -> io::Result<()> {
        let timeout = Timespec { tv_sec: timeout.as_secs() as i64, tv_nsec: timeout.subsec_nanos().into() };
        match rustix::event::poll(&mut [PollFd::new(&self.epoll, PollFlags::IN)], Some(&timeout)) {
            Ok(_) | Err(rustix::io::Errno::INTR) => Ok(()),
            Err(e) => Err(e.into()),
        }
    }

    /// The sockets that are ready now.
    pub(super) fn now(&self, ready: &mut Vec<SocketEvent>) -> io::Result<()> {
        self.within(Duration::ZERO, ready)
    }

    /// Fills `ready` with the ready sockets, waiting up to `nap` for one.
    pub(super) fn within(&self, nap: Duration, ready: &mut Vec<SocketEvent>) -> io::Result<()> {
        ready.clear();
        let mut events = [MaybeUninit::<Event>::uninit(); EVENTS_MAX];
        let nap = Timespec { tv_sec: nap.as_secs() as i64, tv_nsec: nap.subsec_nanos().into() };
        let (events, _) = match epoll::wait(&self.epoll, &mut events[..], Some(&nap)) {
            Ok(events) => events,
            Err(rustix::io::Errno::INTR) => return Ok(()),
            Err(e) => return Err(e.into()),
        };
        for event in events.iter() {
            let flags = event.flags;
            let ended = flags.intersects(EventFlags::ERR | EventFlags::HUP | EventFlags::RDHUP);
            ready.push(SocketEvent {
                token: event.data.u64() as usize,
                readable: ended || flags.contains(EventFlags::IN),
                writable: flags.contains(EventFlags::OUT),
            });
        }
        Ok(())
    }
}
