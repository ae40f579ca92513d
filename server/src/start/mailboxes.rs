//! The channels between cores. All messages queued for a core are transferred with one send and at most one wake-up.

use std::future::poll_fn;
use std::rc::Rc;

use base::CoreId;
use base::io::Priority;
use futures_channel::mpsc::{Receiver, Sender, channel};
use futures_util::StreamExt;
use runtime::executor::spawn_with;

use crate::runtime::Core;

/// The maximum number of message batches in flight from one core to another.
const LISTS_MAX: usize = 64;

type Mail = Vec<engine::node::CoreMessage>;

/// One core's ends of its channels to and from every other core.
pub(super) struct Mailboxes {
    senders: Vec<(CoreId, Sender<Mail>)>,
    receivers: Vec<(CoreId, Receiver<Mail>)>,
}

impl Mailboxes {
    /// Connects every pair of cores, and returns the channel ends of each core.
    pub(super) fn join(cores: u16) -> Vec<Mailboxes> {
        let mut all: Vec<Mailboxes> =
            (0..cores).map(|_| Mailboxes { senders: Vec::new(), receivers: Vec::new() }).collect();
        for from in 0..cores {
            for to in (0..cores).filter(|&to| to != from) {
                let (sender, receiver) = channel(LISTS_MAX);
                all[usize::from(from)].senders.push((CoreId(to), sender));
                all[usize::from(to)].receivers.push((CoreId(from), receiver));
            }
        }
        all
    }

    /// Spawns the tasks that send and receive cross-core messages. They run until the process exits.
    pub(super) fn open(self, core: &Rc<Core>) {
        core.start_mailbox();
        for (to, sender) in self.senders {
            spawn_with(Priority::Control, send_to(core.clone(), to, sender)).detach();
        }
        for (from, receiver) in self.receivers {
            spawn_with(Priority::Control, receive_from(core.clone(), from, receiver)).detach();
        }
    }
}

async fn send_to(core: Rc<Core>, to: CoreId, mut sender: Sender<Mail>) {
    loop {
        let list = core.context.mailbox.outgoing(to).await;
        let has_room = poll_fn(|cx| sender.poll_ready(cx)).await.is_ok();
        if !has_room || sender.start_send(list).is_err() {
            return;
        }
    }
}

async fn receive_from(core: Rc<Core>, from: CoreId, mut receiver: Receiver<Mail>) {
    while let Some(list) = receiver.next().await {
        core.deliver(from, list).await;
    }
}
