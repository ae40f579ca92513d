//! `--group` and the `[group.NAME]` tables of a workload file.

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::str::FromStr;
use std::time::Duration;

use clap::ValueEnum;
use serde::{Deserialize, Deserializer};
use text::quantity::{Bytes, DurationArg, Fraction};

use super::load_options::{GroupProtocolArg, LoadOptions};
use super::topic_profile::{pair, value};

/// The options of one consumer group. An absent key takes the value of the corresponding load option.
#[derive(Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub struct GroupArg {
    /// The name of the group. A workload file has it in the table's heading.
    #[serde(skip)]
    pub name: String,
    /// The names of the topic profiles that the group reads; all topics by default.
    pub topics: Option<Vec<String>>,
    /// The number of consumers, like `--consumers`.
    pub members: Option<usize>,
    /// Like `--group-protocol`, but `classic` by default.
    pub protocol: Option<GroupProtocolArg>,
    /// The time between offset commits.
    pub commit_interval: Option<DurationArg>,
    /// Kafka's `fetch.max.bytes`.
    pub fetch_max_bytes: Option<Bytes>,
    /// Kafka's `max.partition.fetch.bytes`.
    pub max_partition_fetch_bytes: Option<Bytes>,
    /// Kafka's `fetch.min.bytes`.
    pub fetch_min_bytes: Option<Bytes>,
    /// Kafka's `fetch.max.wait.ms`.
    pub fetch_max_wait: Option<DurationArg>,
    /// In a share group, the number of records per fetch.
    pub max_poll_records: Option<usize>,
    /// In a share group, the fraction of first deliveries that are released.
    pub release_fraction: Option<Fraction>,
    /// The time that a member spends on each record.
    pub processing_time: Option<DurationArg>,
    /// When the members start, counted from the start of the measurement.
    pub start_delay: Option<DurationArg>,
    /// The time between two restarts in the group.
    pub restart_every: Option<DurationArg>,
    /// Whether a restarting member commits before it leaves; true by default.
    pub commit_on_restart: Option<bool>,
}

impl GroupArg {
    /// Removes the keys that a flag or client property overrides for all groups.
    pub(super) fn without(mut self, flags: &LoadOptions) -> GroupArg {
        self.members.take_if(|_| flags.consumers.is_some());
        self.protocol.take_if(|_| flags.group_protocol.is_some());
        self.commit_interval.take_if(|_| flags.commit_interval.is_some());
        self.fetch_max_bytes.take_if(|_| flags.fetch_max_bytes.is_some());
        self.max_partition_fetch_bytes.take_if(|_| flags.max_partition_fetch_bytes.is_some());
        self.fetch_min_bytes.take_if(|_| flags.fetch_min_bytes.is_some());
        self.fetch_max_wait.take_if(|_| flags.fetch_max_wait.is_some());
        self.max_poll_records.take_if(|_| flags.max_poll_records.is_some());
        self.release_fraction.take_if(|_| flags.release_fraction.is_some());
        self.processing_time.take_if(|_| flags.processing_time.is_some());
        self
    }

    /// The time into the measurement by which the group has started, and restarted its first member.
    pub(super) fn last_first_event(&self) -> Duration {
        let time = |time: Option<DurationArg>| time.map_or(Duration::ZERO, |time| time.0);
        time(self.start_delay).saturating_add(time(self.restart_every))
    }

    /// Refuses keys that would have no effect with this `protocol`.
    fn check_keys(&self, protocol: GroupProtocolArg) -> Result<(), &'static str> {
        let has_share_keys = self.max_poll_records.is_some() || self.release_fraction.is_some();
        if self.topics.as_ref().is_some_and(Vec::is_empty) {
            Err("topics is empty; remove the key to read all topics")
        } else if self.commit_on_restart.is_some() && self.restart_every.is_none() {
            Err("commit-on-restart requires restart-every")
        } else if self.commit_interval.is_some() && protocol.protocol().is_none() {
            Err("commit-interval requires the protocol classic or consumer")
        } else if has_share_keys && protocol != GroupProtocolArg::Share {
            Err("max-poll-records and release-fraction require the protocol share")
        } else {
            Ok(())
        }
    }
}

/// The groups of a load. Groups given as flags replace all of the workload's.
pub(super) fn given<'a>(flags: &'a LoadOptions, file: &'a LoadOptions) -> &'a [GroupArg] {
    if flags.group.is_empty() { &file.group } else { &flags.group }
}

/// Returns the duration of a run that states none: the `usual` one, or that much past the time at which the last group
/// starts or first restarts, if the run would otherwise end before then.
pub(crate) fn default_duration(flags: &LoadOptions, file: &LoadOptions, usual: Duration) -> Duration {
    let last = given(flags, file).iter().map(GroupArg::last_first_event).max().unwrap_or_default();
    if last < usual { usual } else { last.saturating_add(usual) }
}

