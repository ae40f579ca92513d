//! One connection's encryption, without its socket: so it can go to another core with that.
//!
//! Whoever has the socket gives two ways: one that takes bytes from it and one that sends some. Either says
//! [`ErrorKind::WouldBlock`] where it would have to wait, and is asked again.

use std::cell::RefCell;
use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::sync::Arc;

use auth::rustls::pki_types::{CertificateDer, ServerName};
use auth::rustls::{ClientConfig, ClientConnection, Connection, ServerConfig, ServerConnection};

/// What one call takes from a socket at most, in bytes. Every core has one such buffer.
const RECEIVED_AT_ONCE: usize = 64 * 1024;

/// Enciphered bytes of a connection that its socket has not taken yet, at most: what a client that does not read costs.
const UNSENT_BYTES_MAX: usize = 64 * 1024;

thread_local! {
    static RECEIVED: RefCell<Vec<u8>> = RefCell::new(vec![0; RECEIVED_AT_ONCE]);
}

/// Takes bytes from a socket: 0 at the end.
pub(super) type Receive<'a> = &'a mut dyn FnMut(&mut [u8]) -> io::Result<usize>;

/// Gives bytes to a socket: how many it took.
pub(super) type Send<'a> = &'a mut dyn FnMut(&[IoSlice<'_>]) -> io::Result<usize>;

/// One connection's.
#[derive(Debug)]
pub struct Session {
    tls: Connection,
    /// Received and not deciphered: whoever reads had no more room.
    raw: Vec<u8>,
    /// Bytes that were enciphered and are not all sent: whoever sends is told of none until they are.
    ahead: usize,
    has_ended: bool,
}

struct Outgoing<'a>(Send<'a>);

impl Write for Outgoing<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        (self.0)(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        (self.0)(parts)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn broken(error: auth::rustls::Error) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, error)
}

impl Session {
    fn new(mut tls: Connection) -> Session {
        tls.set_buffer_limit(Some(UNSENT_BYTES_MAX));
        Session { tls, raw: Vec::new(), ahead: 0, has_ended: false }
    }

    /// Of a connection that came here.
    ///
    /// # Errors
    /// The configuration's.
    pub fn server(config: Arc<ServerConfig>) -> io::Result<Session> {
        Ok(Session::new(ServerConnection::new(config).map_err(broken)?.into()))
    }

    /// Of a connection to `host`.
    ///
    /// # Errors
    /// The configuration's, or a host that is none.
    pub fn client(config: Arc<ClientConfig>, host: &str) -> io::Result<Session> {
        let name =
            ServerName::try_from(host.to_owned()).map_err(|e| io::Error::new(ErrorKind::InvalidInput, e))?;
        Ok(Session::new(ClientConnection::new(config, name).map_err(broken)?.into()))
    }

