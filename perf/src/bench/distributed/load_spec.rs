//! A load with its workload file, driver file and defaults resolved, so that it means the same on every host.

use clap::{Args, Command, FromArgMatches};
use load::plan::Payload;
use report::run::data::Origin;
use serde::{Deserialize, Serialize};

use crate::bench::load_options::LoadOptions;
use crate::bench::resolve::ResolvedLoad;

/// The load definition that all workers of a run share.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::bench) struct LoadSpec {
    /// Load options as `--name=value`.
    flags: Vec<String>,
    /// Identifies the payload file, whose path may differ between hosts.
    payload_crc: Option<u32>,
    pub(in crate::bench) read_back: bool,
}

impl LoadSpec {
    pub(in crate::bench) fn of(resolved_load: &ResolvedLoad) -> LoadSpec {
        let is_local = |name| matches!(name, "load.payload-file" | "load.warmup-like" | "load.fault");
        let flags = resolved_load
            .settings
            .iter()
            .filter(|s| s.origin != Origin::Derived && !is_local(s.name.as_str()));
        LoadSpec {
            flags: flags.map(|s| format!("--{}={}", s.name.trim_start_matches("load."), s.value)).collect(),
            payload_crc: match &resolved_load.plan.payload {
                Payload::Bytes(bytes) => Some(crc32c::crc32c(bytes)),
                Payload::Random { .. } => None,
            },
            read_back: resolved_load.plan.read_back,
        }
    }

    pub(in crate::bench) fn options(&self) -> Result<LoadOptions, clap::Error> {
        let command = LoadOptions::augment_args(Command::new("bench").no_binary_name(true));
        LoadOptions::from_arg_matches(&command.try_get_matches_from(&self.flags)?)
    }

    /// Returns the differences that prevent merging two workers' results. Thread counts may differ.
    pub(super) fn differences<'a>(&'a self, other: &'a LoadSpec) -> Vec<&'a str> {
        let differs = |flag: &&String| {
            !flag.starts_with("--threads=") && self.flags.contains(flag) != other.flags.contains(flag)
        };
        let flags = self.flags.iter().chain(&other.flags).filter(differs).map(String::as_str);
        flags
            .chain((self.payload_crc != other.payload_crc).then_some("the payload file"))
            .chain((self.read_back != other.read_back).then_some("--no-read-back"))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::resolve::resolve_load;
    use crate::bench::{builtin, workload};

    fn resolved(file: &str) -> ResolvedLoad {
        resolve_load(&LoadOptions::default(), &workload::parse(file).unwrap(), "t".to_owned())
    }

    #[test]
    fn a_worker_resolves_the_same_plan_as_the_coordinator() {
        let unusual = [
            "promise = 'durable'\nrelaxed = 7",
            "[[topic-profile]]\npartition-weights = [5, 0.5]\nproducers = 3\nrecord-size = '100:1,200..300:0.25'\n\
             batch-records = '1:3,10..20:1'\ncompression = 'lz4'\nrandom-share = 0.333\n[[topic-profile]]\nweight = 0",
            "linger = '1234us'\nbatch-size = 12345\nrandom-share = '33.3%'\nrate = 0.7",
            "topic = '-a'\n[topic-config]\nx = \"$(a) 'b',c=d\"",
        ];
        for file in builtin::workloads().map(|(_, text)| text).chain(unusual) {
            let coordinator = resolved(file);
            let options = LoadSpec::of(&coordinator).options().expect(file);
            let worker = resolve_load(&options, &LoadOptions::default(), "other".to_owned());
            assert_eq!(format!("{:?}", worker.plan), format!("{:?}", coordinator.plan));
        }
    }

    #[test]
    fn workers_may_differ_only_in_threads() {
        let spec = |file| LoadSpec::of(&resolved(file));
        assert!(spec("threads = 2").differences(&spec("")).is_empty());
        assert_eq!(spec("seed = 2").differences(&spec("")), ["--seed=2", "--seed=1"]);
        let mut filled = resolved("");
        filled.plan.payload = Payload::Bytes([1].into());
        assert_eq!(LoadSpec::of(&filled).differences(&spec("")), ["the payload file"]);
    }
}
