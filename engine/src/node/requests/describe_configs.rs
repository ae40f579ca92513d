//! DescribeConfigs (32): every setting with its value, where that comes from, and what it does.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use wire::ErrorCode;
use wire::describe_configs::{
    Config, RESOURCE_BROKER, RESOURCE_BROKER_LOGGER, RESOURCE_GROUP, RESOURCE_TOPIC, Request, Resource,
    ResourceResult, Response, Synonym,
};

use super::call::{Call, Refused};
use super::config_resource::{check_broker, may, unsupported};
use super::errors::Fault;
use crate::config::{Described, own_group, topic};
use crate::controller::check_topic_name;
use crate::io::Runtime;
use crate::metadata::{ConfigResource, Operation};
use crate::node::catalog::Catalog;
use crate::node::core::Core;
use crate::node::limits::ITEMS_PER_REQUEST_MAX;

/// Memory that the settings in one answer take, before those of the last resource: more than 10,000 topics
/// without texts. The answer itself is shorter; common clients take none above 100 MB.
const ANSWER_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Different sets of topics' own settings that are worked out once for all topics that have them.
const ALIKE_MAX: usize = 64;

pub(crate) async fn serve<R: Runtime>(mut call: Call<'_, R>) -> Result<(), Refused> {
    let request: Request<'_> = call.decode()?;
    Refused::above(ITEMS_PER_REQUEST_MAX, request.resources.len())?;
    let (catalog, permit) = (call.core.catalog(), call.permit());
    let mut desk = Desk { core: call.core, catalog: &catalog, request: &request, alike: BTreeMap::new() };
    let mut seen = BTreeSet::new();
    let mut bytes = 0;
    let mut results = Vec::with_capacity(request.resources.len());
    for asked in &request.resources {
        let keys = asked.configuration_keys.as_deref();
        if !seen.insert((asked.resource_type, asked.resource_name, keys)) {
            continue;
        }
        let work = call.core.begin_work();
        let told = if bytes > ANSWER_BYTES_MAX {
            let message = "the answer is full: ask for fewer resources at once";
            Err((ErrorCode::PolicyViolation, message.to_owned()))
        } else {
            may(&permit, Operation::DescribeConfigs, asked.resource_type, asked.resource_name)
                .and_then(|()| desk.configs(asked))
        };
        let mut result = ResourceResult {
            resource_type: asked.resource_type,
            resource_name: Cow::Borrowed(asked.resource_name),
            ..ResourceResult::default()
        };
        match told {
            Ok(configs) => result.configs = configs,
            Err((code, message)) => {
                result.error_code = code;
                result.error_message = Some(Cow::Owned(message));
            }
        }
        bytes += result.configs.iter().map(bytes_of).sum::<usize>();
        results.push(result);
        call.core.fair(work).await;
    }
    call.answer(&Response { results, ..Response::default() });
    Ok(())
}

/// What one request is answered from.
struct Desk<'a, R: Runtime> {
    core: &'a Core<R>,
    catalog: &'a Catalog,
    request: &'a Request<'a>,
    /// What topics with these settings of their own are told: most topics have the same few.
    alike: BTreeMap<&'a BTreeMap<String, String>, Vec<Config<'static>>>,
}

impl<R: Runtime> Desk<'_, R> {
    /// The settings of a resource that are asked for.
    fn configs(&mut self, asked: &Resource<'_>) -> Result<Vec<Config<'static>>, Fault> {
        let own = match asked.resource_type {
            RESOURCE_TOPIC => self.catalog.topic(asked.resource_name).map(|entry| &entry.topic.configs),
            _ => None,
        };
        let wanted = |config: &&Config<'_>| match &asked.configuration_keys {
            None => true,
            // Some clients send an empty list for all.
            Some(keys) => keys.is_empty() || keys.contains(&&*config.name),
        };
        if let Some(configs) = own.and_then(|own| self.alike.get(own)) {
            return Ok(configs.iter().filter(wanted).cloned().collect());
        }
        let described = settings(self.core, self.catalog, asked)?;
        let configs: Vec<_> = described.into_iter().map(|d| config(d, self.request)).collect();
        let told = configs.iter().filter(wanted).cloned().collect();
        if let Some(own) = own.filter(|_| self.alike.len() < ALIKE_MAX) {
            self.alike.insert(own, configs);
        }
        Ok(told)
    }
}

/// Memory that a setting takes.
fn bytes_of(config: &Config<'_>) -> usize {
    let text = |text: &Option<Cow<'_, str>>| text.as_ref().map_or(0, |text| text.len());
    let synonym = |s: &Synonym<'_>| size_of::<Synonym<'_>>() + s.name.len() + text(&s.value);
    let synonyms = config.synonyms.iter().map(synonym).sum::<usize>();
    size_of::<Config<'_>>() + config.name.len() + text(&config.value) + text(&config.documentation) + synonyms
}

fn settings<R: Runtime>(
    core: &Core<R>,
    catalog: &Catalog,
    asked: &Resource<'_>,
) -> Result<Vec<Described>, Fault> {
    let name = asked.resource_name;
    match asked.resource_type {
        RESOURCE_TOPIC => {
            check_topic_name(name).map_err(|e| (ErrorCode::InvalidTopicException, e.message))?;
            match catalog.topic(name) {
                Some(entry) => Ok(topic::describe(&entry.topic.configs, catalog.broker())),
                None => Err((ErrorCode::UnknownTopicOrPartition, format!("no topic {name:.249}"))),
            }
        }
        RESOURCE_BROKER if name.is_empty() => Ok(of_all_brokers(core, catalog)),
        RESOURCE_BROKER => check_broker(name, &core.node).map(|_| catalog.broker().describe()),
        // What this broker logs is decided at its start.
        RESOURCE_BROKER_LOGGER => check_broker(name, &core.node).map(|_| Vec::new()),
        RESOURCE_GROUP if name.is_empty() => {
            Err((ErrorCode::InvalidRequest, "Group name must not be empty".to_owned()))
        }
        // Whether there is such a group or not, as Kafka.
        RESOURCE_GROUP => {
            let nothing = BTreeMap::new();
            let own = catalog.image().group_configs().get(name).unwrap_or(&nothing);
            Ok(own_group::describe(own, catalog.broker()))
        }
        other => Err(unsupported(other)),
    }
}

/// What was set for all brokers while they ran, and nothing else.
fn of_all_brokers<R: Runtime>(core: &Core<R>, catalog: &Catalog) -> Vec<Described> {
    let nothing = BTreeMap::new();
    let set = catalog.image().configs(ConfigResource::AllBrokers).unwrap_or(&nothing);
    let Ok(settings) = core.node.settings.with_dynamic(set, &nothing) else { return Vec::new() };
    settings.describe().into_iter().filter(|d| set.contains_key(&*d.name)).collect()
}

fn config(described: Described, request: &Request<'_>) -> Config<'static> {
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
