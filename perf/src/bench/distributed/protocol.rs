//! The messages between a coordinator and a worker. Both run the same build, so the format can change freely.

use std::time::Duration;

use client::security::portable::{EmbeddedFile, PortableSettings};
use load::plan::Slice;
use load::{LoadError, Progress, SliceResult};
use report::run::data::MachineFingerprint;
use serde::{Deserialize, Serialize};
use text::exit::{self, PreconditionError, UsageError};

use super::load_spec::LoadSpec;
use crate::exit_code;

/// Everything that the workers need to run a load.
#[derive(Clone, Serialize, Deserialize)]
pub(in crate::bench) struct Job {
    pub(in crate::bench) run_id: u32,
    pub(in crate::bench) slice: Slice,
    pub(in crate::bench) clock_offset_ns: i64,
    pub(in crate::bench) load: LoadSpec,
    pub(in crate::bench) payload: Option<EmbeddedFile>,
    pub(in crate::bench) brokers: Vec<String>,
    pub(in crate::bench) security: PortableSettings,
    pub(in crate::bench) load_core: Option<usize>,
    pub(in crate::bench) unpinned: bool,
}

#[derive(Serialize, Deserialize)]
pub(super) enum CoordinatorMessage {
    /// Sets how long the coordinator may be silent.
    Timeout(Duration),
    ClockProbe {
        sent_ns: i64,
    },
    Start(Box<Job>),
    /// Ends the load early. The worker still sends its result.
    Stop,
    /// Confirms receipt of the result. The coordinator then takes over the deletion of topics.
    Release,
}

#[derive(Serialize, Deserialize)]
pub(in crate::bench) enum WorkerMessage {
    Machine(Box<MachineFingerprint>),
    Clock { sent_ns: i64, worker_ns: i64 },
    Progress(Box<Progress>),
    Finished { result: Result<Box<SliceResult>, WorkerError>, owns_topics: bool },
}

/// Why a worker has no result.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::bench) struct WorkerError {
    pub(super) exit_code: u8,
    pub(super) message: String,
}

impl WorkerError {
    pub(in crate::bench) fn of(error: &anyhow::Error) -> WorkerError {
        WorkerError { exit_code: exit_code::of_error(error), message: exit::sentence(error) }
    }

    /// An error with the same message and exit code.
    pub(super) fn into_error(self) -> anyhow::Error {
        match self.exit_code {
            exit::USAGE => UsageError::new(self.message).into(),
            exit::PRECONDITION => PreconditionError::new(self.message).into(),
            exit::CONNECTION => LoadError::Workers(self.message).into(),
            _ => anyhow::Error::msg(self.message),
        }
    }
}