    /// The certificate that the other end showed.
    #[must_use]
    pub fn certificate(&self) -> Option<&CertificateDer<'static>> {
        self.tls.peer_certificates()?.first()
    }

    /// Whether both ends have still to agree.
    #[must_use]
    pub fn is_new(&self) -> bool {
        self.tls.is_handshaking()
    }

    /// Takes the other end's next bytes of the handshake, for [`Session::greet`].
    ///
    /// # Errors
    /// [`ErrorKind::WouldBlock`]; the socket's; the other end is gone.
    pub fn hear(&mut self, receive: Receive<'_>) -> io::Result<()> {
        let mut bytes = [0; 4096];
        let n = if self.has_ended { 0 } else { receive(&mut bytes)? };
        self.raw.extend_from_slice(&bytes[..n]);
        if n == 0 { Err(ErrorKind::UnexpectedEof.into()) } else { Ok(()) }
    }

    /// Works on what was heard: up to a millisecond of signing.
    ///
    /// # Errors
    /// The other end does not fit.
    pub fn greet(&mut self) -> io::Result<()> {
        let raw = std::mem::take(&mut self.raw);
        self.decipher(&raw, &mut [], &mut 0)
    }

    /// Deciphers what is there, as far as it fits; 0 at the end.
    ///
    /// # Errors
    /// [`ErrorKind::WouldBlock`] where nothing is there; the socket's; bytes that were changed on their way.
    pub fn receive(&mut self, into: &mut [u8], receive: Receive<'_>) -> io::Result<usize> {
        let mut taken = 0;
        loop {
            self.take(into, &mut taken)?;
            if taken == into.len() || self.has_ended {
                return Ok(taken);
            }
            match self.more(into, &mut taken, receive) {
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock && taken > 0 => return Ok(taken),
                Err(error) => return Err(error),
            }
        }
    }

    /// Moves deciphered bytes to who reads.
    fn take(&mut self, into: &mut [u8], taken: &mut usize) -> io::Result<()> {
        while *taken < into.len() && !self.has_ended {
            match self.tls.reader().read(&mut into[*taken..]) {
                // Kafka's clients hang up without a last word, and frames have lengths: nothing can be cut off unseen.
                Ok(0) => self.has_ended = true,
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => self.has_ended = true,
                Ok(n) => *taken += n,
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Deciphers more: how many bytes came; 0 at the end.
    fn more(&mut self, into: &mut [u8], taken: &mut usize, receive: Receive<'_>) -> io::Result<usize> {
        if !self.raw.is_empty() {
            let raw = std::mem::take(&mut self.raw);
            self.decipher(&raw, into, taken)?;
            return Ok(raw.len());
        }
        RECEIVED.with_borrow_mut(|received| {
            // What does not fit would have to be kept.
            let most = (into.len() - *taken).clamp(4096, RECEIVED_AT_ONCE);
            let n = receive(&mut received[..most])?;
            if n == 0 {
                self.tls.read_tls(&mut io::empty())?;
                self.has_ended = true;
            }
            self.decipher(&received[..n], into, taken)?;
            Ok(n)
        })
    }

    fn decipher(&mut self, mut raw: &[u8], into: &mut [u8], taken: &mut usize) -> io::Result<()> {
        while !raw.is_empty() {
            self.take(into, taken)?;
            // It takes no more while much is unread.
            match self.tls.read_tls(&mut raw) {
                // The other end has said its last word: what follows counts for nothing.
                Ok(0) => break,
                Ok(_) => {}
                Err(error) if *taken == into.len() && error.kind() != ErrorKind::InvalidData => {
                    self.raw = raw.to_vec();
                    return Ok(());
                }
                Err(error) => return Err(error),
            }
            self.tls.process_new_packets().map_err(broken)?;
        }
        self.take(into, taken)
    }

    /// Sends what was enciphered before.
    ///
    /// # Errors
    /// [`ErrorKind::WouldBlock`] while some of it is left; the socket's.
    pub fn flush(&mut self, send: Send<'_>) -> io::Result<()> {
        let mut outgoing = Outgoing(send);
        while self.tls.wants_write() {
            self.tls.write_tls(&mut outgoing)?;
        }
        Ok(())
    }

    /// Enciphers and sends. What it says was sent has left, all of it; after [`ErrorKind::WouldBlock`] the same bytes must come
    /// again, or none.
    ///
    /// # Errors
    /// [`ErrorKind::WouldBlock`] where the socket has no room; the socket's.
    pub fn send(&mut self, parts: &[IoSlice<'_>], send: Send<'_>) -> io::Result<usize> {
        if self.ahead == 0 {
            self.flush(send)?;
            self.ahead = self.tls.writer().write_vectored(parts)?;
        }
        self.flush(send)?;
        Ok(std::mem::take(&mut self.ahead))
    }

    /// Says that nothing more will come, if there is room for that.
    pub fn end(&mut self, send: Send<'_>) {
        self.tls.send_close_notify();
        let _ = self.flush(send);
    }
}
