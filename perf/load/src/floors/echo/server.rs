//! A single-threaded echo server that commits all received records with one write and one flush. More records arrive
//! during the flush, so each commit covers more records as the load grows, and no timer is needed.

use std::io;
use std::net::TcpStream;

use super::super::aligned::AlignedBuffer;
use super::super::network::{TcpEndpoint, Wait};
use super::{GROUP_BYTES_MAX, Journal, JournalCursor, REPLY_BYTES};

/// Serves one connection until its client has finished.
pub(super) fn serve(stream: TcpStream, wait: Wait, journal: &Journal, record_bytes: usize) -> io::Result<()> {
    let mut end = TcpEndpoint::new(stream, wait)?;
    let mut head = JournalCursor::new(journal);
    let mut group = AlignedBuffer::new(GROUP_BYTES_MAX);
    let replies = vec![1; GROUP_BYTES_MAX / record_bytes * REPLY_BYTES];
    let mut have = 0;
    loop {
        match end.read_some(&mut group[have..])? {
            0 => return Ok(()),
            n => have += n,
        }
        let records = have / record_bytes;
        if records > 0 {
            head.append(&group, records * record_bytes)?;
            end.write_all(&replies[..records * REPLY_BYTES])?;
            group.copy_within(records * record_bytes..have, 0);
            have -= records * record_bytes;
        }
    }
}
