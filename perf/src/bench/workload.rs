//! Workload files: load options as TOML, or as OMB's YAML.

use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use clap::{Args, Command};
use report::compare::metric;
use text::exit::UsageError;

use super::load_options::{GroupProtocolArg, LoadOptions, PACES};
use super::row_names::RowNames;
use super::{BenchArgs, builtin, client_config, input_notes, named_group, omb};

/// Maximum size of a workload file.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// Workload file keys that have no corresponding flag.
const FILE_ONLY: [&str; 3] = ["name", "about", "broker-config"];

/// The built-in workloads that are listed without `--all`: one for each common question.
const COMMON: [&str; 8] = [
    "typical",
    "tail-20k",
    "durable-16p",
    "durable-1000p",
    "depth1",
    "fan-out",
    "catch-up-drain",
    "omb-100p",
];

/// Minimum Jaro-Winkler similarity (0 to 1) for suggesting a name.
const ALIKE: f64 = 0.75;

/// Reads a workload file.
///
/// # Errors
/// Returns a [`UsageError`] if the file is missing or invalid.
pub fn read(path: &Path) -> anyhow::Result<LoadOptions> {
    read_with_notes(path).map(|(options, _)| options)
}

pub(crate) fn read_with_notes(path: &Path) -> anyhow::Result<(LoadOptions, Vec<String>)> {
    let text = match builtin::workload(path) {
        Some((_, text)) if !path.exists() => text.to_string(),
        None if !path.exists() => return Err(unknown(path).into()),
        _ => text::input::read(path, FILE_BYTES_MAX).context("workload").map_err(UsageError::because)?,
    };
    let mut load_options =
        parse(&text).with_context(|| format!("workload {}", path.display())).map_err(UsageError::because)?;
    if load_options.name.is_none() {
        load_options.name = path.file_stem().map(|stem| stem.to_string_lossy().into_owned());
    }
    load_options.approximations = approximations(&text);
    Ok((load_options, input_notes::of_workload(&text)))
}

/// Reads the list of approximations from the comment that `bench capture` writes.
fn approximations(text: &str) -> Vec<String> {
    let list = text.lines().skip_while(|line| *line != "# Approximations:").skip(1);
    list.map_while(|line| line.strip_prefix("# - ")).map(str::to_string).collect()
}

/// Returns the error for a workload that is neither a file nor built in.
pub(super) fn unknown(path: &Path) -> UsageError {
    let name = path.to_string_lossy();
    let near = nearest(&name, builtin::workloads().map(|(known, _)| known));
    let meant = near.map(|near| format!("; did you mean {near}?")).unwrap_or_default();
    UsageError::new(format!(
        "cannot read workload {name}: no such file or built-in workload{meant} (`ringlog bench \
         workloads --all` lists them)"
    ))
}

/// Arguments of `ringlog bench workloads`.
#[derive(clap::Args, Clone, Debug)]
pub struct WorkloadsArgs {
    /// Print this workload's file so that you can edit it: `ringlog bench workloads NAME > mine.toml`
    #[arg(value_name = "NAME")]
    pub name: Option<PathBuf>,
    /// Also list the specialized workloads
    #[arg(long, conflicts_with = "name")]
    pub all: bool,
}

/// Lists the built-in workloads, or prints one of them.
///
/// # Errors
/// If the named workload does not exist.
pub(super) fn print(args: &WorkloadsArgs) -> anyhow::Result<()> {
    if let Some(name) = &args.name {
        let (_, text) = builtin::workload(name).ok_or_else(|| unknown(name))?;
        print!("{text}");
        return Ok(());
    }

    print!("{}", listing(args.all)?);
    Ok(())
}

/// Describes the [`COMMON`] workloads, followed by the others if `all` is set.
fn listing(all: bool) -> anyhow::Result<String> {
    let mut workloads: Vec<_> = builtin::workloads().collect();
    workloads
        .sort_by_key(|(name, _)| COMMON.iter().position(|common| common == name).unwrap_or(COMMON.len()));
    let (shown, others) = workloads.split_at(if all { workloads.len() } else { COMMON.len() });

    let mut out = String::new();
    for (name, text) in shown {
        out += &format!("{name:16}  {}\n", parse(text)?.about.unwrap_or_default());
    }
    if !others.is_empty() {
        out += &format!("\n--all lists {} more.\n", others.len());
    }
    Ok(out)
}

/// Reads the workload of a benchmark, adapts it to the target and prints a note for each deviation from the file.
pub(super) fn of(args: &BenchArgs) -> anyhow::Result<LoadOptions> {
    let mut file = read_any_format(args)?;
    let flags = &args.load_options;
    // Prefer idempotent producers on an external cluster, because its leaders can change at any time and only
    // idempotent producers retry.
    file.prefer_idempotence |= !args.is_local();
    for note in client_config::merge(args, &mut file).map_err(UsageError::because)? {
        eprintln!("note    {note}");
    }
    check_options(flags, &file)?;
    adapt_topic_profiles(args, &mut file);
    if flags.existing_topic.or(file.existing_topic) == Some(true) {
        check_existing_topic(args, &file)?;
    }
    Ok(file)
}

