//! Starts and stops the nodes of a standalone or cluster deployment. Unlike in other tests, a node may refuse to
//! start.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use sim::SimNode;
use sim::bucket::{BUCKET_SETTINGS, SimBucket};
use sim::node::{setup, with_log_dirs};
use sim_machine::world::TaskHandle;
use sim_machine::{DiskSnapshot, Net, World};
use uuid::Uuid;

use crate::cluster::{Cluster, id};

/// The machine on which the operator makes the mistake.
pub(super) const AFFECTED: usize = 0;

/// How long to wait for the nodes to settle. It exceeds the sum of the broker's waits for absent voters and for
/// election candidates.
const PATIENCE: Duration = Duration::from_secs(12);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, Debug)]
pub(super) struct Layout {
    /// The `process.roles` of each machine. A single machine runs a standalone broker.
    pub(super) roles: &'static [&'static str],
    /// The number of disks on the machine where the operator makes the mistake. The other machines have one disk.
    pub(super) disks: usize,
    /// The number of cores per disk on the machine where the operator makes the mistake. The other machines have one
    /// core.
    pub(super) cores: u16,
    /// Whether the nodes have a bucket and the topics are tiered.
    pub(super) is_tiered: bool,
}

impl Layout {
    pub(super) fn machines_with(self, role: &str) -> Vec<usize> {
        (0..self.roles.len()).filter(|machine| self.roles[*machine].contains(role)).collect()
    }

    pub(super) fn is_standalone(self) -> bool {
        self.roles.len() == 1
    }

