//! Decisions against a plain reading of the same rules, from seeds; logins; limits.

mod access;
mod limits;
mod logins;
