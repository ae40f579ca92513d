//! DescribeConfigs (32): returns the value, source and documentation of each setting.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use base::io::Runtime;
use cluster::controller::check_topic_name;
use metadata::config::{DescribedSetting, client_metrics, group_overrides, topic};
use metadata::{ConfigResource, Operation};
use wire::ErrorCode;
use wire::describe_configs::{
    Config, RESOURCE_BROKER, RESOURCE_BROKER_LOGGER, RESOURCE_CLIENT_METRICS, RESOURCE_GROUP, RESOURCE_TOPIC,
    Request, Resource, ResourceResult, Response, Synonym,
};

use super::config_resource::{authorize, check_broker, unsupported};
use crate::node::client::errors::ApiError;
use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::client::requests::common::incremental_response::IncrementalResponse;
use crate::node::context::catalog::Catalog;
use crate::node::core::Core;

/// The maximum number of distinct sets of topic overrides whose descriptions are cached during one request.
const CACHE_ENTRIES_MAX: usize = 64;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let (catalog, permit) = (call.core.catalog(), call.permit());
    let mut describer =
        ConfigDescriber { core: call.core, catalog: &catalog, request: &request, cache: BTreeMap::new() };

    let mut seen = BTreeSet::new();
    let resources = request.resources.iter().filter(|requested| {
        seen.insert((
            requested.resource_type,
            requested.resource_name,
            requested.configuration_keys.as_deref(),
        ))
    });
    let resources: Vec<&Resource<'_>> = resources.collect();

    let mut response = IncrementalResponse::begin::<Response<'_>>(&call, resources.len());
    for requested in resources {
        let work = call.core.begin_work();
        let outcome = if response.is_full() {
            let message = "response too large; request fewer resources at a time";
            Err((ErrorCode::PolicyViolation, message.to_owned()))
        } else {
            authorize(&permit, Operation::DescribeConfigs, requested.resource_type, requested.resource_name)
                .and_then(|()| describer.configs(requested))
        };
        call.core.end_work(work).await;

        let mut result = ResourceResult {
            resource_type: requested.resource_type,
            resource_name: Cow::Borrowed(requested.resource_name),
            ..ResourceResult::default()
        };
        match outcome {
            Ok(configs) => result.configs = configs,
            Err((code, message)) => {
                result.error_code = code;
                result.error_message = Some(Cow::Owned(message));
            }
        }
        response.push(&result).await;
    }
    response.finish();
    Ok(())
}

/// Describes the resources of one request.
struct ConfigDescriber<'a, R: Runtime> {
    core: &'a Core<R>,
    catalog: &'a Catalog,
    request: &'a Request<'a>,
    /// Cached descriptions of topic settings, keyed by the topic's overrides. Most topics share one of a few sets of
    /// overrides.
    cache: BTreeMap<&'a BTreeMap<String, String>, Vec<Config<'static>>>,
}

impl<R: Runtime> ConfigDescriber<'_, R> {
    /// Returns the requested settings of a resource.
    fn configs(&mut self, requested: &Resource<'_>) -> Result<Vec<Config<'static>>, ApiError> {
        let overrides = match requested.resource_type {
            RESOURCE_TOPIC => self.catalog.topic(requested.resource_name).map(|entry| &entry.topic.configs),
            _ => None,
        };
        // Some clients send an empty list to request all settings.
        let keys: BTreeSet<&str> = requested.configuration_keys.iter().flatten().copied().collect();
        let is_requested = |config: &&Config<'_>| keys.is_empty() || keys.contains(&*config.name);

        if let Some(configs) = overrides.and_then(|overrides| self.cache.get(overrides)) {
            return Ok(configs.iter().filter(is_requested).cloned().collect());
        }
        let described = settings(self.core, self.catalog, requested)?;
        let configs: Vec<_> = described.into_iter().map(|d| config(d, self.request)).collect();
        let selected = configs.iter().filter(is_requested).cloned().collect();
        if let Some(overrides) = overrides.filter(|_| self.cache.len() < CACHE_ENTRIES_MAX) {
            self.cache.insert(overrides, configs);
        }
        Ok(selected)
    }
}

fn settings<R: Runtime>(
    core: &Core<R>,
    catalog: &Catalog,
    requested: &Resource<'_>,
) -> Result<Vec<DescribedSetting>, ApiError> {
    let name = requested.resource_name;
    match requested.resource_type {
        RESOURCE_TOPIC => {
            check_topic_name(name).map_err(|e| (ErrorCode::InvalidTopicException, e.message))?;
            match catalog.topic(name) {
                Some(entry) => Ok(topic::describe(&entry.topic.configs, catalog.broker())),
                None => {
                    Err((ErrorCode::UnknownTopicOrPartition, format!("topic {name:.249} does not exist")))
                }
            }
        }
        RESOURCE_BROKER if name.is_empty() => Ok(cluster_defaults(core, catalog)),
        RESOURCE_BROKER => check_broker(name, &core.node).map(|_| catalog.broker().describe()),
        // Log levels are fixed at startup, so there are no loggers to list.
        RESOURCE_BROKER_LOGGER => check_broker(name, &core.node).map(|_| Vec::new()),
        RESOURCE_GROUP if name.is_empty() => {
            Err((ErrorCode::InvalidRequest, "Group name must not be empty".to_owned()))
        }
        // As in Kafka, the group does not have to exist.
        RESOURCE_GROUP => {
            let empty = BTreeMap::new();
            let overrides = catalog.image().group_configs().get(name).unwrap_or(&empty);
            Ok(group_overrides::describe(overrides, catalog.broker()))
        }
        RESOURCE_CLIENT_METRICS if name.is_empty() => {
            Err((ErrorCode::InvalidRequest, "the subscription name must not be empty".to_owned()))
        }
        RESOURCE_CLIENT_METRICS => {
            let empty = BTreeMap::new();
            let settings = catalog.image().client_metrics().get(name).unwrap_or(&empty);
            Ok(client_metrics::describe(settings, catalog.broker()))
        }
        other => Err(unsupported(other)),
    }
}

/// Describes only the cluster-wide broker defaults that were set dynamically.
fn cluster_defaults<R: Runtime>(core: &Core<R>, catalog: &Catalog) -> Vec<DescribedSetting> {
    let empty = BTreeMap::new();
    let set = catalog.image().configs(ConfigResource::AllBrokers).unwrap_or(&empty);
    let Ok(settings) = core.node.settings.with_dynamic(set, &empty) else { return Vec::new() };
    settings.describe().into_iter().filter(|d| set.contains_key(&*d.name)).collect()
}

fn config(described: DescribedSetting, request: &Request<'_>) -> Config<'static> {
    let synonyms = if request.include_synonyms { described.synonyms } else { Vec::new() };
    Config {
        name: described.name,
        value: described.value.map(Cow::Owned),
        read_only: described.read_only,
        config_source: described.source as i8,
        is_sensitive: described.sensitive,
        synonyms: synonyms
            .into_iter()
            .map(|s| Synonym {
                name: Cow::Borrowed(s.name),
                value: s.value.map(Cow::Owned),
                source: s.source as i8,
            })
            .collect(),
        config_type: described.value_type as i8,
        documentation: request.include_documentation.then_some(Cow::Owned(described.documentation)),
    }
}
