//! Asks the kernel what the peer of a TCP connection has received.

use std::os::fd::{AsRawFd, BorrowedFd};
use std::time::Duration;

/// The start of Linux's `tcp_info`. The `libc` crate lacks the later fields on some targets.
#[repr(C)]
struct TcpInfo {
    _before_round_trip: [u32; 17],
    round_trip_micros: u32,
    _before_send_window: [u32; 39],
    /// Linux 5.4 added this field.
    send_window: u32,
}

fn tcp_info(socket: BorrowedFd<'_>) -> Option<TcpInfo> {
    // SAFETY: a `TcpInfo` consists of integers.
    let mut info: TcpInfo = unsafe { std::mem::zeroed() };
    let mut len = size_of::<TcpInfo>() as libc::socklen_t;
    // SAFETY: the kernel writes at most `len` bytes to `info`.
    let result = unsafe {
        libc::getsockopt(
            socket.as_raw_fd(),
            libc::IPPROTO_TCP,
            libc::TCP_INFO,
            (&raw mut info).cast(),
            &raw mut len,
        )
    };
    (result == 0).then_some(info)
}

/// Returns the kernel's smoothed round-trip time.
#[must_use]
pub fn round_trip_time(socket: BorrowedFd<'_>) -> Option<Duration> {
    tcp_info(socket).map(|info| Duration::from_micros(info.round_trip_micros.into()))
}

/// Returns the bytes that the socket has accepted and the peer has not acknowledged.
#[must_use]
pub fn unacknowledged_bytes(socket: BorrowedFd<'_>) -> usize {
    let mut bytes: libc::c_int = 0;
    // SAFETY: TIOCOUTQ writes one `c_int`. It cannot fail on a socket that is not listening.
    unsafe { libc::ioctl(socket.as_raw_fd(), libc::TIOCOUTQ, &raw mut bytes) };
    usize::try_from(bytes).unwrap_or(0)
}

/// Returns how many more bytes fit into the peer's receive window. The peer's kernel acknowledges those even if its
/// application never reads them.
pub(crate) fn window_space(socket: BorrowedFd<'_>) -> usize {
    let unacknowledged = unacknowledged_bytes(socket);
    tcp_info(socket).map_or(0, |info| info.send_window as usize).saturating_sub(unacknowledged)
}
