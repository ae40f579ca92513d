//! The arguments for opening one core.

use std::rc::Rc;
use std::sync::Arc;

use base::CoreId;
use base::io::{ObjectStore, Runtime};
use cluster::quorum::QuorumMember;
use metadata::Image;
use metadata::config::BrokerSettings;
use storage::shard::CoreJournal;

use crate::node::context::process::Node;

/// A callback that puts dynamic broker settings into effect. Topic settings are applied separately.
pub(crate) type ApplySettings = Box<dyn Fn(&BrokerSettings)>;

/// The per-core arguments of [`open_core`](crate::node::open_core).
pub struct CoreArgs<R: Runtime> {
    /// Runs the core's tasks.
    pub runtime: R,
    /// The core's access to the data directory.
    pub disk: R::Disk,
    /// The opened voter or observer, for core 0 only.
    pub member: Option<QuorumMember<R::Disk>>,
    /// Applies the dynamic settings that belong to the process rather than to a core.
    pub apply: ApplySettings,
    /// The core's access to the bucket of tiered storage, if `tiering.url` is set.
    pub store: Option<Rc<dyn ObjectStore>>,
}

/// The part of the boot result that one core needs. It can be sent to that core's thread.
pub struct CoreSeed {
    /// The index of the core.
    pub(super) id: CoreId,
    /// The state shared by all cores.
    pub node: Arc<Node>,
    /// The cluster metadata at startup.
    pub(super) image: Image,
    pub(super) journal: CoreJournal,
}
