//! The file `shards.json` of a log directory, which holds its [`ShardAllowance`].
//!
//! Data safety does not depend on the file. If it is missing or corrupt, the directory keeps the shards that it has.

use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use engine::shard_count::{CommitMeasurement, ShardAllowance};
use serde::{Deserialize, Serialize};

use crate::start::node_file;

const FILE: &str = "shards.json";

#[derive(Serialize, Deserialize)]
struct StoredAllowance {
    shards_max: usize,
    measured: Option<StoredMeasurement>,
}

#[derive(Serialize, Deserialize)]
struct StoredMeasurement {
    writers: usize,
    commits_per_s: u64,
    lone_commit_ns: u64,
}

pub(super) fn read(dir: &Path) -> Option<ShardAllowance> {
    let stored: StoredAllowance = serde_json::from_slice(&fs::read(dir.join(FILE)).ok()?).ok()?;

    let measurement = stored.measured.map(|measured| CommitMeasurement {
        writers: measured.writers,
        commits_per_s: measured.commits_per_s,
        lone_commit: Duration::from_nanos(measured.lone_commit_ns),
    });
    Some(ShardAllowance { shards: stored.shards_max, measurement })
}

pub(super) fn write(dir: &Path, allowance: ShardAllowance) -> io::Result<()> {
    let measured = allowance.measurement.map(|measurement| StoredMeasurement {
        writers: measurement.writers,
        commits_per_s: measurement.commits_per_s,
        lone_commit_ns: measurement.lone_commit.as_nanos() as u64,
    });

    let stored = StoredAllowance { shards_max: allowance.shards, measured };
    node_file::replace(&dir.join(FILE), &serde_json::to_vec_pretty(&stored)?)
}
