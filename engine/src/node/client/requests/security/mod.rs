//! ACLs, delegation tokens and SCRAM credentials.
//!
//! `acl` and `delegation` hold the code that these APIs share.

pub(crate) mod acl;
mod acl_index;
pub(crate) mod alter_user_scram_credentials;
pub(crate) mod create_acls;
pub(crate) mod create_delegation_token;
pub(crate) mod delegation;
pub(crate) mod delete_acls;
pub(crate) mod describe_acls;
pub(crate) mod describe_delegation_token;
pub(crate) mod describe_user_scram_credentials;
pub(crate) mod expire_delegation_token;
pub(crate) mod renew_delegation_token;
