//! Generates arbitrary messages from a byte string, for tests and benchmarks (feature `sample`).
//!
//! Generation is deterministic. Exhausted input yields zeros, so a shorter input gives a simpler value, which helps
//! property tests shrink. The memory of generated lists is leaked.
//!
//! [`Schema`] describes a message's fields, for tests that must visit all of them.

use std::borrow::Cow;

use uuid::Uuid;

use crate::codec::{Field, List, Records, Shape, Writer};
use crate::{ApiKey, DecodeError, ErrorCode, Message};

/// The maximum number of elements in a generated array.
const ITEMS_MAX: u8 = 4;

const TEXTS: [&str; 8] =
    ["", "t", "orders", "päivää-日本", "a.b_c-d", "\"quoted\\\"", "x\ny\u{0}", "127.0.0.1"];

const RECORDS: [&[u8]; 4] = [b"", b"\x00", b"record bytes \xff\xfe", &[0x5a; 300]];

/// The source of bytes that drives message generation.
#[derive(Debug)]
pub struct Entropy<'e> {
    bytes: &'e [u8],
}

impl<'e> Entropy<'e> {
    /// Creates a source that yields `bytes`, followed by zeros.
    pub fn new(bytes: &'e [u8]) -> Self {
        Self { bytes }
    }

    /// Returns the next byte.
    pub fn byte(&mut self) -> u8 {
        match self.bytes.split_first() {
            Some((first, rest)) => {
                self.bytes = rest;
                *first
            }
            None => 0,
        }
    }

    fn bytes<const N: usize>(&mut self) -> [u8; N] {
        std::array::from_fn(|_| self.byte())
    }
}

/// A type that can be generated from an [`Entropy`] source.
pub trait Sample<'a>: Sized {
    /// Generates a value for `version`. Fields that this version lacks keep their defaults.
    fn sample(entropy: &mut Entropy<'_>, version: i16) -> Self;

    /// Describes the type's encoding in one version.
    fn schema(_shape: Shape) -> Schema {
        Schema::Fixed(size_of::<Self>())
    }
}

/// The encoding of a type in one version.
#[derive(Debug)]
pub enum Schema {
    /// A number, boolean or UUID of this many bytes.
    Fixed(usize),
    /// A string.
    String,
    /// Opaque bytes or record batches.
    Bytes,
    /// A value that may be null, at least in the latest version.
    Nullable(Box<Schema>),
    /// An array with this type of element.
    Array(Box<Schema>),
    /// A struct with these fields, in wire order.
    Struct(Vec<FieldSchema>),
}

/// One field of a [`Schema::Struct`].
#[derive(Debug)]
pub struct FieldSchema {
    /// The field's name.
    pub name: &'static str,
    /// The tag of a tagged field.
    pub tag: Option<u32>,
    /// The field's type.
    pub schema: Schema,
    /// The encoded default value.
    pub default: Vec<u8>,
}

impl FieldSchema {
    pub(crate) fn new<'a, T: Sample<'a> + Field<'a>>(
        name: &'static str,
        tag: Option<u32>,
        default: &T,
        shape: Shape,
    ) -> Self {
        let mut writer = Writer::new();
        default.write(&mut writer, shape);
        Self { name, tag, schema: T::schema(shape), default: writer.into_head() }
    }
}

/// Generates a message of the given `version` from `entropy`.
pub fn message<'a, M: Message<'a> + Sample<'a>>(entropy: &[u8], version: i16) -> Result<M, DecodeError> {
    let key: ApiKey = M::KEY;
    key.shape(version)?;
    Ok(M::sample(&mut Entropy::new(entropy), version))
}

macro_rules! integers {
    ($($type:ty),*) => {
        $(
            impl<'a> Sample<'a> for $type {
                fn sample(entropy: &mut Entropy<'_>, _: i16) -> Self {
                    // Mix small, negative and extreme values with arbitrary ones.
                    match entropy.byte() % 4 {
                        0 => entropy.byte() as $type,
                        1 => -1,
                        2 => <$type>::MAX,
                        _ => <$type>::from_be_bytes(entropy.bytes()),
                    }
                }
            }
        )*
    };
}

