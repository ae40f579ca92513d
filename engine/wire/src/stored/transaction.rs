//! The record formats of `__transaction_state`, which map a transactional ID to its transaction state. A tombstone
//! deletes the ID.

use crate::codec::{DecodeError, Field, Reader, Shape, Writer};

/// The only key version.
const KEY: i16 = 0;
/// The value version without tagged fields, which Kafka 3 can read.
const VALUE_CLASSIC: i16 = 0;
/// The newest value version.
const VALUE: i16 = 1;
/// The producer ID that means "no producer".
const NOBODY: i64 = -1;

message! {
    /// The key of a transaction state record.
    pub struct TransactionKey<'a> {
        /// The transactional ID.
        0.. => transactional_id: &'a str;
    }
}

message! {
    /// The transaction state of a transactional ID.
    pub struct TransactionValue<'a> {
        /// The producer ID.
        0.. => producer_id: i64;
        /// The producer's epoch.
        0.. => producer_epoch: i16;
        /// The transaction timeout, in ms.
        0.. => transaction_timeout_ms: i32;
        /// The transaction state, as Kafka's numeric code.
        0.. => transaction_status: i8;
        /// The partitions in the transaction, or null if there is no transaction.
        0.. => transaction_partitions: Option<Vec<Partitions<'a>>>;
        /// The time of this update, in Unix milliseconds.
        0.. => transaction_last_update_timestamp_ms: i64;
        /// The transaction's start time in Unix milliseconds, or -1 if there is no transaction.
        0.. => transaction_start_timestamp_ms: i64;
    }
    tags {
        /// The producer ID of the previous transaction.
        0, 1.. => previous_producer_id: i64 = NOBODY;
        /// The producer ID to use after this transaction ends, if it changes.
        1, 1.. => next_producer_id: i64 = NOBODY;
        /// The client's transaction version. With version 2, ending a transaction bumps the producer epoch.
        2, 1.. => client_transaction_version: i16;
    }
}

message! {
    /// Partitions of a topic.
    pub struct Partitions<'a> {
        /// The topic name.
        0.. => topic: &'a str;
        /// The partitions.
        0.. => partition_ids: Vec<i32>;
    }
}

impl<'a> TransactionKey<'a> {
    /// Decodes a key. The inner `Err` holds the version of a key that a newer broker wrote.
    ///
    /// # Errors
    /// [`DecodeError`] if the bytes are malformed.
    pub fn from_bytes(bytes: &'a [u8]) -> Result<Result<Self, i16>, DecodeError> {
        let mut r = Reader::new(bytes);
        match r.i16()? {
            KEY => Self::read(&mut r, Shape { version: KEY, flexible: false }).map(Ok),
            newer => Ok(Err(newer)),
        }
    }

    /// Encodes the key.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        put(KEY, self)
    }
}

impl<'a> TransactionValue<'a> {
    /// Decodes a value.
    ///
    /// # Errors
    /// [`DecodeError`] if the bytes are malformed or have an unsupported version.
    pub fn from_bytes(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let mut r = Reader::new(bytes);
        let version = r.i16()?;
        if !(VALUE_CLASSIC..=VALUE).contains(&version) {
            return Err(DecodeError::StoredVersion { version });
        }
        Self::read(&mut r, Shape { version, flexible: version >= VALUE })
    }

    /// Encodes the value in the oldest version that can represent it.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let is_classic = self.previous_producer_id == NOBODY
            && self.next_producer_id == NOBODY
            && self.client_transaction_version == 0;
        put(if is_classic { VALUE_CLASSIC } else { VALUE }, self)
    }
}

fn put<'a>(version: i16, fields: &impl Field<'a>) -> Vec<u8> {
    let mut w = Writer::new();
    w.i16(version);
    fields.write(&mut w, Shape { version, flexible: version >= VALUE });
    w.into_head()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_round_trip_in_the_oldest_sufficient_version() {
        let topics = vec![Partitions { topic: "t", partition_ids: vec![0, 7] }];
        let old = TransactionValue {
            producer_id: 9,
            producer_epoch: 3,
            transaction_timeout_ms: 60_000,
            transaction_status: 1,
            transaction_partitions: Some(topics),
            transaction_last_update_timestamp_ms: 12,
            transaction_start_timestamp_ms: 11,
            ..TransactionValue::default()
        };
        let new = TransactionValue { client_transaction_version: 2, next_producer_id: 10, ..old.clone() };
        for (value, version) in [(old, 0), (new, 1)] {
            let bytes = value.to_bytes();
            assert_eq!(bytes[..2], i16::to_be_bytes(version));
            assert_eq!(TransactionValue::from_bytes(&bytes), Ok(value));
        }
        assert!(TransactionValue::from_bytes(&[0, 2]).is_err());
        let key = TransactionKey { transactional_id: "x" };
        assert_eq!(key.to_bytes(), [0, 0, 0, 1, b'x']);
        assert_eq!(TransactionKey::from_bytes(&key.to_bytes()), Ok(Ok(key)));
        assert_eq!(TransactionKey::from_bytes(&[0, 1]), Ok(Err(1)));
    }
}
