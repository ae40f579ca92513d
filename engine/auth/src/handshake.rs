//! A handshake of TLS, by rustls, up to the keys that both ends have agreed on. [`Records`] goes on from there.

use std::sync::Arc;

use rustls::client::UnbufferedClientConnection;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::UnbufferedServerConnection;
use rustls::unbuffered::{ConnectionState, EncodeError, UnbufferedStatus};
use rustls::{ClientConfig, CommonState, Error, InvalidMessage, ServerConfig};

use crate::records::{KeyUpdater, Records, announced};

/// What may have been heard and not be understood yet, in bytes: rustls takes no message above half of it.
const HEARD_BYTES_MAX: usize = 128 * 1024;

/// One end of one.
pub struct Handshake {
    side: Side,
    heard: Vec<u8>,
    /// So much of that rustls was shown, in whole records: what follows the last one of the handshake it must not see.
    shown: usize,
}

enum Side {
    Server(UnbufferedServerConnection),
    Client(UnbufferedClientConnection),
}

/// What has come of it.
pub struct CompletedHandshake {
    /// Encrypts and decrypts from now on.
    pub records: Records,
    /// What the other end showed.
    pub certificate: Option<CertificateDer<'static>>,
    /// What was heard behind it.
    pub rest: Vec<u8>,
}

impl Handshake {
    /// Of a connection that came here.
    ///
    /// # Errors
    /// The configuration's.
    pub fn server(config: Arc<ServerConfig>) -> Result<Handshake, Error> {
        Ok(Handshake {
            side: Side::Server(UnbufferedServerConnection::new(config)?),
            heard: Vec::new(),
            shown: 0,
        })
    }

    /// Of a connection to a host. It speaks first.
    ///
    /// # Errors
    /// The configuration's.
    pub fn client(config: Arc<ClientConfig>, host: ServerName<'static>) -> Result<Handshake, Error> {
        let side = Side::Client(UnbufferedClientConnection::new(config, host)?);
        Ok(Handshake { side, heard: Vec::new(), shown: 0 })
    }

    /// Bytes of the other end, for [`Handshake::advance`].
    pub fn hear(&mut self, bytes: &[u8]) {
        self.heard.extend_from_slice(bytes);
    }

    /// Works on what was heard, up to a millisecond of signing, and appends what is to be sent. True once both ends have agreed.
    ///
    /// # Errors
    /// The other end does not fit. What was appended tells it why.
    pub fn advance(&mut self, out: &mut Vec<u8>) -> Result<bool, Error> {
        let mut is_partial = false;
        loop {
            // The beginning of a record too: what is no TLS is refused at once.
            let end = if is_partial { self.heard.len() } else { self.shown };
            let (discard, waits) = self.side.step(&mut self.heard[..end], out);
            // Asked for more than its alert, rustls would look for the bytes that it has failed on.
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
                let is_much = self.heard.len() > HEARD_BYTES_MAX;
                return if is_much { Err(InvalidMessage::MessageTooLarge.into()) } else { Ok(false) };
            }
            let rest = &self.heard[self.shown..];
            match announced(rest).filter(|bytes| *bytes <= rest.len()) {
                Some(bytes) => self.shown += bytes,
                None => is_partial = true,
            }
        }
    }

    /// Ends it, once both ends have agreed.
    ///
    /// # Errors
    /// They have not, or the configuration keeps its keys to itself.
    pub fn finish(self) -> Result<CompletedHandshake, Error> {
        let first = |chain: Option<&[CertificateDer<'static>]>| chain?.first().cloned();
        let (certificate, secrets, renewal) = match self.side {
            Side::Server(tls) => {
                let certificate = first(tls.peer_certificates());
                let (secrets, rest) = tls.dangerous_into_kernel_connection()?;
                (certificate, secrets, KeyUpdater::Server(rest))
            }
            Side::Client(tls) => {
                let certificate = first(tls.peer_certificates());
                let (secrets, rest) = tls.dangerous_into_kernel_connection()?;
                (certificate, secrets, KeyUpdater::Client(rest))
            }
        };
        Ok(CompletedHandshake {
            records: Records::new(secrets, renewal)?,
            certificate,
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

    /// How many of these bytes rustls is done with, and whether it waits for more.
    fn step(&mut self, heard: &mut [u8], out: &mut Vec<u8>) -> (usize, Result<bool, Error>) {
        match self {
            Side::Server(tls) => follow(tls.process_tls_records(heard), out),
            Side::Client(tls) => follow(tls.process_tls_records(heard), out),
        }
    }
}

/// rustls sends `certificate_required` in TLS 1.2 too, which does not define that alert. Only TLS 1.2 sends it unencrypted.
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
