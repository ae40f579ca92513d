//! A broker as the cluster knows it.

use uuid::Uuid;

/// An address of a broker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Endpoint {
    /// The listener's name.
    pub name: String,
    /// Host name or address that clients are told.
    pub host: String,
    /// Its port.
    pub port: u16,
}

/// A broker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Broker {
    /// The rack it stands in.
    pub rack: Option<String>,
    /// One for each listener.
    pub endpoints: Vec<Endpoint>,
}

impl Broker {
    /// Whether the node runs with `process.roles=controller`. It has no client listeners and must not get replicas.
    #[must_use]
    pub fn is_dedicated_controller(&self) -> bool {
        self.endpoints.is_empty()
    }
}

/// One life of a broker's process (KIP-903). A broker that has always been alone has none.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BrokerSession {
    /// The data directory that it lives on.
    pub directory: Uuid,
    /// Random, new for each life.
    pub incarnation: Uuid,
    /// How many cores it runs on, at least 1.
    pub cores: u16,
    /// It is out of reach, or stops: it leads nothing, and clients are not sent to it.
    pub is_fenced: bool,
}
