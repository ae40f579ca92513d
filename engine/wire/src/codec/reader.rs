//! A bounds-checked decoder for the protocol's primitive types.

use std::borrow::Cow;

use uuid::Uuid;

use super::{
    ARRAY_MAX, DecodeError, ELEMENTS_MAX, Field, REQUEST_ITEMS_MAX, REQUEST_STRING_BYTES_MAX, Shape, TAGS_MAX,
};

/// How many elements of an array of [attributes](Reader::attributes) count as one item.
const ATTRIBUTES_PER_ITEM: u32 = ELEMENTS_MAX / REQUEST_ITEMS_MAX;

/// A cursor over one frame. Positions are relative to the start of the frame.
#[derive(Clone, Copy, Debug)]
pub struct Reader<'a> {
    frame: &'a [u8],
    at: usize,
    /// The total number of elements that the frame's remaining arrays may still declare. In a request, the first
    /// element of each array does not count.
    elements_left: u32,
    /// Whether the limits for client requests apply.
    is_request: bool,
}

macro_rules! fixed {
    ($($name:ident: $type:ty;)*) => {
        $(
            #[doc = concat!("A big-endian `", stringify!($type), "`.")]
            pub fn $name(&mut self) -> Result<$type, DecodeError> {
                Ok(<$type>::from_be_bytes(self.array()?))
            }
        )*
    };
}

impl<'a> Reader<'a> {
    /// Creates a reader at the start of `frame`, which excludes the four-byte size prefix.
    pub fn new(frame: &'a [u8]) -> Self {
        Self { frame, at: 0, elements_left: ELEMENTS_MAX, is_request: false }
    }

    /// Creates a reader for a client's request, which enforces [`REQUEST_STRING_BYTES_MAX`] and [`REQUEST_ITEMS_MAX`].
    /// Responses and stored records may exceed both, so they need [`Reader::new`].
    pub fn for_request(frame: &'a [u8]) -> Self {
        Self { frame, at: 0, elements_left: REQUEST_ITEMS_MAX - 1, is_request: true }
    }

    /// Returns the position of the next byte.
    pub fn position(&self) -> usize {
        self.at
    }

    /// Returns the number of unread bytes.
    pub fn remaining(&self) -> usize {
        self.frame.len() - self.at
    }

    /// Returns whether all bytes have been read. Kafka tolerates trailing bytes after a message.
    pub fn is_empty(&self) -> bool {
        self.remaining() == 0
    }

