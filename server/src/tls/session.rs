//! The TLS state of one connection. It is independent of the socket, so that the state and the socket can both
//! migrate to another core.
//!
//! The socket's owner passes in callbacks for receiving and sending. A callback returns [`ErrorKind::WouldBlock`]
//! instead of waiting, and the owner retries the call later.
//!
//! Encryption and decryption are the only passes over the data. Sends encrypt from log memory into a per-core buffer,
//! and receives decrypt from a per-core buffer into the request's buffer. The per-core buffers stay in the CPU cache,
//! and an idle connection holds no buffer.

use std::cell::RefCell;
use std::io::{self, ErrorKind, IoSlice};
use std::sync::Arc;

use auth::handshake::{CompletedHandshake, Handshake};
use auth::records::{RECORD_BYTES_MAX, Records, declared_record_len};
use auth::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use auth::rustls::{ClientConfig, ServerConfig};

/// The maximum number of bytes per socket read or write. It may be exceeded to complete the last TLS record.
const AT_ONCE: usize = 256 * 1024;

/// The minimum size of a socket read. Reading ahead is useful, because a caller that asks only for a length prefix
/// will ask for the rest of the frame next.
const RECEIVED_MIN: usize = 4096;

/// The number of connections per core that may each hold a full-size buffer of unsent ciphertext. Further connections
/// encrypt one record at a time.
const KEPT_MAX: usize = 16;

thread_local! {
    static RECEIVED: RefCell<Vec<u8>> = RefCell::new(vec![0; AT_ONCE + RECORD_BYTES_MAX]);
    static SEALED: RefCell<Vec<u8>> = RefCell::default();
    /// Its reference count tracks the connections that hold one of this core's full-size send buffers, including
    /// connections that have since migrated to another core.
    static KEPT: Arc<()> = Arc::default();
}

/// A callback that reads from the socket. It returns 0 at the end of input.
pub(super) type Receive<'a> = &'a mut dyn FnMut(&mut [u8]) -> io::Result<usize>;

/// A callback that writes to the socket and returns the number of bytes written.
pub(super) type Send<'a> = &'a mut dyn FnMut(&[IoSlice<'_>]) -> io::Result<usize>;

/// The certificates that a peer presented in its handshake.
#[derive(Clone, Debug)]
pub struct PeerCertificates {
    /// The peer's own certificate.
    pub certificate: CertificateDer<'static>,
    /// The other certificates of its chain.
    pub intermediates: Vec<CertificateDer<'static>>,
    /// When the handshake accepted them.
    pub accepted_at: UnixTime,
}

impl PeerCertificates {
    fn from_chain(chain: Vec<CertificateDer<'static>>) -> Option<PeerCertificates> {
        let mut chain = chain.into_iter();
        let certificate = chain.next()?;
        Some(PeerCertificates { certificate, intermediates: chain.collect(), accepted_at: UnixTime::now() })
    }
}

/// The TLS state of one connection.
pub struct TlsSession {
    stage: TlsStage,
    peer: Option<Box<PeerCertificates>>,
    /// Received ciphertext that is not decrypted yet: a partial record, or records that did not fit in the caller's
    /// buffer.
    raw: Vec<u8>,
    unsent: UnsentBytes,
    /// The number of plaintext bytes that are encrypted but not fully sent. They are reported to the caller only once
    /// all of their ciphertext is sent.
    ahead: usize,
    has_ended: bool,
}

enum TlsStage {
    New(Box<Handshake>),
    Agreed(Box<Records>),
    Failed,
}

/// Ciphertext that the socket has not accepted yet.
#[derive(Default)]
struct UnsentBytes {
    bytes: Vec<u8>,
    sent: usize,
    /// Set if `bytes` is one of a core's full-size send buffers.
    kept: Option<Arc<()>>,
}

impl std::fmt::Debug for TlsSession {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Session").field("is_new", &self.is_new()).finish_non_exhaustive()
    }
}

fn broken(error: auth::rustls::Error) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, error)
}

