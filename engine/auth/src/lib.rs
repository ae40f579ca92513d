//! TLS and SASL authentication, for both brokers and clients.
//!
//! | Module | Purpose |
//! |---|---|
//! | `keys` | parses private keys and certificates from PEM, PKCS12 and JKS |
//! | `jks` | the JKS key store format |
//! | `authority` | a minimal CA for new clusters, benchmarks and tests |
//! | `tls` | client and server TLS configuration |
//! | `handshake` | the TLS handshake, using rustls |
//! | `records` | the TLS record layer, which takes over after the handshake |
//! | `certificate` | checks a certificate's validity period and key usage |
//! | `own_certificate` | checks that peers would accept the broker's certificate |
//! | `trust` | verifiers that allow directly trusted certificates and optional host name verification |
//! | `x509_v1` | X.509 version 1 certificates, which webpki does not parse |
//! | `subject` | distinguished names and principal mapping rules |
//! | `java_regex` | regular expressions in Java's syntax |
//! | `config_provider` | placeholders for secrets in settings |
//! | `text` | decodes text input by its byte-order mark, or else as UTF-8 |
//! | `config_file` | reads properties, JAAS and secret files |
//! | `jvm_options` | the system properties in `KAFKA_OPTS` |
//! | `jaas` | parses JAAS configuration |
//! | `scram` | SCRAM client and server (RFC 5802) |
//! | `token` | validates signed JWTs (RFC 7515) against a JWKS |
//! | `delegation` | delegation token HMACs (KIP-48) |
//! | `sasl` | SASL mechanisms and their client side |
//!
//! Apart from `config_file`, the crate works on byte buffers and uses no files, sockets or clocks. The caller supplies randomness, except
//! for TLS and key generation.
//!
//! Secrets never appear in `Debug` output or errors, and are always compared in constant time.

pub mod authority;
mod certificate;
pub mod config_file;
pub mod config_provider;
pub mod delegation;
pub mod handshake;
pub mod jaas;
pub mod java_regex;
mod jks;
pub mod jvm_options;
pub mod keys;
pub mod own_certificate;
pub mod records;
pub mod sasl;
pub mod scram;
pub mod subject;
#[cfg(test)]
mod tests;
pub mod text;
pub mod tls;
pub mod token;
mod trust;
mod x509_v1;

pub use rustls;

/// Compares two secrets in constant time. The timing reveals only their lengths.
#[must_use]
pub fn is_same_secret(one: &[u8], other: &[u8]) -> bool {
    subtle::ConstantTimeEq::ct_eq(one, other).into()
}
