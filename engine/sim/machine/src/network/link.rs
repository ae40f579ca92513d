//! The implementation of `base::io::Network` for simulated machines.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use base::io::{Address, Link, LinkError, Network};

use super::Net;

/// A core's handle to the simulated network.
#[derive(Clone)]
pub struct SimNetwork(Arc<ListenerGuard>);

struct ListenerGuard {
    net: Net,
    machine: usize,
    number: u64,
}

impl Drop for ListenerGuard {
    fn drop(&mut self) {
        self.net.state().shut_door(self.number);
    }
}

impl SimNetwork {
    pub(super) fn new(net: Net, machine: usize) -> SimNetwork {
        let number = net.state().open_door(machine);
        SimNetwork(Arc::new(ListenerGuard { net, machine, number }))
    }
}

impl Network for SimNetwork {
    type Link = SimLink;

    async fn dial(&self, to: &Address) -> Result<SimLink, LinkError> {
        let net = &self.0.net;
        let mut dial = DialGuard { net, number: Some(net.state().dial(self.0.machine, to)) };
        let connection = poll_fn(|cx| {
            let Some(number) = dial.number else { return Poll::Pending };
            let polled = net.state().poll_dial(number, cx);
            dial.number = dial.number.filter(|_| polled.is_pending());
            polled
        });
        Ok(SimLink { net: net.clone(), connection: connection.await?, side: 0 })
    }

    async fn accept(&self) -> SimLink {
        let ListenerGuard { net, number, .. } = &*self.0;
        let connection = poll_fn(|cx| net.state().poll_accept(*number, cx)).await;
        SimLink { net: net.clone(), connection, side: 1 }
    }
}

/// Cancels a connection attempt when its future is dropped.
struct DialGuard<'a> {
    net: &'a Net,
    number: Option<u64>,
}

impl Drop for DialGuard<'_> {
    fn drop(&mut self) {
        if let Some(number) = self.number {
            self.net.state().hang_up(number);
        }
    }
}

/// One end of a connection.
pub struct SimLink {
    net: Net,
    connection: u64,
    /// 0 for the connecting side, 1 for the accepting side.
    side: usize,
}

impl Drop for SimLink {
    fn drop(&mut self) {
        self.net.state().leave(self.connection, self.side);
    }
}

impl Link for SimLink {
    type Moving = SimLink;

    fn adopt(moving: SimLink) -> SimLink {
        moving
    }

    fn hand_over(self) -> Result<SimLink, LinkError> {
        Ok(self)
    }

    fn peer(&self) -> String {
        Net::address(self.net.state().peer(self.connection, self.side)).to_string()
    }

    fn arrived_bytes(&self) -> u64 {
        self.net.state().arrived_bytes(self.connection, self.side)
    }

    async fn send(&self, frame: &[&[u8]]) -> Result<(), LinkError> {
        let mut frame = frame.concat();
        let mut torn = PartialSendGuard { link: self, waits: false };
        let sent = poll_fn(|cx| {
            let polled = self.net.state().poll_send((self.connection, self.side), &mut frame, cx);
            torn.waits = polled.is_pending();
            polled
        });
        sent.await
    }

    async fn receive(&self, bytes_max: usize) -> Result<Vec<u8>, LinkError> {
        poll_fn(|cx| self.net.state().poll_receive((self.connection, self.side), bytes_max, cx)).await
    }
}

/// Closes the connection if a send is cancelled, because part of the frame may have been sent.
struct PartialSendGuard<'a> {
    link: &'a SimLink,
    waits: bool,
}

impl Drop for PartialSendGuard<'_> {
    fn drop(&mut self) {
        if self.waits {
            self.link.net.state().end(self.link.connection, self.link.side);
        }
    }
}
