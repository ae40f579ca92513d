//! Closes client connections from another thread than their shard's, for when a shard hangs.
//!
//! A client waits for its request timeout, often a minute, unless its connection closes. Any connection may be waiting for
//! the hung shard, or be on its way there. The sockets are therefore found in the process's descriptor table, which also
//! spares the shards any bookkeeping.

use std::fs;
use std::io;
use std::net::{Shutdown, SocketAddr};
use std::os::fd::{AsRawFd, FromRawFd, RawFd};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base::CoreId;
use socket2::Socket;

use super::BoundSocket;

/// The sockets on which the shards accept clients.
#[derive(Debug, Default)]
pub(crate) struct ClientPorts(Mutex<Vec<ClientPort>>);

#[derive(Clone, Copy, Debug)]
struct ClientPort {
    core: CoreId,
    address: SocketAddr,
    /// Only a number, because an open duplicate would keep the port listening after its shard has closed it.
    descriptor: RawFd,
}

impl ClientPort {
    fn serves(&self, socket: &Socket) -> bool {
        let Some(local) = socket.local_addr().ok().and_then(|address| address.as_socket()) else {
            return false;
        };
        let ip = self.address.ip();
        local.port() == self.address.port() && (ip.is_unspecified() || local.ip() == ip)
    }
}

impl ClientPorts {
    /// Registers a socket on which `core` will listen.
    pub(crate) fn add(&self, core: CoreId, door: &BoundSocket) -> io::Result<()> {
        let address = door.socket().local_addr()?.as_socket().expect("an IP socket has an IP address");
        self.lock().push(ClientPort { core, address, descriptor: door.socket().as_raw_fd() });
        Ok(())
    }

    /// Shuts down every client connection of the broker, and returns their number. Their shards close them later.
    ///
    /// # Errors
    /// If no descriptor is left.
    pub(crate) fn disconnect_all(&self) -> io::Result<usize> {
        let ports = self.lock().clone();
        let mut count = 0;

        for entry in fs::read_dir("/proc/self/fd")? {
            let Some(descriptor) = entry?.file_name().to_str().and_then(|name| name.parse().ok()) else {
                continue;
            };
            let socket = match duplicate(descriptor) {
                Err(error) if error.raw_os_error() == Some(libc::EBADF) => continue,
                socket => socket?,
            };

            // A listening socket has no peer.
            if socket.peer_addr().is_ok() && ports.iter().any(|port| port.serves(&socket)) {
                count += usize::from(socket.shutdown(Shutdown::Both).is_ok());
            }
        }
        Ok(count)
    }

    /// Closes the connections that wait to be accepted by `core`, for as long as it `is_hung`. The kernel picks the shard by
    /// the client's port, so the next attempt probably reaches another one.
    pub(crate) fn refuse_pending(&self, core: CoreId, is_hung: impl Fn() -> bool) {
        let ports = self.lock().clone();
        for port in ports.iter().filter(|port| port.core == core) {
            let Some(listener) = duplicate(port.descriptor).ok().filter(|socket| port.serves(socket)) else {
                continue;
            };

            // On glommio's rings, the listener is a blocking socket.
            if listener.set_read_timeout(Some(Duration::from_millis(1))).is_ok() {
                while is_hung() && listener.accept().is_ok() {}
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Vec<ClientPort>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Duplicates whatever has this number now. Another thread may close and reuse the number at any time, so only the
/// duplicate can be inspected and then used safely.
fn duplicate(descriptor: RawFd) -> io::Result<Socket> {
    // SAFETY: the call takes only integers, and fails for a number that is not open.
    let copy = unsafe { libc::fcntl(descriptor, libc::F_DUPFD_CLOEXEC, 0) };
    if copy < 0 {
        return Err(io::Error::last_os_error());
    }

    // SAFETY: the descriptor is new, so nothing else owns it. Socket calls on another kind of file just fail.
    Ok(unsafe { Socket::from_raw_fd(copy) })
}
