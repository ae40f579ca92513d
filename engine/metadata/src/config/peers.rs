//! The settings for inter-broker connections and the metadata quorum.

use core::net::{IpAddr, Ipv4Addr, SocketAddr};

use auth::tls::ClientAuth;
use base::NodeId;
use base::io::Address;

use super::def::{ConfigError, list_items};
use super::listener::Listener;
use super::roles::{ProcessRoles, ROLES};
use super::security::SecuritySettings;

pub(super) const LISTEN: &str = "interbroker.listen";
pub(super) const SECRET: &str = "interbroker.secret";
pub(super) const VOTERS: &str = "controller.quorum.voters";
pub(super) const BOOTSTRAP: &str = "controller.quorum.bootstrap.servers";

/// The maximum number of entries in the voter list and in the bootstrap server list.
const VOTERS_MAX: usize = 16;

/// The offset of a broker-only node's default inter-broker port from the port that Kafka would replicate on. Such a
/// node has no controller listener to use instead. A fixed offset keeps the port stable across restarts, and distinct
/// for the brokers on one host.
const BROKER_PORT_OFFSET: u16 = 100;

/// The addresses that a broker uses to communicate with other brokers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerSettings {
    /// The address that the inter-broker port binds: `interbroker.listen`, or else the controller listener, or else
    /// the default port of a broker-only node.
    pub listen: Listener,
    /// The address at which other nodes reach `listen`, if the settings give one.
    pub advertised: Option<Address>,
    /// `controller.quorum.voters`: the node ID and inter-broker address of each initial voter.
    pub voters: Vec<(NodeId, Address)>,
    /// `controller.quorum.bootstrap.servers`: the inter-broker addresses of some brokers in the cluster.
    pub bootstrap: Vec<Address>,
    /// Whether this broker is an initial voter because there is no voter list and the bootstrap servers include its
    /// own controller listener, as in a dynamic KRaft quorum (KIP-853). All bootstrap servers are then initial
    /// voters, and `bootstrap` holds only the other brokers.
    pub is_bootstrap_voter: bool,
}

/// The settings from which [`PeerSettings`] are derived.
pub(super) struct PeerSources<'a> {
    pub(super) node_id: NodeId,
    pub(super) host_name: &'a str,
    pub(super) listen: &'a str,
    pub(super) voters: &'a str,
    pub(super) bootstrap: &'a str,
    pub(super) has_secret: bool,
    pub(super) is_read_only: bool,
    pub(super) controller: Option<Listener>,
    pub(super) advertised_controller: Option<Listener>,
    pub(super) roles: ProcessRoles,
    /// The name of the client listener that Kafka would replicate on.
    pub(super) inter_broker_name: Option<&'a str>,
    pub(super) listeners: &'a [Listener],
    /// The advertised client listeners.
    pub(super) advertised: &'a [Listener],
    pub(super) security: &'a SecuritySettings,
}