/// Refuses groups whose keys contradict each other or the load options. `Plan::check` covers their values.
pub(super) fn check(flags: &LoadOptions, file: &LoadOptions) -> Result<(), String> {
    let groups = given(flags, file);
    let has_count = flags.groups.or(file.groups).is_some();
    let is_per_topic = flags.group_per_topic.or(file.group_per_topic) == Some(true);
    if !groups.is_empty() && (has_count || is_per_topic) {
        return Err("named groups replace --groups and --group-per-topic; remove that flag or key".to_owned());
    }

    for group in groups {
        let name = &group.name;
        let default = file.group_protocol.or(flags.group_protocol).unwrap_or(GroupProtocolArg::Classic);
        group.check_keys(group.protocol.unwrap_or(default)).map_err(|why| format!("group {name}: {why}"))?;

        if let Some(duration) = flags.duration.or(file.duration)
            && !duration.0.is_zero()
            && group.last_first_event() >= duration.0
        {
            let event = if group.restart_every.is_some() { "first restart" } else { "start" };
            return Err(format!(
                "group {name}: its {event} at {} is not before the end of the run at {duration}; raise --duration",
                DurationArg(group.last_first_event())
            ));
        }
    }
    Ok(())
}

/// Deserializes a workload file's table of groups, sorted by name.
pub(super) fn table<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<GroupArg>, D::Error> {
    let groups = BTreeMap::<String, GroupArg>::deserialize(deserializer)?;
    Ok(groups.into_iter().map(|(name, group)| GroupArg { name, ..group }).collect())
}

impl FromStr for GroupArg {
    type Err = String;

    fn from_str(text: &str) -> Result<GroupArg, String> {
        const EXAMPLE: &str =
            "write \"name=analytics members=3\", or use --groups for a number of equal groups";

        let mut arg = GroupArg::default();
        for pair in text.split_whitespace() {
            let (key, text) =
                pair.split_once('=').ok_or_else(|| format!("{pair:?} is not KEY=VALUE; {EXAMPLE}"))?;
            match key {
                "name" => text.clone_into(&mut arg.name),
                "topics" => arg.topics = Some(text.split(',').map(str::to_owned).collect()),
                "members" => arg.members = value(key, text)?,
                "protocol" => {
                    let unknown =
                        |_| format!("invalid protocol {text:?}; use classic, consumer, share or none");
                    arg.protocol = Some(GroupProtocolArg::from_str(text, true).map_err(unknown)?);
                }
                "commit-interval" => arg.commit_interval = value(key, text)?,
                "fetch-max-bytes" => arg.fetch_max_bytes = value(key, text)?,
                "max-partition-fetch-bytes" => arg.max_partition_fetch_bytes = value(key, text)?,
                "fetch-min-bytes" => arg.fetch_min_bytes = value(key, text)?,
                "fetch-max-wait" => arg.fetch_max_wait = value(key, text)?,
                "max-poll-records" => arg.max_poll_records = value(key, text)?,
                "release-fraction" => arg.release_fraction = value(key, text)?,
                "processing-time" => arg.processing_time = value(key, text)?,
                "start-delay" => arg.start_delay = value(key, text)?,
                "restart-every" => arg.restart_every = value(key, text)?,
                "commit-on-restart" => arg.commit_on_restart = value(key, text)?,
                _ => return Err(format!("unknown key {key:?}; see --help for the keys of a group")),
            }
        }
        if arg.name.is_empty() { Err(format!("the group has no name; {EXAMPLE}")) } else { Ok(arg) }
    }
}

impl Display for GroupArg {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "name={}", self.name)?;
        pair(f, "topics", self.topics.as_ref().map(|topics| topics.join(",")))?;
        pair(f, "members", self.members)?;
        pair(f, "protocol", self.protocol)?;
        pair(f, "commit-interval", self.commit_interval)?;
        pair(f, "fetch-max-bytes", self.fetch_max_bytes)?;
        pair(f, "max-partition-fetch-bytes", self.max_partition_fetch_bytes)?;
        pair(f, "fetch-min-bytes", self.fetch_min_bytes)?;
        pair(f, "fetch-max-wait", self.fetch_max_wait)?;
        pair(f, "max-poll-records", self.max_poll_records)?;
        // Print a plain fraction, because a percentage would not always parse back to the same number.
        pair(f, "release-fraction", self.release_fraction.map(|fraction| fraction.0))?;
        pair(f, "processing-time", self.processing_time)?;
        pair(f, "start-delay", self.start_delay)?;
        pair(f, "restart-every", self.restart_every)?;
        pair(f, "commit-on-restart", self.commit_on_restart)
    }
}

#[cfg(test)]
mod tests {
    use crate::bench::distributed::LoadSpec;
    use crate::bench::load_options::LoadOptions;
    use crate::bench::resolve::{ResolvedLoad, resolve_load};
    use crate::bench::{Bench, workload};

