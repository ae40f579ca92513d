//! One request, and where its answer goes.

use std::borrow::Cow;
use std::net::SocketAddr;
use std::rc::Rc;

use wire::{DecodeError, Message, Reader, RequestHeader, ResponseHeader};

use super::fetch_plan::FetchScratch;
use super::home::Home;
use super::permit::Permit;
use super::throttle::Throttle;
use crate::io::Runtime;
use crate::node::connection::outbox::Outbox;
use crate::node::connection::piece::Piece;
use crate::node::connection::reply::Reply;
use crate::node::core::Core;
use crate::node::limits::{ITEMS_AT_ONCE, ITEMS_PER_REQUEST_MAX};
use crate::node::measure::counters::Reason;
use crate::node::view::View;
use crate::security::{Login, Who};

/// Lets others on between the items of a long request.
pub(crate) struct Pace<'a, R: Runtime> {
    core: &'a Core<R>,
    items: u32,
    work: R::Work,
}

impl<'a, R: Runtime> Pace<'a, R> {
    /// A request's first item comes.
    pub(crate) fn begin(core: &'a Core<R>) -> Self {
        Pace { core, items: 0, work: core.begin_work() }
    }

    /// An item is done.
    pub(crate) async fn step(&mut self) {
        self.items += 1;
        if self.items.is_multiple_of(ITEMS_AT_ONCE) {
            self.core.fair(std::mem::replace(&mut self.work, self.core.begin_work())).await;
        }
    }
}

/// One connection.
pub struct Session<R: Runtime> {
    pub(super) peer: SocketAddr,
    /// Which listener: what its clients are told as addresses.
    pub(crate) listener: usize,
    /// Which core it belongs to, if it reads.
    pub(crate) home: Home,
    /// Who it is.
    pub(crate) who: Rc<Who>,
    /// Where it is in that; `None` on a listener without logins.
    pub(crate) login: Option<Box<Login>>,
    /// How much it may take, and until when it rests.
    pub(crate) throttle: Throttle,
    /// Memory that its fetches use again and again.
    pub(crate) fetch: FetchScratch<R>,
}

/// One request that is neither Produce nor Fetch, and where its answer goes.
pub(crate) struct Call<'a, R: Runtime> {
    pub(crate) core: &'a Rc<Core<R>>,
    pub(crate) session: &'a mut Session<R>,
    pub(crate) header: RequestHeader<'a>,
    pub(crate) body: Reader<'a>,
    pub(crate) out: &'a Rc<Outbox<Piece<R>>>,
}

impl<'a, R: Runtime> Call<'a, R> {
    /// The version of the request, and of the answer.
    pub(crate) fn version(&self) -> i16 {
        self.header.api_version
    }

    /// How the cluster looks to the client.
    pub(crate) fn view(&self) -> View<'a> {
        self.core.node.view(self.session.listener)
    }

    /// Where the client is, as Kafka shows it in groups.
    pub(crate) fn client_host(&self) -> String {
        format!("/{}", self.session.peer.ip())
    }

    /// What the client may do.
    pub(crate) fn permit(&self) -> Permit {
        Permit::of(self.core, &self.session.who)
    }

    /// Tells the audit log that the client has changed what has these names, if there are any.
    pub(crate) fn did(&self, action: &str, names: impl IntoIterator<Item = impl ToString>) {
        let names: Vec<String> = names.into_iter().map(|name| name.to_string()).collect();
        self.core.audit.changed(self.core.now(), &self.session.who, action, &names);
    }

    /// Reads the body.
    pub(crate) fn decode<M: Message<'a>>(&mut self) -> Result<M, Refused> {
        Ok(M::decode(self.header.api_version, &mut self.body)?)
    }

    /// Answers, and says how long the client has to rest.
    pub(crate) fn answer<'b, M: Message<'b> + Clone>(&self, body: &M) {
        let mut body = Cow::Borrowed(body);
        if let rest_ms @ 1.. = self.session.throttle.rest_ms(self.core) {
            body.to_mut().throttle(rest_ms);
        }
        self.answer_at(self.header.api_version, &*body);
    }

    /// Answers in another version than asked.
    pub(crate) fn answer_at<'b, M: Message<'b>>(&self, version: i16, body: &M) {
        let mut writer = self.out.buffers().writer();
        let header = ResponseHeader { correlation_id: self.header.correlation_id };
        header.frame(version, body, &mut writer);
        self.out.reply(Reply::new(writer));
    }
}

/// A request that closes its connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum Refused {
    /// It does not parse, or is not served.
    #[error(transparent)]
    Malformed(#[from] DecodeError),
    /// A consumer's port was asked for a replica's data.
    #[error("a request of a replica on a client's port")]
    Replica,
    /// More items than a request may have.
    #[error("{got} items in one request, at most {max} are allowed")]
    TooMany {
        /// How many.
        got: usize,
        /// The limit.
        max: usize,
    },
    /// A Produce with acks=0 failed.
    #[error("acks=0 and an error")]
    Silent,
    /// A client that has not logged in asks for something else.
    #[error("a request of a client that has not logged in")]
    Stranger,
    /// A request before authentication exceeds the listener's limit.
    #[error("a request before authentication exceeds sasl.server.max.receive.size ({0} bytes)")]
    LoginTooLarge(usize),
    /// A login failed, and the client was told why.
    #[error("the login failed")]
    Login,
}

impl Refused {
    /// Refuses a request of more items than that.
    pub(crate) fn above(max: usize, got: usize) -> Result<(), Refused> {
        if got > max { Err(Refused::TooMany { got, max }) } else { Ok(()) }
    }

    /// Refuses a request whose topics or resources name more than [`ITEMS_PER_REQUEST_MAX`] partitions or
    /// settings, given how many each names. One that names none counts as one, for it is answered too.
    pub(crate) fn above_items(named: impl Iterator<Item = usize>) -> Result<(), Refused> {
        Refused::above(ITEMS_PER_REQUEST_MAX, named.map(|count| count.max(1)).sum())
    }

    pub(super) fn reason(self) -> Reason {
        match self {
            Refused::Malformed(DecodeError::ApiKey(_) | DecodeError::Version { .. }) => Reason::Unsupported,
            Refused::Malformed(_)
            | Refused::Replica
            | Refused::TooMany { .. }
            | Refused::LoginTooLarge(_) => Reason::BadRequest,
            Refused::Silent => Reason::SilentError,
            Refused::Stranger | Refused::Login => Reason::Login,
        }
    }
}
