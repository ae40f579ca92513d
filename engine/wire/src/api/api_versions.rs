//! ApiVersions (18): lists the APIs and versions that the broker supports.

use std::borrow::Cow;

use crate::{ApiKey, ErrorCode, Message};

/// The node ID sent by a client that does not know any broker yet.
pub const ANY_NODE: i32 = -1;

message! {
    /// A request for the supported API keys and versions.
    pub struct Request<'a> {
        /// Name of the client library.
        3.. => client_software_name: Cow<'a, str>;
        /// The version of the client library.
        3.. => client_software_version: Cow<'a, str>;
        /// The cluster ID that the client expects, or null if unknown (KIP-1242).
        5.. => cluster_id: Option<&'a str>;
        /// The broker ID that the client expects, or -1 if unknown.
        5.. => node_id: i32 = ANY_NODE;
    }
}

impl<'a> Message<'a> for Request<'a> {
    const KEY: ApiKey = ApiKey::ApiVersions;
}

impl Request<'_> {
    /// Returns whether the client software name and version match the pattern that Kafka requires from version 3
    /// (`[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?`). Otherwise the broker responds with INVALID_REQUEST.
    pub fn is_valid(&self, version: i16) -> bool {
        version < 3
            || (is_software_word(&self.client_software_name)
                && is_software_word(&self.client_software_version))
    }
}

fn is_software_word(word: &str) -> bool {
    let ends_well = |c: Option<&u8>| c.is_some_and(u8::is_ascii_alphanumeric);
    let bytes = word.as_bytes();
    ends_well(bytes.first())
        && ends_well(bytes.last())
        && bytes.iter().all(|c| c.is_ascii_alphanumeric() || matches!(c, b'-' | b'.'))
}

message! {
    /// The supported API keys and versions. This response always uses header version 0.
    pub struct Response<'a> {
        /// The error code. For an unsupported request version, it is UNSUPPORTED_VERSION and the body has version 0.
        0.. => error_code: ErrorCode;
        /// The supported APIs and their version ranges.
        0.. => api_keys: Vec<ApiVersion>;
        /// How long the client is throttled, in ms.
        1.. => throttle_time_ms: i32;
    }
    tags {
        /// The features that the broker supports.
        0, 3.. => supported_features: Vec<SupportedFeatureKey<'a>>;
        /// Epoch of the finalized features, -1 if unknown.
        1, 3.. => finalized_features_epoch: i64 = -1;
        /// The cluster's finalized features. They change client behaviour, so list only features that are really
        /// enabled.
        2, 3.. => finalized_features: Vec<FinalizedFeatureKey<'a>>;
        /// Always false, because Ringlog does not use ZooKeeper.
        3, 3.. => zk_migration_ready: bool;
    }
}

impl<'a> Message<'a> for Response<'a> {
    const KEY: ApiKey = ApiKey::ApiVersions;
}

impl Response<'_> {
    /// Creates a response that advertises `keys` with their versions.
    pub fn advertised(error_code: ErrorCode, keys: &[ApiKey]) -> Self {
        Self {
            error_code,
            api_keys: keys.iter().map(|key| ApiVersion::of(*key)).collect(),
            ..Self::default()
        }
    }

    /// Returns the highest version of `key` that both sides support.
    pub fn highest_common(&self, key: ApiKey) -> Option<i16> {
        let theirs = self.api_keys.iter().find(|api| api.api_key == key.code())?;
        let version = theirs.max_version.min(key.served().max);
        (version >= theirs.min_version.max(key.served().min)).then_some(version)
    }
}

message! {
    /// The supported version range of one API.
    pub struct ApiVersion {
        /// The API key.
        0.. => api_key: i16;
        /// The lowest supported version.
        0.. => min_version: i16;
        /// The highest supported version.
        0.. => max_version: i16;
    }
}

impl ApiVersion {
    /// Returns the version range that this build advertises for `key`.
    pub const fn of(key: ApiKey) -> Self {
        let range = key.advertised();
        Self { api_key: key.code(), min_version: range.min, max_version: range.max }
    }
}

message! {
    /// A feature that the broker supports.
    pub struct SupportedFeatureKey<'a> {
        /// The feature name.
        3.. => name: Cow<'a, str>;
        /// The lowest supported level.
        3.. => min_version: i16;
        /// The highest supported level.
        3.. => max_version: i16;
    }
}

message! {
    /// A feature that is finalized in the cluster.
    pub struct FinalizedFeatureKey<'a> {
        /// The feature name.
        3.. => name: Cow<'a, str>;
        /// The highest finalized level.
        3.. => max_version_level: i16;
        /// The lowest finalized level.
        3.. => min_version_level: i16;
    }
}
