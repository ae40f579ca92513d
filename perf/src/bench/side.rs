//! Parses one side of a comparison: settings, a Ringlog binary, broker addresses, or the unmodified load.

use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use clap::FromArgMatches;
use client::security::secrets::redacted;
use deploy::topology::picked_cores;
use text::exit::UsageError;
use text::quantity::SettingArg;

use super::BenchArgs;
use super::experiment::{Parameter, core_count};
use super::load_options::LoadOptions;

/// The name of a side that overrides nothing.
pub(super) const PLAIN: &str = "default";

const CORES: &str = "server.cores=";

/// Callbacks that validate settings for this binary's broker, without starting it.
#[derive(Clone, Copy, Debug)]
pub struct BrokerSettingChecks {
    /// Returns whether a name is a topic setting.
    pub is_of_topics: fn(&str) -> bool,
    /// Returns whether a name is a broker or topic setting that the broker accepts but ignores.
    pub has_no_effect: fn(&str) -> bool,
    /// Validates broker settings of the form `NAME=VALUE`.
    pub check: fn(&[String]) -> anyhow::Result<()>,
}

/// The changes that one side of a comparison makes to the shared load.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct SideOverrides {
    /// The overrides as the user typed them.
    words: Vec<String>,
    /// Load options, as name and value.
    load: Vec<(String, String)>,
    topic: Vec<SettingArg>,
    broker: Vec<String>,
    core_count: Option<usize>,
    binary: Option<PathBuf>,
    brokers: Vec<String>,
    broker_name: Option<String>,
    command_config: Option<PathBuf>,
}

impl SideOverrides {
    /// Parses the arguments that define a side.
    ///
    /// # Errors
    /// Returns a [`UsageError`] if an argument is not a setting, a binary or a broker address.
    pub(super) fn read(words: &[String], known: BrokerSettingChecks) -> anyhow::Result<SideOverrides> {
        let mut side = SideOverrides { words: words.to_vec(), ..SideOverrides::default() };
        for word in words.iter().filter(|word| *word != PLAIN) {
            let addresses = || word.split(',').map(str::trim).filter(|address| !address.is_empty());
            let setting = word.split_once('=').filter(|(name, _)| !name.contains('/'));
            if let Some((name, value)) = setting {
                side.set(name, value, word, known)?;
            } else if Path::new(word).is_dir() {
                bail!(UsageError::new(format!(
                    "{word} is a directory; compare existing runs with `ringlog report compare A B`"
                )));
            } else if Path::new(word).is_file() {
                side.binary = Some(std::path::absolute(word)?);
            } else if addresses().next().is_some() && addresses().all(is_address) {
                // A list with spaces after its commas arrives as several words.
                side.brokers.extend(addresses().map(str::to_string));
            } else {
                bail!(UsageError::new(format!(
                    "{word} is not NAME=VALUE, a ringlog binary, a broker's HOST:PORT or `{PLAIN}`"
                )));
            }
        }
        Ok(side)
    }

    fn set(&mut self, name: &str, value: &str, word: &str, known: BrokerSettingChecks) -> anyhow::Result<()> {
        match (name, Parameter::named(name, known.is_of_topics)) {
            ("broker-name", _) => self.broker_name = Some(value.to_string()),
            ("command-config", _) => self.command_config = Some(PathBuf::from(value)),
            ("broker-cores", _) => self.broker.push(format!("{CORES}{value}")),
            (_, Parameter::LoadOption) => self.load.push((name.to_string(), value.to_string())),
            (_, Parameter::TopicSetting) => {
                self.topic.push(word.parse().map_err(|why: String| UsageError::new(why))?)
            }
            (_, Parameter::BrokerSetting) => self.broker.push(word.to_string()),
            (_, Parameter::Cores) => self.core_count = Some(core_count(value)?),
            (_, Parameter::Binary) => self.binary = Some(std::path::absolute(value)?),
        }
        Ok(())
    }

    /// Returns the side's display name, with secrets redacted.
    pub(super) fn name(&self) -> String {
        let words: Vec<String> = self.words.iter().map(|word| redacted(word)).collect();
        if words.is_empty() { PLAIN.to_string() } else { words.join(" ") }
    }

