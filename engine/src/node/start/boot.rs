//! The startup steps that core 0 runs before the other cores: it opens the metadata and recovers the partitions whose
//! core has changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base::io::Disk;
use base::{CoreId, Now, TopicId};
use cluster::controller::{
    BrokerRegistration, BrokerStart, ControllerContext, DirectoryReport, directory_records,
    may_have_unlisted_starts, migration_records, needs_migration, read_only_image, start_records,
};
use cluster::quorum::{QuorumMember, Voter};
use coordinator::budget::StateBudget;
use metadata::config::BrokerSettings;
use metadata::{
    AppendError, Broker, ConfigResource, Image, METADATA_DIRECTORY, MetadataRecord, MoveIntent, OpenError,
    ProgressFile, QuorumMembership, ReplicaKey, StartHistory, read_quorum_membership, read_unflushed,
};
use storage::shard::{
    CoreJournal, LossPolicy, RecoveryError, ReplicaSurvey, StrayFilter, prepare_recovery, record_only_copies,
    survey_replicas,
};

use super::boot_error::BootError;
use super::core_args::CoreSeed;
use super::directories::CheckedDirectories;
use super::recovery_log::log_recovery;
use super::setup::Setup;
use crate::node::client::connection::slots::ConnectionSlots;
use crate::node::context::catalog::Catalog;
use crate::node::context::heartbeats::ShardHeartbeats;
use crate::node::context::log_dirs::{LogDir, LogDirFailure};
use crate::node::context::process::Node;
use crate::node::control::bootstrap::confirm_copies::LostFiles;
use crate::node::control::bootstrap::membership::Membership;
use crate::node::control::liveness::undrained::load_undrained;
use crate::node::control::quorum::change_log::log_migration;
use crate::node::replication::keep_replicas::{keep_backlogs_on_their_cores, keep_stored_replicas};

/// The most startup records in one append to the metadata log. Each takes about 60 bytes.
const RECORDS_PER_APPEND: usize = 8192;

/// The result of [`boot_broker`](crate::node::boot_broker), from which the cores are opened.
pub struct Booted<D: Disk> {
    /// The data that each core needs in order to open, in core order.
    pub seeds: Vec<CoreSeed>,
    /// This broker's registration, unless it runs standalone.
    pub registration: Option<BrokerRegistration>,
    /// The quorum voter or observer, which core 0 takes.
    pub member: QuorumMember<D>,
    /// Deleted topics whose files may still exist.
    pub deleted: Vec<TopicId>,
}

