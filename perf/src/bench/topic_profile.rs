//! `--topic-profile` and the `[[topic-profile]]` tables of a workload file.

use std::fmt::{self, Display};
use std::str::FromStr;
use std::sync::Arc;

use load::plan::Plan;
use load::profile::{Distribution, TopicProfile, TopicProfiles};
use serde::Deserialize;
use text::quantity::{CodecArg, Fraction};

use super::load_options::LoadOptions;
use crate::quantity::RecordSizes;

/// The options of one topic. An absent key takes the value of the load option with the same name.
#[derive(Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub struct TopicProfileArg {
    /// The name by which groups, SLOs and the report refer to the topic.
    pub name: Option<String>,
    /// The partition count.
    pub partitions: Option<usize>,
    /// The record rate relative to the other topics; 1 by default.
    pub weight: Option<f64>,
    /// The relative record rate of each partition.
    pub partition_weights: Option<Vec<f64>>,
    /// The number of producers that write only to this topic.
    pub producers: Option<usize>,
    /// The sizes of values.
    pub record_size: Option<RecordSizes>,
    /// Records per batch, in the syntax of record sizes.
    pub batch_records: Option<RecordSizes>,
    /// With `batch_records`, the number of batches that a producer schedules together; 1 by default.
    pub burst_batches: Option<usize>,
    /// The compression codec.
    pub compression: Option<CodecArg>,
    /// The incompressible fraction of each value.
    pub random_share: Option<Fraction>,
}

impl TopicProfileArg {
    /// Removes the keys that a flag or client property overrides for all topics.
    pub(super) fn without(mut self, flags: &LoadOptions) -> TopicProfileArg {
        self.partitions.take_if(|_| flags.partitions.is_some());
        self.partition_weights.take_if(|_| flags.partitions.is_some());
        self.burst_batches =
            self.burst_batches.map(|batches| batches.min(flags.partitions.unwrap_or(batches)));
        self.producers.take_if(|_| flags.producers.is_some());
        self.record_size.take_if(|_| flags.record_size.is_some());
        self.batch_records.take_if(|_| {
            flags.batch_records.is_some() || flags.batch_size.is_some() || flags.linger.is_some()
        });
        self.compression.take_if(|_| flags.compression.is_some());
        self.random_share.take_if(|_| flags.random_share.is_some() || flags.payload_file.is_some());
        self
    }

    fn is_idle(&self) -> bool {
        self.weight == Some(0.0)
    }

    fn resolve(&self, plan: &Plan, default_producers: usize) -> TopicProfile {
        let distribution = |sizes: &RecordSizes| Distribution::new(sizes.bounds(), sizes.weights());
        let default_sizes = || Distribution::new(plan.sizes, plan.size_weights.clone());
        TopicProfile {
            name: self.name.clone(),
            partitions: self
                .partitions
                .or(self.partition_weights.as_ref().map(Vec::len))
                .unwrap_or(plan.partitions),
            weight: self.weight.unwrap_or(1.0),
            partition_weights: self.partition_weights.clone().unwrap_or_default(),
            producers: if self.is_idle() { 0 } else { self.producers.unwrap_or(default_producers) },
            sizes: self.record_size.as_ref().map_or_else(default_sizes, distribution),
            batch_records: self.batch_records.as_ref().map(distribution),
            burst_batches: self.burst_batches.filter(|_| self.batch_records.is_some()).unwrap_or(1),
            codec: self.compression.map_or(plan.codec, |codec| codec.0),
            random_share: self.random_share.map(|share| share.0),
        }
    }
}

/// Gives the plan one topic per profile, and updates the plan's topic, partition and producer counts and its record
/// size range.
pub(super) fn apply(args: &[TopicProfileArg], plan: &mut Plan) {
    if args.is_empty() {
        return;
    }
    let active = args.iter().filter(|arg| !arg.is_idle()).count();
    let producers = plan.producers.div_ceil(active.max(1));
    let profiles = TopicProfiles::new(args.iter().map(|arg| arg.resolve(plan, producers)).collect());
    plan.topics = args.len();
    plan.partitions = profiles.topics().iter().map(|topic| topic.partitions).max().unwrap_or(0);
    plan.producers = profiles.producers();
    (plan.sizes, plan.size_weights) = (profiles.size_bounds(), Vec::new());
    plan.profiles = Some(Arc::new(profiles));
}

/// The codecs in use, such as `lz4` or `lz4+none`.
pub(super) fn codec_names(plan: &Plan) -> String {
    let Some(profiles) = &plan.profiles else { return CodecArg(plan.codec).to_string() };
    let active = profiles.topics().iter().filter(|topic| topic.weight > 0.0);
    let mut names: Vec<String> = active.map(|topic| CodecArg(topic.codec).to_string()).collect();
    names.sort();
    names.dedup();
    names.join("+")
}

pub(super) fn value<T: FromStr<Err: Display>>(key: &str, text: &str) -> Result<Option<T>, String> {
    text.parse().map(Some).map_err(|error| format!("invalid {key}: {error}"))
}

/// Appends ` KEY=VALUE` if there is a value.
pub(super) fn pair(f: &mut fmt::Formatter<'_>, key: &str, value: Option<impl Display>) -> fmt::Result {
    value.map_or(Ok(()), |value| write!(f, " {key}={value}"))
}

impl FromStr for TopicProfileArg {
    type Err = String;

