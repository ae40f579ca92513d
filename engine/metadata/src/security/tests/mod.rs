//! Tests of SASL and quotas, and seeded comparisons of the authorizer with a simple reference model.

mod access;
mod limits;
mod logins;
