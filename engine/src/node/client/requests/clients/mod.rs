//! Connection setup and client telemetry: ApiVersions, SASL and KIP-714.

pub(crate) mod api_versions;
mod revocation;
pub(crate) mod sasl_authenticate;
pub(crate) mod sasl_handshake;
pub(crate) mod telemetry;
