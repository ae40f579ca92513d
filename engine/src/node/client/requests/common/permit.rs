//! Authorization for request handlers. Every handler checks the resources in its request through a [`Permit`].
//!
//! Authorization comes before the lookup, so an unauthorized client cannot learn whether a resource exists.

use std::rc::Rc;

use base::Now;
use base::io::Runtime;
use metadata::security::{Audit, Authorizer, ClientIdentity};
use metadata::{CLUSTER_NAME, Operation, ResourceType};
use wire::ErrorCode;

use crate::node::context::measure::counters::Counters;
use crate::node::core::Core;

/// Checks one client's operations against the ACLs. Methods that return an error code also count the denial and write
/// it to the audit log.
#[derive(Clone)]
pub(crate) struct Permit {
    /// `None` if authorization is disabled.
    context: Option<AuthorizationContext>,
}

#[derive(Clone)]
struct AuthorizationContext {
    authorizer: Rc<Authorizer>,
    caller: Rc<ClientIdentity>,
    audit: Rc<Audit>,
    counters: Rc<Counters>,
    now: Now,
}

impl Permit {
    pub(crate) fn of<R: Runtime>(core: &Core<R>, caller: &Rc<ClientIdentity>) -> Permit {
        let context = core.catalog().authorizer().map(|authorizer| AuthorizationContext {
            authorizer: authorizer.clone(),
            caller: caller.clone(),
            audit: core.audit.clone(),
            counters: core.counters.clone(),
            now: core.runtime.now(),
        });
        Permit { context }
    }

    /// Returns whether authorization is disabled, so that every operation is allowed.
    pub(crate) fn allows_all(&self) -> bool {
        self.context.is_none()
    }

    /// Returns whether the operation is allowed, without auditing a denial. Used to filter listings.
    pub(crate) fn allows(&self, operation: Operation, resource: ResourceType, name: &str) -> bool {
        self.context
            .as_ref()
            .is_none_or(|context| context.authorizer.allows(&context.caller, operation, resource, name))
    }

    fn check_and_audit(&self, operation: Operation, resource: ResourceType, name: &str) -> bool {
        if self.allows(operation, resource, name) {
            return true;
        }
        if let Some(AuthorizationContext { caller, audit, counters, now, .. }) = &self.context {
            counters.authorizations_refused.add(1);
            audit.refused(*now, caller, "refused", &format!("{operation:?} on {resource:?}:{name:.249}"));
        }
        false
    }

    fn require(allowed: bool, code: ErrorCode) -> Result<(), ErrorCode> {
        if allowed { Ok(()) } else { Err(code) }
    }

    pub(crate) fn topic(&self, operation: Operation, name: &str) -> Result<(), ErrorCode> {
        Permit::require(
            self.check_and_audit(operation, ResourceType::Topic, name),
            ErrorCode::TopicAuthorizationFailed,
        )
    }

    pub(crate) fn group(&self, operation: Operation, id: &str) -> Result<(), ErrorCode> {
        Permit::require(
            self.check_and_audit(operation, ResourceType::Group, id),
            ErrorCode::GroupAuthorizationFailed,
        )
    }

    pub(crate) fn transactional_id(&self, operation: Operation, id: &str) -> Result<(), ErrorCode> {
        let allowed = self.check_and_audit(operation, ResourceType::TransactionalId, id);
        Permit::require(allowed, ErrorCode::TransactionalIdAuthorizationFailed)
    }

    pub(crate) fn user(&self, operation: Operation, principal: &str) -> Result<(), ErrorCode> {
        Permit::require(
            self.check_and_audit(operation, ResourceType::User, principal),
            ErrorCode::DelegationTokenAuthorizationFailed,
        )
    }

    pub(crate) fn cluster(&self, operation: Operation) -> Result<(), ErrorCode> {
        let allowed = self.check_and_audit(operation, ResourceType::Cluster, CLUSTER_NAME);
        Permit::require(allowed, ErrorCode::ClusterAuthorizationFailed)
    }

    /// Checks that the client may obtain a producer ID. WRITE permission on any topic is sufficient (KIP-679).
    pub(crate) fn idempotent_write(&self) -> Result<(), ErrorCode> {
        let is_writer = |context: &AuthorizationContext| {
            context.authorizer.allows_any(&context.caller, Operation::Write, ResourceType::Topic)
        };
        match self.context.as_ref().is_none_or(is_writer) {
            true => Ok(()),
            false => self.cluster(Operation::IdempotentWrite),
        }
    }

    /// Returns the subset of the operations in the bit field `all` that the client may perform on the resource.
    pub(crate) fn operations(&self, all: i32, resource: ResourceType, name: &str) -> i32 {
        if self.allows_all() {
            return all;
        }
        let bit = |operation: Operation| 1 << operation as i32;
        let authorized = Operation::ALL
            .iter()
            .filter(|&&operation| all & bit(operation) != 0 && self.allows(operation, resource, name));
        authorized.fold(0, |bits, &operation| bits | bit(operation))
    }
}
