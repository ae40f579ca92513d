//! Sends requests that only the controller can handle.
//!
//! Ringlog and KRaft brokers forward these requests. Other brokers of a ZooKeeper cluster reject them with
//! NOT_CONTROLLER, so the client must find the controller itself.

use std::borrow::Cow;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use wire::ErrorCode;

use crate::metadata::{BrokerInfo, ClusterMetadata, request_metadata};
use crate::retry::BACKOFF;
use crate::{Client, ClientError, granted};

/// How long to look for the controller. It exceeds ZooKeeper's session timeout of 18 s, after which a dead controller
/// is replaced.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(30);

/// How long one request may wait for the controller mutation quota in total.
const QUOTA_TIMEOUT: Duration = Duration::from_mins(10);

/// A longer wait for the quota is announced, so that the command does not seem to hang.
const SILENT_WAIT_MAX: Duration = Duration::from_secs(1);

/// Calls `send` until the controller has handled its request. After NOT_CONTROLLER, `client` is replaced by a
/// connection to the controller. After [`ClientError::MutationQuota`], the next call waits for the throttle time.
///
/// `stop` ends a wait with [`ClientError::Interrupted`]. Pass `None` for a cleanup, or if signals end the process.
pub fn request<T>(
    client: &mut Client,
    stop: Option<&AtomicBool>,
    mut send: impl FnMut(&mut Client) -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    let quota_deadline = Instant::now() + QUOTA_TIMEOUT;
    let mut election_deadline = None;
    let mut is_announced = false;

    loop {
        let error = match send(client) {
            Err(error) if is_deferred(&error) => error,
            result => return result,
        };

        if let ClientError::MutationQuota { what, throttle } = &error {
            if Instant::now() + *throttle > quota_deadline {
                return Err(error);
            }
            if *throttle > SILENT_WAIT_MAX && !std::mem::replace(&mut is_announced, true) {
                eprintln!(
                    "note    {what} yet; waiting {throttle:.0?} for the controller_mutation_rate quota"
                );
            }
            election_deadline = None;
            sleep((*throttle).max(BACKOFF), stop)?;
            continue;
        }

        // The first rejection usually means only that the bootstrap broker is not the controller.
        match election_deadline {
            None => election_deadline = Some(Instant::now() + ELECTION_TIMEOUT),
            Some(deadline) if Instant::now() > deadline => return Err(error),
            Some(_) => sleep(BACKOFF, stop)?,
        }
        connect_to_controller(client)?;
    }
}

/// Like [`request`], for an optional query. Fails with [`ClientError::Interrupted`] instead of waiting for an election.
pub fn request_without_waiting<T>(
    client: &mut Client,
    send: impl FnMut(&mut Client) -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    request(client, Some(&AtomicBool::new(true)), send)
}

/// Like [`granted`], for a response that may report an exhausted mutation quota.
pub fn granted_within_quota(
    what: String,
    code: ErrorCode,
    detail: Option<Cow<'_, str>>,
    throttle_time_ms: i32,
) -> Result<(), ClientError> {
    if code == ErrorCode::ThrottlingQuotaExceeded {
        let throttle = Duration::from_millis(throttle_time_ms.try_into().unwrap_or(0));
        return Err(ClientError::MutationQuota { what, throttle });
    }
    granted(what, code, detail)
}

/// Whether the request had no effect, and [`request`] sends it again.
pub(crate) fn is_deferred(error: &ClientError) -> bool {
    matches!(
        error,
        ClientError::MutationQuota { .. } | ClientError::Refused { code: ErrorCode::NotController, .. }
    )
}

/// Replaces `client` with a connection to the controller that Metadata names, if there is one and it is reachable.
fn connect_to_controller(client: &mut Client) -> Result<(), ClientError> {
    let metadata = ClusterMetadata::from(request_metadata(client, Some(&[]))?);
    let Some(address) = metadata.brokers.get(&metadata.controller).map(BrokerInfo::address) else {
        return Ok(());
    };

    match Client::connect(&address, client.access()) {
        Ok(controller) => *client = controller,
        // Metadata names a dead controller until its successor is elected.
        Err(error) if error.is_connection() => {}
        Err(error) => return Err(error),
    }
    Ok(())
}

fn sleep(time: Duration, stop: Option<&AtomicBool>) -> Result<(), ClientError> {
    let end = Instant::now() + time;
    while let Some(left) = end.checked_duration_since(Instant::now()) {
        if stop.is_some_and(|stop| stop.load(Ordering::Relaxed)) {
            return Err(ClientError::Interrupted);
        }
        std::thread::sleep(left.min(BACKOFF));
    }
    Ok(())
}
