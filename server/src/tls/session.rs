//! One connection's encryption, without its socket: so it can go to another core with that.
//!
//! Whoever has the socket gives two ways: one that takes bytes from it and one that sends some. Either says
//! [`ErrorKind::WouldBlock`] where it would have to wait, and is asked again.
//!
//! Encryption is the only pass over a record's bytes: from the log's memory into a buffer of the core, which the kernel takes, and from
//! one that the kernel fills into the request's. Those buffers stay in the processor's cache, and a connection at rest has none.

use std::cell::RefCell;
use std::io::{self, ErrorKind, IoSlice};
use std::sync::Arc;

use auth::handshake::{CompletedHandshake, Handshake};
use auth::records::{RECORD_BYTES_MAX, Records, announced};
use auth::rustls::pki_types::{CertificateDer, ServerName};
use auth::rustls::{ClientConfig, ServerConfig};

/// What one call gives to a socket or takes from it, in bytes, beside the rest of a record.
const AT_ONCE: usize = 256 * 1024;

/// What is taken from a socket at least, if it is there: who reads a length first wants the rest next.
const RECEIVED_MIN: usize = 4096;

/// So many connections of a core may each keep what their socket has not taken of that much. Further ones encrypt a record at a time.
const KEPT_MAX: usize = 16;

thread_local! {
    static RECEIVED: RefCell<Vec<u8>> = RefCell::new(vec![0; AT_ONCE + RECORD_BYTES_MAX]);
    static SEALED: RefCell<Vec<u8>> = RefCell::default();
    /// Shared by the connections that have such a buffer of this core, wherever they are by now.
    static KEPT: Arc<()> = Arc::default();
}

/// Takes bytes from a socket: 0 at the end.
pub(super) type Receive<'a> = &'a mut dyn FnMut(&mut [u8]) -> io::Result<usize>;

/// Gives bytes to a socket: how many it took.
pub(super) type Send<'a> = &'a mut dyn FnMut(&[IoSlice<'_>]) -> io::Result<usize>;

/// One connection's.
pub struct TlsSession {
    stage: TlsStage,
    certificate: Option<CertificateDer<'static>>,
    /// Received and not decrypted: the beginning of a record, or whoever reads had no more room.
    raw: Vec<u8>,
    unsent: UnsentBytes,
    /// Bytes that were encrypted and are not all sent: whoever sends is told of none until they are.
    ahead: usize,
    has_ended: bool,
}

enum TlsStage {
    New(Box<Handshake>),
    Agreed(Box<Records>),
    Failed,
}

/// What the socket has not taken yet.
#[derive(Default)]
struct UnsentBytes {
    bytes: Vec<u8>,
    sent: usize,
    /// Where that is a buffer of the core.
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
        let (certificate, raw, unsent) = Default::default();
        TlsSession {
            stage: TlsStage::New(Box::new(handshake)),
            certificate,
            raw,
            unsent,
            ahead: 0,
            has_ended: false,
        }
    }

    /// Of a connection that came here.
    ///
    /// # Errors
    /// The configuration's.
    pub fn server(config: Arc<ServerConfig>) -> io::Result<TlsSession> {
        Ok(TlsSession::new(Handshake::server(config).map_err(broken)?))
    }

    /// Of a connection to `host`.
    ///
    /// # Errors
    /// The configuration's, or a host that is none.
    pub fn client(config: Arc<ClientConfig>, host: &str) -> io::Result<TlsSession> {
        let name =
            ServerName::try_from(host.to_owned()).map_err(|e| io::Error::new(ErrorKind::InvalidInput, e))?;
        let mut session = TlsSession::new(Handshake::client(config, name).map_err(broken)?);
        session.greet().map(|()| session)
    }

    /// The certificate that the other end showed.
    #[must_use]
    pub fn certificate(&self) -> Option<&CertificateDer<'static>> {
        self.certificate.as_ref()
    }

    /// Whether both ends have still to agree.
    #[must_use]
    pub fn is_new(&self) -> bool {
        !matches!(self.stage, TlsStage::Agreed(_))
    }

    /// Takes the other end's next bytes of the handshake, for [`TlsSession::greet`].
    ///
    /// # Errors
    /// [`ErrorKind::WouldBlock`]; the socket's; the other end is gone.
    pub fn hear(&mut self, receive: Receive<'_>) -> io::Result<()> {
        let TlsStage::New(handshake) = &mut self.stage else { return Err(ErrorKind::NotConnected.into()) };
        let mut bytes = [0; RECEIVED_MIN];
        let n = receive(&mut bytes)?;
        handshake.hear(&bytes[..n]);
        if n == 0 { Err(ErrorKind::UnexpectedEof.into()) } else { Ok(()) }
    }

    /// Works on what was heard: up to a millisecond of signing.
    ///
    /// # Errors
    /// The other end does not fit.
    pub fn greet(&mut self) -> io::Result<()> {
        self.stage = match std::mem::replace(&mut self.stage, TlsStage::Failed) {
            TlsStage::New(mut handshake) => {
                match handshake.advance(&mut self.unsent.bytes).map_err(broken)? {
                    true => {
                        let CompletedHandshake { records, certificate, rest } =
                            handshake.finish().map_err(broken)?;
                        (self.certificate, self.raw) = (certificate, rest);
                        TlsStage::Agreed(Box::new(records))
                    }
                    false => TlsStage::New(handshake),
                }
            }
            other => other,
        };
        Ok(())
    }

    /// Decrypts what is there, as far as it fits; 0 at the end. Who has not greeted yet does.
    ///
    /// # Errors
    /// [`ErrorKind::WouldBlock`] where nothing is there; the socket's; bytes that were changed on their way.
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
            // Less than a record.
            let mut there = self.raw.len();
            received[..there].copy_from_slice(&self.raw);
            let outcome = loop {
                // What does not fit would have to be kept.
                let (room, missing) = (into.len() - given, announced(&received[..there]).unwrap_or(0));
                let end = (there + (room + room / 256).max(RECEIVED_MIN)).max(missing).min(received.len());
                match receive(&mut received[there..end]) {
                    // Kafka's clients hang up without a last word, and frames have lengths: nothing can be cut off unseen.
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
            // An error comes again.
            if given > 0 { Ok(given) } else { outcome.map(|()| 0) }
        })
    }

    /// Sends what was encrypted before.
    ///
    /// # Errors
    /// [`ErrorKind::WouldBlock`] while some of it is left; the socket's.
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

    /// Encrypts and sends. What it says was sent has left, all of it; after [`ErrorKind::WouldBlock`] the same bytes must come
    /// again, or none.
    ///
    /// # Errors
    /// [`ErrorKind::WouldBlock`] where the socket has no room; the socket's; the ends have not agreed.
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

    /// Says that nothing more will come, if there is room for that.
    pub fn end(&mut self, send: Send<'_>) {
        if let TlsStage::Agreed(records) = &mut self.stage {
            records.say_last(&mut self.unsent.bytes);
        }
        let _ = self.flush(send);
    }
}
