//! Contract rules for receiving.

use std::io::{ErrorKind, Read, Write};
use std::net::Shutdown;
use std::time::Duration;

use futures_util::future::join;
use server::net::socket::{Listener, Socket};

use super::{Port, all, reads_to_end, rest, row, send_when_ready, some, waits_for_input};

pub(super) async fn receive_without_data_would_block<L: Listener>(port: Port<L>) {
    let (ours, mut theirs) = port.pair().await;
    let nothing = ours.receive(&mut [0; 8]).expect_err("nothing was sent");
    assert_eq!(nothing.kind(), ErrorKind::WouldBlock);
    let sends = async { theirs.write_all(b"now").expect("sent") };
    assert_eq!(join(all(&ours, 3), sends).await.0, b"now");
}

pub(super) async fn bytes_arrive_in_order_for_any_receive_size<L: Listener>(port: Port<L>) {
    const BYTES: usize = 3 << 20;
    let (ours, mut theirs) = port.pair().await;
    let sender = std::thread::spawn(move || theirs.write_all(&row(0, BYTES)).expect("sent"));
    let (mut here, mut turn) = (Vec::new(), 0);
    while here.len() < BYTES {
        turn += 1;
        let mut piece = vec![0; 1 + turn * 977 % 70_000];
        let at_once =
            if turn % 2 == 0 { ours.receive(&mut piece) } else { Err(ErrorKind::WouldBlock.into()) };
        match at_once {
            Ok(n) => here.extend_from_slice(&piece[..n]),
            Err(error) => {
                assert_eq!(error.kind(), ErrorKind::WouldBlock);
                here.extend(some(&ours, piece.len()).await.expect("a connection"));
            }
        }
    }
    assert!(here == row(0, BYTES), "each byte once, and in order");
    sender.join().expect("it has sent all");
}

pub(super) async fn cancelled_receive_consumes_no_bytes<L: Listener>(port: Port<L>) {
    let (ours, mut theirs) = port.pair().await;
    for turn in 0..50 {
        assert!(waits_for_input(&ours).await);
        theirs.write_all(&row(turn, 5)).expect("sent");
        assert_eq!(all(&ours, 5).await, row(turn, 5));
    }
}

pub(super) async fn eof_follows_the_data_and_repeats<L: Listener>(port: Port<L>) {
    let (ours, mut theirs) = port.pair().await;
    theirs.write_all(b"last words").expect("sent");
    drop(theirs);
    assert_eq!(all(&ours, 100).await, b"last words");
    for _ in 0..3 {
        assert_eq!(some(&ours, 8).await.expect("the end"), b"");
        assert_eq!(ours.receive(&mut [0; 8]).expect("the end"), 0);
    }
}

pub(super) async fn sending_works_after_the_peer_half_closes<L: Listener>(port: Port<L>) {
    let (ours, mut theirs) = port.pair().await;
    theirs.write_all(b"a question").expect("sent");
    theirs.shutdown(Shutdown::Write).expect("half closed");
    assert_eq!(all(&ours, 100).await, b"a question");
    send_when_ready(&ours, b"an answer").await.expect("half a connection");
    drop(ours);
    let heard = reads_to_end(&port, theirs).await;
    assert_eq!(rest(&heard).await, b"an answer");
}

pub(super) async fn stop_receiving_returns_eof_and_still_allows_sending<L: Listener>(port: Port<L>) {
    let (ours, mut theirs) = port.pair().await;
    let stops = async { ours.stop_receiving() };
    assert_eq!(join(some(&ours, 8), stops).await.0.expect("the end of input"), b"");
    send_when_ready(&ours, b"bye").await.expect("half a connection");
    let mut answer = [0; 3];
    theirs.read_exact(&mut answer).expect("an answer");
    assert_eq!(&answer, b"bye");

    let (ours, mut theirs) = port.pair().await;
    theirs.write_all(b"before").expect("sent");
    assert_eq!(all(&ours, 1).await, b"b", "it is here");
    ours.stop_receiving();
    assert_eq!(all(&ours, 100).await, b"efore");
}

pub(super) async fn connection_reset_is_an_error<L: Listener>(port: Port<L>) {
    let (ours, theirs) = port.pair().await;
    let resets = async {
        socket2::SockRef::from(&theirs).set_linger(Some(Duration::ZERO)).expect("an option");
        drop(theirs);
    };
    let (received, ()) = join(some(&ours, 8), resets).await;
    assert_eq!(received.expect_err("no end of input").kind(), ErrorKind::ConnectionReset);
}