integers!(i8, i16, i32, i64);

impl<'a> Sample<'a> for f64 {
    fn sample(entropy: &mut Entropy<'_>, version: i16) -> Self {
        // Avoid NaN, which would fail equality checks.
        f64::from(i32::sample(entropy, version)) / 8.0
    }
}

impl<'a> Sample<'a> for u16 {
    fn sample(entropy: &mut Entropy<'_>, version: i16) -> Self {
        i16::sample(entropy, version) as u16
    }
}

impl<'a> Sample<'a> for &'a [u8] {
    fn sample(entropy: &mut Entropy<'_>, _: i16) -> Self {
        RECORDS[entropy.byte() as usize % RECORDS.len()]
    }

    fn schema(_: Shape) -> Schema {
        Schema::Bytes
    }
}

impl<'a> Sample<'a> for Cow<'a, [u8]> {
    fn sample(entropy: &mut Entropy<'_>, version: i16) -> Self {
        Cow::Borrowed(<&[u8]>::sample(entropy, version))
    }

    fn schema(_: Shape) -> Schema {
        Schema::Bytes
    }
}

impl<'a> Sample<'a> for bool {
    fn sample(entropy: &mut Entropy<'_>, _: i16) -> Self {
        entropy.byte() & 1 == 1
    }
}

impl<'a> Sample<'a> for ErrorCode {
    fn sample(entropy: &mut Entropy<'_>, _: i16) -> Self {
        ErrorCode::ALL[entropy.byte() as usize % ErrorCode::ALL.len()]
    }

    fn schema(_: Shape) -> Schema {
        Schema::Fixed(size_of::<i16>())
    }
}

impl<'a> Sample<'a> for Uuid {
    fn sample(entropy: &mut Entropy<'_>, _: i16) -> Self {
        Uuid::from_bytes(entropy.bytes())
    }
}

impl<'a> Sample<'a> for &'a str {
    fn sample(entropy: &mut Entropy<'_>, _: i16) -> Self {
        TEXTS[entropy.byte() as usize % TEXTS.len()]
    }

    fn schema(_: Shape) -> Schema {
        Schema::String
    }
}

impl<'a> Sample<'a> for Cow<'a, str> {
    fn sample(entropy: &mut Entropy<'_>, version: i16) -> Self {
        Cow::Borrowed(<&str>::sample(entropy, version))
    }

    fn schema(_: Shape) -> Schema {
        Schema::String
    }
}

impl<'a> Sample<'a> for Records<'a> {
    fn sample(entropy: &mut Entropy<'_>, _: i16) -> Self {
        match entropy.byte() {
            0xff => Records::Null,
            choice => Records::copied(RECORDS[choice as usize % RECORDS.len()]),
        }
    }

    fn schema(_: Shape) -> Schema {
        Schema::Bytes
    }
}

impl<'a, T: Sample<'a>> Sample<'a> for Option<T> {
    fn sample(entropy: &mut Entropy<'_>, version: i16) -> Self {
        (entropy.byte() & 1 == 1).then(|| T::sample(entropy, version))
    }

    fn schema(shape: Shape) -> Schema {
        Schema::Nullable(Box::new(T::schema(shape)))
    }
}

impl<'a, T: Sample<'a>> Sample<'a> for Vec<T> {
    fn sample(entropy: &mut Entropy<'_>, version: i16) -> Self {
        (0..entropy.byte() % (ITEMS_MAX + 1)).map(|_| T::sample(entropy, version)).collect()
    }

    fn schema(shape: Shape) -> Schema {
        Schema::Array(Box::new(T::schema(shape)))
    }
}

impl<'a, T: Sample<'a>> Sample<'a> for List<'a, T> {
    fn sample(entropy: &mut Entropy<'_>, version: i16) -> Self {
        List::of(Vec::leak(Vec::sample(entropy, version)))
    }

    fn schema(shape: Shape) -> Schema {
        Schema::Array(Box::new(T::schema(shape)))
    }
}