impl TlsSession {
    fn new(handshake: Handshake) -> TlsSession {
        let (raw, unsent) = Default::default();
        TlsSession {
            stage: TlsStage::New(Box::new(handshake)),
            peer: None,
            raw,
            unsent,
            ahead: 0,
            has_ended: false,
        }
    }

    /// Returns the bytes that were read from the socket but not yet returned by [`TlsSession::receive`].
    #[must_use]
    pub fn buffered_bytes(&self) -> usize {
        self.raw.len() + if let TlsStage::Agreed(records) = &self.stage { records.kept_bytes() } else { 0 }
    }

    /// Creates the session for an accepted connection.
    ///
    /// # Errors
    /// If the TLS configuration is invalid.
    pub fn server(config: Arc<ServerConfig>) -> io::Result<TlsSession> {
        Ok(TlsSession::new(Handshake::server(config).map_err(broken)?))
    }

    /// Creates the session for an outgoing connection to `host`.
    ///
    /// # Errors
    /// If the TLS configuration or the host name is invalid.
    pub fn client(config: Arc<ClientConfig>, host: &str) -> io::Result<TlsSession> {
        let name =
            ServerName::try_from(host.to_owned()).map_err(|e| io::Error::new(ErrorKind::InvalidInput, e))?;
        let mut session = TlsSession::new(Handshake::client(config, name).map_err(broken)?);
        session.greet().map(|()| session)
    }

    /// Returns the certificates that the peer presented.
    #[must_use]
    pub fn peer(&self) -> Option<&PeerCertificates> {
        self.peer.as_deref()
    }

    /// Returns whether the handshake is still incomplete.
    #[must_use]
    pub fn is_new(&self) -> bool {
        !matches!(self.stage, TlsStage::Agreed(_))
    }

    /// Reads the peer's next handshake bytes, for [`TlsSession::greet`] to process.
    ///
    /// # Errors
    /// [`ErrorKind::WouldBlock`] if no data is available. Also fails on a socket error or if the peer has
    /// disconnected.
    pub fn hear(&mut self, receive: Receive<'_>) -> io::Result<()> {
        let TlsStage::New(handshake) = &mut self.stage else { return Err(ErrorKind::NotConnected.into()) };
        let mut bytes = [0; RECEIVED_MIN];
        let n = receive(&mut bytes)?;
        handshake.hear(&bytes[..n]);
        if n == 0 { Err(ErrorKind::UnexpectedEof.into()) } else { Ok(()) }
    }

    /// Advances the handshake with the bytes received so far. Signing can take up to a millisecond.
    ///
    /// # Errors
    /// If the handshake fails.
    pub fn greet(&mut self) -> io::Result<()> {
        self.stage = match std::mem::replace(&mut self.stage, TlsStage::Failed) {
            TlsStage::New(mut handshake) => {
                match handshake.advance(&mut self.unsent.bytes).map_err(broken)? {
                    true => {
                        let CompletedHandshake { records, chain, rest } =
                            handshake.finish().map_err(broken)?;
                        self.raw = rest;
                        self.peer = PeerCertificates::from_chain(chain).map(Box::new);
                        TlsStage::Agreed(Box::new(records))
                    }
                    false => TlsStage::New(handshake),
                }
            }
            other => other,
        };
        Ok(())
    }

