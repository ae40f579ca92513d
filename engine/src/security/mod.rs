//! Who somebody is, what he may do, and how much. Decisions alone: no clock, no file, no socket.
//!
//! | file | decides |
//! |---|---|
//! | `who` | the other end of a connection, as far as it has proved that |
//! | `login` | what a client says before anything else (SASL) |
//! | `delegation` | how long delegation tokens hold, and who may change that |
//! | `audit` | what is written down of who did what |
//! | `authorizer` | whether somebody may do something |
//! | `hosts` | where an entry holds |
//! | `quota` | whose limit counts for whom, and how long somebody rests who took too much |

mod audit;
mod authorizer;
mod delegation;
mod hosts;
mod login;
mod quota;
#[cfg(test)]
mod tests;
mod who;

pub use audit::{Audit, AuditEvent};
pub use authorizer::Authorizer;
pub use delegation::{TokenChange, TokenRefusal, TokenWish, add_token, live_hmac};
pub use hosts::Hosts;
pub use login::{Book, Done, Login, LoginError, Said};
pub use quota::{Limits, Meters, Quota, amounts_for, check_amount};
pub use who::Who;
