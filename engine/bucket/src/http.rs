//! Wraps the HTTP transport of `object_store`, for S3 and for credential lookups.
//!
//! The wrapper sends `Content-MD5`, retries on new connections, follows a 307, and keeps secrets out of errors.

use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use base::LogRateLimiter;
use futures_util::future::{Either, select};
use hyper::header::HOST;
use hyper::{Method, Response, StatusCode};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::checksum::UploadChecksum;
use crate::connections::{ConnectionConfig, causes_of, failure, server_of};
use crate::response;

/// A GET that receives nothing for this long is sent a second time, as Amazon S3's performance guide advises.
const HEDGE_AFTER: Duration = Duration::from_secs(2);

/// Counts and logs the GET requests that a second request has overtaken.
#[derive(Debug)]
pub(crate) struct StalledReads {
    count: AtomicU64,
    created: Instant,
    log_limiter: Mutex<LogRateLimiter>,
}

impl StalledReads {
    pub(crate) fn new() -> Arc<StalledReads> {
        Arc::new(StalledReads {
            count: AtomicU64::new(0),
            created: Instant::now(),
            log_limiter: Mutex::default(),
        })
    }

    pub(crate) fn take(&self) -> u64 {
        self.count.swap(0, Ordering::Relaxed)
    }

    fn report(&self, server: &str) {
        self.count.fetch_add(1, Ordering::Relaxed);
        let limiter = self.log_limiter.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(suppressed) = limiter.admit(base::Instant(0).after(self.created.elapsed())) {
            tracing::warn!(
                server,
                suppressed,
                "a read from the bucket stalled, and succeeded on a new connection"
            );
        }
    }
}

/// Performs one attempt of a request. The library retries it, depending on the kind of error.
#[derive(Clone, Debug)]
pub(crate) struct Transport {
    config: Arc<ConnectionConfig>,
    /// Each request takes a client for itself, because `reqwest` cannot close one connection of a shared pool.
    idle: Arc<Mutex<Vec<reqwest::Client>>>,
    stalled_reads: Arc<StalledReads>,
    allows_http: bool,
}

impl Transport {
    pub(crate) fn new(config: Arc<ConnectionConfig>, stalled_reads: Arc<StalledReads>) -> Transport {
        Transport { config, idle: Arc::default(), stalled_reads, allows_http: false }
    }

    async fn send_pooled(
        &self,
        request: &HttpRequest,
        progress: &Notify,
    ) -> Result<Response<Vec<u8>>, HttpError> {
        let idle = || self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        let client = idle().pop().map_or_else(|| self.config.client(), Ok)?;
        let response = self.config.exchange(&client, request, progress).await?;
        // After a server error, a retry on this connection would reach the same faulty server.
        if !response.status().is_server_error() {
            idle().push(client);
        }
        Ok(response)
    }

    async fn exchange(&self, request: &HttpRequest) -> Result<Response<Vec<u8>>, HttpError> {
        if request.method() == Method::GET {
            return self.hedged_get(request).await;
        }
        let result = self.send_pooled(request, &Notify::new()).await;
        if request.extensions().get::<UploadChecksum>().is_some() {
            check_upload_ended(result)
        } else {
            result
        }
    }

    /// Sends a second request if the first stalls. The first continues, so a store that is merely slow loses nothing.
    async fn hedged_get(&self, request: &HttpRequest) -> Result<Response<Vec<u8>>, HttpError> {
        let progress = Notify::new();
        let first = pin!(self.send_pooled(request, &progress));
        let second = pin!(async {
            while timeout(HEDGE_AFTER, progress.notified()).await.is_ok() {}
            self.config.exchange(&self.config.client()?, request, &progress).await
        });
        let first = match select(first, second).await {
            Either::Left((result, _)) => return result,
            Either::Right((Ok(response), _)) if response.status().is_success() => {
                self.stalled_reads.report(&server_of(request.uri()));
                return Ok(response);
            }
            Either::Right((_, first)) => first,
        };
        first.await
    }
}

impl HttpConnector for Transport {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let allows_http = options.get_config_value(&ClientConfigKey::AllowHttp).is_some_and(|v| v == "true");
        Ok(HttpClient::new(Transport { allows_http, ..self.clone() }))
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if !self.allows_http && request.uri().scheme_str() != Some("https") {
            let text = "the endpoint must use https: check its URL and AWS_ALLOW_HTTP";
            return Err(failure(HttpErrorKind::InvalidRequest, text.to_owned()));
        }
        UploadChecksum::add_header(&mut request)?;
        let mut response = self.exchange(&request).await?;
        if let Some(target) = response::temporary_redirect(&request, &response)
            && let Ok(host) = server_of(request.uri()).parse()
        {
            // The signature covers the original host.
            request.headers_mut().insert(HOST, host);
            *request.uri_mut() = target;
            response = self.exchange(&request).await?;
        }
        response::check(&request, response)
    }
}

/// Keeps the library from retrying an upload that may still take effect. The engine decides whether that is safe.
fn check_upload_ended(result: Result<Response<Vec<u8>>, HttpError>) -> Result<Response<Vec<u8>>, HttpError> {
    let text = match &result {
        Ok(response)
            if matches!(response.status(), StatusCode::BAD_GATEWAY | StatusCode::GATEWAY_TIMEOUT) =>
        {
            format!("the server responded with {}", response.status())
        }
        Err(error) if error.kind() != HttpErrorKind::Connect => causes_of(error),
        _ => return result,
    };
    Err(failure(HttpErrorKind::Unknown, text))
}
