//! Checks that a cluster recovers by itself, and scripts the faults whose timing random actions rarely hit.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster::replica::put_key;
use metadata::storage::decode_snapshot;
use storage::log::set_aside::SET_ASIDE_DIR;

use super::brokers::id;
use super::plan::{CleanRestart, Shutdown};
use super::read_back::check_replicas;
use super::reassigner::assign;
use super::run::{Run, SetAsideEntries};
use super::small_disks::KILL_WITHIN;
use crate::run::topic::CheckResult;

/// The number of batches that each producer sends between two steps of a script.
const BATCHES: u64 = 3;

/// The number of large batches that make a replica's journal backlog a large part of a small disk.
const BACKLOG_BATCHES: u64 = 32;

/// The time in which a stopped broker is fenced and its partitions have new leaders.
const FAILOVER: Duration = Duration::from_secs(2);

/// The delay of a late broker, in multiples of [`FAILOVER`]. The first election waits several seconds for it.
const LATE_FAILOVERS: u32 = 6;

impl Run<'_> {
    /// Requires recovery before anything restarts a broker or changes a setting. Uploads must catch up before the
    /// replicas are read, because a read could start the repair that an upload needs.
    pub(super) fn recover_unaided(&mut self) -> CheckResult {
        let Some(tiering) = self.workload.tiering.clone() else { return Ok(()) };
        self.brokers.trace(|| "all is healed, and the cluster must recover unaided".to_owned());
        self.workload.send_everywhere(1);
        tiering.bulk.iter().for_each(|bulk| bulk.producer.ask(1));
        self.until_at_rest(None)?;
        self.until("tiered storage did not recover", |_| tiering.check_caught_up())?;
        let Some(bulk) = tiering.bulk_partition().cloned() else { return Ok(()) };
        self.verify()?;
        self.call(async move |brokers, random| check_replicas(brokers, &bulk, random).await)
    }

    /// Restarts a cluster at rest while clients write. No replica moves meanwhile, so nothing may be set aside.
    pub(super) fn restart_cleanly(&mut self, restart: CleanRestart) -> CheckResult {
        self.brokers.trace(|| format!("{restart:?}"));
        let lossy = self.workload.partitions().filter(|partition| partition.may_lose);
        let lossy_epoch = lossy.map(|partition| self.brokers.leader_epoch(partition)).max();
        self.before_restart = Some((self.set_aside_entries(), lossy_epoch));
        let count = self.brokers.count;
        for broker in (0..count).map(|turn| (restart.first + turn) % count) {
            self.workload.send_everywhere(BATCHES);
            self.pass(restart.pause)?;
            self.machines.stop(broker, Shutdown::Clean);
            if restart.late.is_none() {
                self.machines.start_after(broker, 0);
                self.until("the broker did not restart", |run| run.check_serving(broker..broker + 1))?;
            }
        }
        if let Some(late) = restart.late {
            (0..count)
                .filter(|broker| *broker != late)
                .for_each(|broker| self.machines.start_after(broker, 0));
            // Local retention passes the late broker's log end meanwhile.
            for _ in 0..LATE_FAILOVERS {
                self.workload.send_everywhere(BATCHES);
                self.pass(FAILOVER)?;
            }
            self.machines.start_after(late, 0);
        }
        self.until_at_rest(None)?;
        self.before_restart = None;
        self.brokers.story.borrow_mut().clean_restarts += 1;
        Ok(())
    }

    /// During a clean restart, checks that no broker has begun to set records aside.
    pub(super) fn check_nothing_set_aside(&self) -> CheckResult {
        let Some((known, lossy_epoch)) = &self.before_restart else { return Ok(()) };
        let mut entries = self.set_aside_entries();
        // The late broker can cause an unclean election, and must then save the records that the new leader lacks.
        let lossy = self.workload.partitions().filter(|partition| partition.may_lose);
        for (key, state) in lossy.filter_map(|partition| self.brokers.partition(partition)) {
            if state.unclean_epoch.map(|epoch| epoch.0) > *lossy_epoch {
                entries.retain(|(_, entry)| !entry.starts_with(&key.topic.to_string()));
            }
        }

        // So must a broker that stopped without a quorum while it had unreplicated records with `acks=1`.
        entries.retain(|(broker, entry)| !self.was_undrained(*broker, entry));

        // An existing entry is renamed once its comparison with the leader's log has found a difference.
        entries.retain(|(broker, entry)| {
            !known.contains(&(*broker, entry.replace("-orphaned-", "-reassigned-")))
        });
        match entries.difference(known).next() {
            Some((broker, entry)) => {
                Err(format!("a clean restart made broker {} set aside {entry}", id(*broker).0))
            }
            None => Ok(()),
        }
    }

    fn was_undrained(&self, broker: usize, entry: &str) -> bool {
        let disks = self.machines.disks(broker).into_iter();
        let files: Vec<_> = disks.flat_map(|disk| disk.files(|name| name == "meta/undrained")).collect();

        let mut keys = self.workload.partitions().filter_map(|partition| self.brokers.partition(partition));
        keys.any(|(key, _)| {
            let mut encoded = Vec::new();
            put_key(&mut encoded, key);
            entry.starts_with(&format!("{}-{}-", key.topic, key.index))
                && files.iter().any(|(_, bytes)| bytes.windows(encoded.len()).any(|window| window == encoded))
        })
    }

    fn set_aside_entries(&self) -> SetAsideEntries {
        let mut entries = BTreeSet::new();
        for broker in 0..self.brokers.count {
            for disk in self.machines.disks(broker) {
                let files = disk.file_names(|name| name.starts_with(SET_ASIDE_DIR));
                entries.extend(
                    files.iter().filter_map(|name| Some((broker, name.split('/').nth(1)?.to_owned()))),
                );
            }
        }
        entries
    }

    /// Moves the bulk partition away from a broker that is down, and kills that broker again just after it has stored
    /// the news. Its next start finds a replica that it no longer owns. With `fills`, that start has a full disk too.
    pub(super) fn strand_replica(&mut self, broker: usize, fills: bool) -> CheckResult {
        const STEP: Duration = Duration::from_millis(1);
        let Some(bulk) = self.workload.tiering.as_ref().and_then(|tiering| tiering.bulk.clone()) else {
            return Ok(());
        };
        bulk.producer.ask(BACKLOG_BATCHES);
        let deadline = self.universe.now() + FAILOVER;
        let reserve = self.plan.small_disks.map_or(0, |disks| disks.ballast_bytes());
        // Stop before a lack of space makes the broker copy its backlog.
        while self.brokers.backlog_bytes(broker) < reserve * 3 / 4
            && bulk.producer.is_behind().is_some()
            && self.universe.now() < deadline
        {
            self.machines.pass(STEP);
        }
        self.brokers.trace(|| format!("the backlog has {} bytes", self.brokers.backlog_bytes(broker)));
        self.machines.stop(broker, Shutdown::Kill);
        self.pass(FAILOVER)?;
        let via = (broker + 1) % self.plan.first;
        let others =
            (0..self.plan.first).filter(|other| *other != broker).take(3).map(|other| id(other).0).collect();
        self.call(async move |brokers, random| {
            let partition = &bulk.producer.partition;
            assign(brokers, via, (&partition.topic, partition.index), Some(others), random).await
        })?;
        self.pass(FAILOVER / 4)?;
        let disk = self.universe.machine(broker);
        let moved_at = self.brokers.newest().map_or(0, |image| image.position().index);
        let has_snapshot = || {
            let files = disk.visible_files(|name| name == "meta/snapshot");
            files.iter().any(|(_, bytes)| {
                decode_snapshot(bytes).is_ok_and(|image| image.position().index >= moved_at)
            })
        };
        let deadline = self.universe.now() + FAILOVER;
        self.machines.start_after(broker, 0);
        while !self.brokers.serves(broker) && !has_snapshot() && self.universe.now() < deadline {
            self.machines.pass(STEP);
        }
        self.pass(KILL_WITHIN * self.universe.random(|random| random.within(0..100)) as u32 / 100)?;
        self.machines.stop(broker, Shutdown::Kill);
        if fills {
            self.machines.fill(broker, 0);
        }
        self.machines.start_after(broker, 0);
        self.pass(FAILOVER / 4)
    }
}
