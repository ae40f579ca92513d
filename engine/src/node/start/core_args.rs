//! The arguments for opening one core.

use std::sync::Arc;

use crate::base::CoreId;
use crate::config::BrokerSettings;
use crate::io::Runtime;
use crate::metadata::Image;
use crate::node::control::QuorumControl;
use crate::node::process::Node;

/// A callback that puts dynamic broker settings into effect. Topic settings are applied separately.
pub(crate) type ApplySettings = Box<dyn Fn(&BrokerSettings)>;

/// The per-core arguments of [`open_core`](crate::node::open_core).
pub struct CoreArgs<R: Runtime> {
    /// Runs the core's tasks.
    pub runtime: R,
    /// The core's access to the data directory.
    pub disk: R::Disk,
    /// The index of the core.
    pub id: CoreId,
    /// The state shared by all cores.
    pub node: Arc<Node>,
    /// The cluster metadata at startup.
    pub image: Image,
    /// The metadata quorum state, for core 0 only.
    pub control: Option<QuorumControl<R>>,
    /// Applies the dynamic settings that belong to the process rather than to a core.
    pub apply: ApplySettings,
}
