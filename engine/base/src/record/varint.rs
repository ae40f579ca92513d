//! Zigzag varints. Each byte holds 7 bits, least significant first, and its top bit is set if another byte follows.

/// The reason that a varint could not be decoded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum VarintError {
    /// The input ended within the varint.
    Truncated,
    /// The value has more bits than its type.
    TooLong,
}

/// The maximum encoded size of a varint.
pub(super) const BYTES_MAX: usize = 10;

/// Decodes an `i32` of at most 5 bytes, and advances `bytes` past it.
#[inline]
pub(super) fn take_i32(bytes: &mut &[u8]) -> Result<i32, VarintError> {
    let raw = match take_short(bytes) {
        Some(raw) => raw,
        None => u32::try_from(take(bytes, 5)?).map_err(|_| VarintError::TooLong)?,
    };
    Ok((raw >> 1) as i32 ^ -((raw & 1) as i32))
}

/// Decodes an `i64` of at most 10 bytes, and advances `bytes` past it.
#[inline]
pub fn take_i64(bytes: &mut &[u8]) -> Result<i64, VarintError> {
    let raw = match take_short(bytes) {
        Some(raw) => u64::from(raw),
        None => take(bytes, 10)?,
    };
    Ok((raw >> 1) as i64 ^ -((raw & 1) as i64))
}

/// The fast path for varints of one or two bytes, which covers nearly all varints in records. Otherwise returns
/// `None` and consumes nothing.
#[inline]
fn take_short(bytes: &mut &[u8]) -> Option<u32> {
    let (&low, rest) = bytes.split_first()?;
    if low < 0x80 {
        *bytes = rest;
        return Some(u32::from(low));
    }
    let (&high, rest) = rest.split_first()?;
    if high < 0x80 {
        *bytes = rest;
        return Some(u32::from(low & 0x7f) | u32::from(high) << 7);
    }
    None
}

/// Decodes a varint of one or two bytes at position `at`, and advances `at`. Returns `None` if it is longer or
/// truncated.
#[inline(always)]
pub(super) fn short_at(bytes: &[u8], at: &mut usize) -> Option<i32> {
    let low = *bytes.get(*at)?;
    *at += 1;
    let mut raw = u32::from(low);
    if low >= 0x80 {
        let high = *bytes.get(*at).filter(|high| **high < 0x80)?;
        *at += 1;
        raw = raw & 0x7f | u32::from(high) << 7;
    }
    Some((raw >> 1) as i32 ^ -((raw & 1) as i32))
}

#[cold]
fn take(bytes: &mut &[u8], max: usize) -> Result<u64, VarintError> {
    let mut raw = 0u64;
    for (i, &b) in bytes.iter().enumerate().take(max) {
        let bits = u64::from(b & 0x7f);
        // The tenth byte may hold only the 64th bit, so a larger value would overflow.
        if i == 9 && bits > 1 {
            return Err(VarintError::TooLong);
        }
        raw |= bits << (7 * i);
        if b & 0x80 == 0 {
            *bytes = &bytes[i + 1..];
            return Ok(raw);
        }
    }
    Err(if bytes.len() < max { VarintError::Truncated } else { VarintError::TooLong })
}

/// Appends `n` as a zigzag varint.
pub fn put(out: &mut Vec<u8>, n: i64) {
    let mut raw = zigzag(n);
    while raw >= 0x80 {
        out.push(raw as u8 | 0x80);
        raw >>= 7;
    }
    out.push(raw as u8);
}

/// Returns the encoded size of `n`.
pub(super) fn len(n: i64) -> usize {
    let bits = 64 - (zigzag(n) | 1).leading_zeros() as usize;
    bits.div_ceil(7)
}

fn zigzag(n: i64) -> u64 {
    ((n << 1) ^ (n >> 63)) as u64
}