    const FILE: &str = "commit-interval = '1s'
        [[topic-profile]]
        name = 'orders'
        [[topic-profile]]
        name = 'clicks'
        [group.payments]
        topics = ['orders']
        protocol = 'consumer'
        fetch-max-bytes = '64KiB'
        [group.analytics]
        members = 3
        processing-time = '5ms'
        start-delay = '10s'
        restart-every = '60s'
        commit-on-restart = false
        [group.jobs]
        protocol = 'share'
        release-fraction = '33.3%'";

    /// Resolves a load, with every check that precedes a run.
    fn resolved(flags: &str, file: &str) -> anyhow::Result<ResolvedLoad> {
        let flags = Bench::parse(["bench"].into_iter().chain(flags.split_whitespace()))?.args.load_options;
        let file = workload::parse(file)?;
        workload::check_options(&flags, &file)?;
        let load = resolve_load(&flags, &file, "t".to_owned());
        load.plan.check()?;
        Ok(load)
    }

    #[test]
    fn a_group_takes_absent_keys_from_the_load_and_flags_override_its_keys() {
        let layout = |flags| {
            let groups = resolved(flags, FILE).unwrap().plan.named_groups;
            let commit_s = groups[0].membership.map(|membership| membership.commit_interval.as_secs());
            (commit_s, groups.iter().map(|group| format!("{} {}", group.members, group.protocol())).collect())
        };

        assert_eq!(layout(""), (Some(1), ["3 classic", "2 share", "2 consumer"].map(String::from).to_vec()));
        assert_eq!(
            layout("--consumers 5 --group-protocol consumer --commit-interval 2s"),
            (Some(2), vec!["5 consumer".to_owned(); 3])
        );
    }

    #[test]
    fn the_default_duration_reaches_past_the_first_restart() {
        assert_eq!(resolved("", FILE).unwrap().plan.duration.as_secs(), 100);
    }

    #[test]
    fn a_worker_resolves_the_same_groups_as_the_coordinator() {
        for flags in
            ["", "--consumers 5 --group-protocol classic --fetch-max-bytes 2MiB --processing-time 1ms"]
        {
            let coordinator = resolved(flags, FILE).unwrap();
            let options = LoadSpec::of(&coordinator).options().unwrap();
            workload::check_options(&options, &LoadOptions::default()).unwrap();
            let worker = resolve_load(&options, &LoadOptions::default(), "other".to_owned());
            assert_eq!(format!("{:?}", worker.plan), format!("{:?}", coordinator.plan));
        }
    }

    #[test]
    fn a_topic_may_have_the_name_of_a_list_in_the_report() {
        resolved("--topic-profile name=events --slo events.p99<5ms", "").unwrap();
    }

    #[test]
    fn invalid_groups_are_refused() {
        for (flags, file, expected) in [
            ("", "[group.a]\nmember = 1", "unknown field `member`"),
            ("", "[group.a]\nmembers = 0", "group a: members must be"),
            ("", "[group.a]\ntopics = ['clicks']", "no topic is named \"clicks\""),
            ("", "[group.a]\ntopics = []", "topics is empty"),
            ("", "[group.'a.b']", "cannot name a group"),
            ("", "[group.check]", "check is a section of report.json"),
            ("", "[group.a]\n[[topic-profile]]\nname = 'a'", "used twice"),
            ("", "[group.a]\nprotocol = 'share'\nrestart-every = '5s'", "classic or consumer"),
            ("", "[group.a]\nprotocol = 'none'\ncommit-interval = '5s'", "classic or consumer"),
            ("", "[group.a]\nrestart-every = '0s'", "at least 1 s"),
            ("", "[group.a]\ncommit-on-restart = false", "requires restart-every"),
            ("", "[group.a]\nmax-poll-records = 5", "require the protocol share"),
            ("", "[group.a]\nprocessing-time = '1h'", "at most 300 s"),
            ("", "[group.a]\nfetch-max-bytes = '2GiB'", "group a: --fetch-max-bytes"),
            ("--duration 10s", "[group.a]\nstart-delay = '10s'", "its start at 10s"),
            ("--duration 70s", FILE, "its first restart at 70s"),
            ("--slo b.lag<5", "[group.a]", "no group or topic is named b; the load has a"),
            ("--slo a.p99<5ms", "[group.a]", "a is a group, and only topics"),
            ("--slo orders.restarts<5", FILE, "orders is a topic, and only groups"),
            ("--groups 2", "[group.a]", "replace --groups"),
            ("--acks 0", "[group.a]", "--acks 1 or all"),
            ("--mode produce", "[group.a]", "--mode both"),
            ("--group 3", "", "use --groups"),
            ("--group name=a --group name=a", "", "used twice"),
        ] {
            let error = format!("{:#}", resolved(flags, file).expect_err(expected));
            assert!(error.contains(expected), "{expected}: {error}");
        }
    }
}
