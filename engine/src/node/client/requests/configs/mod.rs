//! Settings and client quotas.
//!
//! `config_resource` and `quota_entity` hold the code that these APIs share.

pub(crate) mod alter_client_quotas;
pub(crate) mod alter_configs;
pub(crate) mod config_resource;
pub(crate) mod describe_client_quotas;
pub(crate) mod describe_configs;
pub(crate) mod incremental_alter_configs;
pub(crate) mod list_config_resources;
pub(crate) mod quota_entity;
