//! S3 requests. `object_store` signs them, finds and refreshes the credentials, and retries.

use std::error::Error;
use std::net::Ipv4Addr;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use base::io::StoreError;
use bytes::Bytes;
use hyper::{StatusCode, Uri};
use metadata::config::TieringSettings;
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey, AwsCredential};
use object_store::client::{HttpError, HttpErrorKind};
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{
    BackoffConfig, ClientConfigKey, ObjectStoreExt, PutOptions, PutResult, RetryConfig, RetryError,
};

use crate::checksum::UploadChecksum;
use crate::http::Transport;

/// A few quick retries hide a closed connection or a throttled request. Callers wait out longer outages, which they
/// must see in order to report them.
const RETRIES: RetryConfig = RetryConfig {
    backoff: BackoffConfig {
        init_backoff: Duration::from_millis(100),
        max_backoff: Duration::from_secs(2),
        base: 2.0,
    },
    max_retries: 3,
    retry_timeout: Duration::from_secs(30),
};

/// The most keys that S3 returns for one request.
const PAGE_KEYS_MAX: usize = 1000;

/// The errors of a GET that can depend on the object: its storage class, its owner or its encryption key.
const UNREADABLE_CODES: [&str; 5] = [
    "InvalidObjectState",
    "AccessDenied",
    "KMS.DisabledException",
    "KMS.KMSInvalidStateException",
    "KMS.NotFoundException",
];

/// The objects below one prefix of a bucket.
pub(crate) struct S3Store {
    s3: AmazonS3,
    prefix: String,
    region: String,
}

impl S3Store {
    /// Configures a client from the settings and the `AWS_*` variables of `env`. It makes no request.
    pub(crate) fn new(
        bucket: &str,
        prefix: &str,
        settings: &TieringSettings,
        env: &[(String, String)],
        transport: Transport,
    ) -> Result<S3Store, String> {
        let mut builder = AmazonS3Builder::new().with_allow_http(true);
        for (name, value) in env.iter().filter(|(name, value)| name.starts_with("AWS_") && !value.is_empty())
        {
            match name.to_ascii_lowercase().parse() {
                // A session token is valid only with the key for which it was issued.
                Ok(AmazonS3ConfigKey::Token) if settings.access_key_id.is_some() => {}
                Ok(key) => builder = builder.with_config(key, value.trim()),
                Err(_) => {}
            }
        }
        for (key, value) in [
            (AmazonS3ConfigKey::S3Endpoint, settings.endpoint.as_ref()),
            (AmazonS3ConfigKey::Region, settings.region.as_ref()),
            (AmazonS3ConfigKey::AccessKeyId, settings.access_key_id.as_ref()),
            (AmazonS3ConfigKey::SecretAccessKey, settings.secret_access_key.as_ref().map(|secret| &secret.0)),
        ] {
            if let Some(value) = value {
                builder = builder.with_config(key, value);
            }
        }
        let endpoint = [AmazonS3ConfigKey::S3Endpoint, AmazonS3ConfigKey::Endpoint]
            .iter()
            .find_map(|key| builder.get_config_value(key));
        if endpoint.as_ref().is_some_and(|endpoint| !is_valid_endpoint(endpoint)) {
            return Err(
                "tiering.endpoint or AWS_ENDPOINT_URL must have the form http[s]://HOST[:PORT]".to_owned()
            );
        }
        if let Some(endpoint) =
            endpoint.filter(|_| is_enabled(&builder, AmazonS3ConfigKey::VirtualHostedStyleRequest))
        {
            builder = builder.with_config(AmazonS3ConfigKey::S3Endpoint, virtual_host(&endpoint, bucket));
        }
        check_container_credentials(&builder)?;
        let allows_http = is_enabled(&builder, AmazonS3ConfigKey::Client(ClientConfigKey::AllowHttp));
        let region =
            builder.get_config_value(&AmazonS3ConfigKey::Region).unwrap_or_else(|| "us-east-1".to_owned());
        let built = builder
            .with_bucket_name(bucket)
            .with_region(&region)
            .with_allow_http(allows_http)
            .with_skip_signature(false)
            .with_unsigned_payload(false)
            // Some S3-compatible stores lack DeleteObjects, and the library panics on an unexpected key in its response.
            .with_disable_bulk_delete(true)
            .with_retry(RETRIES)
            .with_http_connector(transport)
            .build();
        let s3 = built.map_err(|e| format!("check the tiering settings and the AWS_ variables: {e}"))?;
        Ok(S3Store { s3, prefix: prefix.to_owned(), region })
    }

    pub(crate) async fn put(&self, name: &str, parts: Vec<Bytes>) -> Result<PutResult, StoreError> {
        let options = self.put_options(&parts).await?;
        let (path, payload) = (self.path(name)?, parts.into_iter().collect());
        object_store::ObjectStore::put_opts(&self.s3, &path, payload, options).await.map_err(|e| {
            let is_unsent = find_cause::<HttpError>(&e).is_some_and(|e| e.kind() == HttpErrorKind::Connect);
            if is_unsent || refusal(&e).is_some() {
                StoreError::Refused(describe(&e))
            } else {
                unavailable(&e)
            }
        })
    }