/// Opens the metadata, records this start and transfers every partition to the core that owns it. Each core then
/// recovers its own journal in [`open_core`](super::lifecycle::open_core). If files are missing, `confirm` waits
/// for the other brokers, and returns whether they have the affected replicas.
///
/// # Errors
/// See [`BootError`]. A failed boot does not lose acknowledged records.
pub(super) async fn boot<D: Disk>(
    setup: &Setup,
    membership: &Membership,
    registration: Option<BrokerRegistration>,
    disks: &[D],
    directories: &CheckedDirectories,
    now: Now,
    confirm: impl AsyncFnMut(LostFiles<D>) -> bool,
) -> Result<Booted<D>, BootError> {
    let disk = &disks[0];
    directories.required_metadata().check_files(disk).await?;
    let own = ReplicaKey { node: setup.settings.node_id, directory: setup.directory };
    let read_only = if setup.read_only { Some(read_quorum_membership(disk).await?) } else { None };
    let mut member = match read_only {
        Some(QuorumMembership::To(voters)) => open_read_only(setup, disk, own, &voters).await?,
        Some(QuorumMembership::Observes) => open_read_only(setup, disk, own, &[]).await?,
        _ => QuorumMember::open(disk.clone(), own, &membership.voters).await?,
    };
    directories.check_metadata(setup, member.durable_image())?;
    let logged_deletions = member.take_deleted();
    let deleted = member.durable_image().known_deletions(logged_deletions);
    let mut moves = Vec::new();
    if let (QuorumMember::Voter(voter), [_]) = (&mut member, &membership.voters[..]) {
        let has_others = voter.image().sessions().any(|(node, _)| node != own.node);
        let is_fenced = voter.image().session(own.node).is_some_and(|session| session.is_fenced);
        if membership.is_standalone() && (has_others || is_fenced) {
            return Err(OpenError::HasOthers.into());
        }
        // Fail if the metadata is missing although the log directories have been used. Starting with empty metadata
        // would drop every partition from the checkpoints.
        if voter.image().cluster().is_none() && directories.required_metadata().must_exist {
            return Err(OpenError::Missing.into());
        }
        if !has_others {
            migrate(setup, voter).await?;
            moves = append_start_records(setup, disk, voter).await?;
        }
    }
    let mut image = member.durable_image().clone();
    setup.log_dirs().cordon(&setup.settings).warn_about_unknown_paths(&image);
    let stored_progress = if membership.is_standalone() { None } else { ProgressFile::read(disk).await };
    let stored_progress = stored_progress.unwrap_or_default();
    let state_budget =
        |minimum| StateBudget::borrowing(minimum, setup.memory.clone(), !membership.is_standalone());
    let node = Arc::new(Node {
        cluster: image.cluster().unwrap_or(membership.cluster),
        id: setup.settings.node_id,
        incarnation: membership.incarnation,
        starts: record_start(disk, &member, own, membership).await,
        is_diverged: (stored_progress.diverged_at == Some(image.position().index)).into(),
        stored_progress,
        is_history_unknown: directories.has_lost_counters(),
        start_counter: directories.start_counter(),
        data_dir: setup.data_dir.clone(),
        directory: setup.directory,
        advertised: setup.advertised.clone(),
        direct: setup.direct.clone(),
        settings: setup.settings.clone(),
        cores: setup.cores,
        is_unreachable: false.into(),
        is_isolated: false.into(),
        bulk_transfer_at: Default::default(),
        last_heard: Default::default(),
        heartbeats: ShardHeartbeats::new(setup.cores),
        successors: Default::default(),
        slots: ConnectionSlots::new(setup.cores),
        read_only: setup.read_only,
        clients: setup.clients.clone(),
        directory_status: setup.directory_status.clone(),
        latest_move: 0.into(),
        ownership: Default::default(),
        telemetry: Arc::default(),
        incomplete_at_start: Default::default(),
        strays_at_start: Default::default(),
        undrained: load_undrained(disk, &image, own.node, setup.read_only).await.map_err(OpenError::from)?,
        voters: Default::default(),
        admission: Default::default(),
        has_unreplicated_acks: (0..setup.cores).map(|_| false.into()).collect(),
        draining: Default::default(),
        backlogged: Default::default(),
        share_sessions: Default::default(),
        group_budget: state_budget(setup.sizes.group_bytes_max),
        transaction_budget: state_budget(setup.sizes.transaction_bytes_max),
        log_dirs: setup.log_dirs(),
        abandoned_moves: abandoned_moves(setup, disk, &image).await?,
    });
    for record in &moves {
        image.apply(record).map_err(AppendError::Unfit)?;
    }
    keep_stored_replicas(&node, &mut image, disks).await;
    if setup.read_only && moves.is_empty() {
        // `ringlog log seal` is the remedy for a move between cores that lacks space, so it must not attempt that move.
        keep_backlogs_on_their_cores(&node, &mut image, disks).await;
    }
    let journals = prepare_directories(&node, &image, &deleted, disks, now, confirm).await?;
    let strays = journals
        .iter()
        .zip(0..)
        .flat_map(|(journal, core)| journal.kept_strays().iter().map(move |key| (*key, CoreId(core))));
    if !node.strays_at_start.get_or_init(|| strays.collect()).is_empty() {
        // If a stray replica is assigned here again, the core that creates it must wait for the old one's removal.
        keep_backlogs_on_their_cores(&node, &mut image, disks).await;
    }
    if let (QuorumMember::Voter(voter), false) = (&mut member, moves.is_empty()) {
        append_all(voter, &moves).await?;
        image = member.durable_image().clone();
    }
    if let (QuorumMember::Voter(voter), true) = (&mut member, membership.is_standalone() && !setup.read_only)
    {
        register_directories(&node, voter).await?;
        image = member.durable_image().clone();
    }
    let seed = |(id, journal)| CoreSeed { id: CoreId(id), node: node.clone(), image: image.clone(), journal };
    Ok(Booted { seeds: (0..).zip(journals).map(seed).collect(), registration, member, deleted })
}

/// Migrates the metadata of a cluster's only broker. Read-only mode serves the old metadata as it is.
async fn migrate<D: Disk>(setup: &Setup, voter: &mut Voter<D>) -> Result<(), BootError> {
    let stored = voter.image().clone();
    if needs_migration(&stored) && !setup.read_only {
        voter.append(&migration_records(&stored)).await?;
        log_migration(&stored);
    }
    Ok(())
}

