//! Diagnoses why a checkpoint file cannot be decoded.

use super::format::{CRC_AT, Checkpoint, HEADER_BYTES, is_newer, is_supported_version};

/// Why a checkpoint could not be decoded.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CheckpointDecodeError {
    /// The format version is unknown to this release.
    #[error("the checkpoint has a newer format than this release supports")]
    Newer,
    /// The magic number is wrong.
    #[error("invalid checkpoint magic number")]
    Magic,
    /// The file is shorter than its header specifies.
    #[error("the checkpoint is truncated: found {has} bytes, expected {says}")]
    Short {
        /// The actual length in bytes.
        has: u64,
        /// The expected length in bytes.
        says: u64,
    },
    /// The checksum does not match.
    #[error("checkpoint checksum mismatch")]
    Checksum,
    /// The checksum matches, but the contents are inconsistent.
    #[error("the checkpoint has a valid checksum but inconsistent contents")]
    Contents,
}

impl CheckpointDecodeError {
    /// The byte position of the error in the file.
    #[must_use]
    pub fn position(&self) -> u64 {
        match self {
            CheckpointDecodeError::Newer | CheckpointDecodeError::Magic => 0,
            CheckpointDecodeError::Short { has, .. } => *has,
            CheckpointDecodeError::Checksum => CRC_AT as u64,
            CheckpointDecodeError::Contents => HEADER_BYTES as u64,
        }
    }
}

impl Checkpoint {
    /// Like [`Checkpoint::decode`], but reports why decoding failed.
    ///
    /// # Errors
    /// See [`CheckpointDecodeError`].
    pub fn try_decode(bytes: &[u8]) -> Result<Checkpoint, CheckpointDecodeError> {
        if let Some(checkpoint) = Checkpoint::decode(bytes) {
            return Ok(checkpoint);
        }
        if is_newer(bytes) {
            return Err(CheckpointDecodeError::Newer);
        }
        let has = bytes.len() as u64;
        let Some(header) = bytes.get(..HEADER_BYTES) else {
            return Err(CheckpointDecodeError::Short { has, says: HEADER_BYTES as u64 });
        };
        if !is_supported_version(header) {
            return Err(CheckpointDecodeError::Magic);
        }
        let body = u64::from_be_bytes(header[42..50].try_into().expect("eight bytes"));
        let says = (HEADER_BYTES as u64).saturating_add(body);
        if says > has {
            return Err(CheckpointDecodeError::Short { has, says });
        }
        let crc = u32::from_be_bytes(header[CRC_AT..].try_into().expect("four bytes"));
        let body = &bytes[HEADER_BYTES..says as usize];
        let crc_matches = crc == crc32c::crc32c_append(crc32c::crc32c(&header[..CRC_AT]), body);
        Err(if crc_matches { CheckpointDecodeError::Contents } else { CheckpointDecodeError::Checksum })
    }
}
