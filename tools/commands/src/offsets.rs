//! The results of ListOffsets requests.

use std::collections::HashMap;

use client::metadata::NamedPartition;
use client::{ClientError, refused};
use wire::ErrorCode;

/// The offset or error code of each requested partition.
#[derive(Default)]
pub struct Offsets(HashMap<NamedPartition, Result<i64, ErrorCode>>);

impl From<HashMap<NamedPartition, Result<i64, ErrorCode>>> for Offsets {
    fn from(told: HashMap<NamedPartition, Result<i64, ErrorCode>>) -> Offsets {
        Offsets(told)
    }
}

impl Offsets {
    /// Returns a partition's offset, or `None` if its leader did not return one.
    pub fn known(&self, place: &NamedPartition) -> Option<i64> {
        self.0.get(place).copied().and_then(Result::ok)
    }

    /// Returns a partition's offset.
    ///
    /// # Errors
    /// The leader's error, or `UNKNOWN_TOPIC_OR_PARTITION` if the response omitted the partition.
    pub fn of(&self, place: &NamedPartition) -> Result<i64, ClientError> {
        let code = match self.0.get(place) {
            Some(Ok(offset)) => return Ok(*offset),
            Some(Err(code)) => *code,
            None => ErrorCode::UnknownTopicOrPartition,
        };
        Err(refused(format!("list the offsets of {}/{}", place.0, place.1), code, None))
    }
}
