//! The source's log start offsets from before the copy began.
//!
//! The target may hold records that the source has deleted since then, but none that it had deleted before. `prepare`
//! saves the offsets, so that `verify` knows how many records retention can explain.

use std::collections::BTreeMap;
use std::io::{ErrorKind, Write};

use anyhow::Context;
use client::metadata::TopicInfo;
use text::printable::printable;
use wire::list_offsets::EARLIEST;

use super::clusters::Migration;

/// The file's name in the working directory.
pub const FILE_NAME: &str = "ringlog-start-offsets.json";

/// The offsets by topic and partition. One file serves all migrations that are run in its directory.
pub struct StartOffsets(BTreeMap<String, BTreeMap<i32, i64>>);

impl StartOffsets {
    /// Reads the file, which need not exist.
    pub fn read() -> anyhow::Result<StartOffsets> {
        let read = std::fs::read(FILE_NAME).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
        match read {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(StartOffsets(BTreeMap::new())),
            read => read
                .map(StartOffsets)
                .with_context(|| format!("cannot read {FILE_NAME}; restore or remove it")),
        }
    }

    /// Returns the saved offset of a partition on the source.
    pub fn get(&self, migration: &Migration, topic: &TopicInfo, partition: i32) -> Option<i64> {
        self.0.get(&key(migration, topic))?.get(&partition).copied()
    }

    fn write(&self) -> std::io::Result<()> {
        let mut file = tempfile::NamedTempFile::new_in(".")?;
        file.write_all(&serde_json::to_vec(&self.0)?)?;
        file.persist(FILE_NAME)?;
        Ok(())
    }
}

/// Saves the offsets of the topics that the target lacks. The others may already have copies of earlier records.
pub(super) fn save(migration: &mut Migration) -> anyhow::Result<()> {
    let uncopied = migration.topics.iter().filter(|topic| topic.target.is_none());
    let topics: Vec<TopicInfo> = uncopied.map(|topic| topic.source.clone()).collect();
    if topics.is_empty() {
        return Ok(());
    }

    let partitions: Vec<_> = topics.iter().flat_map(TopicInfo::places).collect();
    let found = migration.source.offsets(&topics, &partitions, EARLIEST).context("source")?;

    let mut saved = StartOffsets::read()?;
    for topic in &topics {
        let offsets = topic.places().filter_map(|partition| Some((partition.1, found.known(&partition)?)));
        saved.0.insert(key(migration, topic), offsets.collect());
    }

    // The copy does not depend on the file, and `verify` says when it lacks the offsets.
    if let Err(error) = saved.write() {
        eprintln!("warning: cannot write {FILE_NAME} for `verify`: {}", printable(&error.to_string()));
    }
    Ok(())
}

fn key(migration: &Migration, topic: &TopicInfo) -> String {
    let source = migration.source.id.as_deref().unwrap_or_default();
    let target = migration.target.id.as_deref().unwrap_or_default();
    format!("{} ({}) from {source} to {target}", topic.name, topic.id)
}
