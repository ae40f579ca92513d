//! An echo server with two threads on one core. One receives the next group of records while the other flushes the
//! previous group. Only one flush is in flight at a time.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, channel, sync_channel};

use super::super::aligned::AlignedBuffer;
use super::{GROUP_BYTES_MAX, Journal, JournalCursor, REPLY_BYTES};
use crate::cpus::pin;

/// Number of buffers: one for receiving, one for flushing and one in transit between the threads.
const GROUPS: usize = 3;

/// A buffer and the total length of the complete records in it.
type FilledBuffer = (AlignedBuffer, usize);

/// Serves one connection until its client has finished.
pub(super) fn serve(
    stream: TcpStream,
    journal: &Journal,
    record_bytes: usize,
    core: Option<usize>,
) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let answers = stream.try_clone()?;
    // Use a rendezvous channel, so that a group of records is handed over only when the flushing thread is idle.
    let (full, to_flush) = sync_channel::<FilledBuffer>(0);
    let (back, free) = channel();
    for _ in 0..GROUPS {
        back.send(AlignedBuffer::new(GROUP_BYTES_MAX)).expect("the receiver is still in scope");
    }
    std::thread::scope(|scope| {
        let flusher = scope.spawn(move || {
            pin(core);
            let mut head = JournalCursor::new(journal);
            flush(&to_flush, &mut head, record_bytes, answers, |group| drop(back.send(group)))
        });
        let received = receive(stream, &full, &free, record_bytes);
        drop(full);
        let flushed = flusher.join().expect("the flusher thread does not panic");
        received.and(flushed)
    })
}

fn flush(
    groups: &Receiver<FilledBuffer>,
    head: &mut JournalCursor<'_>,
    record_bytes: usize,
    mut answers: TcpStream,
    give_back: impl Fn(AlignedBuffer),
) -> io::Result<()> {
    let replies = vec![1; GROUP_BYTES_MAX / record_bytes * REPLY_BYTES];
    for (group, len) in groups {
        head.append(&group, len)?;
        answers.write_all(&replies[..len / record_bytes * REPLY_BYTES])?;
        give_back(group);
    }
    Ok(())
}

fn receive(
    mut stream: TcpStream,
    full: &SyncSender<FilledBuffer>,
    free: &Receiver<AlignedBuffer>,
    record_bytes: usize,
) -> io::Result<()> {
    let gone = || io::Error::from(io::ErrorKind::BrokenPipe);
    let mut group = free.recv().map_err(|_| gone())?;
    let mut have = 0;
    loop {
        let n = match stream.read(&mut group[have..]) {
            // Pausing and resuming the process interrupts the read.
            Err(e) if e.kind() == io::ErrorKind::Interrupted => continue,
            read => read?,
        };
        have += n;
        let whole = have / record_bytes * record_bytes;
        if whole == 0 {
            if n == 0 {
                return Ok(());
            }
            continue;
        }
        // If the buffer is full or the input has ended, block until the flushing thread takes this group of records.
        let must = n == 0 || have + record_bytes > group.len();
        let rest = group[whole..have].to_vec();
        let offered = (group, whole);
        let refused = match must {
            true => full.send(offered).map_err(|_| gone()).map(|()| None)?,
            false => match full.try_send(offered) {
                Ok(()) => None,
                Err(TrySendError::Full((group, _))) => Some(group),
                Err(TrySendError::Disconnected(_)) => return Err(gone()),
            },
        };
        group = match refused {
            Some(group) => group,
            None => {
                let mut next = free.recv().map_err(|_| gone())?;
                next[..rest.len()].copy_from_slice(&rest);
                have = rest.len();
                next
            }
        };
    }
}
