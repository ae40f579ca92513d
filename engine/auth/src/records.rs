//! The TLS record layer after the handshake (RFC 8446 section 5, RFC 5288, RFC 7905). It encrypts and decrypts
//! directly from the source buffer to the destination buffer.
//!
//! rustls copies outgoing data once before encrypting it, and incoming data three times. It therefore only performs
//! the handshake and derives the keys, and hands record processing to this module as it would to kernel TLS. The
//! tests check both directions against rustls.
//!
//! Compared with rustls's own record layer, that saves 21 % of the broker's CPU time in Fetch, and 6 % in Produce. These
//! are medians of three alternating runs of `bench --tls` with `fetch-hot`, and with `batches-256k` at 200 MB/s on a
//! relaxed topic, on one virtual AMD EPYC CPU. The layer is worth keeping only while one of them exceeds a tenth.
//!
//! Invariants:
//! - A sequence number is never used twice with the same key.
//! - Only authenticated plaintext is returned.
//! - No plaintext that follows an error is returned.

use std::ops::Deref;

use aws_lc_rs::aead::{self, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use rustls::client::ClientConnectionData;
use rustls::kernel::KernelConnection;
use rustls::server::ServerConnectionData;
use rustls::{
    AlertDescription, ConnectionTrafficSecrets, Error, ExtractedSecrets, InvalidMessage, SupportedCipherSuite,
};

const HEAD_BYTES: usize = 5;
const TAG_BYTES: usize = 16;

/// The size of the explicit nonce that AES-GCM sends in TLS 1.2.
const EXPLICIT_BYTES: usize = 8;

/// The maximum plaintext size of a record.
const PLAIN_BYTES_MAX: usize = 16 * 1024;

/// The maximum size of a record on the wire, in bytes.
pub const RECORD_BYTES_MAX: usize = HEAD_BYTES + PLAIN_BYTES_MAX + 256;

/// Adjacent plaintext slices below this size are copied into one TLS record, because separate records would cost both
/// peers more than the copy.
const ALONE_BYTES_MIN: usize = 1024;

/// The maximum number of consecutive records without application data.
const IDLE_RECORDS_MAX: u8 = 32;

/// The maximum size of a post-handshake message. Session tickets are the largest.
const MESSAGE_BYTES_MAX: usize = 64 * 1024;

const ALERT: u8 = 21;
const HANDSHAKE: u8 = 22;
const DATA: u8 = 23;

const NEW_SESSION_TICKET: u8 = 4;
const KEY_UPDATE: u8 = 24;

const WARNING: u8 = 1;
const FATAL: u8 = 2;

/// The part of the rustls connection that is kept after the handshake, to derive new keys for key updates.
pub(crate) enum KeyUpdater {
    Server(KernelConnection<ServerConnectionData>),
    Client(KernelConnection<ClientConnectionData>),
}

macro_rules! either {
    ($renewal:expr, $call:ident) => {
        match $renewal {
            KeyUpdater::Server(tls) => tls.$call(),
            KeyUpdater::Client(tls) => tls.$call(),
        }
    };
}

/// The key and sequence number for one direction.
struct Key {
    key: LessSafeKey,
    iv: [u8; NONCE_LEN],
    /// The sequence number of the next record.
    number: u64,
}

impl Key {
    fn new((number, secrets): (u64, ConnectionTrafficSecrets)) -> Result<Key, Error> {
        let (algorithm, key, iv) = match secrets {
            ConnectionTrafficSecrets::Aes128Gcm { key, iv } => (&aead::AES_128_GCM, key, iv),
            ConnectionTrafficSecrets::Aes256Gcm { key, iv } => (&aead::AES_256_GCM, key, iv),
            ConnectionTrafficSecrets::Chacha20Poly1305 { key, iv } => (&aead::CHACHA20_POLY1305, key, iv),
            _ => return Err(Error::EncryptError),
        };
        let key = UnboundKey::new(algorithm, key.as_ref()).map_err(|_| Error::EncryptError)?;
        let iv = iv.as_ref().try_into().map_err(|_| Error::EncryptError)?;
        Ok(Key { key: LessSafeKey::new(key), iv, number })
    }

    /// Returns the sequence number and nonce for the next record, and advances the sequence number.
    fn next(&mut self) -> Result<(u64, [u8; NONCE_LEN]), Error> {
        let (number, mut nonce) = (self.number, self.iv);
        self.number = number.checked_add(1).ok_or(Error::EncryptError)?;
        nonce[4..].iter_mut().zip(number.to_be_bytes()).for_each(|(byte, other)| *byte ^= other);
        Ok((number, nonce))
    }
}

/// The TLS record layer of one connection, for both directions.
pub struct Records {
    renewal: KeyUpdater,
    is_tls13: bool,
    /// The size of the explicit nonce in each record, in bytes.
    explicit: usize,
    sends: Key,
    /// The number of records that the cipher allows per key.
    pub(crate) sent_max: u64,
    /// Whether the peer has requested a key update that this side has not sent yet.
    owes_update: bool,
    sent_closing_alert: bool,
    receives: Key,
    /// Plaintext that did not fit into the caller's buffer, and how many of its bytes have been returned.
    kept: (Vec<u8>, usize),
    /// A partially received post-handshake message.
    message: Vec<u8>,
    idle_records: u8,
    /// Set once the input has ended: `Ok` after the peer's `close_notify`, or the error.
    end: Option<Result<(), Error>>,
}

/// The result of one call to [`Records::open`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DecryptProgress {
    /// The number of input bytes consumed, in whole records.
    pub used: usize,
    /// The number of plaintext bytes written.
    pub given: usize,
}

