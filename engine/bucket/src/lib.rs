//! The object stores of tiered storage. [`BucketClient`] implements [`base::io::ObjectStore`] for `s3://` and `file://`
//! URLs on threads of its own, so that hashing, TLS and blocking calls never run on a core.
//!
//! | Module | Purpose |
//! |---|---|
//! | `location` | Parses `tiering.url` |
//! | `thread_pool` | The threads of one kind of request, with its concurrency limit and deadline |
//! | `directory` | A directory that stands in for a bucket |
//! | `connections` | Configures the transport of `object_store`: TLS, the proxy, timeouts and response size limits |
//! | `checksum` | The `Content-MD5` header of an upload |
//! | `response` | Checks responses, and removes secrets from errors |
//! | `http` | Wraps that transport, to repeat stalled reads and follow redirects |
//! | `s3` | S3 requests, using `object_store` for signatures, credentials and retries |
//! | `client` | Routes each request to a thread pool and a store |
//! | `probe` | The blocking check of `ringlog doctor` |

mod checksum;
mod client;
mod connections;
mod directory;
mod http;
mod location;
mod probe;
mod response;
mod s3;
mod thread_pool;

pub use client::{BucketClient, OpenError};
pub use location::{BucketLocation, resolve};
pub use probe::{BucketHazards, ProbeFailure, ProbeStep};