    /// Reads the next `n` bytes.
    pub fn take(&mut self, n: usize) -> Result<&'a [u8], DecodeError> {
        match self.frame[self.at..].get(..n) {
            Some(bytes) => {
                self.at += n;
                Ok(bytes)
            }
            None => Err(DecodeError::Short { at: self.at, need: n, left: self.remaining() }),
        }
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        match self.frame[self.at..].first_chunk::<N>() {
            Some(bytes) => {
                self.at += N;
                Ok(*bytes)
            }
            None => Err(DecodeError::Short { at: self.at, need: N, left: self.remaining() }),
        }
    }

    fixed! {
        u8: u8;
        i8: i8;
        i16: i16;
        i32: i32;
        i64: i64;
        f64: f64;
    }

    /// Reads a 16-byte UUID. All zeros means "none".
    pub fn uuid(&mut self) -> Result<Uuid, DecodeError> {
        Ok(Uuid::from_bytes(self.array()?))
    }

    /// Reads an unsigned varint of at most 32 bits. Each byte holds seven bits, least significant first, and a
    /// continuation bit.
    #[inline]
    pub fn uvarint(&mut self) -> Result<u32, DecodeError> {
        let at = self.at;
        let mut value = 0u32;
        for shift in [0, 7, 14, 21, 28] {
            let byte = self.u8()?;
            if shift == 28 && byte > 0x0f {
                break;
            }
            value |= u32::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(DecodeError::Varint { at })
    }

    /// Reads a nullable string that is used as an identifier. It must be valid UTF-8, because lossy decoding could
    /// make two names equal.
    pub fn string(&mut self, shape: Shape) -> Result<Option<&'a str>, DecodeError> {
        let Some(bytes) = self.string_bytes(shape)? else { return Ok(None) };
        let at = self.at - bytes.len();
        std::str::from_utf8(bytes).map(Some).map_err(|_| DecodeError::Utf8 { at })
    }

    /// Reads a nullable string that is meant only for display. As in Java, invalid UTF-8 is replaced with U+FFFD.
    pub fn text(&mut self, shape: Shape) -> Result<Option<Cow<'a, str>>, DecodeError> {
        Ok(self.string_bytes(shape)?.map(String::from_utf8_lossy))
    }

    #[inline]
    fn string_bytes(&mut self, shape: Shape) -> Result<Option<&'a [u8]>, DecodeError> {
        let length = if shape.flexible { self.compact_length()? } else { self.length(i16::into, Self::i16)? };
        let Some(length) = length else { return Ok(None) };
        if length > REQUEST_STRING_BYTES_MAX && self.is_request {
            return Err(DecodeError::StringTooLong { at: self.at, length });
        }
        self.take(length).map(Some)
    }

    /// Reads a nullable byte array.
    #[inline]
    pub fn bytes(&mut self, shape: Shape) -> Result<Option<&'a [u8]>, DecodeError> {
        let length = if shape.flexible { self.compact_length()? } else { self.length(i32::into, Self::i32)? };
        length.map(|n| self.take(n)).transpose()
    }

    /// Reads the count of a nullable array whose elements take at least `size_min` bytes each. The count is
    /// validated, so it is safe to use as a capacity.
    #[inline]
    pub fn count(&mut self, size_min: usize, shape: Shape) -> Result<Option<u32>, DecodeError> {
        let count = if shape.flexible { self.compact_length()? } else { self.length(i32::into, Self::i32)? };
        let Some(count) = count else { return Ok(None) };
        // The cast is lossless, because both the classic and the compact length encoding fit in 32 bits.
        let count = count as u32;
        self.check_count(count, size_min, ARRAY_MAX)?;

        let left = self.elements_left.checked_sub(count.saturating_sub(u32::from(self.is_request)));
        self.elements_left = left.ok_or_else(|| self.too_many_elements(count))?;
        Ok(Some(count))
    }

    /// Reads an array that only describes its parent item, such as the replicas of a partition. Its elements cost a
    /// handler little, so several count as one item.
    pub(crate) fn attributes<T: Field<'a>>(&mut self, shape: Shape) -> Result<T, DecodeError> {
        if !self.is_request {
            return T::read(self, shape);
        }

        let mut array = Reader { at: self.at, ..Reader::for_request(self.frame) };
        let value = T::read(&mut array, shape)?;
        self.at = array.at;

        let left = self.elements_left.checked_sub((array.request_items() - 1) / ATTRIBUTES_PER_ITEM);
        self.elements_left = left.ok_or(DecodeError::TooManyItems { at: self.at })?;
        Ok(value)
    }

    /// Returns the number of items that a reader from [`Reader::for_request`] has counted.
    pub fn request_items(&self) -> u32 {
        REQUEST_ITEMS_MAX.saturating_sub(self.elements_left)
    }

    #[cold]
    fn too_many_elements(&self, count: u32) -> DecodeError {
        if self.is_request {
            DecodeError::TooManyItems { at: self.at }
        } else {
            DecodeError::CountMax { at: self.at, count, max: self.elements_left }
        }
    }

    fn check_count(&self, count: u32, size_min: usize, max: u32) -> Result<(), DecodeError> {
        let (at, left) = (self.at, self.remaining());
        if (count as u64).saturating_mul(size_min as u64) > left as u64 {
            return Err(DecodeError::Count { at, count, size_min, left });
        }
        if count > max {
            return Err(DecodeError::CountMax { at, count, max });
        }
        Ok(())
    }

    fn compact_length(&mut self) -> Result<Option<usize>, DecodeError> {
        Ok(self.uvarint()?.checked_sub(1).map(|n| n as usize))
    }

    fn length<T>(
        &mut self,
        widen: impl FnOnce(T) -> i32,
        read: impl FnOnce(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<Option<usize>, DecodeError> {
        match widen(read(self)?) {
            -1 => Ok(None),
            length => {
                usize::try_from(length).map(Some).map_err(|_| DecodeError::Length { at: self.at, length })
            }
        }
    }

    /// Reads the tagged fields at the end of a flexible struct. `known` must read the value and return true for the
    /// tags that it recognizes. Other tags are skipped.
    #[inline]
    pub fn tags(
        &mut self,
        known: impl FnMut(u32, &mut Reader<'a>) -> Result<bool, DecodeError>,
    ) -> Result<(), DecodeError> {
        // Nearly every struct has no tags, and a request can have thousands of structs.
        if self.frame.get(self.at) == Some(&0) {
            self.at += 1;
            return Ok(());
        }
        self.tag_list(known)
    }

    fn tag_list(
        &mut self,
        mut known: impl FnMut(u32, &mut Reader<'a>) -> Result<bool, DecodeError>,
    ) -> Result<(), DecodeError> {
        let count = self.uvarint()?;
        self.check_count(count, 2, TAGS_MAX)?;
        for _ in 0..count {
            let tag = self.uvarint()?;
            let size = self.uvarint()? as usize;
            let at = self.at;
            self.take(size)?;
            // Limit the reader to the field's declared size.
            let mut value = Reader { frame: &self.frame[..self.at], at, ..*self };
            if known(tag, &mut value)? && !value.is_empty() {
                return Err(DecodeError::TagSize { at, tag, size, used: value.at - at });
            }
            if self.is_request {
                self.elements_left = value.elements_left;
            }
        }
        Ok(())
    }
}