async fn abandoned_moves<D: Disk>(
    setup: &Setup,
    disk: &D,
    image: &Image,
) -> Result<Vec<MoveIntent>, OpenError> {
    if setup.extra_dirs.is_empty() && image.directories(setup.settings.node_id).is_empty() {
        return Ok(Vec::new());
    }
    Ok(MoveIntent::recover(disk).await?)
}

/// Prepares each open log directory for recovery. Returns the journals in core order.
async fn prepare_directories<D: Disk>(
    node: &Node,
    image: &Image,
    deleted: &[TopicId],
    disks: &[D],
    now: Now,
    mut confirm: impl AsyncFnMut(LostFiles<D>) -> bool,
) -> Result<Vec<CoreJournal>, BootError> {
    let (catalog, policy) = (Catalog::new(image.clone(), node), loss_policy(node, image));
    // Every change to a partition raises its epoch, so a partition at epoch 0 has never changed cores.
    let never_moved = |key| image.partition(key).is_some_and(|partition| partition.partition_epoch == 0);
    let has_other_copy =
        |key| image.partition(key).is_some_and(|state| state.eligible().any(|other| other != node.id));
    let mut all = Vec::new();
    for (dir, disk) in node.log_dirs.iter().filter(|dir| dir.cores > 0).zip(disks) {
        let hosted: Vec<_> = catalog.hosted(node, dir.id).collect();
        let strays = StrayFilter::new(image, &hosted, deleted);
        let prepare = |is_confirmed| {
            Box::pin(prepare_recovery(
                disk,
                &hosted,
                &strays,
                dir.cores,
                never_moved,
                has_other_copy,
                is_confirmed,
                policy,
                now,
            ))
        };
        let prepared = async {
            if policy == LossPolicy::Refuse {
                return prepare(true).await;
            }
            let mut prepared = prepare(false).await;
            if let Err(RecoveryError::Incomplete(file)) = &prepared {
                let survey = Box::pin(survey_directories(node, &catalog, disks, dir)).await?;
                let may_recover = survey.at_risk.iter().copied().all(has_other_copy);
                let cause = format!("{}: {file}", dir.path);
                let (starts, progress) = (node.starts.clone(), node.stored_progress.clone());
                let lost =
                    LostFiles { disk: disk.clone(), image: image.clone(), starts, progress, cause, survey };
                if may_recover && confirm(lost).await {
                    prepared = prepare(true).await;
                }
            }
            if prepared.is_ok() {
                record_only_copies(disk, &BTreeSet::new()).await?;
            }
            prepared
        };
        let (journals, report) = match prepared.await {
            Err(error) if dir.id != METADATA_DIRECTORY => {
                return Err(LogDirFailure::new(dir, &error).into());
            }
            prepared => prepared?,
        };
        report.iter().for_each(|report| log_recovery(None, report, image));
        all.extend(journals);
    }
    assert_eq!(all.len(), usize::from(node.cores), "each open log directory needs a disk");
    node.incomplete_at_start.get_or_init(|| all.iter().flat_map(CoreJournal::incomplete_replicas).collect());
    Ok(all)
}

/// Returns the replicas at risk in `incomplete`, and the intact replicas of all directories.
async fn survey_directories<D: Disk>(
    node: &Node,
    catalog: &Catalog,
    disks: &[D],
    incomplete: &LogDir,
) -> Result<ReplicaSurvey, RecoveryError> {
    let mut all = ReplicaSurvey::default();
    for (dir, disk) in node.log_dirs.iter().filter(|dir| dir.cores > 0).zip(disks) {
        let hosted: Vec<_> = catalog.hosted(node, dir.id).map(|partition| partition.key).collect();
        let survey = survey_replicas(disk, &hosted).await;
        all.intact.extend(survey.iter().flat_map(|survey| &survey.intact));
        if dir.id == incomplete.id {
            all.at_risk = survey?.at_risk;
        }
    }
    Ok(all)
}

/// Records a standalone broker's log directories in the metadata. A cluster member records them when it registers.
async fn register_directories<D: Disk>(node: &Node, voter: &mut Voter<D>) -> Result<(), BootError> {
    let report = DirectoryReport {
        node: node.id,
        directories: &node.log_dirs.registration(),
        abandoned_moves: &node.abandoned_moves,
        is_registered: true,
        is_available: &|_| false,
        is_degraded: &|_| false,
    };
    loop {
        let records = directory_records(voter.image(), report);
        if records.is_empty() {
            return Ok(());
        }
        append_all(voter, &records).await?;
    }
}

