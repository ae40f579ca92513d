//! Request and response headers.
//!
//! | request v1: classic versions  | request v2: flexible versions     | response v0 | response v1: flexible |
//! |-------------------------------|-----------------------------------|-------------|-----------------------|
//! | api_key i16                   | api_key i16                       | correlation_id i32 | correlation_id i32 |
//! | api_version i16               | api_version i16                   |             | tagged fields         |
//! | correlation_id i32            | correlation_id i32                |             |                       |
//! | client_id nullable string     | client_id, not compact            |             |                       |
//! |                               | tagged fields                     |             |                       |
//!
//! An ApiVersions response always has header v0, so that a client can read it before it knows the broker's versions.

use std::borrow::Cow;

use crate::codec::{DecodeError, Reader, Shape, Writer};
use crate::{ApiKey, Message};

const CLASSIC: Shape = Shape { version: 1, flexible: false };

/// The header of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestHeader<'a> {
    /// The API key.
    pub api_key: ApiKey,
    /// The API version. Only an ApiVersions header can hold a version that this build does not support; see
    /// [`RequestHeader::decode`].
    pub api_version: i16,
    /// The ID that the client chose for this request. The response echoes it.
    pub correlation_id: i32,
    /// The client ID. As in Kafka, invalid UTF-8 is replaced with U+FFFD.
    pub client_id: Option<Cow<'a, str>>,
}

impl<'a> RequestHeader<'a> {
    /// Decodes the header and leaves the reader at the start of the body.
    ///
    /// # Errors
    /// [`DecodeError::ApiKey`] or [`DecodeError::Version`] for an unsupported request, after which the caller closes
    /// the connection. ApiVersions is accepted with any version. If that version is unsupported, the caller must
    /// ignore the body and respond with UNSUPPORTED_VERSION in version 0.
    pub fn decode(r: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let (key, api_version, correlation_id) = (r.i16()?, r.i16()?, r.i32()?);
        let api_key = ApiKey::from_code(key).ok_or(DecodeError::ApiKey(key))?;
        let client_id = r.text(CLASSIC)?;
        let header = Self { api_key, api_version, correlation_id, client_id };
        match api_key.shape(api_version) {
            Ok(shape) => {
                if shape.flexible {
                    r.tags(|_, _| Ok(false))?;
                }
                Ok(header)
            }
            Err(_) if api_key == ApiKey::ApiVersions => Ok(header),
            Err(unsupported) => Err(unsupported),
        }
    }

    /// Returns whether this build supports the request's version.
    pub fn is_served(&self) -> bool {
        self.api_key.served().contains(self.api_version)
    }

    /// Writes the header.
    ///
    /// # Panics
    /// If this build does not support the version.
    pub fn encode(&self, w: &mut Writer) {
        let shape = self.api_key.shape(self.api_version).expect("encoding a version that this build serves");
        w.i16(self.api_key.code());
        w.i16(self.api_version);
        w.i32(self.correlation_id);
        w.string(self.client_id.as_deref(), CLASSIC);
        if shape.flexible {
            w.uvarint(0);
        }
    }

    /// Writes a complete frame: size, header and body. The header and body must have the same API key.
    pub fn frame<'b>(&self, body: &impl Message<'b>, w: &mut Writer) {
        let start = w.begin_frame();
        self.encode(w);
        encode_body(self.api_key, self.api_version, body, w);
        w.end_frame(start);
    }
}

/// The header of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ResponseHeader {
    /// The correlation ID from the request.
    pub correlation_id: i32,
}

impl ResponseHeader {
    /// Reads the header of a response to `key` at `version`.
    pub fn decode(key: ApiKey, version: i16, r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let correlation_id = r.i32()?;
        if key.shape(version)?.flexible && key != ApiKey::ApiVersions {
            r.tags(|_, _| Ok(false))?;
        }
        Ok(Self { correlation_id })
    }

    /// Writes the header of a response to `key` at `version`.
    ///
    /// # Panics
    /// If this build does not support the version.
    pub fn encode(&self, key: ApiKey, version: i16, w: &mut Writer) {
        w.i32(self.correlation_id);
        let shape = key.shape(version).expect("encoding a version that this build serves");
        if shape.flexible && key != ApiKey::ApiVersions {
            w.uvarint(0);
        }
    }

    /// Writes a whole frame: size, header and body.
    pub fn frame<'b, M: Message<'b>>(&self, version: i16, body: &M, w: &mut Writer) {
        let start = w.begin_frame();
        self.encode(M::KEY, version, w);
        body.encode(version, w);
        w.end_frame(start);
    }
}

fn encode_body<'b, M: Message<'b>>(key: ApiKey, version: i16, body: &M, w: &mut Writer) {
    assert_eq!(key, M::KEY, "the header names another API than the body");
    body.encode(version, w);
}
