//! Contract rules for sending.

use std::io::{IoSlice, Write};

use futures_util::future::join;
use server::net::socket::{Listener, Socket};

use super::{Port, all, fill, reads_to_end, rest, row, send_when_ready};

/// The number of slices in one `sendmsg`, which is more than the broker uses.
const PARTS: usize = 300;

pub(super) async fn vectored_sends_arrive_in_order<L: Listener>(port: Port<L>) {
    const BYTES: usize = 8 << 20;
    let (ours, theirs) = port.pair().await;
    let heard = reads_to_end(&port, theirs).await;
    let bytes = row(0, BYTES);
    let (mut sent, mut turn) = (0, 0);
    while sent < BYTES {
        turn += 1;
        let parts: Vec<IoSlice<'_>> =
            bytes[sent..].chunks(1 + turn * 1_231 % 9_000).take(PARTS).map(IoSlice::new).collect();
        let offered: usize = parts.iter().map(|part| part.len()).sum();
        let taken = match ours.send(&parts) {
            Ok(taken) => taken,
            Err(_) => std::future::poll_fn(|cx| ours.poll_send(cx, &parts)).await.expect("a connection"),
        };
        assert!((1..=offered).contains(&taken), "{taken} of {offered}");
        sent += taken;
    }
    ours.close();
    assert!(rest(&heard).await == bytes, "each byte once, and in order");
}

pub(super) async fn send_reports_only_the_bytes_that_fit_in_the_buffer<L: Listener>(port: Port<L>) {
    let (ours, theirs) = port.pair().await;
    let sent = fill(&ours);
    assert!(sent > 0);
    let heard = reads_to_end(&port, theirs).await;
    ours.close();
    assert!(rest(&heard).await == row(0, sent), "what was counted has arrived");
}

pub(super) async fn blocked_send_resumes_when_the_peer_reads<L: Listener>(port: Port<L>) {
    let (ours, theirs) = port.pair().await;
    let sent = fill(&ours);
    let next = row(sent, 1_000);
    let (more, heard) = join(send_when_ready(&ours, &next), reads_to_end(&port, theirs)).await;
    let sent = sent + more.expect("a connection");
    ours.close();
    assert!(rest(&heard).await == row(0, sent), "in order");
}

pub(super) async fn sent_bytes_arrive_after_close<L: Listener>(port: Port<L>) {
    for drops in [false, true] {
        let (ours, theirs) = port.pair().await;
        assert_eq!(ours.send(&[IoSlice::new(b"the "), IoSlice::new(b"end")]).expect("room"), 7);
        if drops {
            drop(ours);
        } else {
            ours.close();
        }
        let heard = reads_to_end(&port, theirs).await;
        assert_eq!(rest(&heard).await, b"the end");
    }
}

pub(super) async fn sending_to_a_closed_peer_fails<L: Listener>(port: Port<L>) {
    let (ours, theirs) = port.pair().await;
    drop(theirs);
    // The first send after the peer has closed can still succeed, so keep sending until one fails.
    let mut tries = (0..1_000).map(|_| ours.send(&[IoSlice::new(b"hello?")]));
    assert!(tries.any(|sent| sent.is_err()));
    send_when_ready(&ours, b"hello?").await.expect_err("it stays gone");
}

pub(super) async fn receive_and_send_can_wait_concurrently<L: Listener>(port: Port<L>) {
    let (ours, mut theirs) = port.pair().await;
    let sent = fill(&ours);
    let last = row(sent, 1);
    let peer = async {
        theirs.write_all(b"I read now").expect("sent");
        reads_to_end(&port, theirs).await
    };
    let ((received, more), heard) = join(join(all(&ours, 10), send_when_ready(&ours, &last)), peer).await;
    assert_eq!((received, more.expect("a connection")), (b"I read now".to_vec(), 1));
    ours.close();
    assert!(rest(&heard).await == row(0, sent + 1), "in order");
}
