//! The I/O of `ringlog cluster recover`: reads and rewrites the metadata in a stopped broker's data directory.

use std::path::{Path, PathBuf};

use base::NodeId;
use cluster::controller::{QuorumRecovery, plan_quorum_recovery};
use metadata::{OpenError, StoredMetadata};
use runtime::data_dir::DataDir;
use runtime::executor::ExecutorSettings;
use runtime::{DiskSettings, RingDisk};

use super::error::StartError;
use super::log_dirs::StoredDirs;
use super::{node_file, owner};

/// A metadata quorum recovery that is planned but not yet written. It keeps the data directory locked.
#[derive(Debug)]
pub struct PendingRecovery {
    /// The changes that [`PendingRecovery::apply`] will make.
    pub plan: QuorumRecovery,
    data: PathBuf,
    _lock: DataDir,
}

impl PendingRecovery {
    /// Plans the recovery of the metadata quorum from this directory. `lost` lists the lost brokers, and an empty
    /// list means all other voters.
    ///
    /// # Errors
    /// The broker is running, or the directory does not hold intact metadata of a cluster.
    pub fn prepare(data: &Path, lost: &[NodeId]) -> Result<PendingRecovery, StartError> {
        let data = &StoredDirs::identify(data)?.metadata;
        // Read the identity before locking, because locking would create the directory if its path was mistyped.
        let own = node_file::replica_key(data)?;
        // A dry run must work without the privilege, so only `apply` insists on it.
        let _ = owner::adopt(data);
        let _lock = DataDir::lock(data)?;
        let (image, ballot) = with_metadata(data, async |stored| Ok((stored.newest, stored.ballot)))?;
        let plan = plan_quorum_recovery(&image, ballot.unwrap_or_default(), own, lost)
            .map_err(|refused| StartError::precondition(refused.to_string()))?;
        Ok(PendingRecovery { plan, data: data.to_owned(), _lock })
    }

    /// Writes the recovered metadata.
    ///
    /// # Errors
    /// Returns any disk error. The directory then holds either the old metadata or the new.
    pub fn apply(&self) -> Result<(), StartError> {
        owner::adopt(&self.data)?;
        let image = self.plan.image.clone();
        with_metadata(&self.data, async move |stored| Ok(stored.advance_to(&image).await?))
    }
}

fn with_metadata<T: Send + 'static>(
    data: &Path,
    job: impl AsyncFnOnce(StoredMetadata<RingDisk>) -> Result<T, OpenError> + Send + 'static,
) -> Result<T, StartError> {
    let root = data.to_owned();
    let executor = runtime::executor::start(ExecutorSettings::default(), move || async move {
        let disk = RingDisk::open(root, DiskSettings::default()).await.map_err(|e| e.to_string())?;
        let stored = StoredMetadata::read(&disk).await.map_err(|e| e.to_string())?;
        job(stored).await.map_err(|e| e.to_string())
    })?;
    let result = executor.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    result.map_err(|error| {
        StartError::failed(format!("failed to recover the metadata in {}: {error}", data.display()))
    })
}
