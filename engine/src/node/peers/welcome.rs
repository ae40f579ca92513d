//! Takes connections that others dial: greets them, and brings each to the core that it wants.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use super::greet::answer;
use super::identity;
use super::post::PeerSetup;
use crate::base::{CoreId, Signal};
use crate::io::{Link, Network, Runtime};
use crate::node::core::Core;
use crate::node::mailbox::mail::Mail;
use crate::peer::{Answering, Guest};

/// How long somebody who dialled may take to say who it is.
const GREETED_WITHIN: Duration = Duration::from_secs(5);

/// Connections of a core that have not said who they are; further ones wait in the kernel.
const STRANGERS_MAX: usize = 64;

/// Connections of other brokers' cores that one core takes.
const GUESTS_MAX: usize = 1024;

/// Connections that are being greeted.
#[derive(Default)]
struct Greetings {
    count: Cell<usize>,
    ended: Signal,
}

impl<R: Runtime> Core<R> {
    /// Starts everything that joins this core to other brokers: it takes connections, and core 0 dials all brokers of the cluster.
    /// [`Core::end`] takes it back.
    #[must_use]
    pub fn start_peers<N: Network>(self: &Rc<Self>, network: &N, setup: &PeerSetup) -> Vec<R::Job> {
        let (own, dialled_through, dialled_with) = (Rc::downgrade(self), network.clone(), setup.clone());
        let dial = move |node, core| {
            let Some(this) = own.upgrade() else { return };
            if this.peers.kept.borrow_mut().insert((node, core)) {
                let (network, setup) = (dialled_through.clone(), dialled_with.clone());
                this.runtime.spawn(this.clone().keep_connected(network, setup, (node, core)));
            }
        };
        let _ = self.peers.dial.set(Box::new(dial));
        let mut jobs = vec![self.runtime.start(self.clone().take_guests(network.clone(), setup.clone()))];
        if self.id == CoreId(0) {
            // What an earlier life asked may be answered to this one: it is the answer to none of its questions.
            self.control().questions.set(setup.incarnation.as_u64_pair().1 >> 1);
            jobs.push(self.runtime.start(self.clone().keep_company(setup.clone())));
            if !setup.bootstrap.is_empty() {
                jobs.push(self.runtime.start(self.clone().seek_company(network.clone(), setup.clone())));
            }
        }
        jobs
    }

    async fn take_guests<N: Network>(self: Rc<Self>, network: N, setup: PeerSetup) {
        let greetings = Rc::new(Greetings::default());
        loop {
            while greetings.count.get() >= STRANGERS_MAX {
                greetings.ended.wait().await;
            }
            let link = network.accept().await;
            if self.peers.has_ended() {
                return;
            }
            greetings.count.set(greetings.count.get() + 1);
            let (core, setup, greetings) = (self.clone(), setup.clone(), greetings.clone());
            self.runtime.spawn(async move {
                let (myself, answering) = (core.myself(&setup), Answering::new(core.runtime.random_id()));
                let own = (&myself, &setup.secret);
                let screen = async |&guest: &Guest| {
                    // Only core 0 has a connection from every running broker.
                    core.call(CoreId(0), move |core| async move {
                        identity::screen(&guest, &core.node, core.catalog().image(), &core.peers)
                    })
                    .await
                };
                let answer = answer(&link, answering, own, screen, &core.log_limiter, core.monotonic());
                let guest = core.runtime.limited(GREETED_WITHIN, answer).await;
                greetings.count.set(greetings.count.get() - 1);
                greetings.ended.notify();
                if let Some(Some(guest)) = guest {
                    core.lead(guest, link).await;
                }
            });
        }
    }

    /// Brings a connection to the core that it wants.
    async fn lead<L: Link>(self: Rc<Self>, guest: Guest, link: L) {
        if guest.wanted_core == self.id {
            return self.host_guest(guest, link).await;
        }
        if let Ok(moving) = link.hand_over() {
            let errand = move |core: &Rc<Core<R>>| {
                let host = core.clone();
                core.runtime.spawn(async move { host.host_guest(guest, L::adopt(moving)).await });
            };
            self.mailbox.send(guest.wanted_core, Mail::Run(Box::new(errand)));
        }
    }

    async fn host_guest(self: Rc<Self>, guest: Guest, link: impl Link) {
        if guest.connection == 0 {
            self.serve_metadata_copy(&guest, &link).await;
            return;
        }
        let Some(incoming) = self.peers.enter(guest, GUESTS_MAX, self.monotonic()) else { return };
        tracing::debug!(broker = guest.node.0, core = guest.core.0, "another broker connected");
        let over = self.hear(&incoming, &link).await;
        tracing::debug!(
            broker = guest.node.0,
            core = guest.core.0,
            "another broker's connection ended: {over}"
        );
        self.peers.leave(&incoming);
    }
}
