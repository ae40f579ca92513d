//! The I/O of `ringlog cluster recover`: reads a stopped broker's metadata, contacts the other voters and stores the
//! request for a recovery.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base::NodeId;
use cluster::controller::{QuorumRecovery, plan_quorum_recovery};
use cluster::peer::Secret;
use engine::node::{VoterProbe, request_quorum_recovery};
use metadata::config::BrokerSettings;
use metadata::{Image, StoredMetadata};
use runtime::data_dir::DataDir;
use runtime::executor::ExecutorSettings;
use runtime::{DiskSettings, RingDisk};

use super::error::StartError;
use super::log_dirs::StoredDirs;
use super::{node_file, owner};
use crate::config::InvalidConfig;
use crate::peer::PeerNetwork;
use crate::runtime::CoreRuntime;
use crate::tls::{ReloadableTls, TlsPeers};

/// A metadata quorum recovery that is planned but not yet requested. It keeps the data directory locked.
#[derive(Debug)]
pub struct PendingRecovery {
    /// The changes that the recovery will make.
    pub plan: QuorumRecovery,
    data: PathBuf,
    _lock: DataDir,
}

impl PendingRecovery {
    /// Plans the recovery of the metadata quorum from this directory. `lost` lists the lost brokers, and an empty
    /// list means all other voters. `settings` are those of the directory's broker, if they are known.
    ///
    /// # Errors
    /// The broker or another voter is running, or the directory does not hold intact metadata of a cluster.
    pub fn prepare(
        data: &Path,
        lost: &[NodeId],
        settings: Option<&BrokerSettings>,
    ) -> Result<PendingRecovery, StartError> {
        let data = &StoredDirs::identify(data)?.metadata;
        // Read the identity before locking, because locking would create the directory if its path was mistyped.
        let own = node_file::replica_key(data)?;
        // A dry run must work without the privilege, so only `request` insists on it.
        let _ = owner::adopt(data);
        let _lock = DataDir::lock(data)?;

        let (image, ballot) = with_disk(data, async |disk| {
            let stored = StoredMetadata::read(disk).await?;
            Ok((stored.newest, stored.ballot))
        })?;
        let plan = plan_quorum_recovery(&image, ballot.unwrap_or_default(), own, lost)
            .map_err(|refused| StartError::precondition(refused.to_string()))?;

        check_voters_stopped(image, plan.clone(), settings)?;
        Ok(PendingRecovery { plan, data: data.to_owned(), _lock })
    }

    /// Makes the broker's next start carry out the recovery.
    ///
    /// # Errors
    /// Returns any disk error.
    pub fn request(&self) -> Result<(), StartError> {
        owner::adopt(&self.data)?;
        let plan = self.plan.clone();
        with_disk(&self.data, async move |disk| Ok(request_quorum_recovery(disk, &plan).await?))
    }
}

fn check_voters_stopped(
    image: Image,
    plan: QuorumRecovery,
    settings: Option<&BrokerSettings>,
) -> Result<(), StartError> {
    let has_settings = settings.is_some();
    let secret = settings.and_then(|settings| settings.given("interbroker.secret"));
    let secret = Secret::new(&secret.map(|given| given.value).unwrap_or_default());
    let peers = settings.and_then(|settings| settings.peers.as_ref());
    let configured = peers.map(|peers| peers.voters.clone()).unwrap_or_default();

    let mut keys = None;
    if let Some(tls) = settings.and_then(|settings| settings.security.interbroker.as_ref()) {
        let loaded = ReloadableTls::load(tls, TlsPeers::Brokers);
        keys = Some(Arc::new(loaded.map_err(|error| InvalidConfig(format!("inter-broker TLS: {error}")))?));
    }

    on_executor(async move || {
        let network = PeerNetwork::listen(Vec::new(), keys).expect("there is no socket to fail");
        let probe = VoterProbe {
            runtime: &CoreRuntime,
            network: &network,
            secret: &secret,
            configured: &configured,
            image: &image,
        };
        probe.check_stopped(&plan, has_settings).await
    })?
    .map_err(|running| StartError::precondition(running.to_string()))
}

fn with_disk<T: Send + 'static>(
    data: &Path,
    job: impl AsyncFnOnce(&RingDisk) -> Result<T, Box<dyn Error>> + Send + 'static,
) -> Result<T, StartError> {
    let root = data.to_owned();
    let result = on_executor(async move || {
        let disk = RingDisk::open(root, DiskSettings::default()).await.map_err(|e| e.to_string())?;
        job(&disk).await.map_err(|e| e.to_string())
    })?;

    result.map_err(|error| {
        StartError::failed(format!("failed to recover the metadata in {}: {error}", data.display()))
    })
}

fn on_executor<T: Send + 'static>(job: impl AsyncFnOnce() -> T + Send + 'static) -> Result<T, StartError> {
    let executor = runtime::executor::start(ExecutorSettings::default(), move || async move { job().await })?;
    Ok(executor.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
}
