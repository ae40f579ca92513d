//! Describes a topic's partitions, leaders, offsets, tiers and setting overrides.

use client::metadata::NamedPartition;
use serde_json::{Map, json};
use wire::describe_configs::{RESOURCE_TOPIC, SOURCE_TOPIC};
use wire::list_offsets::{EARLIEST, LATEST};

use super::{size_word, tiers};
use crate::cluster::Cluster;
use crate::config::settings::{Resource, Setting, settings};
use crate::offsets::Offsets;
use crate::output::{OutputFormat, print_json};
use crate::table::table;

/// Prints the descriptions of the named topics.
pub(super) fn run(cluster: &mut Cluster, names: &[String], look: OutputFormat) -> anyhow::Result<()> {
    let topics = cluster.existing(names)?;
    cluster.skip_unreachable()?;
    let reachable = cluster.nodes();
    let partitions = topics.iter().flat_map(|topic| topic.places().zip(&topic.partitions));
    let places: Vec<NamedPartition> =
        partitions.filter(|(_, p)| reachable.contains(&p.leader)).map(|(name, _)| name).collect();
    let starts = cluster.offsets(&topics, &places, EARLIEST)?;
    let ends = cluster.offsets(&topics, &places, LATEST)?;
    let sizes = cluster.sizes()?;
    let mut described = Vec::new();
    for topic in &topics {
        let resource = Resource { kind: RESOURCE_TOPIC, name: topic.name.clone() };
        let settings = settings(cluster, &[resource], None, false)?;
        let settings: Vec<_> = settings.into_iter().flat_map(|(_, settings)| settings).collect();
        let is_tiered = settings.iter().any(enables_tiering);
        let tiers = is_tiered.then(|| tiers::list(cluster, topic, &starts, &ends)).transpose()?;
        let offset = |told: &Offsets, partition: i32| told.known(&(topic.name.clone(), partition));
        if look.is_json() {
            let partitions: Vec<_> = topic
                .partitions
                .iter()
                .map(|p| {
                    let mut object = json!({"partition": p.index, "leader": p.leader, "epoch": p.epoch, "replicas": p.replicas,
                        "isr": p.isr, "start_offset": offset(&starts, p.index), "end_offset": offset(&ends, p.index),
                        "bytes": sizes.get(&(topic.name.clone(), p.index))});
                    if let Some(tiers) = tiers.as_ref().and_then(|tiers| tiers.get(&p.index)) {
                        tiers.add_to(&mut object);
                    }
                    object
                })
                .collect();
            let configs: Map<_, _> = settings
                .into_iter()
                .map(|s| (s.name, json!({"value": s.value, "default": s.source != SOURCE_TOPIC})))
                .collect();
            let id = topic.id.to_string();
            described
                .push(json!({"name": topic.name, "id": id, "partitions": partitions, "configs": configs}));
            continue;
        }
        println!("{}  id {}", topic.name, topic.id);
        let list = |nodes: &[i32]| nodes.iter().map(i32::to_string).collect::<Vec<_>>().join(",");
        let number = |n: Option<i64>| n.map_or("-".to_owned(), |n| n.to_string());
        let rows: Vec<Vec<String>> = topic
            .partitions
            .iter()
            .map(|p| {
                let mut cells = vec![p.index.to_string(), p.leader.to_string(), p.epoch.to_string()];
                cells.extend([number(offset(&starts, p.index)), number(offset(&ends, p.index))]);
                cells.extend([list(&p.replicas), list(&p.isr)]);
                cells.push(size_word(sizes.get(&(topic.name.clone(), p.index)).copied()));
                cells
            })
            .collect();
        let heads = ["PARTITION", "LEADER", "EPOCH", "START", "END", "REPLICAS", "ISR", "SIZE"];
        print!("{}", table(&heads, &rows));
        if let Some(tiers) = &tiers {
            print!("{}", tiers::text(tiers));
        }
        let set: Vec<Vec<String>> = settings
            .into_iter()
            .filter(|s| s.source == SOURCE_TOPIC)
            .map(|s| vec![s.name, s.value.unwrap_or_default()])
            .collect();
        if !set.is_empty() {
            print!("{}", table(&["SETTING", "VALUE"], &set));
        }
    }
    if look.is_json() {
        print_json([("topics", described.into())]);
    }
    Ok(())
}

fn enables_tiering(setting: &Setting) -> bool {
    setting.name == "remote.storage.enable"
        && setting.value.as_deref().is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}