    /// Returns `load` with this side's overrides applied.
    ///
    /// # Errors
    /// If a value is invalid, or a setting cannot be applied to this side's broker.
    pub(super) fn of(&self, load: &BenchArgs, known: BrokerSettingChecks) -> anyhow::Result<BenchArgs> {
        let mut args = load.clone();
        let flags: Vec<String> = self.load.iter().map(|(name, value)| format!("--{name}={value}")).collect();
        let first = |e: clap::Error| e.to_string().lines().next().unwrap_or_default().replace("error: ", "");
        let matches = LoadOptions::matches(&flags).map_err(|e| UsageError::new(first(e)))?;
        // Topic profiles normally override flags. Remove the keys that this side sets from the profiles, so that its
        // settings apply to every topic.
        let overrides = LoadOptions::from_arg_matches(&matches)?;
        args.load_options.topic_profile =
            args.load_options.topic_profile.into_iter().map(|profile| profile.without(&overrides)).collect();
        args.load_options.group =
            args.load_options.group.into_iter().map(|group| group.without(&overrides)).collect();
        args.load_options.override_with(&matches)?;
        args.load_options.topic_config.retain(|old| self.topic.iter().all(|new| new.name != old.name));
        args.load_options.topic_config.extend(self.topic.iter().cloned());
        args.set.extend(self.broker.iter().cloned());
        self.select_brokers(&mut args)?;
        self.select_cores(&mut args)?;
        if !args.brokers.is_empty() && (!self.broker.is_empty() || args.broker_binary.is_some()) {
            let what = self.broker.first().map_or_else(
                || "a binary".to_string(),
                |set| {
                    format!("{} is not a load option or topic setting, and a broker setting", redacted(set))
                },
            );
            bail!(UsageError::new(format!(
                "{what} applies only to local brokers, not to a broker that is already running"
            )));
        }
        // Skip the validation if the broker is another binary, because that binary may support different settings and
        // validates them itself.
        if !self.broker.is_empty() && args.broker_binary.is_none() && args.starts_ringlog() {
            (known.check)(&self.broker).context("invalid broker setting").map_err(UsageError::because)?;
        }
        Ok(args)
    }

    fn select_cores(&self, args: &mut BenchArgs) -> Result<(), UsageError> {
        let has_list = self.broker.iter().any(|set| set.starts_with(CORES));
        let starts_ringlog = args.brokers.is_empty() && !args.null && args.starts_ringlog();
        if (has_list || self.core_count.is_some()) && !starts_ringlog {
            return Err(UsageError::new("cores apply only to Ringlog brokers that the benchmark starts"));
        }

        match self.core_count {
            Some(_) if args.set.iter().any(|set| set.starts_with(CORES)) => {
                return Err(UsageError::new("cores and server.cores both select CPUs; use only one of them"));
            }
            Some(count) if args.is_local() => args.core_count = Some(count),
            Some(count) => {
                let cores = picked_cores(&format!("0-{}", count - 1));
                args.set.push(format!("{CORES}{cores}"));
            }
            None if has_list => args.broker_cores = None,
            None => {}
        }
        Ok(())
    }

    fn select_brokers(&self, args: &mut BenchArgs) -> Result<(), UsageError> {
        if !self.brokers.is_empty() {
            // These options describe the other side's brokers.
            if !self.brokers.iter().any(|address| args.brokers.contains(address)) {
                args.broker_pid.clear();
            }
            args.ssh.broker_hosts.clear();
            args.monitor_hosts.clear();
            args.broker_warmup = None;
            (args.ssh.remote_dir, args.ssh.broker_port) = (None, None);

            args.brokers.clone_from(&self.brokers);
        }
        if (self.broker_name.is_some() || self.command_config.is_some()) && args.brokers.is_empty() {
            return Err(UsageError::new(
                "broker-name and command-config apply to a running broker; add its HOST:PORT to the same side",
            ));
        }
        if self.command_config.is_some() {
            // The other side's credentials must not be sent to these brokers.
            args.security.command_config.clone_from(&self.command_config);
            args.security.properties.retain(|assignment| super::client_config::is_load_property(assignment));
        }
        args.broker_name = self.broker_name.clone().or(args.broker_name.take());
        args.broker_binary = self.binary.clone().or(args.broker_binary.take());
        Ok(())
    }
}

fn is_address(word: &str) -> bool {
    word.rsplit_once(':').is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
}

#[cfg(test)]
mod tests {
    use load::plan::Pace;

    use super::*;

    /// Test stub that knows one broker setting and one topic setting.
    const KNOWN: BrokerSettingChecks = BrokerSettingChecks {
        is_of_topics: |name| name == "flush.messages",
        has_no_effect: |_| false,
        check: |sets| match sets.iter().find(|set| !set.starts_with("log.segment.bytes=")) {
            Some(unknown) => bail!("there is no setting {unknown}"),
            None => Ok(()),
        },
    };

