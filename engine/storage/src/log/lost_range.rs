//! What a leader sends in place of batches that no replica can read. The encoding is big-endian:
//!
//! | Bytes | Field |
//! |---|---|
//! | 8, 8 | First offset, end offset |
//! | 4, 8, 1 | Size, maximum timestamp, whether the log may be compacted |
//! | 4 + … | The leader epochs, as in `leader-epoch-checkpoint` |
//! | 4 + 34 each | The aborted transactions, as in a `.txnindex` |
//! | … | The producer state, as in a checkpoint |

use base::Offset;
use base::record::{HEADER_BYTES, gap_batch};

use super::cursor::{Cursor, Malformed};
use super::epochs::LeaderEpochs;
use super::index::{AbortedTxn, Entry};
use super::producers::ProducerTable;

/// The positions of two fields in a batch header. The length counts the bytes after it.
const LENGTH_FIELD: std::ops::Range<usize> = 8..12;
const MAX_TIMESTAMP_FIELD: std::ops::Range<usize> = 35..43;

/// Offsets whose batches are lost, with the state that a follower would have derived from them.
#[derive(Debug)]
pub struct LostRange {
    pub(crate) first: Offset,
    /// The offset after the range.
    pub end: Offset,
    /// The size of the batches. The follower reserves it, so that an intact copy can repair the range in place.
    pub(crate) bytes: u32,
    /// An upper bound of the batches' timestamps.
    pub(crate) max_timestamp: i64,
    /// Whether compaction may have removed tombstones or aborted transactions from the leader's log.
    pub may_be_compacted: bool,
    pub(crate) epochs: LeaderEpochs,
    /// The transactions whose abort markers were in the range.
    pub(crate) aborted: Vec<AbortedTxn>,
    /// The producer state at `end`.
    pub(crate) producers: ProducerTable,
}

impl LostRange {
    /// Returns the header of one batch with the range's offsets, size and timestamp. It is never stored.
    pub(crate) fn covering_header(&self) -> Vec<u8> {
        let epoch = self.epochs.epoch_of(self.first).unwrap_or(base::LeaderEpoch(-1));
        let mut header = gap_batch(self.first, self.end, epoch);
        header[LENGTH_FIELD].copy_from_slice(&(self.bytes - LENGTH_FIELD.end as u32).to_be_bytes());
        header[MAX_TIMESTAMP_FIELD].copy_from_slice(&self.max_timestamp.to_be_bytes());
        header
    }

    /// Encodes the range for a replication request.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let (mut out, epochs) = (Vec::<u8>::new(), self.epochs.encode());
        out.extend(self.first.0.to_be_bytes());
        out.extend(self.end.0.to_be_bytes());
        out.extend(self.bytes.to_be_bytes());
        out.extend(self.max_timestamp.to_be_bytes());
        out.push(u8::from(self.may_be_compacted));
        out.extend((epochs.len() as u32).to_be_bytes());
        out.extend(epochs.as_bytes());
        out.extend((self.aborted.len() as u32).to_be_bytes());
        self.aborted.iter().for_each(|aborted| aborted.write(&mut out));
        self.producers.encode(&mut out);
        out
    }

    /// Decodes the output of [`LostRange::encode`].
    ///
    /// # Errors
    /// If the input is truncated, or the range does not fit in one segment.
    pub fn decode(encoded: &[u8]) -> Result<LostRange, Malformed> {
        const WHAT: &str = "lost range";
        let mut from = Cursor::new(encoded);
        let (first, end, bytes) = (Offset(from.i64(WHAT)?), Offset(from.i64(WHAT)?), from.u32(WHAT)?);
        let fits = (1..=i64::from(i32::MAX)).contains(&end.0.saturating_sub(first.0))
            && (HEADER_BYTES as u32..=i32::MAX as u32).contains(&bytes);
        if !fits {
            return Err(from.malformed(WHAT));
        }
        let (max_timestamp, may_be_compacted) = (from.i64(WHAT)?, from.u8(WHAT)? != 0);
        let length = from.count(1, WHAT)?;
        let epochs = LeaderEpochs::decode(from.take(length, WHAT)?)?;
        let length = from.count(AbortedTxn::BYTES, WHAT)? * AbortedTxn::BYTES;
        let aborted =
            from.take(length, WHAT)?.chunks_exact(AbortedTxn::BYTES).map(AbortedTxn::read).collect();
        let (producers, _) = ProducerTable::decode(&encoded[from.at()..])?;
        Ok(LostRange { first, end, bytes, max_timestamp, may_be_compacted, epochs, aborted, producers })
    }
}
