//! The `message!` macro, which generates a struct with its decoder and encoder from a list of fields and their
//! versions.

use super::{DecodeError, Field, Reader, Writer};
use crate::ApiKey;

/// A request or a response body.
pub trait Message<'a>: Field<'a> {
    /// The API that the message belongs to.
    const KEY: ApiKey;

    /// Decodes a body of the given `version`. As in Kafka, trailing bytes are left unread.
    fn decode(version: i16, r: &mut Reader<'a>) -> Result<Self, DecodeError> {
        Self::read(r, Self::KEY.shape(version)?)
    }

    /// Encodes the body in the given `version`, omitting the fields that this version lacks.
    ///
    /// # Panics
    /// If this build does not support the version.
    fn encode(&self, version: i16, w: &mut Writer) {
        self.write(w, Self::KEY.shape(version).expect("encoding a version that this build serves"));
    }
}

/// Declares a protocol struct.
///
/// ```text
/// /// Documentation of the struct.
/// pub struct Name<'a> {
///     /// Documentation of the field.
///     VERSIONS [, null VERSIONS] [, with METHOD] => field: Type [= DEFAULT];
/// }
/// tags {
///     /// Documentation of the tagged field.
///     TAG, VERSIONS => field: Type [= DEFAULT];
/// }
/// ```
///
/// Fields are listed in wire order. `VERSIONS` is a range pattern, such as `0..` or `1..=3`. In other versions, a
/// field is neither read nor written and keeps its default. `null` restricts the versions in which an `Option` may be
/// null. A tagged field is written only if it differs from its default. `with` names a [`Reader`] method that reads
/// the field.
macro_rules! message {
    ($(#[$meta:meta])* pub struct $name:ident<$lt:lifetime> { $($fields:tt)* } $(tags { $($tags:tt)* })?) => {
        message!(@define [$(#[$meta])*] $name [<$lt>] $lt { $($fields)* } { $($($tags)*)? });
    };
    ($(#[$meta:meta])* pub struct $name:ident { $($fields:tt)* } $(tags { $($tags:tt)* })?) => {
        message!(@define [$(#[$meta])*] $name [] 'r { $($fields)* } { $($($tags)*)? });
    };
    (@throttle throttle_time_ms) => {
        fn throttle(&mut self, ms: i32) {
            self.throttle_time_ms = self.throttle_time_ms.max(ms);
        }
    };
    (@throttle $other:ident) => {};
    (@read $r:ident $shape:ident) => { $crate::codec::Field::read($r, $shape) };
    (@read $r:ident $shape:ident $method:ident) => { $r.$method($shape) };
    (@default) => { Default::default() };
    (@default $default:expr) => { $default };
    (@define [$(#[$meta:meta])*] $name:ident [$($generics:tt)*] $lt:lifetime
        { $(
            $(#[$fmeta:meta])* $versions:pat $(, null $null:pat)? $(, with $method:ident)?
                => $field:ident: $type:ty $(= $default:expr)?;
        )* }
        { $( $(#[$tmeta:meta])* $tag:literal, $tversions:pat => $tfield:ident: $ttype:ty $(= $tdefault:expr)?; )* }
    ) => {
        $(#[$meta])*
        #[derive(Clone, Debug, PartialEq)]
        pub struct $name $($generics)* {
            $( $(#[$fmeta])* pub $field: $type, )*
            $( $(#[$tmeta])* pub $tfield: $ttype, )*
        }

        impl<$lt> Default for $name $($generics)* {
            fn default() -> Self {
                Self {
                    $( $field: message!(@default $($default)?), )*
                    $( $tfield: message!(@default $($tdefault)?), )*
                }
            }
        }

        impl<$lt> $crate::codec::Field<$lt> for $name $($generics)* {
            $( message!(@throttle $field); )*

            fn size_min(shape: $crate::codec::Shape) -> usize {
                usize::from(shape.flexible)
                $(
                    + if matches!(shape.version, $versions) {
                        <$type as $crate::codec::Field>::size_min(shape)
                    } else {
                        0
                    }
                )*
            }

            fn read(
                r: &mut $crate::codec::Reader<$lt>,
                shape: $crate::codec::Shape,
            ) -> Result<Self, $crate::codec::DecodeError> {
                let mut this = Self::default();
                $(
                    if matches!(shape.version, $versions) {
                        this.$field = message!(@read r shape $($method)?)?;
                        $(
                            if this.$field.is_none() && !matches!(shape.version, $null) {
                                return Err($crate::codec::DecodeError::Null { at: r.position() });
                            }
                        )?
                    }
                )*
                if shape.flexible {
                    r.tags(|tag, _r| match tag {
                        $(
                            $tag if matches!(shape.version, $tversions) => {
                                this.$tfield = <$ttype as $crate::codec::Field>::read(_r, shape)?;
                                Ok(true)
                            }
                        )*
                        _ => Ok(false),
                    })?;
                }
                Ok(this)
            }

            fn write(&self, w: &mut $crate::codec::Writer, shape: $crate::codec::Shape) {
                $(
                    if matches!(shape.version, $versions) {
                        $crate::codec::Field::write(&self.$field, w, shape);
                    }
                )*
                if shape.flexible {
                    let sent = [$(
                        {
                            let default: $ttype = message!(@default $($tdefault)?);
                            matches!(shape.version, $tversions) && self.$tfield != default
                        },
                    )*];
                    let sent: &[bool] = &sent;
                    w.uvarint(sent.iter().filter(|sent| **sent).count() as u32);
                    let mut _sent = sent.iter();
                    $(
                        if _sent.next() == Some(&true) {
                            w.tag($tag, |w| $crate::codec::Field::write(&self.$tfield, w, shape));
                        }
                    )*
                }
            }
        }

        #[cfg(feature = "sample")]
        impl<$lt> $crate::sample::Sample<$lt> for $name $($generics)* {
            fn sample(entropy: &mut $crate::sample::Entropy<'_>, version: i16) -> Self {
                let mut this = Self::default();
                $(
                    if matches!(version, $versions) {
                        let value = <$type as $crate::sample::Sample>::sample(entropy, version);
                        $( if value.is_some() || matches!(version, $null) )?
                        {
                            this.$field = value;
                        }
                    }
                )*
                $(
                    if matches!(version, $tversions) && entropy.byte() & 1 == 1 {
                        this.$tfield = <$ttype as $crate::sample::Sample>::sample(entropy, version);
                    }
                )*
                this
            }

            fn schema(shape: $crate::codec::Shape) -> $crate::sample::Schema {
                use $crate::sample::FieldSchema;

                let (this, mut fields) = (Self::default(), Vec::new());
                $(
                    if matches!(shape.version, $versions) {
                        fields.push(FieldSchema::new(stringify!($field), None, &this.$field, shape));
                    }
                )*
                $(
                    if shape.flexible && matches!(shape.version, $tversions) {
                        fields.push(FieldSchema::new(stringify!($tfield), Some($tag), &this.$tfield, shape));
                    }
                )*
                $crate::sample::Schema::Struct(fields)
            }
        }
    };
}