    /// Uploads an object with the checksum of other bytes, and returns whether the store refuses it for that reason.
    pub(crate) async fn verifies_checksums(&self, name: &str) -> Result<bool, StoreError> {
        let options = self.put_options(&[Bytes::from_static(b"other bytes")]).await?;
        let payload =
            Bytes::from_static(b"Ringlog sent this object with a wrong checksum. It can be deleted.");
        match object_store::ObjectStore::put_opts(&self.s3, &self.path(name)?, payload.into(), options).await
        {
            Ok(_) => Ok(false),
            Err(e) if matches!(refusal(&e), Some((_, "BadDigest" | "InvalidDigest", _))) => Ok(true),
            Err(e) => Err(unavailable(&e)),
        }
    }

    /// Returns the options that send the checksum of `parts`.
    async fn put_options(&self, parts: &[Bytes]) -> Result<PutOptions, StoreError> {
        let credential = self.check_credentials().await.map_err(|e| StoreError::Refused(e.to_string()))?;
        let mut options = PutOptions::default();
        options.extensions.insert(UploadChecksum::new(parts, credential, self.region.clone()));
        Ok(options)
    }

    pub(crate) async fn get(&self, name: &str, range: Range<u64>) -> Result<Bytes, StoreError> {
        self.check_credentials().await?;
        let options = object_store::GetOptions { range: Some(range.clone().into()), ..Default::default() };
        let found = object_store::ObjectStore::get_opts(&self.s3, &self.path(name)?, options).await;
        let found = found.map_err(|e| match refusal(&e) {
            Some((StatusCode::RANGE_NOT_SATISFIABLE, ..)) => StoreError::TooShort,
            Some((_, code, _)) if UNREADABLE_CODES.contains(&code) => {
                StoreError::Unreadable { reason: describe(&e), exists: code == "InvalidObjectState" }
            }
            _ if is_missing_key(&e) => StoreError::NotFound,
            _ => unavailable(&e),
        })?;
        if found.range != range {
            return Err(StoreError::TooShort);
        }
        let bytes = found.bytes().await.map_err(|e| unavailable(&e))?;
        if bytes.len() as u64 != range.end - range.start {
            return Err(StoreError::Unavailable("the response's length contradicts its range".to_owned()));
        }
        Ok(bytes)
    }

    /// Returns the version ID in the response to a read of the object's first byte.
    pub(crate) async fn read_version(&self, name: &str) -> Result<Option<String>, StoreError> {
        self.check_credentials().await?;
        let options = object_store::GetOptions { range: Some((0..1_u64).into()), ..Default::default() };
        let found = object_store::ObjectStore::get_opts(&self.s3, &self.path(name)?, options).await;
        Ok(found.map_err(|e| unavailable(&e))?.meta.version)
    }

    pub(crate) async fn list(
        &self,
        directory: &str,
        after: &str,
        limit: usize,
    ) -> Result<Vec<String>, StoreError> {
        self.check_credentials().await?;
        let start = format!("{}{directory}/", self.prefix);
        let (mut names, mut page_token) = (Vec::new(), None::<String>);
        while names.len() < limit {
            let max_keys = Some(PAGE_KEYS_MAX.min(limit - names.len()));
            let offset =
                (!after.is_empty() && page_token.is_none()).then(|| format!("{}{after}", self.prefix));
            let options = PaginatedListOptions { offset, max_keys, page_token, ..Default::default() };
            let page = self.s3.list_paginated(Some(&start), options).await.map_err(|e| unavailable(&e))?;
            let keys =
                page.result.objects.iter().filter_map(|object| object.location.as_ref().strip_prefix(&start));
            // A store that ignores `start-after` lists from the beginning.
            names.extend(keys.map(|rest| format!("{directory}/{rest}")).filter(|name| name.as_str() > after));
            page_token = page.page_token.filter(|token| !token.is_empty());
            if page_token.is_none() {
                break;
            }
        }
        names.sort_unstable();
        names.truncate(limit);
        Ok(names)
    }

    pub(crate) async fn delete(&self, name: &str) -> Result<(), StoreError> {
        self.check_credentials().await?;
        match self.s3.delete(&self.path(name)?).await {
            Err(e) if !is_missing_key(&e) => Err(unavailable(&e)),
            _ => Ok(()),
        }
    }

    /// Loads the credentials into the library's cache, so that a failed lookup is not blamed on the bucket.
    async fn check_credentials(&self) -> Result<Arc<AwsCredential>, StoreError> {
        self.s3.credentials().get_credential().await.map_err(|e| {
            StoreError::Unavailable(format!(
                "found no AWS credentials ({}): set tiering.access_key_id and tiering.secret_access_key, or give \
                 the broker an IAM role",
                unavailable(&e)
            ))
        })
    }

