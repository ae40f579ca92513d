//! The context passed to a request handler, the per-connection state, and the errors that close a connection.

use std::borrow::Cow;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;

use base::io::Runtime;
use metadata::security::{ClientIdentity, Login};
use wire::{DecodeError, Message, Reader, RequestHeader, ResponseHeader};

use super::permit::Permit;
use super::throttle::Throttle;
use crate::node::client::connection::outbox::Outbox;
use crate::node::client::connection::piece::RecordBytes;
use crate::node::client::connection::reply::Reply;
use crate::node::client::fetch::handler::affinity::ConnectionAffinity;
use crate::node::client::fetch::planner::retained::RetainedFetch;
use crate::node::client::request_items::ItemCharge;
use crate::node::client::requests::share_groups::share_connection::ShareConnectionGuard;
use crate::node::context::limits::{ITEMS_PER_REQUEST_MAX, ITEMS_PER_YIELD};
use crate::node::context::measure::counters::CloseReason;
use crate::node::context::view::ListenerView;
use crate::node::core::Core;
use crate::telemetry::ClientSoftware;

/// Periodically yields to other tasks while a handler iterates over the items of a large request.
pub(crate) struct RequestPacer<'a, R: Runtime> {
    core: &'a Core<R>,
    items: u32,
    work: R::Work,
}

impl<'a, R: Runtime> RequestPacer<'a, R> {
    /// Creates a pacer. Call this before processing the first item.
    pub(crate) fn begin(core: &'a Core<R>) -> Self {
        RequestPacer { core, items: 0, work: core.begin_work() }
    }

    /// Counts one item, and offers to yield after every [`ITEMS_PER_YIELD`] items.
    pub(crate) async fn step(&mut self) {
        self.items += 1;
        if self.items.is_multiple_of(ITEMS_PER_YIELD) {
            self.core.end_work(std::mem::replace(&mut self.work, self.core.begin_work())).await;
        }
    }
}

/// The state that request handlers keep for one connection.
pub struct ConnectionState<R: Runtime> {
    pub(crate) peer: SocketAddr,
    /// The index of the listener, which determines the addresses advertised to the client.
    pub(crate) listener: usize,
    /// Decides whether a consumer's connection should migrate to another core.
    pub(crate) affinity: ConnectionAffinity,
    /// The client's principal and address.
    pub(crate) caller: Rc<ClientIdentity>,
    /// The SASL state, or `None` on a listener without SASL.
    pub(crate) login: Option<Box<Login>>,
    /// The client library. It is recorded only while a client metrics subscription exists.
    pub(crate) software: Option<Arc<ClientSoftware>>,
    /// The client's quotas and throttle deadline.
    pub(crate) throttle: Throttle,
    /// The recent `acks=all` bytes, which tell light producers from heavy ones.
    pub(crate) produced: cluster::flow::RecentBytes,
    /// The state that successive fetches reuse.
    pub(crate) fetch: Option<Rc<RetainedFetch<R>>>,
    /// The share sessions that end with this connection.
    pub(crate) share: ShareConnectionGuard,
}

/// A request being handled, with its connection state and outbox. Used by every API except Produce.
pub(crate) struct ApiCall<'a, R: Runtime> {
    pub(crate) core: &'a Rc<Core<R>>,
    pub(crate) session: &'a mut ConnectionState<R>,
    pub(crate) header: RequestHeader<'a>,
    pub(crate) body: Reader<'a>,
    pub(crate) out: &'a Rc<Outbox<RecordBytes<R>>>,
    /// Accounts for the handler's working memory, unless the request is exempt.
    pub(crate) charge: Option<ItemCharge>,
}

impl<'a, R: Runtime> ApiCall<'a, R> {
    /// Returns the API version of the request and its response.
    pub(crate) fn version(&self) -> i16 {
        self.header.api_version
    }