impl PeerSources<'_> {
    /// Whether a bootstrap server is this broker's controller listener. Host names are compared, not resolved.
    fn is_own_controller(&self, server: &str) -> bool {
        let Ok(server) = Listener::parse(server) else { return false };
        let is_local = |at: &Listener| {
            at.is_wildcard() || ["", "localhost", "127.0.0.1", "::1"].contains(&at.host.as_str())
        };
        let has_host = |at: &Listener| at.host.eq_ignore_ascii_case(&server.host);
        let mut own =
            self.controller.iter().chain(&self.advertised_controller).filter(|own| own.port == server.port);
        let is_this_machine = is_local(&server)
            || server.host.eq_ignore_ascii_case(self.host_name)
            || self.advertised.iter().any(has_host);
        own.any(|own| has_host(own) || is_local(own) && is_this_machine)
    }

    /// Returns the name and value of the quorum setting (voters or bootstrap servers) that lists a node other than
    /// this one, if any.
    fn naming_others(&self) -> Option<(&'static str, &str)> {
        let is_own =
            |voter: &str| voter.split_once('@').is_some_and(|(id, _)| id.parse() == Ok(self.node_id.0));
        if !list_items(self.voters).all(is_own) {
            return Some((VOTERS, self.voters));
        }
        let is_own = |server: &str| {
            self.is_own_controller(server)
                || self.voters.split_once('@').is_some_and(|(_, own)| own == server)
        };
        (!list_items(self.bootstrap).all(is_own)).then_some((BOOTSTRAP, self.bootstrap))
    }

    /// The name and value of a setting that makes this node part of a cluster.
    fn requiring_cluster(&self) -> Option<(&'static str, &str)> {
        if !self.roles.is_broker() {
            return Some((ROLES, "controller"));
        }
        // The settings of a sole voter do not list the cluster's broker-only nodes. If `interbroker.secret` is set,
        // assume that such nodes will connect.
        let is_voter = self.controller.is_some() && !(self.voters.is_empty() && self.bootstrap.is_empty());
        self.naming_others().or((is_voter && self.has_secret).then_some((VOTERS, self.voters)))
    }

    /// Returns the bound and the advertised address of the listener that Kafka would replicate on, or `None` unless
    /// this is a broker-only node.
    fn replication_listener(&self) -> Option<(&Listener, &Listener)> {
        let is_named =
            |at: &Listener| self.inter_broker_name.is_some_and(|name| at.name.eq_ignore_ascii_case(name));
        let index = self.listeners.iter().position(is_named).unwrap_or(0);
        self.listeners.get(index).zip(self.advertised.get(index)).filter(|_| !self.roles.is_controller())
    }

    fn default_broker_port(&self) -> Option<Listener> {
        let (bound, _) = self.replication_listener()?;
        let port = if bound.port == 0 { 0 } else { bound.port.checked_add(BROKER_PORT_OFFSET)? };
        let is_free = port == 0 || self.listeners.iter().all(|other| other.port != port);
        is_free.then(|| Listener { port, ..bound.clone() })
    }

    /// Returns the inter-broker address to advertise for a broker-only node that listens on all interfaces. The node
    /// needs an address because, unlike in Kafka, the controllers connect to it.
    fn broker_address(&self, listen: &Listener, has_remote_quorum: bool) -> Option<Address> {
        let (_, advertised) =
            self.replication_listener().filter(|_| listen.host.is_empty() || listen.is_wildcard())?;
        let is_usable = !(has_remote_quorum && (advertised.host.is_empty() || advertised.is_loopback()));
        let host = if is_usable { advertised.host.as_str() } else { self.host_name };
        (!host.is_empty() && listen.port > 0).then(|| Address { host: host.to_owned(), port: listen.port })
    }

    /// Checks that brokers must authenticate each other, unless the inter-broker port is on loopback and clients are
    /// unrestricted. A broker that joins the cluster bypasses all client authentication and ACLs, so this port needs
    /// at least as much protection as the client listeners.
    fn check_authentication(&self, listen: &Listener) -> Result<(), ConfigError> {
        let restricts_clients = self.security.authorizes
            || self.security.listeners.iter().any(|listener| {
                listener.protocol.has_logins()
                    || listener.tls.as_ref().is_some_and(|tls| tls.client_auth == ClientAuth::Required)
            });
        if self.has_secret
            || self.security.interbroker.is_some()
            || listen.is_loopback() && !restricts_clients
        {
            return Ok(());
        }
        let when =
            if listen.is_loopback() { "when logins or ACLs are configured" } else { "beyond loopback" };
        let reason = format!(
            "brokers must authenticate each other {when}: set {SECRET} to the same long random text on all of them, or give them \
             certificates (`ringlog cluster certs`)"
        );
        Err(match self.naming_others().filter(|_| self.listen.is_empty()) {
            Some((name, value)) => {
                let reason =
                    format!("it names other nodes, and {reason}. To run standalone, remove the setting");
                ConfigError::new(name, value, reason)
            }
            None if self.listen.is_empty() => ConfigError::new(ROLES, "controller", reason),
            None => ConfigError::new(LISTEN, self.listen, reason),
        })
    }
}

/// Parses the address of a Ringlog-specific port: `ADDRESS:PORT`, or `PORT` or `localhost:PORT` for loopback.
#[must_use]
pub fn address(value: &str) -> Option<SocketAddr> {
    let port = value.strip_prefix("localhost:").unwrap_or(value);
    let own = || port.parse().ok().map(|port| SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), port));
    value.parse().ok().or_else(own)
}

fn parse_address(text: &str) -> Option<Address> {
    let at = Listener::parse(text).ok()?;
    let is_one = !at.host.is_empty() && at.port > 0 && !at.is_wildcard();
    is_one.then_some(Address { host: at.host, port: at.port })
}