/// Returns the total size of the record at the start of `bytes`, or `None` if its header is incomplete.
#[must_use]
pub fn declared_record_len(bytes: &[u8]) -> Option<usize> {
    let head: &[u8; HEAD_BYTES] = bytes.first_chunk()?;
    Some(HEAD_BYTES + usize::from(u16::from_be_bytes([head[3], head[4]])))
}

fn head(kind: u8, bytes: usize) -> [u8; HEAD_BYTES] {
    let [high, low] = (bytes as u16).to_be_bytes();
    [kind, 3, 3, high, low]
}

impl Records {
    pub(crate) fn new(secrets: ExtractedSecrets, renewal: KeyUpdater) -> Result<Records, Error> {
        let (is_tls13, sent_max) = match either!(&renewal, negotiated_cipher_suite) {
            SupportedCipherSuite::Tls13(suite) => (true, suite.common.confidentiality_limit),
            SupportedCipherSuite::Tls12(suite) => (false, suite.common.confidentiality_limit),
        };
        let is_chacha = matches!(secrets.tx.1, ConnectionTrafficSecrets::Chacha20Poly1305 { .. });
        Ok(Records {
            renewal,
            is_tls13,
            explicit: if is_tls13 || is_chacha { 0 } else { EXPLICIT_BYTES },
            sends: Key::new(secrets.tx)?,
            sent_max,
            owes_update: false,
            sent_closing_alert: false,
            receives: Key::new(secrets.rx)?,
            kept: (Vec::new(), 0),
            message: Vec::new(),
            idle_records: 0,
            end: None,
        })
    }

    /// Returns a record's additional authenticated data (AAD) as an array and its used length.
    fn additional_data(
        &self,
        number: u64,
        on_the_wire: &[u8],
        plain_bytes: usize,
    ) -> ([u8; 8 + HEAD_BYTES], usize) {
        let mut beside = [0; 8 + HEAD_BYTES];
        if self.is_tls13 {
            beside[..HEAD_BYTES].copy_from_slice(&on_the_wire[..HEAD_BYTES]);
            return (beside, HEAD_BYTES);
        }
        beside[..8].copy_from_slice(&number.to_be_bytes());
        beside[8..11].copy_from_slice(&on_the_wire[..3]);
        beside[11..].copy_from_slice(&(plain_bytes as u16).to_be_bytes());
        (beside, 8 + HEAD_BYTES)
    }

    /// Encrypts `parts` in order and appends the records to `out`, until `out` holds at least `out_bytes`. It may
    /// exceed that size by one data record and one key update. Returns the number of plaintext bytes consumed.
    ///
    /// # Errors
    /// If the closing alert was already sent, or a TLS 1.2 key has reached its record limit (2^24 with AES-GCM). TLS
    /// 1.2 has no key updates.
    pub fn seal(
        &mut self,
        parts: &[impl Deref<Target = [u8]>],
        out: &mut Vec<u8>,
        out_bytes: usize,
    ) -> Result<usize, Error> {
        let mut parts = parts.iter().map(Deref::deref).filter(|part| !part.is_empty());
        let (mut part, mut taken) = (parts.next(), 0);
        let mut together = Vec::new();
        while let Some(first) = part.filter(|_| out.len() < out_bytes) {
            self.renew_if_due(out)?;
            let (mut plain, rest) = first.split_at(first.len().min(PLAIN_BYTES_MAX));
            part = Some(rest).filter(|rest| !rest.is_empty()).or_else(|| parts.next());
            let is_short = |part: &&[u8]| part.len() < ALONE_BYTES_MIN;
            if is_short(&plain) && part.as_ref().is_some_and(is_short) {
                together.clear();
                together.extend_from_slice(plain);
                while let Some(more) =
                    part.filter(is_short).filter(|p| together.len() + p.len() <= PLAIN_BYTES_MAX)
                {
                    together.extend_from_slice(more);
                    part = parts.next();
                }
                plain = &together;
            }
            self.seal_one(DATA, plain, out)?;
            taken += plain.len();
        }
        Ok(taken)
    }