    /// Returns the cluster as presented on the client's listener.
    pub(crate) fn view(&self) -> ListenerView<'a> {
        self.core.node.view(self.session.listener)
    }

    /// Returns the client's address in the format that Kafka uses for group members.
    pub(crate) fn client_host(&self) -> String {
        format!("/{}", self.session.peer.ip())
    }

    /// Returns the handle for authorizing this client's operations.
    pub(crate) fn permit(&self) -> Permit {
        Permit::of(self.core, &self.session.caller)
    }

    /// Records in the audit log that the client changed the named resources. Does nothing if `names` is empty.
    pub(crate) fn audit_change(&self, action: &str, names: impl IntoIterator<Item = impl ToString>) {
        let names: Vec<String> = names.into_iter().map(|name| name.to_string()).collect();
        self.core.audit.changed(self.core.now(), &self.session.caller, action, &names);
    }

    /// Decodes the request body and charges its items. Call this before the first `await`.
    pub(crate) fn decode<M: Message<'a>>(&mut self) -> Result<M, RequestError> {
        let request = M::decode(self.header.api_version, &mut self.body)?;
        if let Some(charge) = &mut self.charge {
            charge.set(self.body.request_items());
        }
        Ok(request)
    }

    /// Queues the response, setting `throttle_time_ms` if the client is over its quota.
    pub(crate) fn respond<'b, M: Message<'b> + Clone>(&self, body: &M) {
        let mut body = Cow::Borrowed(body);
        if let throttle_time_ms @ 1.. = self.session.throttle.throttle_time_ms(self.core) {
            body.to_mut().throttle(throttle_time_ms);
        }
        self.respond_with_version(self.header.api_version, &*body);
    }

    /// Queues a response encoded in `version`, which may differ from the request's version.
    pub(crate) fn respond_with_version<'b, M: Message<'b>>(&self, version: i16, body: &M) {
        let mut writer = self.out.buffers().writer();
        let header = ResponseHeader { correlation_id: self.header.correlation_id };
        header.frame(version, body, &mut writer);
        self.out.reply(Reply::new(writer));
    }
}

/// A request failure that closes the connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum RequestError {
    /// The request cannot be decoded, or its API key or version is unsupported.
    #[error(transparent)]
    Malformed(#[from] DecodeError),
    /// The request has a replica ID. That is not allowed, because replication does not use the client listeners.
    #[error("replica requests are not accepted on a client listener")]
    FromReplica,
    /// The request exceeds the limit on topics, partitions or other items.
    #[error("{got} items in one request, at most {max} are allowed")]
    TooManyItems {
        /// The number of items in the request.
        got: usize,
        /// The limit.
        max: usize,
    },
    /// A Produce with acks=0 failed. Closing the connection is the only way to signal this.
    #[error("a Produce request with acks=0 failed")]
    AcksZeroFailed,
    /// The request requires authentication, which is incomplete or has expired.
    #[error("request from an unauthenticated client")]
    Unauthenticated,
    /// A request before authentication exceeds the listener's limit.
    #[error("a request before authentication exceeds sasl.server.max.receive.size ({0} bytes)")]
    LoginTooLarge(usize),
    /// SASL authentication failed. The error response, if the protocol has one, is already queued.
    #[error("authentication failed")]
    AuthenticationFailed,
}

impl RequestError {
    /// Rejects a request that has more than `max` items.
    pub(crate) fn check_count(max: usize, got: usize) -> Result<(), RequestError> {
        if got > max { Err(RequestError::TooManyItems { got, max }) } else { Ok(()) }
    }

    /// Rejects a request with more than [`ITEMS_PER_REQUEST_MAX`] partitions or settings in total. `counts` has one
    /// element per topic or resource. An empty topic or resource counts as one, because it also gets a result.
    pub(crate) fn check_item_counts(counts: impl Iterator<Item = usize>) -> Result<(), RequestError> {
        RequestError::check_count(ITEMS_PER_REQUEST_MAX, counts.map(|count| count.max(1)).sum())
    }

    pub(crate) fn close_reason(self) -> CloseReason {
        match self {
            RequestError::Malformed(DecodeError::ApiKey(_) | DecodeError::Version { .. }) => {
                CloseReason::Unsupported
            }
            RequestError::Malformed(_)
            | RequestError::FromReplica
            | RequestError::TooManyItems { .. }
            | RequestError::LoginTooLarge(_) => CloseReason::BadRequest,
            RequestError::AcksZeroFailed => CloseReason::SilentError,
            RequestError::Unauthenticated | RequestError::AuthenticationFailed => CloseReason::Login,
        }
    }
}
