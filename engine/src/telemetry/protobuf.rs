//! Reads the Protocol Buffers wire format without allocating.
//!
//! A generated decoder builds a struct for every two-byte empty message, so its memory use would be a large multiple of
//! the payload limit.

/// The bytes are not a valid message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct MalformedMessage;

/// The value of a field, by wire type.
#[derive(Clone, Copy, Debug)]
pub(super) enum FieldValue<'a> {
    Varint(u64),
    Fixed64(u64),
    Bytes(&'a [u8]),
    Fixed32,
}

/// The unread fields of a message.
pub(super) struct Fields<'a>(pub(super) &'a [u8]);

impl<'a> Fields<'a> {
    /// Returns the number and value of the next field.
    pub(super) fn read(&mut self) -> Result<Option<(u64, FieldValue<'a>)>, MalformedMessage> {
        if self.0.is_empty() {
            return Ok(None);
        }
        let tag = self.varint()?;
        let value = match tag & 7 {
            0 => FieldValue::Varint(self.varint()?),
            1 => FieldValue::Fixed64(u64::from_le_bytes(self.take(8)?.try_into().expect("eight bytes"))),
            2 => FieldValue::Bytes(self.varint().and_then(|len| self.take(len))?),
            5 => self.take(4).map(|_| FieldValue::Fixed32)?,
            _ => return Err(MalformedMessage),
        };
        Ok(Some((tag >> 3, value)))
    }

    /// Skips to the next length-delimited field with this number.
    pub(super) fn bytes(&mut self, wanted: u64) -> Result<Option<&'a [u8]>, MalformedMessage> {
        while let Some(field) = self.read()? {
            match field {
                (number, FieldValue::Bytes(bytes)) if number == wanted => return Ok(Some(bytes)),
                _ => {}
            }
        }
        Ok(None)
    }

    /// Skips to a string field. An absent string is empty.
    pub(super) fn string(&mut self, wanted: u64) -> Result<&'a str, MalformedMessage> {
        str::from_utf8(self.bytes(wanted)?.unwrap_or_default()).map_err(|_| MalformedMessage)
    }

    /// Skips to a varint field. An absent varint is zero.
    pub(super) fn integer(&mut self, wanted: u64) -> Result<u64, MalformedMessage> {
        while let Some(field) = self.read()? {
            match field {
                (number, FieldValue::Varint(value)) if number == wanted => return Ok(value),
                _ => {}
            }
        }
        Ok(0)
    }

    fn take(&mut self, len: u64) -> Result<&'a [u8], MalformedMessage> {
        usize::try_from(len).ok().and_then(|len| self.0.split_off(..len)).ok_or(MalformedMessage)
    }

    fn varint(&mut self) -> Result<u64, MalformedMessage> {
        let mut value = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = self.take(1)?[0];
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(MalformedMessage)
    }
}
