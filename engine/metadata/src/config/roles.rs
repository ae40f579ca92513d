//! `process.roles` and maintenance mode, which determine the work that a node takes on.

use super::def::{ConfigError, list_items};
use super::layers::{Defaults, Origin};
use super::listener::{self, Listener};

/// The dynamic setting that moves leadership off one broker.
pub const MAINTENANCE: &str = "broker.maintenance";

pub(super) const ROLES: &str = "process.roles";

/// The value of `process.roles`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ProcessRoles {
    /// `broker,controller`.
    Combined,
    /// `broker`: the node is not promoted to a voter.
    Broker,
    /// `controller`: a dedicated controller.
    Controller,
}

impl ProcessRoles {
    pub(super) fn parse(value: &str) -> Result<ProcessRoles, ConfigError> {
        let has = |role| list_items(value).any(|item| item.eq_ignore_ascii_case(role));
        match (has("broker"), has("controller")) {
            (true, true) => Ok(ProcessRoles::Combined),
            (true, false) => Ok(ProcessRoles::Broker),
            (false, true) => Ok(ProcessRoles::Controller),
            (false, false) => Err(ConfigError::new(ROLES, value, "it must list broker, controller or both")),
        }
    }

    /// Whether the node hosts replicas and serves clients.
    #[must_use]
    pub fn is_broker(self) -> bool {
        self != ProcessRoles::Controller
    }

    /// Whether the node may be promoted to a voter of the metadata quorum.
    #[must_use]
    pub fn is_controller(self) -> bool {
        self != ProcessRoles::Broker
    }

    /// The bound and the advertised client listeners. A dedicated controller has none.
    pub(super) fn client_listeners(
        self,
        bound: &str,
        advertised: Option<&str>,
        controllers: &str,
    ) -> Result<(Vec<Listener>, Vec<Listener>), ConfigError> {
        if !self.is_broker() {
            return Ok(Default::default());
        }
        let bound = listener::parse_listeners(bound, controllers)?;
        let advertised = listener::parse_advertised(advertised, &bound, controllers)?;
        Ok((bound, advertised))
    }
}

/// Rejects `broker.maintenance=true` in the startup settings, because the active controller sees only dynamic
/// settings.
pub(super) fn check_maintenance(settings: &impl Defaults) -> Result<(), ConfigError> {
    match settings.given(MAINTENANCE) {
        Some(given) if given.origin < Origin::DynamicDefault && given.value.eq_ignore_ascii_case("true") => {
            Err(ConfigError::new(
                MAINTENANCE,
                &given.value,
                "it can only be set dynamically: use `ringlog cluster maintenance`",
            ))
        }
        _ => Ok(()),
    }
}
