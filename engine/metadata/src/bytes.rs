//! The encoding of numbers, strings and lists in metadata records.
//!
//! | Type | Encoding |
//! |---|---|
//! | Number | Big-endian |
//! | String | u16 length, UTF-8 |
//! | List | u32 count, items |
//! | UUID | 16 bytes |

use uuid::Uuid;

/// An error decoding metadata.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Malformed {
    /// The input ends within a value, or a count exceeds what the remaining bytes can hold.
    #[error("truncated data: {needed} bytes needed, {left} left")]
    Short {
        /// The minimum number of bytes needed.
        needed: usize,
        /// The number of remaining bytes.
        left: usize,
    },
    /// A string is not valid UTF-8.
    #[error("a string is not valid UTF-8")]
    Text,
    /// There are extra bytes after the last field.
    #[error("{bytes} unexpected trailing bytes")]
    Leftover {
        /// The number of trailing bytes.
        bytes: usize,
    },
    /// The record's kind or version is unknown, so a newer release wrote it.
    #[error("unknown record kind {kind} version {version}")]
    UnknownRecord {
        /// The record's kind.
        kind: u8,
        /// The record's version.
        version: u8,
    },
    /// The cluster may store records and files that this release cannot read.
    #[error("metadata version {0} is newer than this release supports; install a newer release")]
    NewerMetadataVersion(u16),
    /// A value is out of range.
    #[error("a value is out of range")]
    Range,
}

/// Decodes values from the front of a byte slice.
pub struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    /// Reads `n` bytes.
    #[inline]
    pub fn bytes(&mut self, n: usize) -> Result<&'a [u8], Malformed> {
        let short = Malformed::Short { needed: n, left: self.0.len() };
        let (head, rest) = self.0.split_at_checked(n).ok_or(short)?;
        self.0 = rest;
        Ok(head)
    }

    #[inline]
    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        Ok(self.bytes(N)?.try_into().expect("N bytes were taken"))
    }

    /// Reads one byte.
    #[inline]
    pub fn u8(&mut self) -> Result<u8, Malformed> {
        Ok(self.array::<1>()?[0])
    }

    /// Reads a big-endian `u16`.
    #[inline]
    pub fn u16(&mut self) -> Result<u16, Malformed> {
        self.array().map(u16::from_be_bytes)
    }

    /// Reads a big-endian `u32`.
    #[inline]
    pub fn u32(&mut self) -> Result<u32, Malformed> {
        self.array().map(u32::from_be_bytes)
    }

    /// Reads a big-endian `u64`.
    #[inline]
    pub fn u64(&mut self) -> Result<u64, Malformed> {
        self.array().map(u64::from_be_bytes)
    }

    /// Reads a big-endian `i32`.
    #[inline]
    pub fn i32(&mut self) -> Result<i32, Malformed> {
        self.array().map(i32::from_be_bytes)
    }

    /// Reads a big-endian `i64`.
    #[inline]
    pub fn i64(&mut self) -> Result<i64, Malformed> {
        self.array().map(i64::from_be_bytes)
    }

    /// Reads a 16-byte UUID.
    #[inline]
    pub fn uuid(&mut self) -> Result<Uuid, Malformed> {
        self.array().map(Uuid::from_bytes)
    }

    /// Reads a UTF-8 string with a 16-bit length.
    pub fn string(&mut self) -> Result<String, Malformed> {
        let len = self.u16()?;
        let text = std::str::from_utf8(self.bytes(len.into())?).map_err(|_| Malformed::Text)?;
        Ok(text.to_owned())
    }

    /// Decodes a list whose items take at least `item_bytes_min` bytes each.
    pub fn list<T>(
        &mut self,
        item_bytes_min: usize,
        mut item: impl FnMut(&mut Self) -> Result<T, Malformed>,
    ) -> Result<Vec<T>, Malformed> {
        let count = self.u32()? as usize;
        let needed = count.saturating_mul(item_bytes_min);
        if needed > self.0.len() {
            return Err(Malformed::Short { needed, left: self.0.len() });
        }

        // The count may be corrupt, so reserve no more memory than the input has.
        let mut items = Vec::with_capacity(count.min(self.0.len() / size_of::<T>().max(1)));
        for _ in 0..count {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Fails if any bytes are left.
    pub fn end(self) -> Result<(), Malformed> {
        if self.0.is_empty() { Ok(()) } else { Err(Malformed::Leftover { bytes: self.0.len() }) }
    }
}

/// Appends a string.
///
/// # Panics
/// If it is longer than 65,535 bytes. Callers must validate lengths before creating a record.
pub fn put_string(out: &mut Vec<u8>, text: &str) {
    let len = u16::try_from(text.len()).expect("string lengths in records fit their length field");
    out.extend_from_slice(&len.to_be_bytes());
    out.extend_from_slice(text.as_bytes());
}

/// Appends a list.
pub fn put_list<T>(out: &mut Vec<u8>, items: &[T], mut item: impl FnMut(&mut Vec<u8>, &T)) {
    let count = u32::try_from(items.len()).expect("list lengths in records fit their length field");
    out.extend_from_slice(&count.to_be_bytes());
    items.iter().for_each(|i| item(out, i));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_is_allocated_at_its_final_size() {
        let (items, mut bytes) = ([7_u32; 100], Vec::new());
        put_list(&mut bytes, &items, |out, item| out.extend_from_slice(&item.to_be_bytes()));

        let decoded = Reader(&bytes).list(4, Reader::u32).unwrap();
        assert_eq!(decoded, items);
        assert_eq!(decoded.capacity(), items.len());
    }
}