    fn from_str(text: &str) -> Result<TopicProfileArg, String> {
        let mut arg = TopicProfileArg::default();
        for pair in text.split_whitespace() {
            let (key, text) = pair.split_once('=').ok_or_else(|| format!("{pair:?} is not KEY=VALUE"))?;
            match key {
                "name" => arg.name = Some(text.to_owned()),
                "partitions" => arg.partitions = value(key, text)?,
                "weight" => arg.weight = value(key, text)?,
                "partition-weights" => {
                    arg.partition_weights =
                        text.split(',').map(|text| value::<f64>(key, text)).collect::<Result<_, _>>()?;
                }
                "producers" => arg.producers = value(key, text)?,
                "record-size" => arg.record_size = value(key, text)?,
                "batch-records" => arg.batch_records = value(key, text)?,
                "burst-batches" => arg.burst_batches = value(key, text)?,
                "compression" => arg.compression = value(key, text)?,
                "random-share" => arg.random_share = value(key, text)?,
                _ => return Err(format!("unknown key {key:?}; see --help for the keys of a topic profile")),
            }
        }
        Ok(arg)
    }
}

impl Display for TopicProfileArg {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let weights: Vec<String> = self.partition_weights.iter().flatten().map(f64::to_string).collect();
        write!(f, "weight={}", self.weight.unwrap_or(1.0))?;
        pair(f, "name", self.name.as_ref())?;
        pair(f, "partitions", self.partitions)?;
        pair(f, "partition-weights", (!weights.is_empty()).then(|| weights.join(",")))?;
        pair(f, "producers", self.producers)?;
        pair(f, "record-size", self.record_size.as_ref())?;
        pair(f, "batch-records", self.batch_records.as_ref())?;
        pair(f, "burst-batches", self.burst_batches)?;
        pair(f, "compression", self.compression)?;
        // Print a plain fraction, because a percentage would not always parse back to the same number.
        pair(f, "random-share", self.random_share.map(|share| share.0))
    }
}

#[cfg(test)]
mod tests {
    use load::plan::Pace;

    use crate::bench::describe::load_args;
    use crate::bench::resolve::{ResolvedLoad, load_settings, resolve_load};
    use crate::bench::{Bench, workload};

    const FILE: &str = "mb-rate = 1
        [[topic-profile]]
        weight = 3
        partition-weights = [5, 0, 0.5]
        producers = 3
        record-size = 100
        batch-records = '1:3,10..20:1'
        burst-batches = 2
        compression = 'lz4'
        random-share = '33.3%'
        [[topic-profile]]
        weight = 0
        partitions = 2
        [[topic-profile]]
        record-size = 500";

    fn resolved<'a>(flags: impl IntoIterator<Item = &'a str>, file: &str) -> ResolvedLoad {
        let flags = Bench::parse(["bench"].into_iter().chain(flags)).unwrap().args.load_options;
        resolve_load(&flags, &workload::parse(file).unwrap(), "t".to_owned())
    }

    #[test]
    fn profiles_determine_the_layout_and_the_mean_record_size() {
        let plan = resolved([], FILE).plan;
        assert_eq!(plan.check(), Ok(()));
        assert_eq!(
            [0, 2, 3, 4].map(|producer| plan.producer_partitions(producer)),
            [0..3, 0..3, 5..11, 5..11]
        );
        assert!(matches!(plan.pace, Pace::Open { records_per_s: 5_000.0, .. }), "{:?}", plan.pace);
        assert_eq!(load_settings(&plan).layout(), "3 topics, 11 partitions");
        assert_eq!(load_settings(&plan).compression, "lz4+none");
    }

    #[test]
    fn flags_override_every_profile_and_the_repeat_command_keeps_the_result() {
        for (flags, partitions) in [("", 11), ("--partitions 4 --compression zstd --linger 5ms", 12)] {
            let first = resolved(flags.split_whitespace(), FILE);
            assert_eq!(first.plan.total_partitions(), partitions);
            let second = resolved(load_args(&first).iter().map(String::as_str), "");
            assert_eq!(format!("{:?}", second.plan), format!("{:?}", first.plan));
        }
    }

    #[test]
    fn client_properties_override_every_profile() {
        let mut file = workload::parse(FILE).unwrap();
        file.properties = Some(Box::new(workload::parse("compression = 'gzip'").unwrap()));
        let plan = resolve_load(&Default::default(), &file, "t".to_owned()).plan;
        assert_eq!(load_settings(&plan).compression, "gzip");
    }

    #[test]
    fn invalid_profiles_are_rejected() {
        for (profile, expected) in [
            ("weight=0", "a weight above 0"),
            ("weight=NaN", "weights must be"),
            ("partitions=0", "partitions must be"),
            ("partitions=18446744073709551615", "partitions must be"),
            ("partitions=3 partition-weights=1,2", "one weight per partition"),
            ("partition-weights=0,0", "one weight per partition"),
            ("producers=0", "producers must be"),
            ("batch-records=0", "batch-records must be"),
            ("batch-records=9..2", "batch-records must be"),
            ("batch-records=1 burst-batches=0", "burst-batches must be"),
            ("record-size=5", "record-size must be"),
        ] {
            let plan = resolved(["--topic-profile", profile, "--topic-profile", "weight=0"], "").plan;
            let error = plan.check().expect_err(profile).to_string();
            assert!(error.contains(expected), "{profile}: {error}");
        }
    }
}