    fn renew_if_due(&mut self, out: &mut Vec<u8>) -> Result<(), Error> {
        // Renew the key while it can still encrypt one record, which is needed for the KeyUpdate message or the
        // closing alert.
        if !std::mem::take(&mut self.owes_update) && self.sends.number < self.sent_max - 1 {
            return Ok(());
        }
        if !self.is_tls13 {
            return Err(Error::EncryptError);
        }
        let next = Key::new(either!(&mut self.renewal, update_tx_secret)?)?;
        self.seal_one(HANDSHAKE, &[KEY_UPDATE, 0, 0, 1, 0], out)?;
        self.sends = next;
        Ok(())
    }

    fn seal_one(&mut self, kind: u8, plain: &[u8], out: &mut Vec<u8>) -> Result<(), Error> {
        if self.sent_closing_alert {
            return Err(Error::EncryptError);
        }
        let (number, nonce) = self.sends.next()?;
        // TLS 1.3 puts the real content type inside the encrypted payload.
        let (outside, inside): (u8, &[u8]) = if self.is_tls13 { (DATA, &[kind]) } else { (kind, &[]) };
        let head = head(outside, self.explicit + plain.len() + inside.len() + TAG_BYTES);
        let (beside, bytes) = self.additional_data(number, &head, plain.len());
        out.extend_from_slice(&head);
        out.extend_from_slice(&nonce[NONCE_LEN - self.explicit..]);
        let (nonce, beside) = (Nonce::assume_unique_for_key(nonce), Aad::from(&beside[..bytes]));
        let sealed = self.sends.key.seal_out_of_place_append(nonce, beside, plain, inside, out);
        sealed.map_err(|_| Error::EncryptError)
    }

    /// Appends the closing alert, unless it was already sent: `close_notify`, or a fatal alert if the input was
    /// invalid.
    pub fn send_closing_alert(&mut self, out: &mut Vec<u8>) {
        let (level, what) = match &self.end {
            None | Some(Ok(()) | Err(Error::AlertReceived(_))) => (WARNING, AlertDescription::CloseNotify),
            Some(Err(Error::DecryptError)) => (FATAL, AlertDescription::BadRecordMac),
            Some(Err(Error::PeerSentOversizedRecord)) => (FATAL, AlertDescription::RecordOverflow),
            Some(Err(_)) => (FATAL, AlertDescription::UnexpectedMessage),
        };
        let _ = self.seal_one(ALERT, &[level, what.into()], out);
        self.sent_closing_alert = true;
    }

