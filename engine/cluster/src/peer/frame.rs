//! The frames that brokers exchange after the handshake. Integers are big-endian.
//!
//! | Kind | Frame | Sender | Fields after {u8 kind, u8 version} |
//! |---|---|---|---|
//! | 16 | Probe | connecting broker | |
//! | 17 | Part | connecting broker | u64 part number, u8 flag (1 for a message's last part, else 0), payload |
//! | 18 | Ack | accepting broker | u64 number of the last consumed part |
//! | 19 | Response | accepting broker | a whole message |
//! | 20 | Echo | both | u64 that the accepting broker returns unchanged |
//! | 21 | LargeProbe | connecting broker | 9,000 zeros; from protocol version 14 |

use super::MalformedFrame;

const PROBE: u8 = 16;
const PART: u8 = 17;
const ACK: u8 = 18;
const RESPONSE: u8 = 19;
const ECHO: u8 = 20;
const LARGE_PROBE: u8 = 21;
const VERSION: u8 = 1;

/// Fills a whole packet even with jumbo frames, and fits into TCP's initial congestion window.
const PADDING: &[u8] = &[0; 9_000];

/// The size of the header that precedes a part's payload, in bytes.
pub const PART_HEADER_BYTES: usize = 11;

/// The bytes that precede the message in a [`PeerFrame::Response`].
pub const RESPONSE_HEADER: [u8; 2] = [RESPONSE, VERSION];

/// The header of one part of a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PartHeader {
    /// The part's sequence number. Numbers are consecutive and start at 1 on each connection.
    pub number: u64,
    /// Whether this is the last part of its message.
    pub is_last: bool,
}

/// A frame on an established inter-broker connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PeerFrame<'a> {
    /// A liveness check. The receiver responds with [`PeerFrame::Ack`].
    Probe,
    /// Like [`PeerFrame::Probe`], but it cannot cross a link that drops large packets.
    LargeProbe,
    /// A whole message, or the next part of a large one.
    Part {
        /// The part's sequence number and end-of-message flag.
        header: PartHeader,
        /// The opaque payload.
        bytes: &'a [u8],
    },
    /// A cumulative acknowledgement, which frees space in the sender's window.
    Ack {
        /// The number of the last consumed part, or 0 if there is none yet.
        through: u64,
    },
    /// The response to a message of this connection. It needs no window, because the requests have one.
    Response(&'a [u8]),
    /// A liveness check that also measures the round trip. The accepting broker sends it back.
    Echo(u64),
}

/// Encodes a part's header separately, so that the payload can be sent without copying.
#[must_use]
pub fn encode_part_header(header: PartHeader) -> [u8; PART_HEADER_BYTES] {
    let mut head = [0; PART_HEADER_BYTES];
    head[..2].copy_from_slice(&[PART, VERSION]);
    head[2..10].copy_from_slice(&header.number.to_be_bytes());
    head[10] = header.is_last.into();
    head
}

impl PeerFrame<'_> {
    /// Encodes the frame.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        match self {
            PeerFrame::Probe => vec![PROBE, VERSION],
            PeerFrame::LargeProbe => [&[LARGE_PROBE, VERSION], PADDING].concat(),
            PeerFrame::Part { header, bytes } => [&encode_part_header(*header), *bytes].concat(),
            PeerFrame::Echo(token) => [&[ECHO, VERSION], token.to_be_bytes().as_slice()].concat(),
            PeerFrame::Response(bytes) => [&RESPONSE_HEADER, *bytes].concat(),
            PeerFrame::Ack { through } => [&[ACK, VERSION], through.to_be_bytes().as_slice()].concat(),
        }
    }

    /// Decodes a frame.
    ///
    /// # Errors
    /// If the frame is malformed or has an unsupported version.
    pub fn decode(frame: &[u8]) -> Result<PeerFrame<'_>, MalformedFrame> {
        let (&[kind, VERSION], fields) = frame.split_first_chunk().ok_or(MalformedFrame)? else {
            return Err(MalformedFrame);
        };
        let number = || {
            let (number, rest) = fields.split_first_chunk().ok_or(MalformedFrame)?;
            Ok((u64::from_be_bytes(*number), rest))
        };
        match kind {
            PROBE if fields.is_empty() => Ok(PeerFrame::Probe),
            LARGE_PROBE if fields == PADDING => Ok(PeerFrame::LargeProbe),
            PART => match number()? {
                (number, [is_last @ (0 | 1), bytes @ ..]) => {
                    Ok(PeerFrame::Part { header: PartHeader { number, is_last: *is_last == 1 }, bytes })
                }
                _ => Err(MalformedFrame),
            },
            RESPONSE => Ok(PeerFrame::Response(fields)),
            ECHO => match number()? {
                (token, []) => Ok(PeerFrame::Echo(token)),
                _ => Err(MalformedFrame),
            },
            ACK => match number()? {
                (through, []) => Ok(PeerFrame::Ack { through }),
                _ => Err(MalformedFrame),
            },
            _ => Err(MalformedFrame),
        }
    }
}
