//! Contract rules for a connection's lifecycle, from opening to closing.

use std::io::{Read, Write};

use futures_util::future::join;
use server::net::socket::{Listener, Socket};

use super::{Port, all, fill, reads_to_end, rest, row, send_when_ready, some, waits_for_input};

pub(super) async fn connections_are_accepted_in_order<L: Listener>(port: Port<L>) {
    let clients: Vec<_> = (0..8).map(|_| port.client()).collect();
    for client in clients {
        let (_, peer) = port.listener.accept().await.expect("a connection");
        assert_eq!(peer, client.local_addr().expect("an address"));
    }
}

pub(super) async fn accepting_waits_for_a_client<L: Listener>(port: Port<L>) {
    let (accepted, client) = join(port.listener.accept(), async { port.client() }).await;
    assert_eq!(accepted.expect("a connection").1, client.local_addr().expect("an address"));
}

pub(super) async fn outbound_connection_sends_and_receives<L: Listener>(port: Port<L>) {
    let (ours, accepted) = join(<L::Socket as Socket>::dial(port.addr), port.listener.accept()).await;
    let (ours, (theirs, peer)) = (ours.expect("somebody listens"), accepted.expect("a connection"));
    assert!(peer.ip().is_loopback());
    assert!(waits_for_input(&ours).await);
    for (from, to) in [(&ours, &theirs), (&theirs, &ours)] {
        send_when_ready(from, &row(0, 1_000)).await.expect("a connection");
        assert_eq!(all(to, 1_000).await, row(0, 1_000));
    }
    drop(ours);
    assert_eq!(some(&theirs, 8).await.expect("the end of input"), b"");
}

pub(super) async fn connecting_to_a_closed_port_is_refused<L: Listener>(port: Port<L>) {
    let addr = port.addr;
    drop(port);
    let error = <L::Socket as Socket>::dial(addr).await.err().expect("nobody listens any more");
    assert_eq!(error.kind(), std::io::ErrorKind::ConnectionRefused);
}

pub(super) async fn dropping_a_socket_sends_eof_to_the_peer<L: Listener>(port: Port<L>) {
    let (ours, theirs) = port.pair().await;
    assert!(waits_for_input(&ours).await);
    drop(ours);
    let heard = reads_to_end(&port, theirs).await;
    assert_eq!(rest(&heard).await, b"");
}

pub(super) async fn close_wakes_pending_receive_and_send<L: Listener>(port: Port<L>) {
    let (ours, _theirs) = port.pair().await;
    fill(&ours);
    let closes = async { ours.close() };
    let ((received, sent), ()) = join(join(some(&ours, 8), send_when_ready(&ours, b"more")), closes).await;
    assert_eq!(received.expect("the end of input"), b"");
    sent.expect_err("nobody takes it");
}

pub(super) async fn connection_works_after_hand_over<L: Listener>(port: Port<L>) {
    let (ours, mut theirs) = port.pair().await;
    assert!(waits_for_input(&ours).await);
    theirs.write_all(&row(0, 100)).expect("sent");
    assert_eq!(all(&ours, 40).await, row(0, 40));
    let moved = <L::Socket as Socket>::adopt(ours.hand_over().expect("a descriptor"));
    drop(ours);
    assert_eq!(all(&moved, 60).await, row(40, 60));
    send_when_ready(&moved, b"here").await.expect("a connection");
    let mut answer = [0; 4];
    theirs.read_exact(&mut answer).expect("an answer");
    assert_eq!(&answer, b"here");
}
