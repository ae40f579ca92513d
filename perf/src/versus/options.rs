//! The options of a row's runs. They come in layers: from the suite, from the row and from the command line.

use std::path::PathBuf;

use anyhow::anyhow;
use clap::{Args, Command, FromArgMatches};

use crate::bench::load_options::LoadOptions;

/// The `ringlog bench` options that a suite may give a row.
#[derive(clap::Args, Clone, Debug, Default)]
pub(super) struct RowOptions {
    #[command(flatten)]
    pub(super) load: LoadOptions,
    #[arg(long)]
    pub(super) driver: Option<PathBuf>,
    #[arg(long, num_args = 0..=1)]
    pub(super) floors: Option<Option<PathBuf>>,
    #[arg(long)]
    pub(super) share_of_limit: bool,
}

impl RowOptions {
    /// Applies flags from a suite, which override the earlier layers.
    pub(super) fn override_with(&mut self, flags: &[String]) -> anyhow::Result<()> {
        let command =
            RowOptions::augment_args(Command::new("row")).no_binary_name(true).disable_help_flag(true);
        let matches = command.try_get_matches_from(flags).map_err(|error| brief(&error))?;
        let layer = RowOptions::from_arg_matches(&matches)?;

        self.load.override_with(&matches)?;
        self.driver = layer.driver.or(self.driver.take());
        self.floors = layer.floors.or(self.floors.take());
        self.share_of_limit |= layer.share_of_limit;
        Ok(())
    }
}

/// Applies load options that the user typed.
pub(super) fn override_load(load: &mut LoadOptions, flags: &[String]) -> anyhow::Result<()> {
    let matches = LoadOptions::matches(flags).map_err(|error| brief(&error))?;
    Ok(load.override_with(&matches)?)
}

/// Drops the usage text from an error, because it describes another command.
fn brief(error: &clap::Error) -> anyhow::Error {
    anyhow!("{}", error.to_string().split("\n\n").next().unwrap_or_default().trim_start_matches("error: "))
}

#[cfg(test)]
mod tests {
    use super::super::args::texts;
    use super::*;

    #[test]
    fn a_later_layer_replaces_only_the_options_with_the_same_effect() {
        let mut options = RowOptions::default();
        for layer in [
            "--mb-rate 5 --tls --topic-config a=1 --topic-config b=1 --connections 2 --relaxed --floors --share-of-limit",
            "--throughput=7 --topic-config b=2 --producers 3 --promise durable",
        ] {
            options.override_with(&texts(layer.split(' '))).unwrap();
        }

        let mut expected = LoadOptions::default();
        let line = "--rate 7 --tls --topic-config a=1 --topic-config b=2 --producers 3 --promise durable";
        override_load(&mut expected, &texts(line.split(' '))).unwrap();
        assert_eq!(options.load, expected);
        assert!(options.floors.is_some() && options.share_of_limit);
    }
}