/// Refuses options that contradict the topic profiles or named groups, or need a group protocol which the load does not use.
pub(crate) fn check_options(flags: &LoadOptions, file: &LoadOptions) -> anyhow::Result<()> {
    let profiles = if flags.topic_profile.is_empty() { &file.topic_profile } else { &flags.topic_profile };
    if !profiles.is_empty() && flags.topics.or(file.topics).is_some_and(|topics| topics != profiles.len()) {
        bail!(UsageError::new("each topic profile is one topic; remove --topics or the key topics"));
    }

    named_group::check(flags, file).map_err(UsageError::new)?;
    let names = RowNames::of(flags, file);
    names.check().map_err(UsageError::new)?;
    for slo in flags.slo.iter().chain(&file.slo) {
        names.check_metric(slo.path()).map_err(|why| UsageError::new(format!("SLO {slo}: {why}")))?;
    }
    if !named_group::given(flags, file).is_empty() {
        return Ok(());
    }

    let needs_groups = flags.commit_interval.is_some() || flags.group_per_topic == Some(true);
    let property = file.properties.as_ref().and_then(|options| options.group_protocol);
    let protocol = flags.group_protocol.or(property).or(file.group_protocol);
    if needs_groups && matches!(protocol, None | Some(GroupProtocolArg::Share)) {
        bail!(UsageError::new(
            "--commit-interval and --group-per-topic require --group-protocol classic or consumer"
        ));
    }
    let needs_share_groups = flags.processing_time.is_some()
        || flags.max_poll_records.is_some()
        || flags.release_fraction.is_some();
    if needs_share_groups && protocol != Some(GroupProtocolArg::Share) {
        bail!(UsageError::new(
            "--processing-time, --max-poll-records and --release-fraction require --group-protocol share"
        ));
    }
    Ok(())
}

/// Refuses `--metric` names that are about a group or topic which the load does not have.
pub(super) fn check_metric_scopes(args: &BenchArgs, metrics: &[String]) -> anyhow::Result<()> {
    let path = args.workload.as_deref().filter(|path| !text::input::is_yaml(path));
    let file = path.map(read).transpose()?.unwrap_or_default();
    let names = RowNames::of(&args.load_options, &file);

    for (name, spec) in metrics.iter().filter_map(|name| metric::lookup(name)) {
        names.check_metric(&spec.path).map_err(|why| UsageError::new(format!("--metric {name}: {why}")))?;
    }
    Ok(())
}

fn adapt_topic_profiles(args: &BenchArgs, file: &mut LoadOptions) {
    let flags = &args.load_options;
    if flags.topic_profile.is_empty() && file.topic_profile.is_empty() {
        return;
    }

    // A workload captured from a cluster has that cluster's replication factor, which may exceed the number of local
    // brokers.
    let nodes = i16::try_from(flags.nodes.or(file.nodes).unwrap_or(1).max(args.ssh.broker_hosts.len()))
        .unwrap_or(i16::MAX);
    if args.brokers.is_empty() && flags.replication_factor.is_none() && file.replication_factor > Some(nodes)
    {
        eprintln!(
            "note    replication-factor is reduced to {nodes}, the number of brokers (--nodes or --broker-hosts)"
        );
        file.replication_factor = Some(nodes);
    }
}

fn check_existing_topic(args: &BenchArgs, file: &LoadOptions) -> Result<(), UsageError> {
    if args.brokers.is_empty() || (args.load_options.topic.is_none() && file.topic.is_none()) {
        return Err(UsageError::new("--existing-topic requires --brokers and --topic NAME"));
    }
    if let Some(flag) = topic_creation_options(&args.load_options).first() {
        return Err(UsageError::new(format!("--existing-topic never changes the topic; remove --{flag}")));
    }
    let ignored = topic_creation_options(file).join(", ");
    if !ignored.is_empty() {
        eprintln!("note    the existing topic keeps its settings; ignored in the workload: {ignored}");
    }
    Ok(())
}

/// The names of the given options that apply only when a topic is created.
fn topic_creation_options(options: &LoadOptions) -> Vec<&'static str> {
    let given = [
        ("partitions", options.partitions.is_some()),
        ("replication-factor", options.replication_factor.is_some()),
        ("topic-config", !options.topic_config.is_empty()),
        ("promise", options.promise.is_some()),
        ("relaxed", options.relaxed.is_some()),
    ];
    given.into_iter().filter_map(|(name, is_given)| is_given.then_some(name)).collect()
}

fn read_omb(path: &Path, args: &BenchArgs) -> Result<omb::Omb, UsageError> {
    let own_brokers = i16::try_from(args.load_options.nodes.unwrap_or(1).max(args.ssh.broker_hosts.len()))
        .ok()
        .filter(|_| args.brokers.is_empty());
    let replicas_max = args.load_options.replication_factor.filter(|replicas| *replicas > 0).or(own_brokers);

    let omb = omb::read(path, args.driver.as_deref(), replicas_max).map_err(UsageError::because)?;
    omb.check_payload(&args.load_options).map_err(UsageError::because)?;
    Ok(omb)
}