    fn side(words: &str) -> anyhow::Result<SideOverrides> {
        SideOverrides::read(&words.split(' ').map(str::to_string).collect::<Vec<_>>(), KNOWN)
    }

    #[test]
    fn settings_are_routed_to_the_load_topic_or_broker() {
        let mut load = BenchArgs::default();
        load.load_options.rate_of_max = "50%".parse().ok();
        load.load_options.topic_config = vec!["flush.messages=1".parse().expect("a pair")];
        let words = "partitions=60 rate=500 flush.messages=9 log.segment.bytes=1048576";
        let args = side(words).expect("settings").of(&load, KNOWN).expect("a load");
        assert_eq!((args.load_options.partitions, args.load_options.rate), (Some(60), Some(500.0)));
        let topic: Vec<String> = args.load_options.topic_config.iter().map(ToString::to_string).collect();
        assert_eq!(
            (topic, args.set),
            (vec!["flush.messages=9".to_string()], vec!["log.segment.bytes=1048576".to_string()])
        );
        let plan =
            super::super::resolve::resolve_load(&args.load_options, &LoadOptions::default(), String::new())
                .plan;
        assert!(matches!(plan.pace, Pace::Open { records_per_s: 500.0, .. }), "{:?}", plan.pace);
        assert_eq!(
            side(PLAIN).expect("nothing").of(&load, KNOWN).expect("a load").load_options,
            load.load_options
        );
    }

    #[test]
    fn a_side_overrides_topic_profiles_that_are_given_as_flags() {
        let mut load = BenchArgs::default();
        load.load_options.topic_profile = vec!["partitions=3 compression=lz4".parse().expect("a profile")];
        for (words, partitions, codec) in
            [("partitions=60", 60, "lz4"), ("compression=zstd", 3, "zstd"), (PLAIN, 3, "lz4")]
        {
            let args = side(words).expect("settings").of(&load, KNOWN).expect("a load");
            let plan = super::super::resolve::resolve_load(
                &args.load_options,
                &LoadOptions::default(),
                String::new(),
            )
            .plan;
            assert_eq!(plan.total_partitions(), partitions, "{words}");
            assert_eq!(super::super::topic_profile::codec_names(&plan), codec, "{words}");
        }
    }

    #[test]
    fn a_side_with_its_own_credentials_does_not_get_the_shared_ones() {
        let mut load = BenchArgs::default();
        load.security.properties = vec!["sasl.password=shared".to_string(), "linger.ms=5".to_string()];
        let security = |words| side(words).and_then(|side| side.of(&load, KNOWN)).map(|args| args.security);
        let own = security("a:9092 command-config=/etc/a.properties").expect("a side");
        assert_eq!(own.command_config, Some(PathBuf::from("/etc/a.properties")));
        assert_eq!(own.properties, ["linger.ms=5"]);
        assert_eq!(security("b:9092").expect("a side").properties, load.security.properties);
        assert!(security("command-config=a.properties").is_err());
    }

    #[test]
    fn a_side_with_other_brokers_is_not_measured_by_the_shared_process_id() {
        let load = BenchArgs { brokers: vec!["a:1".to_owned()], broker_pid: vec![7], ..BenchArgs::default() };
        let pids = |words| side(words).unwrap().of(&load, KNOWN).unwrap().broker_pid.len();

        assert_eq!([PLAIN, "a:1", "b:1"].map(pids), [1, 1, 0]);
    }

    #[test]
    fn binaries_and_brokers_are_recognized_and_other_arguments_rejected() {
        let exe = std::env::current_exe().expect("this test");
        let exe = exe.to_str().expect("utf-8");
        assert!(side(exe).expect("a file").binary.is_some());
        assert_eq!(
            side("a:9092, b:1\r,[::1]:9093").expect("brokers").brokers,
            ["a:9092", "b:1", "[::1]:9093"]
        );
        let refused = |words: &str| {
            let side = side(words).and_then(|side| side.of(&BenchArgs::default(), KNOWN));
            side.expect_err(words).to_string()
        };
        assert!(refused("no-such-file").contains("not NAME=VALUE"));
        let named = side("a:9092 broker-name=Kafka").and_then(|side| side.of(&BenchArgs::default(), KNOWN));
        assert_eq!(named.expect("a name").broker_name.as_deref(), Some("Kafka"));
        assert!(refused("broker-name=Kafka").contains("HOST:PORT"));
        assert!(refused("/").contains("report compare"));
        assert!(refused("partitions=many").contains("many"));
        assert!(refused("log.segment.bites=5").contains("log.segment.bites"));
        assert!(refused("a:9092 log.segment.bytes=1048576").contains("only to local brokers"));
    }
}
