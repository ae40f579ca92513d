//! Finds the coordinator of a group or transactional ID.

use std::fmt;
use std::time::Duration;

use wire::{ErrorCode, find_coordinator, init_producer_id};

use crate::connection_config::ConnectionConfig;
use crate::retry::{BACKOFF, Retry, is_passing};
use crate::{Client, ClientError, granted, host_port};

/// The key of a FindCoordinator request.
#[derive(Clone, Debug)]
pub enum CoordinatorKey {
    /// A transactional ID.
    Transaction(String),
    /// The ID of a consumer group or share group.
    Group(String),
}

/// The broker named in a FindCoordinator response.
#[derive(Clone, Debug)]
pub struct CoordinatorNode {
    /// The node ID.
    pub id: i32,
    /// The coordinator's address, as `host:port`.
    pub address: String,
}

impl fmt::Display for CoordinatorKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CoordinatorKey::Transaction(id) => write!(f, "transactional id {id}"),
            CoordinatorKey::Group(id) => write!(f, "group {id}"),
        }
    }
}

impl CoordinatorKey {
    /// Sends one FindCoordinator request, and returns its error code and the coordinator. The coordinator is valid
    /// only if the code is not an error.
    pub fn find(&self, client: &mut Client) -> Result<(ErrorCode, CoordinatorNode), ClientError> {
        let (key, key_type) = match self {
            CoordinatorKey::Transaction(id) => (id.as_str(), find_coordinator::KEY_TRANSACTION),
            CoordinatorKey::Group(id) => (id.as_str(), find_coordinator::KEY_GROUP),
        };
        let request = find_coordinator::Request { key, key_type, coordinator_keys: vec![key] };
        let response: find_coordinator::Response<'_> = client.call(&request)?;
        let (code, id, address) = match response.coordinators.first() {
            Some(found) => (found.error_code, found.node_id, host_port(&found.host, found.port)),
            None => (response.error_code, response.node_id, host_port(&response.host, response.port)),
        };
        Ok((code, CoordinatorNode { id, address }))
    }

    /// Finds the coordinator and connects to it (blocking).
    pub fn connect(&self, brokers: &[String], access: &ConnectionConfig) -> Result<Client, ClientError> {
        let mut client = Client::connect_any(brokers, access)?;
        let (code, node) = self.find(&mut client)?;
        self.check("find the coordinator of", code)?;
        if node.address == client.address() { Ok(client) } else { Client::connect(&node.address, access) }
    }

    /// Fails if `code` is an error, with a message that names `action` and this group or transactional ID.
    pub fn check(&self, action: &str, code: ErrorCode) -> Result<(), ClientError> {
        granted(format!("cannot {action} {self}"), code, None)
    }

    /// Calls `attempt` repeatedly, for up to `timeout`, while the coordinator is loading, moving or unreachable.
    pub fn retry<T>(
        &self,
        timeout: Duration,
        mut attempt: impl FnMut() -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let retry = Retry::within(timeout).every(self.lookup_backoff());
        loop {
            match attempt() {
                Err(error) if error.is_retriable_if(is_passing) && retry.wait() => {}
                result => return result,
            }
        }
    }

    /// The delay between two attempts to find the coordinator.
    #[must_use]
    pub fn lookup_backoff(&self) -> Duration {
        match self {
            CoordinatorKey::Transaction(_) => Duration::from_millis(10),
            CoordinatorKey::Group(_) => BACKOFF,
        }
    }
}

/// Gets the producer ID and a new epoch for a transactional ID, which fences the previous producer and aborts its open
/// transaction. `client` must be connected to the coordinator.
pub fn init_transactions(
    client: &mut Client,
    id: &str,
    transaction_timeout_ms: i32,
) -> Result<(ErrorCode, (i64, i16)), ClientError> {
    let request = init_producer_id::Request {
        transactional_id: Some(id),
        transaction_timeout_ms,
        ..init_producer_id::Request::default()
    };
    let response: init_producer_id::Response = client.call(&request)?;
    Ok((response.error_code, (response.producer_id, response.producer_epoch)))
}