fn read_any_format(args: &BenchArgs) -> anyhow::Result<LoadOptions> {
    match (&args.workload, &args.driver) {
        (None, _) => Ok(LoadOptions::default()),
        (Some(path), _) if text::input::is_yaml(path) => {
            let omb = read_omb(path, args)?;
            omb.notes.iter().for_each(|note| eprintln!("note    {note}"));
            Ok(omb.load_options)
        }
        (Some(_), Some(driver)) => {
            bail!(UsageError::new(format!(
                "driver {} requires an OpenMessaging Benchmark workload (YAML)",
                driver.display()
            )))
        }
        (Some(path), None) => {
            let (options, notes) = read_with_notes(path)?;
            notes.iter().for_each(|note| eprintln!("note    workload {}: {note}", path.display()));
            Ok(options)
        }
    }
}

/// Returns whether an OMB workload requests a search for the highest sustainable rate, and no flag overrides it.
pub(super) fn asks_for_search(args: &BenchArgs) -> anyhow::Result<bool> {
    let Some(path) = args.workload.as_deref().filter(|path| text::input::is_yaml(path)) else {
        return Ok(false);
    };
    let paced = args.load_options.is_paced() || args.load_options.depth.is_some();
    let omb = read_omb(path, args)?;
    Ok(omb.search && !paced)
}

/// Parses the contents of a workload file.
pub fn parse(text: &str) -> anyhow::Result<LoadOptions> {
    let table: toml::Table = text.parse()?;
    let known = keys();
    if let Some(key) = table.keys().find(|key| !known.contains(key)) {
        match nearest(key, known.iter().map(String::as_str)) {
            Some(near) => bail!("unknown key {key}; did you mean {near}?"),
            None => bail!("unknown key {key}; valid keys are the load flags in `ringlog bench --help`"),
        }
    }
    let paces: Vec<&str> = PACES.into_iter().filter(|key| table.contains_key(*key)).collect();
    if let [one, another, ..] = paces[..] {
        bail!("{one} and {another} both set the send rate; keep one");
    }
    if table.contains_key("fault") && table.contains_key("kill-one") {
        bail!("fault and kill-one both set the faults; keep one");
    }
    Ok(toml::from_str(text)?)
}

/// Returns all keys that a workload file may contain.
#[must_use]
pub fn keys() -> Vec<String> {
    let command = LoadOptions::augment_args(Command::new("workload"));
    let flags = command.get_arguments().filter_map(clap::Arg::get_long);
    flags.chain(FILE_ONLY).map(str::to_string).collect()
}

/// Returns the name most similar to `wrong`, for a "did you mean" suggestion.
pub(super) fn nearest<'a>(wrong: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    names
        .map(|name| (strsim::jaro_winkler(wrong, name), name))
        .filter(|(alike, _)| *alike >= ALIKE)
        .max_by(|a, b| a.0.total_cmp(&b.0))
        .map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_key_is_rejected_with_a_suggestion() {
        let refused = |text: &str| parse(text).expect_err("a typo").to_string();
        assert_eq!(refused("record-sise = 5"), "unknown key record-sise; did you mean record-size?");
        assert_eq!(
            refused("[topic-confg]\n\"flush.ms\" = 1"),
            "unknown key topic-confg; did you mean topic-config?"
        );
        assert!(refused("zzzz = 1").contains("--help"));
        assert!(refused("rate = 1\nmb-rate = 1").contains("rate and mb-rate"));
        assert!(refused("partitions = 'many'").contains("partitions"));
    }

    #[test]
    fn the_list_has_the_common_workloads_unless_all_are_asked_for() {
        let names = |all| -> Vec<String> {
            let text = listing(all).unwrap();
            text.lines().filter_map(|line| Some(line.split_once("  ")?.0.to_string())).collect()
        };
        assert_eq!(names(false), COMMON);
        assert_eq!(names(true).len(), builtin::workloads().count());
    }

    #[test]
    fn topic_and_broker_settings_are_parsed_from_tables() {
        let load_options = parse(
            "[topic-config]\n'retention.bytes' = 1000\n'cleanup.policy' = 'delete'\n[broker-config]\n'a.b' = true",
        );
        let load_options = load_options.expect("a workload");
        let text: Vec<String> = load_options
            .topic_config
            .iter()
            .chain(&load_options.broker_config)
            .map(ToString::to_string)
            .collect();
        assert_eq!(text, ["cleanup.policy=delete", "retention.bytes=1000", "a.b=true"]);
    }

    #[test]
    fn options_that_would_have_no_effect_are_rejected() {
        for (line, expected) in [
            ("bench --existing-topic --topic t", "requires --brokers"),
            ("bench --existing-topic -b b:1", "--topic NAME"),
            ("bench --existing-topic -b b:1 --topic t --promise durable", "remove --promise"),
            ("bench --processing-time 1ms", "require --group-protocol share"),
            ("bench --workload queue --commit-interval 1s", "classic or consumer"),
            ("bench --commit-interval 1s", "require --group-protocol"),
        ] {
            let args = crate::bench::Bench::parse(line.split(' ')).expect(line).args;
            let error = of(&args).expect_err(line).to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
