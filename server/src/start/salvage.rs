//! The I/O of `ringlog log salvage`: locks a stopped broker's log directories and runs the engine's salvage on each.

use std::error::Error;
use std::path::{Path, PathBuf};

use engine::node::OFFSETS_TOPIC;
use metadata::{MoveIntent, ReplicaKey, StoredMetadata};
use runtime::data_dir::DataDir;
use runtime::executor::ExecutorSettings;
use runtime::{DiskSettings, RingDisk};
use storage::shard::{SalvageReplica, SalvagedPartition, StartCounters, salvage_directory};

use super::error::StartError;
use super::log_dirs::StoredDirs;
use super::{node_file, owner};

/// The result of [`salvage`].
#[derive(Debug, Default)]
pub struct SalvageReport {
    /// The directories whose checkpoints were rebuilt.
    pub directories: Vec<PathBuf>,
    /// The rebuilt partitions, each with the name of its topic.
    pub partitions: Vec<(String, SalvagedPartition)>,
    /// Whether salvage accepted a directory or a metadata log that is older than the broker's other data.
    pub accepted_stale: bool,
}

impl SalvageReport {
    /// Whether committed offsets may be among the records that were given up.
    #[must_use]
    pub fn has_lost_commits(&self) -> bool {
        self.partitions.iter().any(|(topic, partition)| {
            let has_lost_records = partition.is_end_unknown || !partition.lost.is_empty();
            topic == OFFSETS_TOPIC && has_lost_records && !partition.has_other_copy
        })
    }
}

/// Salvages the comma-separated log directories of a stopped broker.
///
/// # Errors
/// The broker is running, its metadata is unreadable, the new files cannot get the owner of the old ones, or a disk operation fails.
pub fn salvage(list: &Path) -> Result<SalvageReport, StartError> {
    let dirs = StoredDirs::identify(list)?;
    let own = node_file::replica_key(&dirs.metadata)?;
    StoredDirs::require_all(&dirs.paths())?;

    owner::adopt(&dirs.metadata)?;
    let mut locks = Vec::new();
    for (path, id) in &dirs.all {
        let refuse = |why| Err(StartError::precondition(format!("{} {why}", path.display())));
        if id.is_none() {
            return refuse(
                "is not an initialized log directory: mount its disk, or leave it out of the list",
            );
        }
        if owner::of(path).is_some_and(|owner| !owner.can_own_new_files()) {
            return refuse(
                "belongs to another user, who could not write the new files: run this command as that user",
            );
        }
        locks.push(DataDir::lock(path)?);
    }
    let executor = runtime::executor::start(ExecutorSettings::default(), move || async move {
        salvage_locked(&dirs, own).await.map_err(|error| error.to_string())
    })?;
    let result = executor.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    result.map_err(|error| StartError::failed(format!("failed to salvage {}: {error}", list.display())))
}

async fn salvage_locked(dirs: &StoredDirs, own: ReplicaKey) -> Result<SalvageReport, Box<dyn Error>> {
    let mut disks = Vec::new();
    for (path, id) in &dirs.all {
        disks.push((id.unwrap_or_default(), RingDisk::open(path.clone(), DiskSettings::default()).await?));
    }
    let image = match metadata::has_metadata_files(&disks[0].1).await? {
        true => StoredMetadata::read(&disks[0].1).await?.newest,
        false => metadata::Image::default(),
    };
    if image.cluster().is_none() {
        return Err("meta/ is missing, and only it names the topics: restore it from a backup first".into());
    }
    let (intents, mut report) = (MoveIntent::list(&disks[0].1).await?, SalvageReport::default());
    for ((id, disk), (path, _)) in disks.iter().zip(&dirs.all) {
        let hosted = SalvageReplica::in_directory(&image, own.node, *id, &intents);
        let salvaged = salvage_directory(disk, &hosted, crate::runtime::clock::now()).await;
        let Some(partitions) = salvaged.map_err(|error| format!("{}: {error}", path.display()))? else {
            continue;
        };
        report.directories.push(path.clone());
        report.partitions.extend(partitions.into_iter().map(|partition| {
            let id = partition.key.topic;
            (image.topic_by_id(id).map_or_else(|| id.to_string(), |topic| topic.name.clone()), partition)
        }));
    }
    // The start counter identifies the metadata directory by its real directory ID, whereas the metadata uses a
    // placeholder ID.
    disks[0].0 = own.directory;
    let counters = StartCounters::read(&disks).await;
    report.accepted_stale =
        counters.stale_directories().next().or(counters.stale_metadata(image.position().index)).is_some();
    if report.accepted_stale || !report.directories.is_empty() {
        // Elections must not rely on these logs being complete.
        node_file::take_clean_marker(&dirs.metadata)?;
    }
    for (_, disk) in disks.iter().filter(|_| report.accepted_stale) {
        StartCounters::accept(disk).await?;
    }
    Ok(report)
}