    /// Returns whether the input has ended, because the peer sent `close_notify` or an error occurred.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.end.is_some()
    }

    /// Decrypts complete records from the start of `raw` until `into` is full. Both buffers may be overwritten beyond
    /// the reported lengths.
    ///
    /// # Errors
    /// If a record fails authentication or violates the protocol, or the peer sent an alert. All earlier plaintext is
    /// returned before the error.
    pub fn open(&mut self, raw: &mut [u8], into: &mut [u8]) -> Result<DecryptProgress, Error> {
        let (mut used, mut given) = (0, self.give_kept(into));
        while given < into.len() && self.end.is_none() {
            let Some(bytes) = declared_record_len(&raw[used..]) else { break };
            if bytes > RECORD_BYTES_MAX {
                self.end = Some(Err(Error::PeerSentOversizedRecord));
                break;
            }
            let Some(record) = raw.get_mut(used..used + bytes) else { break };
            used += bytes;
            match self.open_one(record, &mut into[given..]) {
                Ok(more) => given += more,
                Err(error) => self.end = Some(Err(error)),
            }
        }
        match &self.end {
            Some(Err(error)) if given == 0 => Err(error.clone()),
            _ => Ok(DecryptProgress { used, given }),
        }
    }

    /// Returns the size of the decrypted plaintext that [`Records::open`] has not returned yet.
    #[must_use]
    pub fn kept_bytes(&self) -> usize {
        self.kept.0.len() - self.kept.1
    }

    fn give_kept(&mut self, into: &mut [u8]) -> usize {
        let (kept, had) = &mut self.kept;
        let bytes = into.len().min(kept.len() - *had);
        into[..bytes].copy_from_slice(&kept[*had..][..bytes]);
        *had += bytes;
        if *had == kept.len() {
            self.kept = (Vec::new(), 0);
        }
        bytes
    }

    fn open_one(&mut self, record: &mut [u8], into: &mut [u8]) -> Result<usize, Error> {
        let bytes =
            record.len().checked_sub(HEAD_BYTES + self.explicit + TAG_BYTES).ok_or(Error::DecryptError)?;
        if bytes > PLAIN_BYTES_MAX + usize::from(self.is_tls13) {
            return Err(Error::PeerSentOversizedRecord);
        }
        let (number, mut nonce) = self.receives.next()?;
        let (beside, beside_bytes) = self.additional_data(number, record, bytes);
        let (mut kind, (explicit, sealed)) = (record[0], record[HEAD_BYTES..].split_at_mut(self.explicit));
        nonce[NONCE_LEN - self.explicit..].copy_from_slice(explicit);
        let (nonce, beside) = (Nonce::assume_unique_for_key(nonce), Aad::from(&beside[..beside_bytes]));
        let (key, fits) = (&self.receives.key, bytes <= into.len());
        let opened = match fits {
            true => key.open_separate_gather(
                nonce,
                beside,
                &sealed[..bytes],
                &sealed[bytes..],
                &mut into[..bytes],
            ),
            false => key.open_in_place(nonce, beside, sealed).map(drop),
        };
        opened.map_err(|_| Error::DecryptError)?;
        let mut plain = if fits { &into[..bytes] } else { &sealed[..bytes] };
        if self.is_tls13 {
            let last =
                plain.iter().rposition(|byte| *byte != 0).filter(|_| kind == DATA).ok_or_else(unexpected)?;
            (kind, plain) = (plain[last], &plain[..last]);
        }
        let bytes = plain.len();
        if kind != DATA || bytes == 0 || !self.message.is_empty() {
            return self.handle_non_data_record(kind, plain).map(|()| 0);
        }
        self.idle_records = 0;
        if fits {
            return Ok(bytes);
        }
        let (now, later) = sealed[..bytes].split_at(bytes.min(into.len()));
        into[..now.len()].copy_from_slice(now);
        self.kept = (later.to_vec(), 0);
        Ok(now.len())
    }

    /// Handles a record that carries no application data.
    fn handle_non_data_record(&mut self, kind: u8, plain: &[u8]) -> Result<(), Error> {
        self.idle_records += 1;
        if self.idle_records > IDLE_RECORDS_MAX || kind != HANDSHAKE && !self.message.is_empty() {
            return Err(unexpected());
        }
        match (kind, plain) {
            (DATA, []) => {}
            (ALERT, &[level, what]) => match AlertDescription::from(what) {
                AlertDescription::CloseNotify => self.end = Some(Ok(())),
                AlertDescription::UserCanceled => {}
                _ if level == WARNING && !self.is_tls13 => {}
                what => return Err(Error::AlertReceived(what)),
            },
            // In TLS 1.2, a handshake message would start a renegotiation, which is not supported.
            (HANDSHAKE, [_, ..]) if self.is_tls13 => return self.take_messages(plain),
            _ => return Err(unexpected()),
        }
        Ok(())
    }

    fn take_messages(&mut self, plain: &[u8]) -> Result<(), Error> {
        let mut all = std::mem::take(&mut self.message);
        all.extend_from_slice(plain);
        let mut rest = &all[..];
        while let [kind, high, middle, low, behind @ ..] = rest {
            let bytes = u32::from_be_bytes([0, *high, *middle, *low]) as usize;
            let is_ticket = *kind == NEW_SESSION_TICKET && matches!(self.renewal, KeyUpdater::Client(_));
            match behind {
                // Accept a KeyUpdate only if nothing follows it in the record, because later data must use the new
                // key.
                [asks @ (0 | 1)] if (*kind, bytes) == (KEY_UPDATE, 1) => {
                    self.owes_update |= *asks == 1;
                    self.receives = Key::new(either!(&mut self.renewal, update_rx_secret)?)?;
                    return Ok(());
                }
                [] if (*kind, bytes) == (KEY_UPDATE, 1) => break,
                _ if !is_ticket || bytes > MESSAGE_BYTES_MAX => return Err(unexpected()),
                // Skip session tickets, because brokers do not resume sessions as clients.
                _ if bytes <= behind.len() => rest = &behind[bytes..],
                _ => break,
            }
        }
        self.message = rest.to_vec();
        Ok(())
    }
}

fn unexpected() -> Error {
    InvalidMessage::UnexpectedMessage("after the handshake").into()
}

#[cfg(test)]
impl Records {
    /// Encrypts a record with an arbitrary type and payload, to simulate another implementation.
    pub(crate) fn seal_any(&mut self, kind: u8, plain: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        self.seal_one(kind, plain, &mut out).expect("the connection is still open");
        out
    }
}
