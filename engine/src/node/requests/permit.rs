//! The one door between a request and what it names: whoever handles one asks here whether its client may do that.
//!
//! What a client may not see is not told, whether it exists or not: so the door comes before the look.

use std::rc::Rc;

use wire::ErrorCode;

use crate::base::Now;
use crate::io::Runtime;
use crate::metadata::{CLUSTER_NAME, Operation, ResourceType};
use crate::node::core::Core;
use crate::node::measure::counters::Counters;
use crate::security::{Audit, Authorizer, Who};

/// What one client may do.
#[derive(Clone)]
pub(crate) struct Permit {
    /// `None`: everything.
    rules: Option<Rules>,
}

#[derive(Clone)]
struct Rules {
    authorizer: Rc<Authorizer>,
    who: Rc<Who>,
    audit: Rc<Audit>,
    counters: Rc<Counters>,
    now: Now,
}

impl Permit {
    pub(crate) fn of<R: Runtime>(core: &Core<R>, who: &Rc<Who>) -> Permit {
        let rules = core.catalog().authorizer().map(|authorizer| Rules {
            authorizer: authorizer.clone(),
            who: who.clone(),
            audit: core.audit.clone(),
            counters: core.counters.clone(),
            now: core.runtime.now(),
        });
        Permit { rules }
    }

    /// Whether everybody may do everything.
    pub(crate) fn is_free(&self) -> bool {
        self.rules.is_none()
    }

    /// Whether it may, without a word about it: for lists that leave out what it may not see.
    pub(crate) fn sees(&self, operation: Operation, resource: ResourceType, name: &str) -> bool {
        self.rules.as_ref().is_none_or(|rules| rules.authorizer.allows(&rules.who, operation, resource, name))
    }

    fn may(&self, operation: Operation, resource: ResourceType, name: &str) -> bool {
        if self.sees(operation, resource, name) {
            return true;
        }
        if let Some(Rules { who, audit, counters, now, .. }) = &self.rules {
            counters.authorizations_refused.add(1);
            audit.refused(*now, who, "refused", &format!("{operation:?} on {resource:?}:{name:.249}"));
        }
        false
    }

    fn or(allowed: bool, code: ErrorCode) -> Result<(), ErrorCode> {
        if allowed { Ok(()) } else { Err(code) }
    }

    pub(crate) fn topic(&self, operation: Operation, name: &str) -> Result<(), ErrorCode> {
        Permit::or(self.may(operation, ResourceType::Topic, name), ErrorCode::TopicAuthorizationFailed)
    }

    pub(crate) fn group(&self, operation: Operation, id: &str) -> Result<(), ErrorCode> {
        Permit::or(self.may(operation, ResourceType::Group, id), ErrorCode::GroupAuthorizationFailed)
    }

    pub(crate) fn transactional_id(&self, operation: Operation, id: &str) -> Result<(), ErrorCode> {
        let allowed = self.may(operation, ResourceType::TransactionalId, id);
        Permit::or(allowed, ErrorCode::TransactionalIdAuthorizationFailed)
    }

    pub(crate) fn user(&self, operation: Operation, principal: &str) -> Result<(), ErrorCode> {
        Permit::or(
            self.may(operation, ResourceType::User, principal),
            ErrorCode::DelegationTokenAuthorizationFailed,
        )
    }

    pub(crate) fn cluster(&self, operation: Operation) -> Result<(), ErrorCode> {
        let allowed = self.may(operation, ResourceType::Cluster, CLUSTER_NAME);
        Permit::or(allowed, ErrorCode::ClusterAuthorizationFailed)
    }

    /// Whether it may have a producer id: who may write to any topic may (KIP-679).
    pub(crate) fn idempotent_write(&self) -> Result<(), ErrorCode> {
        let is_writer =
            |rules: &Rules| rules.authorizer.allows_any(&rules.who, Operation::Write, ResourceType::Topic);
        match self.rules.as_ref().is_none_or(is_writer) {
            true => Ok(()),
            false => self.cluster(Operation::IdempotentWrite),
        }
    }

    /// Those of these operations (a bit for each) that it may do.
    pub(crate) fn operations(&self, all: i32, resource: ResourceType, name: &str) -> i32 {
        if self.is_free() {
            return all;
        }
        let bit = |operation: Operation| 1 << operation as i32;
        let may = Operation::ALL
            .iter()
            .filter(|&&operation| all & bit(operation) != 0 && self.sees(operation, resource, name));
        may.fold(0, |bits, &operation| bits | bit(operation))
    }
}
