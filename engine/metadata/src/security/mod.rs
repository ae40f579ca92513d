//! Authentication, authorization and quota logic, without I/O or clock access.
//!
//! | Module | Purpose |
//! |---|---|
//! | `identity` | a client's authenticated identity |
//! | `login` | the broker's SASL state machine |
//! | `delegation` | delegation token lifetimes and permissions |
//! | `revocation` | whether a session's credential still exists |
//! | `audit` | the audit log |
//! | `authorizer` | ACL evaluation |
//! | `hosts` | ACL host matching |
//! | `quota` | quota lookup and throttle times |

mod audit;
mod authorizer;
mod delegation;
mod hosts;
mod identity;
mod login;
mod quota;
mod revocation;
#[cfg(test)]
mod tests;

pub use audit::{Audit, AuditEvent};
pub use authorizer::Authorizer;
pub use delegation::{NewTokenRequest, TokenChange, TokenRefusal, add_token, live_hmac, remove_tokens_of};
pub use hosts::Hosts;
pub use identity::ClientIdentity;
pub use login::{CompletedLogin, CredentialStore, Login, LoginError, SaslReply};
pub use quota::{Limits, Meters, Quota, amounts_for, check_amount};
pub use revocation::{CredentialId, SessionCredential};