    fn path(&self, name: &str) -> Result<Path, StoreError> {
        Path::parse(format!("{}{name}", self.prefix)).map_err(|e| StoreError::Unavailable(e.to_string()))
    }
}

/// Parses a flag as the library does.
fn is_enabled(builder: &AmazonS3Builder, key: AmazonS3ConfigKey) -> bool {
    let value = builder.get_config_value(&key).unwrap_or_default().to_ascii_lowercase();
    matches!(value.as_str(), "1" | "true" | "on" | "yes" | "y")
}

/// Returns the bucket's URL for virtual-hosted addressing, in which the library expects the endpoint to name the bucket.
fn virtual_host(endpoint: &str, bucket: &str) -> String {
    let endpoint = endpoint.trim_end_matches('/');
    let uri: Uri = endpoint.parse().unwrap_or_default();
    let host = uri.host().unwrap_or_default();
    if host == bucket || host.starts_with(&format!("{bucket}.")) || uri.path() != "/" {
        endpoint.to_owned()
    } else if host.starts_with('[') || host.parse::<Ipv4Addr>().is_ok() {
        format!("{endpoint}/{bucket}")
    } else {
        endpoint.replacen("://", &format!("://{bucket}."), 1)
    }
}

/// Without a token file, the library ignores the container's credential endpoint and takes the role of the host.
fn check_container_credentials(builder: &AmazonS3Builder) -> Result<(), String> {
    use AmazonS3ConfigKey as Key;
    let has = |key| builder.get_config_value(&key).is_some();
    let has_other_source = has(Key::AccessKeyId)
        || (has(Key::WebIdentityTokenFile) && has(Key::RoleArn))
        || has(Key::ContainerCredentialsRelativeUri);
    if has(Key::ContainerCredentialsFullUri)
        && !has(Key::ContainerAuthorizationTokenFile)
        && !has_other_source
    {
        return Err(
            "AWS_CONTAINER_CREDENTIALS_FULL_URI needs AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE".to_owned()
        );
    }
    Ok(())
}

/// Error messages name the endpoint, so it must not hold a password.
fn is_valid_endpoint(endpoint: &str) -> bool {
    !endpoint.contains(['@', '?', '#'])
        && endpoint.parse::<Uri>().is_ok_and(|uri| matches!(uri.scheme_str(), Some("http" | "https")))
}

fn find_cause<T: Error + 'static>(error: &object_store::Error) -> Option<&T> {
    let mut chain = std::iter::successors(Some(error as &(dyn Error + 'static)), |&error| error.source());
    chain.find_map(|cause| cause.downcast_ref())
}

/// Returns the status, the S3 error code and the description of an error response. Both texts may be empty.
fn refusal(error: &object_store::Error) -> Option<(StatusCode, &str, &str)> {
    let response = find_cause::<RetryError>(error)?;
    let (code, details) = response.body().and_then(|body| body.split_once('\n')).unwrap_or_default();
    Some((response.status()?, code, details))
}

/// A missing bucket, or a load balancer without a back end, also gives 404. Neither says anything about the object.
fn is_missing_key(error: &object_store::Error) -> bool {
    matches!(refusal(error), Some((StatusCode::NOT_FOUND, "NoSuchKey", _)))
}

fn unavailable(error: &object_store::Error) -> StoreError {
    StoreError::Unavailable(describe(error))
}

/// Describes an error without the request's URL, whose path is a secret for some credential endpoints.
fn describe(error: &object_store::Error) -> String {
    match (refusal(error), find_cause::<HttpError>(error).and_then(Error::source)) {
        (Some((status, _, "")), _) => format!("the server responded with {status}"),
        (Some((status, code, details)), _) => {
            format!("the server responded with {status} ({details}){}", remedy(code, details))
        }
        (None, Some(cause)) => cause.to_string(),
        (None, None) => error.to_string(),
    }
}

fn remedy(code: &str, details: &str) -> &'static str {
    match code {
        "NoSuchBucket" => ": create the bucket, or correct tiering.url",
        "InvalidAccessKeyId" | "SignatureDoesNotMatch" => {
            ": check the access key ID and the secret access key"
        }
        "InvalidObjectState" => ": restore the object, and remove the lifecycle rule that archived it",
        "AccessDenied" if details.contains("kms:") => {
            ": allow kms:GenerateDataKey and kms:Decrypt on the key"
        }
        "AccessDenied" => ": allow s3:PutObject, s3:GetObject, s3:DeleteObject and s3:ListBucket",
        "AuthorizationHeaderMalformed" => ": set tiering.region to the bucket's region",
        "ExpiredToken" => ": restart the broker with a new AWS_SESSION_TOKEN, or give it an IAM role",
        "RequestTimeTooSkewed" => ": correct this machine's clock",
        _ => "",
    }
}
