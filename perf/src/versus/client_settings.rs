//! `--command-config` and `-X` in a comparison. They work as in `bench compare`: connection settings apply to each
//! existing cluster without a file of its own, and `--apply-properties` gives both sides the same load properties.

use std::path::PathBuf;

use anyhow::ensure;
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches};
use client::security::SecurityArgs;

use super::args::VersusArgs;
use crate::bench::client_config::is_load_property;

/// The client settings on the command line. They exclude the file that the environment selects, because the user's
/// default credentials are meant for one cluster and must not be sent to both sides.
#[derive(Clone, Debug)]
pub struct TypedClientSettings(pub(super) SecurityArgs);

impl FromArgMatches for TypedClientSettings {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut security = SecurityArgs::from_arg_matches(matches)?;
        security
            .command_config
            .take_if(|_| matches.value_source("command_config") != Some(ValueSource::CommandLine));
        Ok(Self(security))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|settings| *self = settings)
    }
}

impl Args for TypedClientSettings {
    fn augment_args(command: Command) -> Command {
        SecurityArgs::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        SecurityArgs::augment_args_for_update(command)
    }
}

/// Returns the connection settings of a cluster. Its `own` file replaces the shared settings.
pub(super) fn connection(args: &VersusArgs, own: Option<&PathBuf>) -> anyhow::Result<SecurityArgs> {
    let Some(file) = own else {
        let mut shared = args.clients.0.clone();
        shared.properties.retain(|assignment| !is_load_property(assignment));
        return Ok(shared);
    };

    let security = SecurityArgs { command_config: Some(file.clone()), properties: Vec::new() };
    ensure!(
        !args.apply_properties || load_properties(&security)?.is_empty(),
        "--apply-properties would apply the producer and consumer properties in {} to one side only; move them to \
         --command-config",
        file.display()
    );
    Ok(security)
}

fn load_properties(security: &SecurityArgs) -> anyhow::Result<Vec<String>> {
    let all = security.other_properties()?.into_iter().map(|(name, value)| format!("{name}={value}"));
    Ok(all.filter(|assignment| is_load_property(assignment)).collect())
}

#[cfg(test)]
mod tests {
    use super::super::comparison::ComparisonPlan;
    use super::*;

    #[test]
    fn both_sides_get_the_load_properties_or_a_note_names_them() {
        let line = "kafka --row depth1 -X linger.ms=200 -X enable.idempotence=true -X sasl.password=s3cret \
                    -X sasl.username=me";
        let applied = ComparisonPlan::parse(&format!("{line} --apply-properties")).unwrap();
        for load in applied.loads() {
            assert_eq!((load.plan.linger.as_millis(), load.plan.idempotence), (200, true));
            assert!(!load.identity.contains("s3cret"));
        }
        let command = applied.args.command_line(None);
        assert!(command.contains("linger.ms=200") && !command.contains("s3cret"), "{command}");

        let plain = ComparisonPlan::parse(line).unwrap();
        let notes = Vec::from_iter(plain.notes()).join("\n");
        assert!(plain.loads().all(|load| load.plan.linger.is_zero()));
        assert_ne!(plain.rows[0].ours.identity, applied.rows[0].ours.identity);
        assert!(notes.contains("linger.ms") && notes.contains("connection settings"), "{notes}");
    }

    #[test]
    fn a_clusters_own_file_replaces_the_shared_settings_and_cannot_change_its_load() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "acks=1").unwrap();
        let own = file.path().to_owned();
        let mut args = VersusArgs::parse("kafka -X sasl.username=me -X linger.ms=5");

        let shared = connection(&args, None).unwrap();
        assert_eq!((shared.command_config, shared.properties), (None, vec!["sasl.username=me".to_owned()]));
        let replaced = connection(&args, Some(&own)).unwrap();
        assert_eq!((replaced.command_config, replaced.properties), (Some(own.clone()), Vec::new()));

        args.apply_properties = true;
        assert!(connection(&args, Some(&own)).is_err());
    }
}
