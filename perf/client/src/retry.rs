//! Which errors are worth a retry, and the backoff between attempts.

use std::time::{Duration, Instant};

use wire::ErrorCode;

use crate::ClientError;

/// Kafka's default `retry.backoff.ms`.
pub const BACKOFF: Duration = Duration::from_millis(100);

/// How long to wait for a coordinator. The first FindCoordinator request has to create the offsets topic.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(30);

/// Whether a request to a coordinator may succeed when it is retried.
#[inline]
pub fn is_passing(code: ErrorCode) -> bool {
    code.is_retriable() || code == ErrorCode::ConcurrentTransactions
}

impl ClientError {
    /// Whether the broker was unreachable, or responded with an error that the protocol calls retriable.
    #[must_use]
    pub fn is_retriable(&self) -> bool {
        self.is_retriable_if(ErrorCode::is_retriable)
    }

    /// Whether the broker was unreachable, or responded with an error code that `is_transient` accepts.
    pub fn is_retriable_if(&self, is_transient: impl FnOnce(ErrorCode) -> bool) -> bool {
        match self {
            ClientError::Refused { code, .. } => is_transient(*code),
            error => error.is_connection(),
        }
    }
}

/// The deadline of a blocking operation and the delay between its attempts.
#[derive(Clone, Copy, Debug)]
pub struct Retry {
    deadline: Instant,
    backoff: Duration,
}

impl Retry {
    /// Allows retries for `timeout` from now, with a delay of [`BACKOFF`].
    #[must_use]
    pub fn within(timeout: Duration) -> Retry {
        Retry { deadline: Instant::now() + timeout, backoff: BACKOFF }
    }

    /// Changes the delay between attempts.
    #[must_use]
    pub fn every(self, backoff: Duration) -> Retry {
        Retry { backoff, ..self }
    }

    /// Whether the deadline has passed.
    #[must_use]
    pub fn is_expired(&self) -> bool {
        Instant::now() > self.deadline
    }

    /// Sleeps until the next attempt. Returns false at once if the deadline has passed.
    #[must_use]
    pub fn wait(&self) -> bool {
        if self.is_expired() {
            return false;
        }
        std::thread::sleep(self.backoff);
        true
    }

    /// Repeats a request while its response has a retriable error code, and returns the last response. A failed
    /// connection is not retried, because the request would use it again.
    pub fn until_ready<T>(
        self,
        mut request: impl FnMut() -> Result<(ErrorCode, T), ClientError>,
    ) -> Result<(ErrorCode, T), ClientError> {
        loop {
            let (code, response) = request()?;
            if !code.is_retriable() || !self.wait() {
                return Ok((code, response));
            }
        }
    }
}

/// Retries `request` while it returns a retriable error, as when the coordinator is loading, moving or not yet
/// available.
pub fn until_ready<T>(
    request: impl FnMut() -> Result<(ErrorCode, T), ClientError>,
) -> Result<(ErrorCode, T), ClientError> {
    Retry::within(COORDINATOR_TIMEOUT).until_ready(request)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::refused;

    #[test]
    fn only_connection_errors_and_retriable_codes_are_retried() {
        let address = "broker:9092".to_owned();
        let source = std::io::ErrorKind::ConnectionRefused.into();
        assert!(ClientError::Connect { address: address.clone(), source }.is_retriable());
        assert!(!ClientError::Access { address, reason: "wrong password".to_owned() }.is_retriable());
        assert!(refused("commit", ErrorCode::NotCoordinator, None).is_retriable());
        let busy = refused("commit", ErrorCode::ConcurrentTransactions, None);
        assert!(busy.is_retriable_if(is_passing) && !busy.is_retriable_if(|_| false));
    }

    #[test]
    fn a_request_is_repeated_until_a_final_code_or_the_deadline() {
        let mut codes = [ErrorCode::CoordinatorLoadInProgress, ErrorCode::GroupIdNotFound].into_iter();
        let retry = Retry::within(Duration::from_secs(60)).every(Duration::ZERO);
        let (code, ()) = retry.until_ready(|| Ok((codes.next().unwrap(), ()))).unwrap();
        assert_eq!(code, ErrorCode::GroupIdNotFound);
        let retry = Retry::within(Duration::ZERO).every(Duration::ZERO);
        let (code, ()) = retry.until_ready(|| Ok((ErrorCode::NotCoordinator, ()))).unwrap();
        assert_eq!(code, ErrorCode::NotCoordinator);
    }
}
