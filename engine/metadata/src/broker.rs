//! A broker's registration in the cluster metadata.

use uuid::Uuid;

/// An advertised listener of a broker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Endpoint {
    /// The listener's name.
    pub name: String,
    /// The advertised host name or IP address.
    pub host: String,
    /// The advertised port.
    pub port: u16,
}

/// A registered broker in the cluster metadata.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Broker {
    /// The broker's rack.
    pub rack: Option<String>,
    /// The advertised endpoint of each listener.
    pub endpoints: Vec<Endpoint>,
}

impl Broker {
    /// Whether the node runs with `process.roles=controller`. It has no client listeners and must not get replicas.
    #[must_use]
    pub fn is_dedicated_controller(&self) -> bool {
        self.endpoints.is_empty()
    }
}

/// One incarnation of a broker process (KIP-903). A broker that has always been standalone has no session.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BrokerSession {
    /// The ID of the broker's data directory.
    pub directory: Uuid,
    /// A random ID that changes with every start.
    pub incarnation: Uuid,
    /// The broker's number of cores, at least 1.
    pub cores: u16,
    /// Whether the broker is unreachable or shutting down. A fenced broker leads no partitions, and is not advertised
    /// to clients.
    pub is_fenced: bool,
}
