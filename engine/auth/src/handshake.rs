//! The TLS handshake, performed by rustls. Once the keys are negotiated, [`Records`] takes over the connection.

use std::sync::Arc;

use rustls::client::UnbufferedClientConnection;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::UnbufferedServerConnection;
use rustls::unbuffered::{ConnectionState, EncodeError, UnbufferedStatus};
use rustls::{ClientConfig, CommonState, Error, InvalidMessage, ServerConfig};

use crate::records::{KeyUpdater, Records, declared_record_len};

/// The maximum number of received but unprocessed bytes. rustls rejects messages above half this size.
const UNPROCESSED_BYTES_MAX: usize = 128 * 1024;

/// The client or server side of a TLS handshake.
pub struct Handshake {
    side: Side,
    heard: Vec<u8>,
    /// The number of received bytes that were passed to rustls, in whole records. rustls must not see the data that
    /// follows the last handshake record.
    shown: usize,
}

enum Side {
    Server(UnbufferedServerConnection),
    Client(UnbufferedClientConnection),
}

/// The result of a successful handshake.
pub struct CompletedHandshake {
    /// The record layer for the rest of the connection.
    pub records: Records,
    /// The peer's certificate followed by its intermediate certificates. Empty if it presented none.
    pub chain: Vec<CertificateDer<'static>>,
    /// The bytes that were received after the end of the handshake.
    pub rest: Vec<u8>,
}

impl Handshake {
    /// Starts the server side of a handshake.
    ///
    /// # Errors
    /// If the configuration is invalid.
    pub fn server(config: Arc<ServerConfig>) -> Result<Handshake, Error> {
        Ok(Handshake {
            side: Side::Server(UnbufferedServerConnection::new(config)?),
            heard: Vec::new(),
            shown: 0,
        })
    }

    /// Starts the client side of a handshake with `host`. The client sends the first message.
    ///
    /// # Errors
    /// If the configuration is invalid.
    pub fn client(config: Arc<ClientConfig>, host: ServerName<'static>) -> Result<Handshake, Error> {
        let side = Side::Client(UnbufferedClientConnection::new(config, host)?);
        Ok(Handshake { side, heard: Vec::new(), shown: 0 })
    }

    /// Buffers bytes received from the peer for [`Handshake::advance`].
    pub fn hear(&mut self, bytes: &[u8]) {
        self.heard.extend_from_slice(bytes);
    }

    /// Processes the received bytes and appends the bytes to send to `out`. Returns true once the handshake is
    /// complete. Signing can take up to a millisecond.
    ///
    /// # Errors
    /// If the handshake fails. Any alert for the peer is appended to `out`.
    pub fn advance(&mut self, out: &mut Vec<u8>) -> Result<bool, Error> {
        let mut is_partial = false;
        loop {
            // Also pass a partial record to rustls, so that non-TLS traffic is rejected immediately.
            let end = if is_partial { self.heard.len() } else { self.shown };
            let (discard, waits) = self.side.step(&mut self.heard[..end], out);
            // After an error, step rustls only until it has written its alert. Any further step would make rustls
            // look for the bytes that caused the error.
            while waits.is_err() && self.side.state().wants_write() {
                drop(self.side.step(&mut [], out));
            }
            if waits == Err(Error::NoCertificatesPresented) {
                correct_tls12_alert(out);
            }
            let waits = waits?;
            self.heard.drain(..discard);
            self.shown -= discard;
            if !waits {
                continue;
            }
            if !self.side.state().is_handshaking() {
                return Ok(true);
            }
            if is_partial {
                let is_much = self.heard.len() > UNPROCESSED_BYTES_MAX;
                return if is_much { Err(InvalidMessage::MessageTooLarge.into()) } else { Ok(false) };
            }
            let rest = &self.heard[self.shown..];
            match declared_record_len(rest).filter(|bytes| *bytes <= rest.len()) {
                Some(bytes) => self.shown += bytes,
                None => is_partial = true,
            }
        }
    }

    /// Extracts the negotiated keys from a completed handshake.
    ///
    /// # Errors
    /// If the handshake is incomplete, or the configuration does not allow secret extraction.
    pub fn finish(self) -> Result<CompletedHandshake, Error> {
        let chain = self.side.state().peer_certificates().unwrap_or_default().to_vec();
        let (secrets, renewal) = match self.side {
            Side::Server(tls) => {
                let (secrets, rest) = tls.dangerous_into_kernel_connection()?;
                (secrets, KeyUpdater::Server(rest))
            }
            Side::Client(tls) => {
                let (secrets, rest) = tls.dangerous_into_kernel_connection()?;
                (secrets, KeyUpdater::Client(rest))
            }
        };
        Ok(CompletedHandshake {
            records: Records::new(secrets, renewal)?,
            chain,
            rest: self.heard.as_slice().to_vec(),
        })
    }
}

impl Side {
    fn state(&self) -> &CommonState {
        match self {
            Side::Server(tls) => tls,
            Side::Client(tls) => tls,
        }
    }

    /// Runs one rustls step. Returns the number of bytes consumed, and whether rustls needs more input.
    fn step(&mut self, heard: &mut [u8], out: &mut Vec<u8>) -> (usize, Result<bool, Error>) {
        match self {
            Side::Server(tls) => follow(tls.process_tls_records(heard), out),
            Side::Client(tls) => follow(tls.process_tls_records(heard), out),
        }
    }
}

/// Replaces a TLS 1.2 `certificate_required` alert at the end of `out` with `bad_certificate`. rustls sends the
/// former although TLS 1.2 does not define it. TLS 1.3 alerts are encrypted at this point, so they do not match and
/// stay unchanged.
fn correct_tls12_alert(out: &mut [u8]) {
    // The record header of an alert, followed by the level "fatal".
    if let [.., 21, 3, 3, 0, 2, 2, description] = out {
        *description = rustls::AlertDescription::BadCertificate.into();
    }
}

fn follow<Data>(status: UnbufferedStatus<'_, '_, Data>, out: &mut Vec<u8>) -> (usize, Result<bool, Error>) {
    let waits = status.state.and_then(|state| match state {
        ConnectionState::EncodeTlsData(mut said) => {
            let at = out.len();
            if let Err(EncodeError::InsufficientSize(wanted)) = said.encode(&mut []) {
                out.resize(at + wanted.required_size, 0);
                said.encode(&mut out[at..]).map_err(|error| Error::General(error.to_string()))?;
            }
            Ok(false)
        }
        ConnectionState::TransmitTlsData(sent) => {
            sent.done();
            Ok(false)
        }
        ConnectionState::BlockedHandshake | ConnectionState::WriteTraffic(_) => Ok(true),
        _ => Err(Error::HandshakeNotComplete),
    });
    (status.discard, waits)
}
