//! Scripted faults that follow the random actions, because they need a cluster at rest.

use std::time::Duration;

use super::admin::{LOSSY, set_flush_messages};
use super::brokers::id;
use super::plan::{DiskReplacement, LastReplicaLoss, Shutdown};
use super::run::{LAST_BATCHES, POLL_INTERVAL, REST, Run};
use crate::run::topic::CheckResult;

/// The time after which a follower that is cut off from its leader has left the ISR.
const OUT_OF_SYNC: Duration = Duration::from_secs(7);

impl Run<'_> {
    /// Forces an unclean election. The follower is cut off and falls behind, and the leader then fails. After the
    /// follower takes over, the old leader returns.
    pub(super) fn force_unclean_election(&mut self, how: LastReplicaLoss) -> CheckResult {
        let newest = self.brokers.newest().ok_or("nobody serves")?;
        let state = &newest.topic(LOSSY).ok_or("a topic is gone")?.partitions[0];
        let leader = state.leader.ok_or("nobody leads")?.0 as usize - 1;
        let follower = state.replicas.iter().map(|node| node.0 as usize - 1).find(|node| *node != leader);
        let follower = follower.ok_or("it has one replica")?;
        self.brokers
            .trace(|| format!("machine {follower} is cut off from {leader}, which then fails: {how:?}"));
        self.machines.cut_link(leader, follower);
        self.pass(OUT_OF_SYNC)?;
        // The new leader then gets retries of batches that only the bucket has.
        self.brokers.loses_last_responses.set(self.plan.tiering.is_some());
        self.workload.send_everywhere(LAST_BATCHES);
        self.pass(OUT_OF_SYNC)?;
        match how {
            LastReplicaLoss::Dead => {
                self.machines.stop(leader, Shutdown::PowerLoss);
                self.machines.heal();
            }
            LastReplicaLoss::Unheard => self.machines.isolate(leader),
        }
        self.until("no unclean election took place", |run| {
            let state =
                run.brokers.newest().and_then(|image| Some(image.topic(LOSSY)?.partitions[0].clone()));
            let is_led = state.as_ref().is_some_and(|state| state.leader == Some(id(follower)));
            if is_led { Ok(()) } else { Err(format!("{state:?}")) }
        })?;
        self.brokers.loses_last_responses.set(false);
        self.workload.send_everywhere(LAST_BATCHES);
        self.pass(Duration::from_secs(1))?;
        self.heal();
        Ok(())
    }

    /// Makes relaxed topics durable, then cuts the power of all brokers. A partition must survive that once it has
    /// acknowledged a durable write.
    pub(super) fn make_durable_and_cut_power(&mut self) -> CheckResult {
        let workload = self.workload.clone();
        self.call(async move |brokers, random| {
            for partition in workload.user_partitions().filter(|partition| partition.index == 0) {
                let deadline = brokers.world.now().mono.after(REST);
                while !set_flush_messages(brokers, partition, 1, random).await? {
                    if brokers.world.now().mono >= deadline {
                        return Err(partition.told("flush.messages cannot be changed"));
                    }
                    brokers.world.sleep(POLL_INTERVAL).await;
                }
            }
            Ok(())
        })?;
        self.until_metadata_is_replicated()?;
        self.come_to_rest(None)?;
        self.brokers.trace(|| "all topics are durable, and all machines lose power".to_owned());
        (0..self.brokers.count).for_each(|broker| self.machines.stop_exactly(broker, Shutdown::PowerLoss));
        self.heal();
        Ok(())
    }

    /// A broker runs on empty mount points while clients write, and then restarts with its disks.
    pub(super) fn start_unmounted(&mut self, broker: usize) -> CheckResult {
        self.brokers.trace(|| format!("machine {broker} starts without its disks"));
        self.machines.stop(broker, Shutdown::Clean);
        self.machines.unmount(broker);
        self.heal();
        self.until("the broker did not start on an empty disk", |run| run.check_serving(broker..broker + 1))?;
        self.workload.send_everywhere(LAST_BATCHES);
        self.pass(Duration::from_secs(1))?;
        self.brokers.trace(|| format!("machine {broker} restarts with its disks"));
        self.machines.stop(broker, Shutdown::Kill);
        self.machines.mount(broker);
        self.heal();
        self.until("the broker did not start on its own disk", |run| {
            run.check_serving(broker..broker + 1)?;
            run.check_voters()
        })
    }

    /// Replaces the disk of the broker that joined with an empty one.
    pub(super) fn exchange(&mut self, how: DiskReplacement) {
        let joiner = self.plan.first;
        self.brokers.trace(|| format!("machine {joiner} gets an empty disk: {how:?}"));
        let first = if how == DiskReplacement::Alone { joiner } else { 0 };
        (first..self.brokers.count).for_each(|broker| self.machines.stop(broker, Shutdown::PowerLoss));
        self.machines.replace_disk(joiner);
        self.heal();
    }
}
