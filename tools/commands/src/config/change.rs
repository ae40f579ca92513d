//! Changes individual settings with IncrementalAlterConfigs (KIP-339), leaving the others as they are.

use std::str::FromStr;

use client::{ClientError, refused};
use wire::describe_configs::RESOURCE_BROKER;
use wire::incremental_alter_configs::{
    self, OPERATION_APPEND, OPERATION_DELETE, OPERATION_SET, OPERATION_SUBTRACT,
};

use super::settings::Resource;
use crate::cluster::Cluster;

/// A `NAME=VALUE` setting for a new topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ConfigAssignment {
    pub(crate) name: String,
    pub(crate) value: String,
}

impl FromStr for ConfigAssignment {
    type Err = String;

    fn from_str(text: &str) -> Result<ConfigAssignment, String> {
        match text.split_once('=') {
            Some((name, value)) if !name.trim().is_empty() => {
                Ok(ConfigAssignment { name: name.trim().to_owned(), value: value.trim().to_owned() })
            }
            _ => Err(format!("{text:?} is not NAME=VALUE (for example, retention.ms=3600000)")),
        }
    }
}

/// A change to one setting: `NAME=VALUE`, `NAME+=WORD`, `NAME-=WORD`, or a reset to the default.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ConfigChange {
    name: String,
    operation: i8,
    value: Option<String>,
}

impl ConfigChange {
    /// Creates a change that sets a value.
    pub(crate) fn set(name: &str, value: &str) -> ConfigChange {
        ConfigChange { name: name.to_owned(), operation: OPERATION_SET, value: Some(value.to_owned()) }
    }

    /// Creates a change that resets a setting to its default.
    pub(crate) fn delete(name: &str) -> ConfigChange {
        ConfigChange { name: name.to_owned(), operation: OPERATION_DELETE, value: None }
    }

    /// Returns the name of the setting.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }
}

impl FromStr for ConfigChange {
    type Err = String;

    fn from_str(text: &str) -> Result<ConfigChange, String> {
        let ConfigAssignment { name, value } = text.parse()?;
        let (name, operation) = match (name.strip_suffix('+'), name.strip_suffix('-')) {
            (Some(name), _) => (name, OPERATION_APPEND),
            (_, Some(name)) => (name, OPERATION_SUBTRACT),
            _ => (name.as_str(), OPERATION_SET),
        };
        Ok(ConfigChange { name: name.to_owned(), operation, value: Some(value) })
    }
}

/// Applies the changes atomically. With `dry_run`, the broker only validates them.
pub(crate) fn apply(
    cluster: &mut Cluster,
    resource: &Resource,
    changes: &[ConfigChange],
    dry_run: bool,
) -> Result<(), ClientError> {
    let configs = changes.iter().map(|c| incremental_alter_configs::AlterableConfig {
        name: &c.name,
        config_operation: c.operation,
        value: c.value.as_deref(),
    });
    let one = incremental_alter_configs::Resource {
        resource_type: resource.kind,
        resource_name: &resource.name,
        configs: configs.collect(),
    };
    let request = incremental_alter_configs::Request { resources: vec![one], validate_only: dry_run };
    let node = resource.name.parse().ok().filter(|_| resource.kind == RESOURCE_BROKER);
    let client = match node {
        Some(node) => cluster.node(node)?,
        None => cluster.first(),
    };
    let answer: incremental_alter_configs::Response<'_> = client.call(&request)?;
    match answer.responses.into_iter().next() {
        Some(r) if r.error_code.is_err() => {
            let detail = r.error_message.map(std::borrow::Cow::into_owned);
            Err(refused(format!("alter {resource}"), r.error_code, detail))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_set_append_and_subtract_changes() {
        let change = |name: &str, operation, value: &str| ConfigChange {
            name: name.into(),
            operation,
            value: Some(value.into()),
        };
        assert_eq!("retention.ms=5".parse(), Ok(change("retention.ms", OPERATION_SET, "5")));
        assert_eq!(
            "cleanup.policy+=compact".parse(),
            Ok(change("cleanup.policy", OPERATION_APPEND, "compact"))
        );
        assert_eq!(
            "cleanup.policy-=delete".parse(),
            Ok(change("cleanup.policy", OPERATION_SUBTRACT, "delete"))
        );
        assert_eq!("retention.ms = 5".parse(), Ok(change("retention.ms", OPERATION_SET, "5")));
        assert_eq!("a=b=c".parse(), Ok(change("a", OPERATION_SET, "b=c")));
        assert!("retention.ms".parse::<ConfigChange>().is_err() && "=5".parse::<ConfigChange>().is_err());
    }
}
