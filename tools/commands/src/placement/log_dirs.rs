//! Moves replicas between the log directories of one broker.

use std::collections::BTreeSet;
use std::path::Path;
use std::str::FromStr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;

use anyhow::{bail, ensure};
use client::{ClientError, granted};
use wire::{alter_replica_log_dirs as alter, describe_log_dirs as describe};

use super::execute::{LOOK_EVERY, PlanOutcome, patiently};
use crate::cluster::Cluster;

/// The maximum number of times that a move is requested. Retries are needed because a broker may forget a move when
/// it restarts.
const ATTEMPTS_MAX: usize = 3;

/// A log directory of a broker.
#[derive(Clone, Debug)]
pub(super) struct LogDirTarget {
    pub(super) node: i32,
    pub(super) path: String,
}

/// The partitions of one topic in a log directory.
#[derive(Default)]
struct LogDirContents {
    current: BTreeSet<i32>,
    future: BTreeSet<i32>,
}

impl FromStr for LogDirTarget {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<LogDirTarget, Self::Err> {
        let parse = |(node, path): (&str, &str)| {
            let path = Path::new(path).components().as_path().to_str()?.to_owned();
            Some(LogDirTarget { node: node.parse().ok()?, path })
        };
        text.split_once(':').and_then(parse).ok_or("expected a value such as 2:/mnt/b")
    }
}

impl LogDirTarget {
    /// Fails unless the directory exists and is online.
    pub(super) fn check(&self, cluster: &mut Cluster) -> anyhow::Result<()> {
        let LogDirTarget { node, path } = self;
        ensure!(
            cluster.members.contains_key(node),
            "broker {node} is not running; see `ringlog broker list`"
        );
        let response = self.describe(cluster, Vec::new())?;
        let online = response.results.iter().filter(|dir| !dir.error_code.is_err());
        let online: Vec<&str> = online.map(|dir| &*dir.log_dir).collect();
        ensure!(
            online.contains(&&**path),
            "broker {node} has no online log directory {path}; it has {}",
            online.join(", ")
        );
        Ok(())
    }

    /// Moves the replicas of `partitions` to this log directory, and waits for the moves to complete.
    pub(super) fn move_replicas(
        &self,
        cluster: &mut Cluster,
        topic: &str,
        partitions: &[i32],
        stop: &AtomicBool,
    ) -> anyhow::Result<PlanOutcome> {
        for _ in 0..ATTEMPTS_MAX {
            patiently(cluster, |cluster| self.request(cluster, topic, partitions))?;
            loop {
                sleep(LOOK_EVERY);
                if stop.load(Ordering::Relaxed) {
                    return Ok(PlanOutcome::Stopped);
                }
                let contents = patiently(cluster, |cluster| self.contents(cluster, topic, partitions))?;
                if partitions.iter().all(|index| contents.current.contains(index)) {
                    return Ok(PlanOutcome::Done);
                }
                if contents.future.is_empty() {
                    break;
                }
            }
        }
        bail!("broker {} did not complete the move to {}; its log has the reason", self.node, self.path)
    }

    fn request(&self, cluster: &mut Cluster, topic: &str, partitions: &[i32]) -> Result<(), ClientError> {
        let topics = vec![alter::Topic { name: topic, partitions: partitions.to_vec() }];
        let request = alter::Request { dirs: vec![alter::Dir { path: &self.path, topics }] };
        let response: alter::Response<'_> = cluster.node(self.node)?.call(&request)?;
        response.results.iter().flat_map(|result| &result.partitions).try_for_each(|p| {
            granted(format!("move {topic}/{} to {}", p.partition_index, self.path), p.error_code, None)
        })
    }

    fn contents(
        &self,
        cluster: &mut Cluster,
        topic: &str,
        partitions: &[i32],
    ) -> Result<LogDirContents, ClientError> {
        let response =
            self.describe(cluster, vec![describe::Topic { topic, partitions: partitions.to_vec() }])?;
        let mut contents = LogDirContents::default();
        let topics =
            response.results.iter().filter(|dir| dir.log_dir == self.path).flat_map(|dir| &dir.topics);
        for replica in topics.flat_map(|topic| &topic.partitions) {
            let set = if replica.is_future_key { &mut contents.future } else { &mut contents.current };
            set.insert(replica.partition_index);
        }
        Ok(contents)
    }

    fn describe<'a>(
        &self,
        cluster: &'a mut Cluster,
        topics: Vec<describe::Topic<'_>>,
    ) -> Result<describe::Response<'a>, ClientError> {
        let request = describe::Request { topics: Some(topics) };
        let response: describe::Response<'_> = cluster.node(self.node)?.call(&request)?;
        granted(format!("describe the log directories of broker {}", self.node), response.error_code, None)?;
        Ok(response)
    }
}