    /// Decrypts the available data into `into`, and returns 0 at the end of input. Completes the handshake first if
    /// necessary.
    ///
    /// # Errors
    /// [`ErrorKind::WouldBlock`] if no data is available. Also fails on a socket error or if a record fails
    /// authentication.
    pub fn receive(&mut self, into: &mut [u8], receive: Receive<'_>) -> io::Result<usize> {
        while self.is_new() {
            self.hear(receive)?;
            self.greet()?;
        }
        let TlsStage::Agreed(records) = &mut self.stage else { return Err(ErrorKind::NotConnected.into()) };
        let first = records.open(&mut self.raw, into).map_err(broken)?;
        self.raw.drain(..first.used);
        let mut given = first.given;
        if given == into.len() || self.has_ended || records.is_over() {
            return Ok(given);
        }
        RECEIVED.with_borrow_mut(|received| {
            // At this point, `raw` holds less than one TLS record.
            let mut there = self.raw.len();
            received[..there].copy_from_slice(&self.raw);
            let outcome = loop {
                // Limit the read to roughly the free space in `into`, because any excess would have to be copied into
                // `raw`.
                let (room, missing) =
                    (into.len() - given, declared_record_len(&received[..there]).unwrap_or(0));
                let end = (there + (room + room / 256).max(RECEIVED_MIN)).max(missing).min(received.len());
                match receive(&mut received[there..end]) {
                    // Kafka clients close without sending `close_notify`. That is safe, because length-prefixed
                    // frames make truncation detectable.
                    Ok(0) => self.has_ended = true,
                    Ok(bytes) => there += bytes,
                    Err(error) => break Err(error),
                }
                match records.open(&mut received[..there], &mut into[given..]) {
                    Ok(opened) => {
                        received.copy_within(opened.used..there, 0);
                        (there, given) = (there - opened.used, given + opened.given);
                    }
                    Err(error) => break Err(broken(error)),
                }
                if given == into.len() || self.has_ended || records.is_over() {
                    break Ok(());
                }
            };
            self.raw = received[..there].to_vec();
            // Return the decrypted bytes first. Any error will recur on the next call.
            if given > 0 { Ok(given) } else { outcome.map(|()| 0) }
        })
    }

    /// Sends any buffered ciphertext.
    ///
    /// # Errors
    /// [`ErrorKind::WouldBlock`] if some of it remains unsent, or a socket error.
    pub fn flush(&mut self, send: Send<'_>) -> io::Result<()> {
        let unsent = &mut self.unsent;
        while unsent.sent < unsent.bytes.len() {
            unsent.sent += send(&[IoSlice::new(&unsent.bytes[unsent.sent..])])?;
        }
        if let UnsentBytes { mut bytes, kept: Some(_), .. } = std::mem::take(unsent) {
            bytes.clear();
            SEALED.set(bytes);
        }
        Ok(())
    }

    /// Encrypts and sends `parts`, and returns the number of plaintext bytes that were sent completely. After
    /// [`ErrorKind::WouldBlock`], the next call must pass the same bytes or none.
    ///
    /// # Errors
    /// [`ErrorKind::WouldBlock`] if the socket's send buffer is full. Also fails on a socket error or if the
    /// handshake is incomplete.
    pub fn send(&mut self, parts: &[IoSlice<'_>], send: Send<'_>) -> io::Result<usize> {
        if self.ahead == 0 {
            self.flush(send)?;
            let TlsStage::Agreed(records) = &mut self.stage else {
                return Err(ErrorKind::NotConnected.into());
            };
            let unsent = &mut self.unsent;
            unsent.kept = KEPT.with(|kept| (Arc::strong_count(kept) <= KEPT_MAX).then(|| kept.clone()));
            if unsent.kept.is_some() {
                unsent.bytes = SEALED.take();
                unsent.bytes.reserve_exact(AT_ONCE + RECORD_BYTES_MAX);
            }
            let most = if unsent.kept.is_some() { AT_ONCE } else { RECEIVED_MIN };
            self.ahead = records.seal(parts, &mut unsent.bytes, most).map_err(broken)?;
        }
        self.flush(send)?;
        Ok(std::mem::take(&mut self.ahead))
    }

    /// Sends `close_notify` if the socket accepts it without blocking.
    pub fn end(&mut self, send: Send<'_>) {
        if let TlsStage::Agreed(records) = &mut self.stage {
            records.send_closing_alert(&mut self.unsent.bytes);
        }
        let _ = self.flush(send);
    }
}