/// Opens the metadata of a cluster member in read-only mode, in which it serves its replicas without the other
/// brokers.
async fn open_read_only<D: Disk>(
    setup: &Setup,
    disk: &D,
    own: ReplicaKey,
    voters: &[ReplicaKey],
) -> Result<QuorumMember<D>, BootError> {
    let member = QuorumMember::open(disk.clone(), own, voters).await?;
    if member.durable_image().cluster().is_none() {
        return Err(OpenError::Missing.into());
    }
    let mut image = read_only_image(member.durable_image(), own.node);
    let broker = Broker { rack: setup.settings.rack.clone(), endpoints: setup.endpoints() };
    image.apply(&MetadataRecord::BrokerRegistered { node: own.node, broker }).map_err(AppendError::Unfit)?;
    tracing::warn!(
        "server.read_only: serving the local replicas without the cluster; they may lag, or end with unacknowledged records"
    );
    Ok(member.into_read_only(image))
}

/// Adds this run of the broker to the history of incarnations in the data directory.
async fn record_start<D: Disk>(
    disk: &D,
    member: &QuorumMember<D>,
    own: ReplicaKey,
    membership: &Membership,
) -> StartHistory {
    if membership.is_standalone() {
        return StartHistory::default();
    }
    let image = member.durable_image();
    let (cluster, registered) = (image.cluster().unwrap_or(membership.cluster), image.incarnation(own.node));
    let is_complete = |history: &StartHistory| {
        !may_have_unlisted_starts(image) || registered.is_none_or(|start| history.log_end(start).is_some())
    };
    let stored = StartHistory::read(disk).await.filter(is_complete);
    let mut history = stored.unwrap_or_else(|| StartHistory::assumed(cluster, registered));
    history.cluster = cluster;
    history.push(membership.incarnation, registered, member.log_end());
    if let Err(error) = history.write(disk).await {
        tracing::warn!(%error, "failed to record this start; retrying before the broker registers");
    }
    history
}

/// Writes the metadata records for the startup of a cluster's only broker.
///
/// The records that move partitions between cores are returned instead, to be written after recovery. If recovery
/// refuses the moves, the broker can then still start with its previous number of cores.
async fn append_start_records<D: Disk>(
    setup: &Setup,
    disk: &D,
    voter: &mut Voter<D>,
) -> Result<Vec<MetadataRecord>, BootError> {
    let image = voter.image().clone();
    let settings = effective_settings(&setup.settings, &image);
    let start = BrokerStart {
        cluster: setup.cluster,
        broker: Broker { rack: settings.rack.clone(), endpoints: setup.endpoints() },
        unclean: setup.unclean,
        unflushed: read_unflushed(disk).await.unwrap_or_default(),
    };
    let context = ControllerContext { image: &image, settings: &settings, cores: setup.cores };
    let (moves, records): (Vec<_>, Vec<_>) = start_records(context, &start).into_iter().partition(|record| {
        matches!(record, MetadataRecord::PartitionChanged { key, state }
            if image.partition(*key).is_some_and(|old| old.core_number(settings.node_id) != state.core_number(settings.node_id)))
    });
    append_all(voter, &records).await?;
    append_all(voter, &setup.log_dirs().cordon(&setup.settings).records(&image)).await?;
    Ok(moves)
}

async fn append_all<D: Disk>(voter: &mut Voter<D>, records: &[MetadataRecord]) -> Result<(), BootError> {
    for records in records.chunks(RECORDS_PER_APPEND) {
        voter.append(records).await?;
    }
    Ok(())
}

/// The broker's settings with the dynamic overrides applied.
fn effective_settings(broker: &BrokerSettings, image: &Image) -> BrokerSettings {
    let none = BTreeMap::new();
    let all = image.configs(ConfigResource::AllBrokers).unwrap_or(&none);
    let this = image.configs(ConfigResource::Broker(broker.node_id)).unwrap_or(&none);
    broker.with_stored(all, this).0
}

/// Returns how recovery handles lost records. A standalone broker refuses to start. A cluster member starts anyway,
/// so that its replicated partitions can be restored from other brokers.
fn loss_policy(node: &Node, image: &Image) -> LossPolicy {
    let mut hosted =
        image.topics().flat_map(|topic| topic.keyed()).filter(|(_, state)| node.has_replica(state));
    if !node.has_peers(image) {
        LossPolicy::Refuse
    } else if hosted.all(|(_, state)| state.eligible().any(|other| other != node.id)) {
        LossPolicy::Replicate
    } else {
        LossPolicy::Preserve
    }
}
