//! Identifies clients of other protocols that connect to the inter-broker port, so that the log message can name the
//! correct port.

/// The protocol of a peer that did not send an inter-broker handshake.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ForeignProtocol {
    /// The Kafka client protocol.
    #[error("received a Kafka request on the inter-broker port: clients connect to a port of `listeners`")]
    Kafka,
    /// HTTP, typically from a browser or a health check.
    #[error("received an HTTP request on the inter-broker port: use the address in `admin.listen`")]
    Http,
    /// A TLS handshake.
    #[error(
        "received a TLS handshake on a plaintext inter-broker port: check the peer's address and TLS settings"
    )]
    Tls,
    /// An unrecognized protocol.
    #[error("received data that is not an inter-broker handshake")]
    Unknown,
}

impl ForeignProtocol {
    /// Classifies a first frame that is not a Hello. A Kafka request starts with a two-byte API key below 256, so its
    /// first byte is zero. Inter-broker frames never start with zero.
    #[must_use]
    pub fn from_frame(frame: &[u8]) -> ForeignProtocol {
        if frame.len() >= 8 && frame[0] == 0 { ForeignProtocol::Kafka } else { ForeignProtocol::Unknown }
    }

    /// Classifies a connection by its first four bytes, when they are too large to be a frame length.
    #[must_use]
    pub fn from_length_prefix(first: [u8; 4]) -> ForeignProtocol {
        match &first {
            b"GET " | b"POST" | b"PUT " | b"HEAD" | b"OPTI" | b"DELE" | b"CONN" | b"PATC" | b"PRI " => {
                ForeignProtocol::Http
            }
            [0x16, 0x03, 0..=4, _] => ForeignProtocol::Tls,
            _ => ForeignProtocol::Unknown,
        }
    }
}