fn parse_listen(value: &str) -> Result<Listener, ConfigError> {
    let complete = address(value).map_or_else(|| value.to_owned(), |at| at.to_string());
    Listener::parse(&format!("INTERBROKER://{complete}")).map_err(|_| {
        ConfigError::new(LISTEN, value, "write HOST:PORT, :PORT for all interfaces, or PORT for loopback")
    })
}

/// Parses the inter-broker settings. Returns `None` for a standalone broker. A setting that names other nodes is
/// never ignored, because each node would then become a separate cluster.
pub(super) fn parse(sources: &PeerSources<'_>) -> Result<Option<PeerSettings>, ConfigError> {
    if sources.is_read_only && !sources.roles.is_broker() {
        return Err(ConfigError::new(
            "server.read_only",
            "true",
            "a dedicated controller has no records to serve",
        ));
    }
    let uses_controller = sources.listen.is_empty();
    let listen = if uses_controller {
        // A read-only broker may run standalone even if its settings name other nodes, because it cannot diverge from
        // its cluster.
        let Some((name, value)) = sources.requiring_cluster().filter(|_| !sources.is_read_only) else {
            return Ok(None);
        };
        sources.controller.clone().or_else(|| sources.default_broker_port()).ok_or_else(|| {
            let reason = format!(
                "it requires a port for other nodes: set {LISTEN}=HOST:PORT, or add a listener that is named in \
                 controller.listener.names. To run standalone, remove the setting"
            );
            ConfigError::new(name, value, reason)
        })?
    } else {
        parse_listen(sources.listen)?
    };
    sources.check_authentication(&listen)?;
    let voters = parse_voters(sources.voters)?;
    let (own, bootstrap): (Vec<Address>, Vec<Address>) = parse_bootstrap(sources.bootstrap)?
        .into_iter()
        .partition(|server| sources.is_own_controller(&server.to_string()));
    let is_bootstrap_voter = voters.is_empty() && !own.is_empty();
    let advertised = sources.advertised_controller.as_ref().and_then(|at| parse_address(&at.address()));
    let advertised = own.into_iter().next().or(advertised).filter(|_| uses_controller);
    let mut quorum = voters.iter().map(|(_, address)| address).chain(&bootstrap);
    let has_remote_quorum =
        quorum.any(|at| Listener::parse(&at.to_string()).is_ok_and(|at| !at.is_loopback()));
    let advertised = advertised.or_else(|| sources.broker_address(&listen, has_remote_quorum));
    Ok(Some(PeerSettings { listen, advertised, voters, bootstrap, is_bootstrap_voter }))
}

fn parse_voters(voters: &str) -> Result<Vec<(NodeId, Address)>, ConfigError> {
    let refuse = |reason: String| ConfigError::new(VOTERS, voters, reason);
    let mut parsed: Vec<(NodeId, Address)> = Vec::new();
    for item in list_items(voters) {
        let (id, at) = item
            .split_once('@')
            .and_then(|(id, at)| Some((id.parse::<u32>().ok()?, at)))
            .and_then(|(id, at)| Some((i32::try_from(id).ok()?, parse_address(at)?)))
            .ok_or_else(|| refuse(format!("{item:?} is not ID@HOST:PORT")))?;
        if parsed.iter().any(|(other, _)| other.0 == id) {
            return Err(refuse(format!("broker {id} is listed twice")));
        }
        parsed.push((NodeId(id), at));
    }
    if parsed.len() > VOTERS_MAX {
        return Err(refuse(format!("it must name at most {VOTERS_MAX} brokers")));
    }
    Ok(parsed)
}

fn parse_bootstrap(servers: &str) -> Result<Vec<Address>, ConfigError> {
    let refuse = |reason: String| ConfigError::new(BOOTSTRAP, servers, reason);
    let one = |item| parse_address(item).ok_or_else(|| refuse(format!("{item:?} is not HOST:PORT")));
    let bootstrap: Vec<Address> = list_items(servers).map(one).collect::<Result<_, _>>()?;
    if bootstrap.len() > VOTERS_MAX {
        return Err(refuse(format!("it must name at most {VOTERS_MAX} brokers")));
    }
    Ok(bootstrap)
}
