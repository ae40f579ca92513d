//! The syntax of an input: `[NAME=]PATH[#tag=TAG,unit=UNIT,as=OPERATION]`.

use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use clap::ValueEnum;

use crate::compare::source::{Operation, SourceFacts};

/// The unit of the values in an HdrHistogram log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
#[expect(missing_docs, reason = "clap would list each self-explanatory unit on its own line")]
pub enum TimeUnit {
    Ns,
    #[value(alias = "µs")]
    Us,
    Ms,
}

impl TimeUnit {
    pub(super) fn nanoseconds(self) -> u64 {
        match self {
            Self::Ns => 1,
            Self::Us => 1_000,
            Self::Ms => 1_000_000,
        }
    }
}

/// A parsed input.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct InputArgument {
    pub(super) path: PathBuf,
    pub(super) name: Option<String>,
    pub(super) tag: Option<String>,
    pub(super) unit: Option<TimeUnit>,
    pub(super) operation: Option<Operation>,
}

impl InputArgument {
    /// Parses an argument. An existing path is taken literally, even if it contains `=` or `#`.
    ///
    /// # Errors
    /// An unknown option or value after `#`.
    pub fn parse(argument: &Path) -> anyhow::Result<Self> {
        let text = argument.to_str().unwrap_or_default();
        let named = text.match_indices('=').map(|(at, _)| (&text[..at], &text[at + 1..]));
        for (name, rest) in [("", text)].into_iter().chain(named) {
            let mut splits = [(rest, "")].into_iter().chain(rest.rsplit_once('#'));
            let Some((path, options)) = splits.find(|(path, _)| Path::new(path).exists()) else { continue };
            let name = (!name.is_empty()).then(|| name.to_string());
            let mut input = Self { path: path.into(), name, ..Self::default() };
            for option in options.split_terminator(',') {
                input.set(option).with_context(|| format!("invalid option `{option}` for {path}"))?;
            }
            return Ok(input);
        }
        Ok(Self { path: argument.into(), ..Self::default() })
    }

    fn set(&mut self, option: &str) -> anyhow::Result<()> {
        match option.split_once('=') {
            Some(("tag", tag)) => self.tag = Some(tag.to_string()),
            Some(("unit", unit)) => {
                self.unit = Some(TimeUnit::from_str(unit, true).ok().context("use ns, us or ms")?)
            }
            Some(("as", tag)) => {
                let known = || format!("use one of {}", Operation::TAGGED.map(|(tag, _)| tag).join(", "));
                self.operation = Some(Operation::from_tag(tag).with_context(known)?);
            }
            _ => bail!("use tag=TAG, unit=UNIT or as=OPERATION"),
        }
        Ok(())
    }

    pub(super) fn has_log_options(&self) -> bool {
        self.tag.is_some() || self.unit.is_some() || self.operation.is_some()
    }

    /// Returns the initial description of an imported file, before its contents are read.
    pub(super) fn facts(&self, format: &'static str) -> SourceFacts {
        let path = self.path.display().to_string();
        let name = self.name.clone().unwrap_or_else(|| path.clone());
        SourceFacts { name, path, format, caveat: Some("imported"), ..SourceFacts::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_options_are_split_only_around_an_existing_path() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("acks=1#2");
        std::fs::write(&path, "").unwrap();
        let parse =
            |name, options| InputArgument::parse(format!("{name}{}{options}", path.display()).as_ref());
        assert_eq!(parse("", "").unwrap(), InputArgument { path: path.clone(), ..InputArgument::default() });
        let expected = InputArgument {
            path: path.clone(),
            name: Some("linger=5".into()),
            tag: Some("READ".into()),
            unit: Some(TimeUnit::Us),
            operation: Some(Operation::Fetch),
        };
        assert_eq!(parse("linger=5=", "#tag=READ,unit=us,as=fetch").unwrap(), expected);
        for invalid in ["#unit=h", "#as=x", "#READ"] {
            assert!(parse("", invalid).is_err(), "{invalid}");
        }
    }
}
