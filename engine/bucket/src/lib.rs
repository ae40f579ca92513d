//! The object stores of tiered storage. [`BucketClient`] implements [`base::io::ObjectStore`] for `s3://` and `file://`
//! URLs on threads of its own, so that hashing, TLS and blocking calls never run on a core.
//!
//! | Module | Purpose |
//! |---|---|
//! | `location` | Parses `tiering.url` |
//! | `thread_pool` | The threads of one kind of request, with its concurrency limit and deadline |
//! | `directory` | A directory that stands in for a bucket |
//! | `http` | The HTTP transport: TLS, timeouts and response size limits |
//! | `s3` | S3 requests, using `object_store` for signatures, credentials and retries |
//! | `client` | Routes each request to a thread pool and a store |
//! | `probe` | The blocking check of `ringlog doctor` |

mod client;
mod directory;
mod http;
mod location;
mod probe;
mod s3;
mod thread_pool;

pub use client::{BucketClient, OpenError};
pub use location::BucketLocation;
pub use probe::{ProbeFailure, ProbeStep};