    fn disks_of(self, machine: usize) -> Vec<usize> {
        (0..if machine == AFFECTED { self.disks } else { 1 }).collect()
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Stop {
    Clean,
    Crash,
}

/// The disks of all machines at one instant.
pub(super) struct Backup {
    /// The disk snapshots, indexed by machine and then by disk.
    pub(super) disks: Vec<Vec<DiskSnapshot>>,
    /// The objects in the bucket.
    pub(super) objects: BTreeMap<String, Bytes>,
    time: Duration,
    last_stops: Vec<Stop>,
}

pub(super) struct Deployment {
    pub(super) layout: Layout,
    pub(super) cluster: Cluster,
    /// The error with which the node on machine `AFFECTED` refused its latest start, if any.
    pub(super) refusal: Option<String>,
    starting: Vec<(usize, TaskHandle<Result<SimNode, String>>)>,
    last_stops: Vec<Stop>,
}

pub(super) fn directory_id(machine: usize) -> Uuid {
    Uuid::from_u64_pair(0x100 << machine, machine as u64)
}

impl Deployment {
    pub(super) fn new(layout: Layout, seed: u64) -> Deployment {
        let machines = layout.roles.len();
        let mut cluster = Cluster::found(seed, 0, machines);
        cluster.directories = (0..machines).map(|machine| Some(directory_id(machine))).collect();
        cluster.buckets.fill(layout.is_tiered.then(|| SimBucket::new(seed, cluster.universe.machine(0))));
        Deployment {
            layout,
            cluster,
            refusal: None,
            starting: Vec::new(),
            last_stops: vec![Stop::Clean; machines],
        }
    }

    /// Creates stopped machines with the disks from `backup`. Pass a new `seed`, so that the brokers do not repeat
    /// earlier incarnation IDs.
    pub(super) fn restored(layout: Layout, seed: u64, backup: &Backup) -> Deployment {
        let deployment =
            Deployment { last_stops: backup.last_stops.clone(), ..Deployment::new(layout, seed) };
        let universe = &deployment.cluster.universe;
        universe.pass(backup.time);
        for (machine, disks) in backup.disks.iter().enumerate() {
            for (disk, snapshot) in disks.iter().enumerate() {
                universe.machine(machine).log_dir(disk).restore_disk(snapshot);
            }
        }
        if layout.is_tiered {
            deployment.cluster.bucket().restore(backup.objects.clone());
        }
        deployment
    }

    pub(super) fn back_up(&self) -> Backup {
        let universe = &self.cluster.universe;
        let snapshots = |machine| {
            let disks = self.layout.disks_of(machine).into_iter();
            disks.map(|disk| universe.machine(machine).log_dir(disk).snapshot_disk()).collect()
        };
        let disks = (0..self.layout.roles.len()).map(snapshots).collect();
        let objects = self.cluster.buckets[AFFECTED].as_ref().map(SimBucket::snapshot).unwrap_or_default();
        Backup { disks, objects, time: universe.now(), last_stops: self.last_stops.clone() }
    }

    /// Returns a disk of the machine on which the operator makes the mistake.
    pub(super) fn disk(&self, number: usize) -> World {
        self.cluster.universe.machine(AFFECTED).log_dir(number)
    }

    /// Begins to start all stopped nodes.
    pub(super) fn start(&mut self) {
        self.refusal = None;
        for machine in 0..self.layout.roles.len() {
            if self.cluster.nodes[machine].is_none()
                && self.starting.iter().all(|(other, _)| *other != machine)
            {
                self.starting.push((machine, self.launch(machine)));
                self.last_stops[machine] = Stop::Crash;
            }
        }
    }

    fn launch(&self, machine: usize) -> TaskHandle<Result<SimNode, String>> {
        let (layout, universe, node) = (self.layout, &self.cluster.universe, id(machine).to_string());
        let mut settings =
            vec![("node.id", node.as_str()), ("log.retention.ms", "-1"), crate::txn_client::NO_VERIFICATION];
        // Disable the background checksum scan, so that only the startup check can detect the mistake.
        settings.push(("log.scrub.io.max.bytes.per.second", "0"));
        if !layout.is_standalone() {
            settings.extend([("process.roles", layout.roles[machine]), ("interbroker.listen", "9093")]);
        }
        let bucket = self.cluster.buckets[machine].clone();
        settings.extend(bucket.iter().flat_map(|_| BUCKET_SETTINGS));
        let mut setup = setup(if machine == AFFECTED { layout.cores } else { 1 }, &settings);
        setup.directory = self.cluster.directories[machine].expect("every machine has a directory");
        setup.advertised.clone_from(&setup.settings.advertised);
        (setup.sizes.journal_bytes, setup.sizes.journal_files) = (1 << 20, 2);
        setup.unclean = self.last_stops[machine] == Stop::Crash;
        let (world, net) = (universe.machine(machine).clone(), universe.net().clone());
        with_log_dirs(&mut setup, &world, &layout.disks_of(machine));
        let (voters, mut peers) = (layout.machines_with("controller"), self.cluster.peers_of(machine));
        let others = voters.iter().filter(|voter| **voter != machine);
        peers.brokers = others.map(|&voter| (base::NodeId(id(voter)), Net::address(voter))).collect();
        (peers.is_listed_voter, peers.bootstrap) = (voters.contains(&machine), Vec::new());
        universe.machine(machine).start(async move {
            let cluster = (!layout.is_standalone()).then_some((&net, machine, &peers));
            SimNode::launch(&world, setup, cluster, bucket.as_ref()).await
        })
    }

    /// Waits until all nodes are running and `is_done` returns true. Gives up after a timeout, and records the error
    /// if the affected node refuses to start.
    pub(super) fn settle(&mut self, is_done: impl Fn(&Deployment) -> bool) {
        let deadline = self.cluster.universe.now() + PATIENCE;
        while self.cluster.universe.now() < deadline {
            self.cluster.universe.pass(POLL_INTERVAL);
            for (machine, start) in self.starting.extract_if(.., |(_, start)| start.is_ready()) {
                match self.cluster.universe.run_until(machine, start.join()) {
                    Ok(node) => self.cluster.nodes[machine] = Some(node),
                    Err(error) => {
                        assert_eq!(machine, AFFECTED, "an intact node refused to start: {error}");
                        self.cluster.kill(machine);
                        self.refusal = Some(error);
                    }
                }
            }
            if self.starting.is_empty()
                && (self.refusal.is_some() || self.layout.is_standalone() || is_done(self))
            {
                return;
            }
        }
    }

    pub(super) fn stop(&mut self, machine: usize, how: Stop) {
        self.starting.retain(|(other, _)| *other != machine);
        if let Some(node) = self.cluster.nodes[machine].take().filter(|_| how == Stop::Clean)
            && self.cluster.universe.run_until(machine, async move { node.stop().await }).is_ok()
        {
            self.last_stops[machine] = Stop::Clean;
        }
        self.cluster.kill(machine);
    }
}
