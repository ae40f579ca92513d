//! A plaintext or TLS byte stream. It blocks if the underlying socket does.

use std::io::{self, IoSlice, Read, Write};
use std::net::TcpStream;
use std::ops::Range;
use std::sync::Arc;

use auth::rustls::pki_types::ServerName;
use auth::rustls::{AlertDescription, CertificateError, ClientConfig, ClientConnection, Error};
use rustix::net::{SendAncillaryBuffer, SendFlags, sendmsg};

/// The maximum number of encrypted bytes per read or write call. By default, rustls reads only 4 KiB at a time. With
/// a much larger limit, the data would be evicted from the CPU cache on its way between the cipher and the kernel.
const CALL_BYTES: usize = 128 << 10;

/// The initial buffer for encrypted bytes, which keeps idle connections small. It doubles whenever a read fills it.
const RECEIVE_BYTES_MIN: usize = 256;

/// A plaintext or TLS connection. Written data is only guaranteed to have reached the kernel once [`Write::flush`]
/// succeeds.
#[derive(Debug)]
pub enum Stream {
    /// Unencrypted.
    Plain(TcpStream),
    /// Encrypted.
    Tls(Box<Tls>),
}

/// A TLS session and its socket.
#[derive(Debug)]
pub struct Tls {
    session: ClientConnection,
    tcp: TcpStream,
    received: Vec<u8>,
    /// The part of `received` that the session has not consumed.
    unread: Range<usize>,
}

impl Stream {
    /// Performs the TLS handshake on a blocking socket. The host in `address` (`HOST:PORT`) is the expected server
    /// name.
    pub(super) fn tls(tcp: TcpStream, config: Arc<ClientConfig>, address: &str) -> io::Result<Stream> {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let mut session = ClientConnection::new(config, name).map_err(io::Error::other)?;
        session.set_buffer_limit(Some(CALL_BYTES));
        while session.is_handshaking() {
            session.complete_io(&mut NoSignal(&tcp))?;
        }
        Ok(Stream::Tls(Box::new(Tls { session, tcp, received: vec![0; RECEIVE_BYTES_MIN], unread: 0..0 })))
    }

    /// The underlying socket.
    #[inline]
    pub fn tcp(&self) -> &TcpStream {
        match self {
            Stream::Plain(tcp) => tcp,
            Stream::Tls(tls) => &tls.tcp,
        }
    }
}

impl Tls {
    fn receive(&mut self) -> io::Result<usize> {
        if self.unread.end == self.received.len() {
            self.received.resize((2 * self.unread.end).min(CALL_BYTES), 0);
        }
        self.unread = 0..self.tcp.read(&mut self.received)?;
        Ok(self.unread.len())
    }

    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let mut taken = 0;
        loop {
            match self.session.reader().read(&mut into[taken..]) {
                Ok(0) => return Ok(taken),
                Ok(bytes) => taken += bytes,
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {}
                Err(e) => return Err(e),
            }
            // Reading the socket may block, so read it only if there is no plaintext to return. An end of stream
            // without `close_notify` is accepted: frames carry their length, so a truncated frame is still detected.
            let has_enough = taken == into.len() || (taken > 0 && self.unread.is_empty());
            if has_enough || (self.unread.is_empty() && self.receive()? == 0) {
                return Ok(taken);
            }
            self.unread.start += self.session.read_tls(&mut &self.received[self.unread.clone()])?;
            self.session.process_new_packets().map_err(io::Error::other)?;
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        while self.session.wants_write() {
            match self.session.write_tls(&mut NoSignal(&self.tcp)) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Err(e) if e.kind() != io::ErrorKind::Interrupted => return Err(e),
                _ => {}
            }
        }
        Ok(())
    }
}

impl Drop for Tls {
    fn drop(&mut self) {
        // Send `close_notify` on a best-effort basis, because brokers log an error if it is missing.
        self.session.send_close_notify();
        let _ = self.tcp.set_nonblocking(true).and_then(|()| self.flush());
    }
}

impl Read for Stream {
    #[inline]
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        match self {
            Stream::Plain(tcp) => tcp.read(into),
            Stream::Tls(tls) => tls.read(into),
        }
    }
}

impl Write for Stream {
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Stream::Plain(tcp) => tcp.write(bytes),
            Stream::Tls(_) => self.write_vectored(&[IoSlice::new(bytes)]),
        }
    }

    #[inline]
    fn write_vectored(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        match self {
            Stream::Plain(tcp) => tcp.write_vectored(parts),
            Stream::Tls(tls) => tls.flush().and_then(|()| tls.session.writer().write_vectored(parts)),
        }
    }

    #[inline]
    fn flush(&mut self) -> io::Result<()> {
        match self {
            Stream::Plain(_) => Ok(()),
            Stream::Tls(tls) => tls.flush(),
        }
    }
}

/// Wraps a socket for rustls, whose vectored writes would otherwise raise SIGPIPE. That signal would silently
/// terminate the command, as if its standard output had been closed.
struct NoSignal<'a>(&'a TcpStream);

impl Read for NoSignal<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.0.read(into)
    }
}

impl Write for NoSignal<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes)
    }

    fn write_vectored(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        Ok(sendmsg(self.0, parts, &mut SendAncillaryBuffer::default(), SendFlags::NOSIGNAL)?)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns whether the error means that the peer closed the connection.
pub fn is_hang_up(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), UnexpectedEof | ConnectionReset | BrokenPipe)
}

/// Returns a description of a TLS error with a suggested fix, or `None` for a network error.
pub(super) fn objection(error: &io::Error) -> Option<String> {
    use AlertDescription::{
        BadCertificate, CertificateRequired, CertificateUnknown, DecryptError, UnknownCA,
    };
    use CertificateError::{Expired, ExpiredContext, NotValidForName, NotValidForNameContext};
    let error = error.get_ref()?.downcast_ref::<Error>()?;
    let way_out = match error {
        Error::InvalidCertificate(NotValidForName | NotValidForNameContext { .. }) => {
            "; connect with a host name in the broker's certificate, or use -X \
             ssl.endpoint.identification.algorithm=none"
        }
        Error::InvalidCertificate(Expired | ExpiredContext { .. }) => "",
        Error::InvalidCertificate(_) => {
            "; specify the CA that signed the certificate with -X ssl.ca.location=FILE"
        }
        Error::AlertReceived(
            CertificateRequired | BadCertificate | CertificateUnknown | UnknownCA | DecryptError,
        ) => {
            "; the broker requires a trusted client certificate: -X ssl.certificate.location=FILE -X \
             ssl.key.location=FILE"
        }
        Error::InvalidMessage(_) => "; this listener does not appear to use TLS",
        _ => "",
    };
    Some(format!("TLS failed: {error}{way_out}"))
}
