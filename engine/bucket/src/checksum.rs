//! The `Content-MD5` header of an upload.
//!
//! Some stores ignore the signed SHA-256 of the payload, and a bucket with Object Lock refuses uploads that have no other
//! checksum. The library offers only the `x-amz-checksum` headers, which are a later addition to the S3 API.

use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use hyper::header::{AUTHORIZATION, HeaderValue};
use md5::{Digest, Md5};
use object_store::aws::{AwsAuthorizer, AwsCredential};
use object_store::client::{HttpError, HttpErrorKind, HttpRequest};

/// A request extension that carries a checksum through the library to the transport.
#[derive(Clone)]
pub(crate) struct UploadChecksum {
    md5: HeaderValue,
    credential: Arc<AwsCredential>,
    region: String,
}

impl UploadChecksum {
    pub(crate) fn new(parts: &[Bytes], credential: Arc<AwsCredential>, region: String) -> UploadChecksum {
        let mut md5 = Md5::new();
        parts.iter().for_each(|part| md5.update(part));
        let md5 = BASE64_STANDARD.encode(&md5.finalize()[..]).parse().expect("Base64 is valid in a header");
        UploadChecksum { md5, credential, region }
    }

    /// Adds the header if the request has this extension. It signs again, because a store may refuse unsigned headers.
    pub(crate) fn add_header(request: &mut HttpRequest) -> Result<(), HttpError> {
        let Some(checksum) = request.extensions().get::<UploadChecksum>().cloned() else { return Ok(()) };
        let headers = request.headers_mut();
        headers.insert("content-md5", checksum.md5);
        headers.remove(AUTHORIZATION);
        headers.remove("x-amz-security-token");
        let sha256 = headers.get("x-amz-content-sha256").and_then(|hex| decode_hex(hex.to_str().ok()?));
        AwsAuthorizer::new(&checksum.credential, "s3", &checksum.region)
            .try_authorize(request, sha256.as_deref())
            .map_err(|error| HttpError::new_boxed(HttpErrorKind::InvalidRequest, error.into()))
    }
}

fn decode_hex(hex: &str) -> Option<Vec<u8>> {
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok()).collect()
}
